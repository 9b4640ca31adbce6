package tenure

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"tenure.example/sdk/go/tenurev1"
)

// trustDomain is a spiffe mount with the role "service", and an AppRole mount, of one test.
type trustDomain struct {
	t     *testing.T
	root  *Client
	mount string
}

func newTrustDomain(t *testing.T, root *Client, mount string, ttl time.Duration) trustDomain {
	must(root.Write(ctx, "sys/auth/"+mount, Data{"type": "approle"}))
	accessor := must(root.Read(ctx, "sys/auth/"+mount, nil)).Data["accessor"]
	name := fmt.Sprintf("{{identity.entity.aliases.%s.metadata.role_name}}", accessor)
	must(root.Write(ctx, "sys/mounts/"+mount, Data{"type": "spiffe"}))
	must(root.Write(ctx, mount+"/config", Data{"trust_domain": "test", "jwt_signing_algorithm": "ES256"}))
	must(root.Write(ctx, mount+"/role/service", Data{
		"template": `{"sub": "spiffe://test/` + name + `"}`, "x509_ttl": ttl.String(), "dns_names": []string{name + ".internal"},
	}))
	must(root.Write(ctx, "sys/policies/acl/"+mount, Data{"policy": fmt.Sprintf(`
		path "%[1]s/role/service/*" { capabilities = ["update"] }
		path "%[1]s/trust/current"  { capabilities = ["read"] }`, mount)}))
	return trustDomain{t, root, mount}
}

func (d trustDomain) source(name string) *TLSSource {
	role := "auth/" + d.mount + "/role/" + name
	must(d.root.Write(ctx, role, Data{"role_id": name, "token_policies": d.mount}))
	secretID := must(d.root.Write(ctx, role+"/secret-id", nil)).Data["secret_id"].(string)
	session := must(d.root.NewSession(ctx, AppRole(name, secretID).WithMount(d.mount)))
	d.t.Cleanup(func() { _ = session.Close() })
	return must(session.WorkloadIdentity(ctx, "service", WorkloadMount(d.mount)))
}

func (d trustDomain) setDisabled(entityID string, disabled bool) {
	must(d.root.Write(ctx, "identity/entity/id/"+entityID, Data{"disabled": disabled}))
}

func serveTLS(config *tls.Config) grpc.ServerOption {
	config.ClientAuth = tls.RequireAnyClientCert
	return grpc.Creds(credentials.NewTLS(config))
}

func leafOf(s *TLSSource) *x509.Certificate { return must(s.Certificates().Current()).Leaf }

// keptKey returns the configuration of a peer that keeps a source's certificate, and checks nothing.
func keptKey(s *TLSSource) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{*must(s.Certificates().Current()).TLS()}, InsecureSkipVerify: true}
}

func callOnce(t *testing.T, conn *grpc.ClientConn) error {
	stream, err := openCall(t, conn, callTypes[0])
	if err == nil {
		_, err = finishCall(stream)
	}
	return err
}

// openStream returns a stream whose handler has started, and waits for its request.
func openStream(t *testing.T, conn *grpc.ClientConn, handlers *runningHandlers) grpc.ClientStream {
	before := handlers.Load()
	stream := must(openCall(t, conn, callTypes[3]))
	eventually(t, "the handler starts", func() bool { return handlers.Load() > before })
	return stream
}

func endOf(stream grpc.ClientStream) codes.Code {
	return status.Code(stream.RecvMsg(new(wrapperspb.StringValue)))
}

// runningHandlers counts the stream handlers of servers that have its option.
type runningHandlers struct{ atomic.Int64 }

func (r *runningHandlers) option() grpc.ServerOption {
	return grpc.ChainStreamInterceptor(func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		r.Add(1)
		defer r.Add(-1)
		return next(server, stream)
	})
}

func TestWorkloadIdentities(t *testing.T) {
	binary := os.Getenv("TENURE_TEST_BINARY")
	if binary == "" {
		t.Skip("set TENURE_TEST_BINARY to the path of tenure")
	}
	t.Parallel()
	root := startServer(t, binary)

	// These mostly wait, so they run together whatever the limit on parallel tests is.
	var running sync.WaitGroup
	defer running.Wait()
	start := func(name string, ttl time.Duration, test func(*testing.T, trustDomain)) {
		running.Add(1)
		go func() {
			defer running.Done()
			t.Run(name, func(t *testing.T) { test(t, newTrustDomain(t, root, name, ttl)) })
		}()
	}
	start("names", time.Hour, testWorkloadNames)
	start("renewals", 2*shortTTL, testWorkloadRenewals)
	start("denied-server", time.Hour, testDeniedServer)
	start("compromised", time.Hour, testCompromisedCA)
	start("disabled-user", time.Hour, testDisabledUser)
	start("denied-read", time.Hour, testDeniedTrustList)
	start("denied-name", time.Hour, func(t *testing.T, d trustDomain) {
		testDeniedClient(t, d,
			func(string) { must(root.Write(ctx, d.mount+"/denied/orders", nil)) },
			func(string) { must(root.Delete(ctx, d.mount+"/denied/orders")) })
	})
	start("disabled-entity", time.Hour, func(t *testing.T, d trustDomain) {
		testDeniedClient(t, d, func(id string) { d.setDisabled(id, true) }, func(id string) { d.setDisabled(id, false) })
	})
}

func testWorkloadNames(t *testing.T, d trustDomain) {
	stock, orders := d.source("stock"), d.source("orders")
	connect := func(serverName, clientName string) *grpc.ClientConn {
		return connectPeers(t, orders.GRPCDialOption(serverName), must(stock.GRPCServerOptions(clientName))...)
	}
	expectCalls(t, connect("spiffe://test/stock", "spiffe://test/orders"), codes.OK)
	expectCalls(t, connect("stock.internal", "orders.internal"), codes.OK)
	expectCalls(t, connect("spiffe://test/stock", "spiffe://test/cart"), codes.PermissionDenied)
	expectCalls(t, connect("spiffe://test/cart", "*"), codes.Unavailable)

	namesake := newTrustDomain(t, d.root, "other", time.Hour).source("orders")
	expectCalls(t, connectPeers(t, withTLS(keptKey(namesake)), must(stock.GRPCServerOptions("*"))...), codes.Unavailable)

	session := stock.certificates.session
	expectMessage(t, errorOf(session.WorkloadIdentity(ctx, "")), "the role is empty")
	expectError(t, errorOf(session.WorkloadIdentity(ctx, "service", WorkloadMount("other"))), ErrPermissionDenied)
}

func testWorkloadRenewals(t *testing.T, d trustDomain) {
	stock, orders := d.source("stock"), d.source("orders")
	first := leafOf(orders)
	conn := connectPeers(t, orders.GRPCDialOption("spiffe://test/stock"), must(stock.GRPCServerOptions("*"))...)
	eventually(t, "the first certificate expires", func() bool {
		time.Sleep(20 * time.Millisecond)
		expect(t, callOnce(t, conn), nil)
		return time.Since(first.NotAfter) > time.Second
	})
	expect(t, string(leafOf(orders).RawSubjectPublicKeyInfo) == string(first.RawSubjectPublicKeyInfo), false)
}

func testDeniedClient(t *testing.T, d trustDomain, deny, lift func(entityID string)) {
	stock, orders, cart := d.source("stock"), d.source("orders"), d.source("cart")
	handlers, key, entityID := &runningHandlers{}, keptKey(orders), leafOf(orders).Subject.SerialNumber
	options := append(must(stock.GRPCServerOptions("*")), handlers.option())
	kept := connectPeers(t, withTLS(key), options...)
	own := connectPeers(t, orders.GRPCDialOption("spiffe://test/stock"), options...)
	other := connectPeers(t, cart.GRPCDialOption("spiffe://test/stock"), options...)
	// Only the client can end this stream.
	unchecked := connectPeers(t, orders.GRPCDialOption("spiffe://test/stock"), serveTLS(keptKey(stock)), handlers.option())
	var streams []grpc.ClientStream
	for _, conn := range []*grpc.ClientConn{kept, own, unchecked, other} {
		streams = append(streams, openStream(t, conn, handlers))
	}

	deny(entityID)
	expect(t, endOf(streams[0]), codes.PermissionDenied)
	expect(t, endOf(streams[1]) != codes.DeadlineExceeded, true)
	expect(t, endOf(streams[2]), codes.Unavailable)
	eventually(t, "the handlers wake", func() bool { return handlers.Load() == 1 })
	expect(t, errorOf(finishCall(streams[3])), nil)
	expectCalls(t, kept, codes.PermissionDenied)
	expectCalls(t, connectPeers(t, withTLS(key), options...), codes.PermissionDenied)
	_, err := handshake(key, stock.ServerConfig())
	expectMessage(t, err, "spiffe://test/orders is denied")

	eventually(t, "a mint is denied", func() bool { return isDenial(errorOf(orders.Certificates().Current())) })
	dropped, _, _ := orders.certificates.state()
	expect(t, []any{dropped.value.TLS() == nil, dropped.value.PrivateKeyPEM.Expose()}, []any{true, ""})
	// Old versions of grpc-go report every failed handshake as Unavailable.
	want := codes.PermissionDenied
	if strings.HasPrefix(grpc.Version, "1.3") {
		want = codes.Unavailable
	}
	expectCalls(t, connectPeers(t, orders.GRPCDialOption("spiffe://test/stock"), options...), want)

	lift(entityID)
	eventually(t, "the same channel works again", func() bool { return callOnce(t, own) == nil })
	expectCalls(t, kept, codes.PermissionDenied)
}

func hasKey(s *TLSSource) bool {
	own, _, _ := s.certificates.state()
	return own.value.TLS() != nil
}

// Neither a userpass login nor a token reveals that its entity is disabled.
func testDisabledUser(t *testing.T, d trustDomain) {
	var password atomic.Value
	setPassword := func(next string) {
		must(d.root.Write(ctx, "auth/people/users/ann", Data{"password": next, "token_policies": d.mount}))
		password.Store(next)
	}
	userpass := AuthFunc(func(ctx context.Context, c *Client) (*TokenInfo, error) {
		return Userpass("ann", password.Load().(string)).WithMount("people").Login(ctx, c)
	})
	source := func(method AuthMethod) *TLSSource {
		session := must(d.root.NewSession(ctx, method))
		t.Cleanup(func() { _ = session.Close() })
		return must(session.WorkloadIdentity(ctx, "service", WorkloadMount(d.mount)))
	}
	must(d.root.Write(ctx, "sys/auth/people", Data{"type": "userpass"}))
	must(d.root.Write(ctx, d.mount+"/role/service", Data{"template": `{"sub": "spiffe://test/ann"}`, "dns_names": []string{}}))
	setPassword("first")
	withPassword, withToken := source(userpass), source(Token(must(d.root.Login(ctx, userpass)).Token.Expose()))
	entityID := leafOf(withToken).Subject.SerialNumber

	d.setDisabled(entityID, true)
	eventually(t, "both drop their keys", func() bool { return !hasKey(withPassword) && !hasKey(withToken) })

	d.setDisabled(entityID, false)
	eventually(t, "the token's source recovers", func() bool { return hasKey(withToken) })
	// A session never resends a rejected password.
	expect(t, hasKey(withPassword), false)
	setPassword("second")
	eventually(t, "the password's source recovers", func() bool { return hasKey(withPassword) })
}

func testDeniedTrustList(t *testing.T, d trustDomain) {
	orders, path := d.source("orders"), "sys/policies/acl/"+d.mount
	policy := must(d.root.Read(ctx, path, nil)).Data["policy"].(string)

	must(d.root.Write(ctx, path, Data{"policy": strings.Replace(policy, `"read"`, `"deny"`, 1)}))
	eventually(t, "a mint is not enough", func() bool { return !hasKey(orders) && orders.Certificates().LastError() != nil })
	expectError(t, errorOf(orders.Certificates().Current()), ErrPermissionDenied)

	must(d.root.Write(ctx, path, Data{"policy": policy}))
	eventually(t, "the source recovers", func() bool { return hasKey(orders) })

	must(d.root.Write(ctx, "sys/remount", Data{"from": d.mount, "to": d.mount + "-moved"}))
	eventually(t, "a moved mount's denials would be missed", func() bool { return !hasKey(orders) })
}

func testDeniedServer(t *testing.T, d trustDomain) {
	stock, orders, handlers := d.source("stock"), d.source("orders"), &runningHandlers{}
	key := keptKey(stock)
	kept := connectPeers(t, orders.GRPCDialOption("spiffe://test/stock"), serveTLS(key), handlers.option())
	// Only the server can end this client's stream.
	own := connectPeers(t, withTLS(keptKey(orders)), append(must(stock.GRPCServerOptions("*")), handlers.option())...)
	streams := []grpc.ClientStream{openStream(t, kept, handlers), openStream(t, own, handlers)}

	must(d.root.Write(ctx, d.mount+"/denied/stock", nil))
	expect(t, []codes.Code{endOf(streams[0]), endOf(streams[1])}, []codes.Code{codes.Unavailable, codes.Unavailable})
	expectCalls(t, kept, codes.Unavailable)
	expectCalls(t, own, codes.Unavailable)
	expectMessage(t, callOnce(t, connectPeers(t, orders.GRPCDialOption("stock.internal"), serveTLS(key))), "spiffe://test/stock is denied")

	must(d.root.Delete(ctx, d.mount+"/denied/stock"))
	eventually(t, "the server works again", func() bool { return callOnce(t, own) == nil })
	expectCalls(t, kept, codes.Unavailable)
}

func testCompromisedCA(t *testing.T, d trustDomain) {
	stock, orders, handlers := d.source("stock"), d.source("orders"), &runningHandlers{}
	options := append(must(stock.GRPCServerOptions("*")), handlers.option())
	kept, own := connectPeers(t, withTLS(keptKey(orders)), options...), connectPeers(t, orders.GRPCDialOption("stock.internal"), options...)
	streams := []grpc.ClientStream{openStream(t, kept, handlers), openStream(t, own, handlers)}

	must(d.root.Write(ctx, d.mount+"/rotate", Data{"compromised": true}))
	expect(t, endOf(streams[0]), codes.Unauthenticated)
	expect(t, endOf(streams[1]) != codes.DeadlineExceeded, true)
	eventually(t, "the same channel works again", func() bool { return callOnce(t, own) == nil })
	expect(t, callOnce(t, kept) != nil, true)
}

func trustPage(sequence int, hasMore bool, ca *identity, denials ...Data) script {
	page := Data{"sequence": sequence, "has_more": hasMore, "x509_authorities": []string{ca.certPEM}, "denials": denials}
	return script{&tenurev1.ReadResponse{Data: must(json.Marshal(page))}}
}

func TestATrustListIsReadInPages(t *testing.T) {
	f, ca := newFake(t), newCA(nil, "own")
	client, past := newClient(t, f.address), time.Now().Add(-time.Minute).Unix()
	f.on("SecretsService/Read",
		trustPage(3, true, ca, Data{"id": "spiffe://test/lifted"}, Data{"id": "expired", "expires": past}),
		trustPage(5, false, ca, Data{"id": "spiffe://test/denied"}, Data{"id": "disabled", "before": 5}),
		trustPage(7, false, ca, Data{"id": "spiffe://test/lifted", "before": 7}),
		trustPage(7, true, ca), trustPage(6, false, ca), trustPage(8, false, &identity{certPEM: "damaged"}))
	first := must(readTrustList(ctx, client, "spiffe", nil))
	second := must(readTrustList(ctx, client, "spiffe", first))
	for _, want := range []string{"sequence 7 after 7", "sequence 6 after 7", "no PEM certificate"} {
		expectMessage(t, errorOf(readTrustList(ctx, client, "spiffe", second)), want)
	}
	for i, want := range []int{0, 3, 5} {
		expect(t, string(f.received("SecretsService/Read")[i].request.(*tenurev1.ReadRequest).Data), fmt.Sprintf(`{"since":%d}`, want))
	}
	expect(t, len(second.denials), 3)

	issuer := string(ca.certificate.SubjectKeyId)
	check := func(list *trustList, name, entityID, sequence, issuer string) codes.Code {
		return status.Code(list.check(parseSVID(&x509.Certificate{
			URIs: []*url.URL{{Scheme: "spiffe", Host: "test", Path: "/" + name}}, AuthorityKeyId: []byte(issuer),
			Subject: pkix.Name{SerialNumber: entityID, Names: []pkix.AttributeTypeAndValue{{Type: dnQualifier, Value: sequence}}},
		})))
	}
	for _, c := range [][3]string{{"a", "e", "0"}, {"lifted", "e", "7"}, {"a", "disabled", "5"}, {"a", "expired", "1"}} {
		expect(t, []any{c, check(second, c[0], c[1], c[2], issuer)}, []any{c, codes.OK})
	}
	for _, c := range [][3]string{{"denied", "e", "9"}, {"lifted", "e", "6"}, {"a", "disabled", "4"}, {"a", "", "9"}, {"a", "e", ""}, {"a", "e", "-1"}} {
		expect(t, []any{c, check(second, c[0], c[1], c[2], issuer)}, []any{c, codes.PermissionDenied})
	}
	expect(t, check(first, "lifted", "e", "7", issuer), codes.PermissionDenied)
	expect(t, check(first, "a", "expired", "1", issuer), codes.OK)
	expect(t, check(second, "a", "e", "9", "removed"), codes.Unauthenticated)
}

// countedWarnings is a logger that counts warnings.
type countedWarnings struct {
	quiet
	atomic.Int64
}

func (c *countedWarnings) Warn(string, ...any) { c.Add(1) }

func TestARejectedPeerIsLoggedOnce(t *testing.T) {
	log := &countedWarnings{}
	client := newClient(t, deadAddress, WithLogger(log))
	trust := newTrustStore(client.scope(), client, "spiffe")
	trust.replaceList(&trustList{})
	for _, name := range []string{"a", "b", "a", "a"} {
		expect(t, status.Code(trust.checkPeer(svid{spiffeID: name})), codes.PermissionDenied)
	}
	expect(t, log.Load(), 2)
}
