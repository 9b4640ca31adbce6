package tenure

// The typed calls, against a dev server. The scenarios in tests/sdk cover faults and expiry.

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"tenure.example/sdk/go/tenurev1"
)

func TestAgainstAServer(t *testing.T) {
	binary := os.Getenv("TENURE_TEST_BINARY")
	if binary == "" {
		t.Skip("set TENURE_TEST_BINARY to the path of tenure")
	}
	root := startServer(t, binary)
	for name, test := range map[string]func(*testing.T, *Client){
		"kv": testKV, "watch": testWatch, "transit": testTransit, "logins": testLogins, "leases": testLeases, "tls": testTLS,
		"identity tokens": testIdentityTokens, "wrapping": testWrapping, "mfa": testMFA,
		"namespaces": testNamespaces, "namespace sessions": testNamespaceSessions, "login in a parent": testLoginInAParent,
		"mount in a child": testMountInAChild, "tokens": testTokens, "granted leases": testGrantedLeases,
		"maintained leases": testMaintainedLeases, "shared watches": testSharedWatches,
	} {
		t.Run(name, func(t *testing.T) { test(t, root) })
	}
}

func startServer(t *testing.T, binary string) *Client {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	address := listener.Addr().String()
	expect(t, listener.Close(), nil)
	log := must(os.Create(t.TempDir() + "/log"))
	server := exec.Command(binary, "server", "-dev", "-dev-no-store-token", "-dev-root-token-id=root", "-dev-listen-address="+address)
	server.Stdout, server.Stderr = log, log
	expect(t, server.Start(), nil)
	t.Cleanup(func() {
		_ = server.Process.Signal(os.Interrupt)
		_ = server.Wait()
		_ = log.Close()
		if t.Failed() {
			t.Logf("the server's log:\n%s", must(os.ReadFile(log.Name())))
		}
	})
	root := newClient(t, "http://"+address, WithToken("root"))
	eventually(t, "kv is mounted", func() bool { return errorOf(root.KV("").Put(ctx, "ready", Data{"a": "b"})) == nil })
	return root
}

func testKV(t *testing.T, root *Client) {
	kv := root.KV("")
	expect(t, must(kv.Put(ctx, "kv/a/b", Data{"key": "abc", "big": uint64(1<<63 + 1)}, CAS(0))), 1)
	expectError(t, errorOf(kv.Put(ctx, "kv/a/b", Data{"key": "x"}, CAS(0))), ErrCASMismatch)
	expect(t, must(kv.Patch(ctx, "kv/a/b", Data{"key": nil, "retries": 5}, CAS(1))), 2)
	var settings struct {
		Key          string
		Big, Retries uint64
	}
	expect(t, must(kv.Get(ctx, "kv/a/b")).Data.Decode(&settings), nil)
	expect(t, settings, "{ 9223372036854775809 5}")
	expect(t, [][]string{must(kv.List(ctx, "kv")), must(kv.ListRecursive(ctx, "kv"))}, "[[a/] [a/b]]")

	expect(t, kv.Delete(ctx, "kv/a/b"), nil)
	expectError(t, errorOf(kv.Get(ctx, "kv/a/b")), ErrNotFound)
	expect(t, must(kv.GetVersion(ctx, "kv/a/b", 1)).Data["key"], "abc")
	expect(t, kv.DeleteVersions(ctx, "kv/a/b", 1), nil)
	expectError(t, errorOf(kv.GetVersion(ctx, "kv/a/b", 1)), ErrNotFound)
	expect(t, kv.Destroy(ctx, "kv/a/b", 1), nil)
	expect(t, kv.Undelete(ctx, "kv/a/b", 1, 2), nil)
	expectError(t, errorOf(kv.GetVersion(ctx, "kv/a/b", 1)), ErrNotFound)
	expect(t, must(kv.Get(ctx, "kv/a/b")).Version, 2)

	must(root.Patch(ctx, "secret/metadata/kv/a/b", Data{"custom_metadata": Data{"team": "orders"}}))
	expect(t, must(kv.Get(ctx, "kv/a/b")).CustomMetadata, "map[team:orders]")
	must(kv.Metadata(ctx, "kv/a/b"))
	expect(t, kv.DestroyAll(ctx, "kv/a/b"), nil)
	expectError(t, errorOf(kv.Metadata(ctx, "kv/a/b")), ErrNotFound)

	must(root.Write(ctx, "sys/mounts/old", Data{"type": "kv"}))
	expect(t, must(root.KV("old").Put(ctx, "a", Data{"key": "abc"})), 0)
	expect(t, must(root.KV("old").Get(ctx, "a")).Data["key"], "abc")
	must(root.Delete(ctx, "old/a"))
	expectError(t, errorOf(root.KV("old").Get(ctx, "a")), ErrNotFound)
}

func testWatch(t *testing.T, root *Client) {
	kv := root.KV("")
	must(kv.Put(ctx, "watch/a", Data{"key": "first"}))
	watch := kv.Watch(ctx, "watch", Prefix())
	defer watch.Close()
	state := must(watch.Next())
	expect(t, []any{state.IsState, len(state.Events), state.Events[0].Data["key"]}, "[true 1 first]")
	must(kv.Put(ctx, "watch/b/c", Data{"key": "second"}))

	resumed := kv.Watch(ctx, "watch", Prefix(), OmitData(), StartRevision(state.Revision+1))
	defer resumed.Close()
	for watch, value := range map[*KVWatch]any{watch: "second", resumed: nil} {
		var events []KVEvent
		eventually(t, "the change arrives", func() bool { events = must(watch.Next()).Events; return len(events) > 0 })
		expect(t, []any{events[0].Operation, events[0].Path, events[0].Data["key"]}, []any{"KV_OPERATION_WRITE", "watch/b/c", value})
	}
}

func testTransit(t *testing.T, root *Client) {
	must(root.Write(ctx, "sys/mounts/transit", Data{"type": "transit"}))
	must(root.Write(ctx, "transit/keys/aes", Data{"derived": true}))
	must(root.Write(ctx, "transit/keys/ec", Data{"type": "ecdsa-p256"}))
	transit, input, tenant := root.Transit(""), []byte("input"), KeyContext([]byte("tenant"))

	ciphertext := must(transit.Encrypt(ctx, "aes", input, tenant, AssociatedData([]byte("a"))))
	expect(t, must(transit.Decrypt(ctx, "aes", ciphertext, tenant, AssociatedData([]byte("a")))), input)
	expect(t, errorOf(transit.Decrypt(ctx, "aes", ciphertext, tenant)) != nil, true)

	key, wrapped, err := transit.GenerateDataKey(ctx, "aes", 128, tenant)
	expect(t, []any{len(key), err}, []any{16, nil})
	must(root.Write(ctx, "transit/keys/aes/rotate", nil))
	wrapped = must(transit.Rewrap(ctx, "aes", wrapped, tenant))
	expect(t, wrapped[:9], "vault:v2:")
	expect(t, must(transit.Decrypt(ctx, "aes", wrapped, tenant)), key)
	expect(t, must(transit.Encrypt(ctx, "aes", input, tenant, KeyVersion(1)))[:9], "vault:v1:")

	sha512 := tenurev1.HashAlgorithm_HASH_ALGORITHM_SHA2_512
	options := SignatureOptions(&tenurev1.SignatureOptions{HashAlgorithm: sha512})
	signature, hmac := must(transit.Sign(ctx, "ec", input, options)), must(transit.HMAC(ctx, "ec", input, HMACAlgorithm(sha512)))
	expect(t, must(transit.Verify(ctx, "ec", input, signature, options)), true)
	expect(t, must(transit.Verify(ctx, "ec", input, signature)), false)
	expect(t, must(transit.VerifyHMAC(ctx, "ec", input, hmac, options)), true)
	expect(t, must(transit.VerifyHMAC(ctx, "ec", []byte("other"), hmac, options)), false)
}

func testLogins(t *testing.T, root *Client) {
	must(root.Write(ctx, "sys/auth/userpass", Data{"type": "userpass"}))
	must(root.Write(ctx, "auth/userpass/users/ann", Data{"password": "right", "token_ttl": "1h"}))
	expectError(t, errorOf(root.Login(ctx, Userpass("ann", "wrong"))), ErrWrongCredentials)

	public, private, err := ed25519.GenerateKey(rand.Reader)
	expect(t, err, nil)
	key := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(public))})
	must(root.Write(ctx, "sys/auth/ci", Data{"type": "jwt"}))
	must(root.Write(ctx, "auth/ci/config", Data{"jwt_validation_pubkeys": []string{string(key)}, "jwt_supported_algs": "EdDSA"}))
	must(root.Write(ctx, "auth/ci/role/app", Data{"role_type": "jwt", "user_claim": "sub", "bound_subject": "app", "token_ttl": "1h"}))
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Sprintf(`{"sub": "app", "iat": %d, "exp": %d}`, time.Now().Unix(), time.Now().Add(time.Hour).Unix())
	jwt := encode([]byte(`{"alg": "EdDSA"}`)) + "." + encode([]byte(claims))
	jwt += "." + encode(ed25519.Sign(private, []byte(jwt)))

	file := t.TempDir() + "/token"
	token := must(root.Login(ctx, Userpass("ann", "right"))).Token
	expect(t, os.WriteFile(file, []byte(token.Expose()+"\n"), 0o600), nil)

	for _, method := range []AuthMethod{Userpass("ann", "right"), JWT("app", jwt).WithMount("ci"), TokenFile(file)} {
		session := must(root.NewSession(ctx, method))
		expect(t, must(session.Client().RenewSelf(ctx, 2*time.Hour)).TTL, 2*time.Hour)
		expectError(t, errorOf(session.Client().KV("").Get(ctx, "ready")), ErrPermissionDenied)
		info := must(session.Client().LookupSelf(ctx))
		expect(t, info.Policies, "[default]")
		expect(t, session.Logout(ctx), nil)
		expectError(t, errorOf(root.WithToken(info.Token).LookupSelf(ctx)), ErrInvalidToken)
	}
}

// mountCA mounts pki with a root CA, and the role "service".
func mountCA(root *Client, mount string) CertificateRequest {
	must(root.Write(ctx, "sys/mounts/"+mount, Data{"type": "pki"}))
	must(root.Write(ctx, mount+"/root/generate/internal", Data{"common_name": mount, "key_type": "ec", "ttl": "24h"}))
	must(root.Write(ctx, mount+"/roles/service", Data{"allow_any_name": true, "allowed_uri_sans": "*", "key_type": "ec", "generate_lease": true}))
	return CertificateRequest{Mount: mount, Role: "service", CommonName: "service", URIs: []string{"spiffe://test/service"}, TTL: time.Hour}
}

func testLeases(t *testing.T, root *Client) {
	request := mountCA(root, "leases")
	token := must(root.Write(ctx, "auth/token/create", Data{"ttl": "2h"})).Auth
	client := root.WithToken(token.Token)
	id := must(client.IssueCertificate(ctx, request)).Lease.ID
	expect(t, must(client.LookupLease(ctx, id)).TTL.Round(time.Hour), time.Hour)

	watch := client.WatchLeases(ctx, &tenurev1.WatchRequest{EndsOnly: true})
	defer watch.Close()
	must(watch.Next())
	expect(t, client.RevokeLease(ctx, id), nil)
	expectError(t, errorOf(client.LookupLease(ctx, id)), ErrNotFound)
	eventually(t, "the revocation arrives", func() bool {
		events := must(watch.Next()).Events
		return len(events) > 0 && events[0].GetLeaseId() == id
	})
}

func testTLS(t *testing.T, root *Client) {
	session, request := must(root.NewSession(ctx, Token("root"))), mountCA(root, "tls")
	defer session.Close()
	server := must(session.NewTLSSource(ctx, request))
	must(root.Write(ctx, "tls/root/rotate/internal", Data{"common_name": "next", "issuer_name": "next", "key_type": "ec", "ttl": "24h"}))
	must(root.Write(ctx, "tls/config/issuers", Data{"default": "next"}))
	client := must(session.NewTLSSource(ctx, request))
	expect(t, must(client.Certificates().Current()).Leaf.Issuer.CommonName, "next")

	peer := newFake(t, grpc.Creds(credentials.NewTLS(server.ServerConfig("spiffe://test/service"))))
	peer.on("KvService/GetSecret", secretVersion(1))
	security := grpc.WithTransportCredentials(credentials.NewTLS(client.ClientConfig("service")))
	conn := must(grpc.Dial(strings.TrimPrefix(peer.address, "http://"), security))
	defer conn.Close()
	must(tenurev1.NewKvServiceClient(conn).GetSecret(ctx, &tenurev1.GetSecretRequest{}))

	foreign := must(session.NewTLSSource(ctx, mountCA(root, "foreign")))
	_, err := handshake(&tls.Config{GetClientCertificate: foreign.GetClientCertificate, InsecureSkipVerify: true}, server.ServerConfig())
	expectMessage(t, err, "failed to verify")
}
