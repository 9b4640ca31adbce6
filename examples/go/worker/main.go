// A worker that runs jobs only while it holds a lease.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"tenure.example/sdk/go/tenure"
)

func main() {
	ctx := context.Background()
	client := must(tenure.New(tenure.FromEnv())) // TENURE_ADDR and TENURE_CACERT
	session := must(client.NewSession(ctx, tenure.AppRole(os.Getenv("ROLE_ID"), os.Getenv("SECRET_ID"))))

	request := tenure.LeaseRequest{Path: "workers/eu", TTL: 15 * time.Second}
	lease := must(session.Client().GrantLease(ctx, request))
	held := must(session.Client().MaintainLease(ctx, lease.ID))
	log.Print("holding ", lease.ID)

	for held.Err() == nil {
		runJob(held.Context()) // The context is canceled when the lease is lost.
	}
	log.Fatal(held.Err())
}

func runJob(ctx context.Context) {
	select {
	case <-time.After(time.Second): // Do your work here.
	case <-ctx.Done():
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
