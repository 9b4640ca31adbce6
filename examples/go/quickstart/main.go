// A gRPC service whose unary calls need the current password in secret/app.
package main

import (
	"context"
	"crypto/subtle"
	"log"
	"net"
	"os"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"tenure.example/sdk/go/tenure"
)

func main() {
	ctx := context.Background()
	client := must(tenure.New(tenure.FromEnv()))
	session := must(client.NewSession(ctx, tenure.Token(os.Getenv("TENURE_TOKEN"))))
	secret := must(session.TrackSecret(ctx, "secret", "app")) // Tenure pushes each change

	authorize := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		current, err := secret.Current() // makes no request
		want, _ := current.Data["password"].(string)
		headers, _ := metadata.FromIncomingContext(ctx)
		got := strings.Join(headers.Get("password"), ",")
		if err != nil || want == "" || subtle.ConstantTimeCompare([]byte(got), []byte(want)) != 1 {
			return nil, status.Error(codes.Unauthenticated, "wrong password")
		}
		return next(ctx, request)
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(authorize))
	grpc_health_v1.RegisterHealthServer(server, health.NewServer()) // register your service here
	log.Fatal(server.Serve(must(net.Listen("tcp", os.Getenv("LISTEN_ADDR")))))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
