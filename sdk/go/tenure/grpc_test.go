package tenure

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const shortTTL = 4 * time.Second

// callTypes are the methods of peerService. Each responds with the client's address.
var callTypes = []grpc.StreamDesc{
	{StreamName: "Unary"},
	{StreamName: "ServerStream", ServerStreams: true},
	{StreamName: "ClientStream", ClientStreams: true},
	{StreamName: "BothStream", ClientStreams: true, ServerStreams: true},
}

func peerService() *grpc.ServiceDesc {
	respond := func(ctx context.Context, _ any) (any, error) {
		client, _ := peer.FromContext(ctx)
		return wrapperspb.String(client.Addr.String()), nil
	}
	unary := func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		if err := decode(new(wrapperspb.StringValue)); err != nil {
			return nil, err
		}
		if intercept == nil {
			return respond(ctx, nil)
		}
		return intercept(ctx, nil, &grpc.UnaryServerInfo{}, respond)
	}

	service := &grpc.ServiceDesc{ServiceName: "Peer", Methods: []grpc.MethodDesc{{MethodName: "Unary", Handler: unary}}}
	for _, method := range callTypes[1:] {
		method.Handler = func(_ any, stream grpc.ServerStream) error {
			if err := stream.RecvMsg(new(wrapperspb.StringValue)); err != nil {
				return err
			}
			return stream.SendMsg(must(respond(stream.Context(), nil)))
		}
		service.Streams = append(service.Streams, method)
	}
	return service
}

// connectPeers starts a server, and returns a channel to it.
func connectPeers(t *testing.T, client grpc.DialOption, options ...grpc.ServerOption) *grpc.ClientConn {
	listener, server := must(net.Listen("tcp", "127.0.0.1:0")), grpc.NewServer(options...)
	server.RegisterService(peerService(), nil)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	conn := must(grpc.Dial(listener.Addr().String(), client))
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func openCall(t *testing.T, conn *grpc.ClientConn, method grpc.StreamDesc) (grpc.ClientStream, error) {
	limited, cancel := context.WithTimeout(ctx, testTimeout)
	t.Cleanup(cancel)
	return conn.NewStream(limited, &method, "/Peer/"+method.StreamName)
}

// finishCall sends the request, and returns the response.
func finishCall(stream grpc.ClientStream) (string, error) {
	// RecvMsg reports the status of a call that has failed.
	_ = stream.SendMsg(wrapperspb.String(""))
	_ = stream.CloseSend()
	response := new(wrapperspb.StringValue)
	err := stream.RecvMsg(response)
	if err == nil {
		if err = stream.RecvMsg(response); err == io.EOF {
			err = nil
		}
	}
	return response.Value, err
}

// expectCalls makes a call of each type, and returns the client's address in the last.
func expectCalls(t *testing.T, conn *grpc.ClientConn, want codes.Code) (address string) {
	t.Helper()
	for _, method := range callTypes {
		stream, err := openCall(t, conn, method)
		if err == nil {
			address, err = finishCall(stream)
		}
		if status.Code(err) != want {
			t.Errorf("%s returned %v, want %v", method.StreamName, err, want)
		}
	}
	return address
}

func withTLS(config *tls.Config) grpc.DialOption {
	return grpc.WithTransportCredentials(credentials.NewTLS(config))
}

func TestGRPCPeersWithShortLifetimes(t *testing.T) {
	binary := os.Getenv("TENURE_TEST_BINARY")
	if binary == "" {
		t.Skip("set TENURE_TEST_BINARY to the path of tenure")
	}
	t.Parallel()
	root := startServer(t, binary)
	session, request := must(root.NewSession(ctx, Token("root"))), mountCA(root, "pki")
	long := must(session.NewTLSSource(ctx, request))
	request.TTL = shortTTL
	short := must(session.NewTLSSource(ctx, request))
	guarded := func(s *TLSSource) []grpc.ServerOption { return must(s.GRPCServerOptions("service")) }
	plain := func(s *TLSSource) grpc.ServerOption { return grpc.Creds(credentials.NewTLS(s.ServerConfig())) }

	// These mostly wait, so they run together whatever the limit on parallel tests is.
	var running sync.WaitGroup
	defer running.Wait()
	start := func(name string, conn *grpc.ClientConn, test func(*testing.T, *grpc.ClientConn)) {
		running.Add(1)
		go func() {
			defer running.Done()
			t.Run(name, func(t *testing.T) { test(t, conn) })
		}()
	}
	start("both sides", connectPeers(t, short.GRPCDialOption("service"), guarded(short)...), testThreeLifetimes)
	start("a server's own", connectPeers(t, withTLS(long.ClientConfig("service")), guarded(short)...), testThreeLifetimes)
	start("a server's peer", connectPeers(t, withTLS(short.ClientConfig("service")), guarded(long)...), testThreeLifetimes)
	start("a client's own", connectPeers(t, short.GRPCDialOption("service"), plain(long)), testThreeLifetimes)
	start("a client's peer", connectPeers(t, long.GRPCDialOption("service"), plain(short)), testThreeLifetimes)

	fixed := must(root.IssueCertificate(ctx, request))
	fixedConfig := &tls.Config{Certificates: []tls.Certificate{*fixed.TLS()}, InsecureSkipVerify: true}
	streamsAreCancelled := func(t *testing.T, conn *grpc.ClientConn) {
		var streams []grpc.ClientStream
		for _, method := range callTypes {
			streams = append(streams, must(openCall(t, conn, method)))
		}
		for _, stream := range streams {
			expect(t, status.Code(stream.RecvMsg(new(wrapperspb.StringValue))), codes.Unavailable)
			expect(t, time.Until(fixed.Leaf.NotAfter) < 100*time.Millisecond, true)
		}
	}
	start("a server cancels streams", connectPeers(t, withTLS(fixedConfig), guarded(long)...), streamsAreCancelled)
	start("a client cancels streams", connectPeers(t, long.GRPCDialOption("service"), grpc.Creds(credentials.NewTLS(fixedConfig))), streamsAreCancelled)

	request = mountCA(root, "outage")
	client := must(session.NewTLSSource(ctx, request))
	request.TTL = shortTTL
	stranded := must(session.NewTLSSource(ctx, request))
	start("a server without a certificate", connectPeers(t, withTLS(client.ClientConfig("service")), append(guarded(stranded), plain(stranded))...), func(t *testing.T, conn *grpc.ClientConn) {
		expectCalls(t, conn, codes.OK)
		must(root.Delete(ctx, "outage/roles/service"))
		eventually(t, "the certificate expires", func() bool { return errorOf(stranded.Certificates().Current()) != nil })
		expectCalls(t, conn, codes.Unavailable)
	})

	// These credentials leave the connection open, so only the interceptors notice the expiry.
	start("each call checks", connectPeers(t, withTLS(fixedConfig), append(guarded(long), plain(long))...), func(t *testing.T, conn *grpc.ClientConn) {
		expectCalls(t, conn, codes.OK)
		eventually(t, "the certificate expires", func() bool { return time.Now().After(fixed.Leaf.NotAfter) })
		expectCalls(t, conn, codes.Unauthenticated)
	})
}

func testThreeLifetimes(t *testing.T, conn *grpc.ClientConn) {
	firstUse := map[string]time.Time{}
	for end := time.Now().Add(3 * shortTTL); time.Now().Before(end) && !t.Failed(); {
		// One call is in flight at almost any time, and so also when its connection is drained.
		pending := must(openCall(t, conn, callTypes[3]))
		startedAt := time.Now()
		address := expectCalls(t, conn, codes.OK)
		if _, ok := firstUse[address]; !ok {
			firstUse[address] = time.Now()
		}
		expect(t, startedAt.Sub(firstUse[address]) < shortTTL, true)

		time.Sleep(20 * time.Millisecond)
		expect(t, errorOf(finishCall(pending)), nil)
	}
}

func TestOnlyTheAllowedNamesMayCall(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	mountPKI(f, time.Hour, newCA(nil, "own"))
	session := newSession(t, f)
	server, client := must(session.NewTLSSource(ctx, CertificateRequest{Role: "role"})), must(session.NewTLSSource(ctx, CertificateRequest{Role: "role"}))
	connect := func(serverName string, clientNames ...string) *grpc.ClientConn {
		return connectPeers(t, client.GRPCDialOption(serverName), must(server.GRPCServerOptions(clientNames...))...)
	}

	expectCalls(t, connect("service", "other", "spiffe://test/service"), codes.OK)
	expectCalls(t, connect("service", "other", "spiffe://test/other"), codes.PermissionDenied)
	expectCalls(t, connect("other", "service"), codes.Unavailable)
	options := must(server.GRPCServerOptions("*"))
	expectCalls(t, connectPeers(t, withTLS(newIdentity(nil, "foreign", time.Hour).config()), options...), codes.Unavailable)
	expectCalls(t, connectPeers(t, grpc.WithInsecure(), options[1:]...), codes.Unauthenticated)
	expectMessage(t, errorOf(server.GRPCServerOptions()), "invalid client names")
	expectMessage(t, errorOf(server.GRPCServerOptions("service", "")), `invalid client name ""`)
	expectMessage(t, errorOf(server.GRPCServerOptions("*", "*.svc.internal")), "patterns are not supported")

	// No other interceptor sees a rejected call, even if it is listed first.
	unary := func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
		return nil, status.Error(codes.Internal, "intercepted")
	}
	stream := func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error {
		return status.Error(codes.Internal, "intercepted")
	}
	chained := []grpc.ServerOption{grpc.ChainUnaryInterceptor(unary), grpc.ChainStreamInterceptor(stream)}
	for name, want := range map[string]codes.Code{"other": codes.PermissionDenied, "service": codes.Internal} {
		expectCalls(t, connectPeers(t, client.GRPCDialOption("service"), append(chained, must(server.GRPCServerOptions(name))...)...), want)
	}
	for _, unchained := range []grpc.ServerOption{grpc.UnaryInterceptor(unary), grpc.StreamInterceptor(stream)} {
		func() {
			defer func() { expect(t, recover() != nil, true) }()
			grpc.NewServer(append(options, unchained)...)
		}()
	}

	conn := connect("spiffe://test/service", "*")
	expectCalls(t, conn, codes.OK)
	expect(t, server.Close(), nil)
	expectCalls(t, conn, codes.Unavailable)
}

func TestGRPCHandshakesDoNotWaitForAnOutageToEnd(t *testing.T) {
	t.Parallel()
	f, ca := newFake(t), newCA(nil, "own")
	session, request := newSession(t, f), CertificateRequest{Role: "role"}
	mountPKI(f, time.Hour, ca)
	valid := must(session.NewTLSSource(ctx, request))
	mountPKI(f, 2*time.Second, ca)
	expired := must(session.NewTLSSource(ctx, request))
	f.on("SecretsService/Write", script{status.Error(codes.Unavailable, "down")})
	eventually(t, "the certificate expires", func() bool { return errorOf(expired.Certificates().Current()) != nil })

	for _, pair := range [][2]*TLSSource{{valid, expired}, {expired, valid}} {
		startedAt := time.Now()
		expectCalls(t, connectPeers(t, pair[0].GRPCDialOption("service"), must(pair[1].GRPCServerOptions("*"))...), codes.Unavailable)
		expect(t, time.Since(startedAt) < 5*time.Second, true)
	}

	refresh := valid.trust.next.Load()
	_, err := handshake(newIdentity(ca, "expired", -time.Minute).config(), valid.ServerConfig())
	expectMessage(t, err, "expired")
	expect(t, valid.trust.next.Load() == refresh, true)
}

func TestAClosedSourceStartsNoGRPCCalls(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	mountPKI(f, time.Hour, newCA(nil, "own"))
	session, request := newSession(t, f), CertificateRequest{Role: "role"}
	server, client := must(session.NewTLSSource(ctx, request)), must(session.NewTLSSource(ctx, request))
	conn := connectPeers(t, client.GRPCDialOption("service"), must(server.GRPCServerOptions("*"))...)
	pending := must(openCall(t, conn, callTypes[3]))
	expectCalls(t, conn, codes.OK)

	expect(t, client.Close(), nil)
	expect(t, errorOf(client.GRPCServerOptions("*")), ErrClosed)
	eventually(t, "the connection is drained", func() bool { return conn.GetState() != connectivity.Ready })
	expectCalls(t, conn, codes.Unavailable)
	expect(t, errorOf(finishCall(pending)), nil)
}

func TestMalformedNamesAreRejected(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	mountPKI(f, time.Hour, newCA(nil, "own"))
	session := newSession(t, f)
	source := must(session.NewTLSSource(ctx, CertificateRequest{Role: "role"}))
	options := must(source.GRPCServerOptions("::1", "2001:db8::1", "10.0.0.1", "urn:test:1", "spiffe://test:80/a", "https://test:80"))

	for _, name := range []string{"", "*", "a b", "a\n", "a,b", "service:8443", "[::1]:8443"} {
		if name != anyName {
			expectMessage(t, errorOf(source.GRPCServerOptions(name)), "invalid client name")
		}
		conn := connectPeers(t, source.GRPCDialOption(name), options...)
		expectMessage(t, errorOf(openCall(t, conn, callTypes[0])), "invalid server name")
	}
	expectMessage(t, errorOf(session.NewTLSSource(ctx, CertificateRequest{})), "Role is empty")
}

func TestAGoAwayIsInsertedOnlyWhereItIsValid(t *testing.T) {
	frame := func(kind, flags byte, length int) []byte {
		return append([]byte{0, byte(length >> 8), byte(length), kind, flags, 0, 0, 0, 1}, bytes.Repeat([]byte{frameGoAway}, length)...)
	}
	// Nothing may precede the settings, split a part, or follow the server's own GOAWAY.
	parts := [][]byte{
		frame(0x4, 0, 0),
		bytes.Join([][]byte{frame(frameHeaders, 0, 3), frame(frameContinuation, 0, 0), frame(frameContinuation, flagEndHeaders, 2)}, nil),
		frame(0x0, 0, 300),
		frame(frameGoAway, 0, 8),
	}
	all := bytes.Join(parts, nil)

	for dueAt := 0; dueAt <= len(all); dueAt++ {
		want, boundary := all, 0
		for _, part := range parts[:len(parts)-1] {
			if boundary += len(part); boundary >= dueAt {
				want = bytes.Join([][]byte{all[:boundary], goAwayFrame, all[boundary:]}, nil)
				break
			}
		}

		var got bytes.Buffer
		frames := &goAwayWriter{next: &got}
		expect(t, must(frames.Write(all[:dueAt])), dueAt)
		frames.goAway()
		expect(t, must(frames.Write(all[dueAt:])), len(all)-dueAt)
		expect(t, got.Bytes(), want)
	}
}
