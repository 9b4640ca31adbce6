package tenure

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"tenure.example/sdk/go/tenurev1"
)

func testIdentityTokens(t *testing.T, root *Client) {
	must(root.Write(ctx, "identity/oidc/role/billing", Data{"key": "default", "ttl": 5, "client_id": "billing"}))
	must(root.Write(ctx, "sys/policies/acl/caller", Data{"policy": `path "identity/oidc/token/*" { capabilities = ["read"] }`}))
	must(root.Write(ctx, "sys/auth/callers", Data{"type": "userpass"}))
	must(root.Write(ctx, "auth/callers/users/shop", Data{"password": "right", "token_policies": "caller"}))
	admin, session := must(root.NewSession(ctx, Token("root"))), must(root.NewSession(ctx, Userpass("shop", "right").WithMount("callers")))
	defer admin.Close()
	defer session.Close()
	expectMessage(t, errorOf(admin.MaintainIdentityToken(ctx, "billing")), "no entity")
	bearer := grpc.WithPerRPCCredentials(IdentityTokenCredentials(must(session.MaintainIdentityToken(ctx, "billing"))))

	var received atomic.Value
	record := grpc.StreamInterceptor(func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		received.Store(authorization(stream.Context()))
		return next(server, stream)
	})
	source := must(admin.NewTLSSource(ctx, mountCA(root, "bearer")))
	peer := newFake(t, grpc.Creds(credentials.NewTLS(source.ServerConfig())), record)
	peer.on("KvService/GetSecret", secretVersion(1))
	address := strings.TrimPrefix(peer.address, "http://")
	expectMessage(t, errorOf(grpc.Dial(address, grpc.WithInsecure(), bearer)), "security")
	conn := must(grpc.Dial(address, grpc.WithTransportCredentials(credentials.NewTLS(source.ClientConfig("service"))), bearer))
	defer conn.Close()
	call := func() error {
		return errorOf(tenurev1.NewKvServiceClient(conn).GetSecret(ctx, &tenurev1.GetSecretRequest{}))
	}

	expect(t, call(), nil)
	first := received.Load()
	eventually(t, "a new token is sent, and is active", func() bool {
		expect(t, call(), nil)
		token := strings.TrimPrefix(received.Load().(string), "Bearer ")
		result := must(root.Write(ctx, "identity/oidc/introspect", Data{"token": token, "client_id": "billing"}))
		return received.Load() != first && string(result.Raw.Body) == `{"active":true}`
	})
	must(root.Delete(ctx, "identity/oidc/role/billing"))
	eventually(t, "calls fail once the token has expired", func() bool { return status.Code(call()) == codes.Unavailable })
}

func authorization(ctx context.Context) string {
	headers, _ := metadata.FromIncomingContext(ctx)
	return strings.Join(headers.Get("authorization"), ",")
}
