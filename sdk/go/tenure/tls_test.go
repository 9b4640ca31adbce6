package tenure

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"

	"tenure.example/sdk/go/tenurev1"
)

type identity struct {
	certificate     *x509.Certificate
	key             *ecdsa.PrivateKey
	certPEM, keyPEM string
}

func newCA(issuer *identity, name string) *identity { return certify(issuer, name, time.Hour, true) }

func newIdentity(issuer *identity, name string, ttl time.Duration) *identity {
	return certify(issuer, name, ttl, false)
}

// certify creates a certificate for the name "service". Without an issuer, it is self-signed.
func certify(issuer *identity, name string, ttl time.Duration, isCA bool) *identity {
	id := &identity{key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	id.certificate = &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(ttl),
		IsCA: isCA, BasicConstraintsValid: true,
		DNSNames: []string{"service"}, URIs: []*url.URL{{Scheme: "spiffe", Host: "test", Path: "/service"}},
	}
	if issuer == nil {
		issuer = id
	}
	der := must(x509.CreateCertificate(rand.Reader, id.certificate, issuer.certificate, &id.key.PublicKey, issuer.key))
	id.certificate = must(x509.ParseCertificate(der))
	id.certPEM = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	id.keyPEM = string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(id.key))}))
	return id
}

func (id *identity) config(chain ...*identity) *tls.Config {
	pair := must(tls.X509KeyPair([]byte(id.certPEM), []byte(id.keyPEM)))
	for _, ca := range chain {
		pair.Certificate = append(pair.Certificate, ca.certificate.Raw)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true}
}

// mountPKI scripts a mount that issues from the first CA, and has the keys of all but "imported".
func mountPKI(f *fake, ttl time.Duration, cas ...*identity) {
	list, certificates := &tenurev1.ListResponse{KeyInfo: map[string]string{}}, map[string]string{}
	for _, ca := range cas {
		name := ca.certificate.Subject.CommonName
		list.Keys = append(list.Keys, name)
		list.KeyInfo[name] = fmt.Sprintf(`{"key_id": %q}`, strings.TrimPrefix(name, "imported"))
		certificates["pki/issuer/"+name+"/json"] = ca.certPEM
	}
	f.on("SecretsService/Read", script{func(request proto.Message) any {
		certificate := certificates[request.(*tenurev1.ReadRequest).Path]
		return &tenurev1.ReadResponse{Data: must(json.Marshal(Data{"certificate": certificate}))}
	}})
	f.on("SecretsService/List", script{list})
	f.on("SecretsService/Write", script{func(proto.Message) any {
		leaf := newIdentity(cas[0], "leaf", ttl)
		data := Data{"certificate": leaf.certPEM, "private_key": leaf.keyPEM, "ca_chain": []string{cas[0].certPEM}}
		return &tenurev1.WriteResponse{Data: must(json.Marshal(data))}
	}})
}

// handshake returns the errors of the client and of the server.
func handshake(client, server *tls.Config) (error, error) {
	listener := must(tls.Listen("tcp", "127.0.0.1:0", server))
	defer listener.Close()
	accepted := make(chan error)
	go func() {
		conn := must(listener.Accept())
		defer conn.Close()
		accepted <- conn.(*tls.Conn).Handshake()
	}()
	conn := tls.Client(must(net.Dial("tcp", listener.Addr().String())), client)
	defer conn.Close()
	return conn.Handshake(), <-accepted
}

func TestGRPCPeersFollowANewCA(t *testing.T) {
	t.Parallel()
	f, first, second := newFake(t), newCA(nil, "first"), newCA(nil, "second")
	session := newSession(t, f)
	mountPKI(f, time.Hour, first)
	before := must(session.NewTLSSource(ctx, CertificateRequest{Role: "role"}))
	mountPKI(f, time.Hour, second, first)
	after := must(session.NewTLSSource(ctx, CertificateRequest{Role: "role"}))

	peer := newFake(t, grpc.Creds(credentials.NewTLS(before.ServerConfig("spiffe://test/service"))))
	peer.on("KvService/GetSecret", secretVersion(1))
	security := grpc.WithTransportCredentials(credentials.NewTLS(after.ClientConfig("service")))
	conn := must(grpc.Dial(strings.TrimPrefix(peer.address, "http://"), security))
	defer conn.Close()
	must(tenurev1.NewKvServiceClient(conn).GetSecret(ctx, &tenurev1.GetSecretRequest{}))
}

func TestPeersNeedAValidCertificateOfTheMountAndTheRightName(t *testing.T) {
	t.Parallel()
	f, root := newFake(t), newCA(nil, "imported")
	ca := newCA(root, "own")
	mountPKI(f, time.Hour, ca, root)
	source := must(newSession(t, f).NewTLSSource(ctx, CertificateRequest{Role: "role"}))

	clientErr, serverErr := handshake(source.ClientConfig("service"), source.ServerConfig())
	expect(t, []error{clientErr, serverErr}, []error{nil, nil})
	for _, name := range []string{"other", "", "127.0.0.1", "spiffe://test/other"} {
		clientErr, _ = handshake(source.ClientConfig(name), source.ServerConfig())
		expectMessage(t, clientErr, "none of the names")
		_, serverErr = handshake(source.ClientConfig("service"), source.ServerConfig(name))
		expectMessage(t, serverErr, "none of the names")
	}
	for _, peer := range []*identity{newIdentity(root, "from the root", time.Hour), newIdentity(ca, "expired", -time.Minute)} {
		clientErr, _ = handshake(source.ClientConfig("service"), peer.config())
		expectMessage(t, clientErr, "failed to verify")
		_, serverErr = handshake(peer.config(), source.ServerConfig())
		expectMessage(t, serverErr, "failed to verify")
	}
	_, serverErr = handshake(&tls.Config{InsecureSkipVerify: true}, source.ServerConfig())
	expectMessage(t, serverErr, "certificate")

	// A refresh drops a deleted issuer.
	peer := newIdentity(ca, "leaf", time.Hour)
	mountPKI(f, time.Hour, newCA(nil, "next"))
	expect(t, source.trust.load(ctx), nil)
	_, serverErr = handshake(peer.config(), source.ServerConfig())
	expectMessage(t, serverErr, "failed to verify")
}

func TestACAThatTheMountOnlySignedIsNotTrusted(t *testing.T) {
	t.Parallel()
	f, root := newFake(t), newCA(nil, "root")
	current, deleted := newCA(root, "current"), newCA(root, "deleted")
	below, namesake := newCA(current, "below"), newCA(root, "root")
	mountPKI(f, time.Hour, current, root)
	source := must(newSession(t, f).NewTLSSource(ctx, CertificateRequest{Role: "role"}))
	leafOf := func(ca *identity) *tls.Config { return newIdentity(ca, "leaf", time.Hour).config(ca, current, root) }
	for name, c := range map[string]struct {
		peer      *tls.Config
		isTrusted bool
	}{
		"a leaf of the intermediate":          {leafOf(current), true},
		"a leaf of the root":                  {leafOf(root), true},
		"a leaf of a deleted intermediate":    {leafOf(deleted), false},
		"a leaf of a subordinate CA":          {leafOf(below), false},
		"a leaf of a CA with the root's name": {leafOf(namesake), false},
		"a deleted intermediate itself":       {deleted.config(root), false},
	} {
		clientErr, _ := handshake(source.ClientConfig("service"), c.peer)
		_, serverErr := handshake(c.peer, source.ServerConfig())
		if (clientErr == nil) != c.isTrusted || (serverErr == nil) != c.isTrusted {
			t.Errorf("%s: the client got %v, and the server %v", name, clientErr, serverErr)
		}
	}
}

func TestACertificateIsReplacedBeforeItExpires(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	mountPKI(f, 7*time.Second, newCA(nil, "own"))
	request := CertificateRequest{Role: "web", CommonName: "a", IPs: []string{"::1"}, TTL: time.Minute}
	updates := must(newSession(t, f).MaintainCertificate(ctx, request)).Updates(ctx)
	first, second := <-updates, <-updates
	expect(t, second.Leaf.NotAfter.After(first.Leaf.NotAfter), true)
	sent := f.received("SecretsService/Write")[0].request.(*tenurev1.WriteRequest)
	expect(t, sent.Path+" "+string(sent.Data), `pki/issue/web {"common_name":"a","ip_sans":["::1"],"ttl":"1m0s"}`)
}

func TestTLSFilesAreReadForEachConnection(t *testing.T) {
	t.Parallel()
	directory, ca := t.TempDir(), newCA(nil, "ca")
	write := func(name, text string) string {
		expect(t, os.WriteFile(directory+"/new", []byte(text), 0o600), nil)
		expect(t, os.Rename(directory+"/new", directory+"/"+name), nil)
		return directory + "/" + name
	}
	presented := make(chan string, 100)
	config := newIdentity(ca, "node", time.Hour).config()
	config.ClientAuth = tls.RequireAnyClientCert
	config.VerifyConnection = func(state tls.ConnectionState) error {
		presented <- state.PeerCertificates[0].Subject.CommonName
		return nil
	}
	f := newFake(t, grpc.Creds(credentials.NewTLS(config))).on("AuthService/LoginCert", loginAs("token", time.Hour))
	address := strings.Replace(f.address, "http", "https", 1)
	first, second := newIdentity(ca, "first", time.Hour), newIdentity(ca, "second", time.Hour)
	pair := write("pair", first.certPEM+first.keyPEM)
	client := newClient(t, address, WithServerName("service"), WithClientCertificate(pair, pair),
		WithCAFile(write("ca", newCA(nil, "wrong").certPEM)))

	expectError(t, errorOf(client.LookupSelf(ctx)), ErrUntrustedServer)
	write("ca", ca.certPEM)
	must(client.Login(ctx, Cert("")))
	write("pair", second.certPEM+second.keyPEM)
	must(client.Login(ctx, Cert("")))
	eventually(t, "the new certificate is presented", func() bool { return len(presented) > 0 && <-presented == "second" })

	wrongName := newClient(t, address, WithCAFile(directory+"/ca"))
	expectError(t, errorOf(wrongName.LookupSelf(ctx)), ErrUntrustedServer)
}

func TestABadCertificateOnOneNodeIsSkipped(t *testing.T) {
	bad := newFake(t, grpc.Creds(credentials.NewTLS(newIdentity(nil, "self-signed", time.Hour).config())))
	good := newFake(t).on("KvService/GetSecret", script{sealed}, secretVersion(1))
	client := newClient(t, strings.Replace(bad.address, "http", "https", 1)+","+good.address)
	expect(t, must(client.KV("").Get(ctx, "a")).Version, 1)
}

func TestACertificateIsReplacedWhenItsIssuerIsDeleted(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	mountPKI(f, time.Hour, newCA(nil, "deleted"))
	source := must(newSession(t, f).NewTLSSource(ctx, CertificateRequest{Role: "role"}))
	mountPKI(f, time.Hour, newCA(nil, "next"))
	source.trust.wanted <- struct{}{}
	eventually(t, "the certificate is replaced", func() bool {
		return must(source.Certificates().Current()).Leaf.Issuer.CommonName == "next"
	})
	clientErr, serverErr := handshake(source.ClientConfig("service"), source.ServerConfig())
	expect(t, []any{clientErr, serverErr, len(f.received("SecretsService/Write"))}, []any{nil, nil, 2})
}

func TestACanceledHandshakeStopsWaitingForACertificate(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	mountPKI(f, time.Hour, newCA(nil, "own"))
	source := must(newSession(t, f).NewTLSSource(ctx, CertificateRequest{Role: "role"}))
	f.on("SecretsService/Write", script{hang})
	current, _, _ := source.certificates.state()
	current.lifetimes[0].invalidate()

	canceled, cancel := context.WithCancel(ctx)
	defer cancel()
	var waited error
	config := &tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		cancel()
		waited = errorOf(source.GetCertificate(hello))
		return nil, waited
	}}
	client, server := net.Pipe()
	defer client.Close()
	go func() { _ = tls.Client(client, source.ClientConfig("service")).Handshake() }()
	_ = tls.Server(server, config).HandshakeContext(canceled)
	expectError(t, waited, context.Canceled)
}
