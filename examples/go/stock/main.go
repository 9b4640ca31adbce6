// A gRPC health server or client that uses mutual TLS with a workload identity.
package main

import (
	"context"
	"flag"
	"log"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"tenure.example/sdk/go/tenure"
)

var interval = flag.Duration("interval", time.Second, "time between a client's calls")

func main() {
	flag.Parse()
	run := map[string]func(*tenure.TLSSource, string, string){"serve": serve, "call": call}[flag.Arg(0)]
	if run == nil || flag.NArg() != 3 {
		log.Fatal("usage: stock serve ADDRESS CLIENT_NAME | stock [-interval=1s] call ADDRESS SERVER_NAME")
	}

	ctx := context.Background()
	client := must(tenure.New(tenure.FromEnv())) // TENURE_ADDR and TENURE_CACERT
	session := must(client.NewSession(ctx, tenure.AppRole(os.Getenv("ROLE_ID"), os.Getenv("SECRET_ID"))))
	identity := must(session.WorkloadIdentity(ctx, "service"))
	run(identity, flag.Arg(1), flag.Arg(2))
}

func serve(identity *tenure.TLSSource, address, clientName string) {
	server := grpc.NewServer(must(identity.GRPCServerOptions(clientName))...)
	healthpb.RegisterHealthServer(server, health.NewServer()) // register your service here
	listener := must(net.Listen("tcp", address))
	log.Print("listening on ", listener.Addr())
	log.Fatal(server.Serve(listener))
}

func call(identity *tenure.TLSSource, address, serverName string) {
	stub := healthpb.NewHealthClient(must(grpc.Dial(address, identity.GRPCDialOption(serverName))))
	go watch(stub)
	for ; ; time.Sleep(*interval) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		if response, err := stub.Check(ctx, &healthpb.HealthCheckRequest{}); err != nil {
			log.Print("check failed: ", err)
		} else {
			log.Print("check: ", response.Status)
		}
		cancel()
	}
}

// watch keeps a stream open. A denial ends it, and so does the expiry of its connection's certificates.
func watch(stub healthpb.HealthClient) {
	for ; ; time.Sleep(*interval) {
		stream, err := stub.Watch(context.Background(), &healthpb.HealthCheckRequest{})
		for err == nil {
			var response *healthpb.HealthCheckResponse
			if response, err = stream.Recv(); err == nil {
				log.Print("watch: ", response.Status)
			}
		}
		log.Print("watch ended: ", err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
