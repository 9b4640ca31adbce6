package tenure

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"tenure.example/sdk/go/tenurev1"
)

func TestForwardedMetadataCannotControlACall(t *testing.T) {
	f := newFake(t).on("KvService/GetSecret", secretVersion(1))
	forwarded := metadata.Pairs("traceparent", "kept")
	for _, key := range []string{"authorization", "x-vault-token", "X-Vault-Namespace", "x-tenure-wait-for-ready",
		"x-forwarded-for", "forwarded", "origin", "sec-fetch-site", "grpc-accept-encoding", "X-Vault-Wrap-TTL"} {
		forwarded[key] = []string{"foreign"}
	}
	must(newClient(t, f.address, WithToken("own")).KV("").Get(metadata.NewOutgoingContext(ctx, forwarded), "a"))
	call := f.received("KvService/GetSecret")[0]
	expect(t, []any{call.token, call.header["traceparent"]}, "[own [kept]]")
	for key, values := range call.header {
		if values[0] == "foreign" {
			t.Errorf("%s was forwarded", key)
		}
	}
}

func TestAStreamAndItsHealthCheckOmitReservedMetadata(t *testing.T) {
	headers := make(chan metadata.MD, 2)
	record := func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
		header, _ := metadata.FromIncomingContext(stream.Context())
		headers <- header
		return serve(server, stream)
	}
	f := newFake(t, grpc.StreamInterceptor(record))
	forwarded := metadata.AppendToOutgoingContext(ctx, "x-vault-token", "foreign")
	must(tenurev1.NewLeaseServiceClient(newClient(t, f.address)).KeepAlive(forwarded))
	expect(t, [][]string{(<-headers)["x-vault-token"], (<-headers)["x-vault-token"]}, "[[] []]")
}

func TestAStubThatReadsHeadersGetsNoUnrequestedWrapping(t *testing.T) {
	f := newFake(t).on("TransitService/Encrypt", script{metadata.Pairs(wrapInfoKey, "canary"), &emptypb.Empty{}})
	stub := tenurev1.NewTransitServiceClient(newClient(t, f.address))
	expectMessage(t, errorOf(stub.Encrypt(ctx, &tenurev1.EncryptRequest{}, grpc.Header(new(metadata.MD)))), "is wrapped")
}

func TestAResponseWithoutItsResultIsAnError(t *testing.T) {
	empty := &emptypb.Empty{}
	f := newFake(t).on("TransitService/Decrypt", script{metadata.Pairs(wrapInfoKey, "canary"), empty}, script{empty})
	for _, method := range []string{"TransitService/Encrypt", "TransitService/GenerateHmac", "KvService/GetSecret",
		"AuthService/LoginAppRole", "CredentialService/IssueDatabaseCredential", "AuthService/Login", "TokenService/RenewToken"} {
		f.on(method, script{empty})
	}
	client := newClient(t, f.address)
	transit := client.Transit("")
	wrapped := errorOf(transit.Decrypt(ctx, "key", "ciphertext"))
	expectMessage(t, wrapped, "is wrapped")
	expect(t, []bool{maybeApplied(wrapped), IsTransient(wrapped)}, []bool{true, false})
	// A plaintext can be empty.
	must(transit.Decrypt(ctx, "key", "ciphertext"))
	for _, err := range []error{
		errorOf(transit.Encrypt(ctx, "key", nil)), errorOf(transit.HMAC(ctx, "key", nil)), errorOf(client.KV("").Get(ctx, "a")),
		errorOf(client.Login(ctx, AppRole("role", "secret"))), errorOf(client.IssueDatabaseCredential(ctx, "", "role")),
		errorOf(tenurev1.NewAuthServiceClient(client).Login(ctx, &tenurev1.LoginRequest{})),
		errorOf(tenurev1.NewTokenServiceClient(client).RenewToken(ctx, &tenurev1.RenewTokenRequest{})),
	} {
		expectMessage(t, err, "is empty")
	}
}

func testWrapping(t *testing.T, root *Client) {
	wrapping := metadata.AppendToOutgoingContext(ctx, "x-vault-wrap-ttl", "60")
	expect(t, root.KV("").Delete(wrapping, "wrapping"), nil)
	expect(t, must(root.KV("").Get(wrapping, "ready")).Data["a"], "b")
	watch := root.KV("").Watch(wrapping, "ready")
	defer watch.Close()
	must(watch.Next())

	var header metadata.MD
	var info tenurev1.WrapInfo
	must(tenurev1.NewKvServiceClient(root).GetSecret(wrapping, &tenurev1.GetSecretRequest{Path: "ready"}, grpc.Header(&header)))
	expect(t, proto.Unmarshal([]byte(header.Get(wrapInfoKey)[0]), &info), nil)
	expect(t, must(root.Write(ctx, "sys/wrapping/unwrap", Data{"token": info.Token})).Data["data"], "map[a:b]")

	// This path issues a wrapping token by itself.
	must(tenurev1.NewKvServiceClient(root).GetSecret(wrapping, &tenurev1.GetSecretRequest{Path: "ready"}, grpc.Header(&header)))
	expect(t, proto.Unmarshal([]byte(header.Get(wrapInfoKey)[0]), &info), nil)
	expect(t, must(root.Write(ctx, "sys/wrapping/rewrap", Data{"token": info.Token})).Wrap.TTL, "1m0s")
}
