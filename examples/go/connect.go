package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"log"
	"os"
	"strings"
	"time"

	tenurev1 "example.com/app/tenure/v1"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/health" // Enables healthCheckConfig.
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// connect returns a connection to all nodes in TENURE_ADDR, and a context that holds a token.
func connect() (*grpc.ClientConn, context.Context) {
	// If a DNS name resolves to all nodes, dial "dns:///name:8200" instead of using this resolver.
	var state resolver.State
	for _, url := range strings.Split(os.Getenv("TENURE_ADDR"), ",") {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: strings.TrimPrefix(url, "http://")})
	}
	nodes := manual.NewBuilderWithScheme("nodes")
	nodes.InitialState(state)

	conn := must(grpc.Dial("nodes:///tenure",
		grpc.WithResolvers(nodes),
		grpc.WithInsecure(), // Only for a dev cluster. Otherwise use grpc.WithTransportCredentials.
		grpc.WithDefaultServiceConfig(string(must(os.ReadFile("../service_config.json")))),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: 10 * time.Second, Timeout: 5 * time.Second, PermitWithoutStream: true,
		}),
	))
	ctx := context.Background()
	login := must(tenurev1.NewAuthServiceClient(conn).LoginAppRole(ctx, &tenurev1.LoginAppRoleRequest{
		RoleId: os.Getenv("ROLE_ID"), SecretId: os.Getenv("SECRET_ID"),
	}))
	return conn, metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+login.Auth.ClientToken)
}

// requestID returns a new ID, which makes a write safe to retry.
func requestID() string {
	id := make([]byte, 16)
	must(rand.Read(id))
	return hex.EncodeToString(id)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
