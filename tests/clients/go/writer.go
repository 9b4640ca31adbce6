// Writes a secret forever through the example's connection, and prints each new version.
package main

import (
	"fmt"

	tenurev1 "example.com/app/tenure/v1"
)

func main() {
	conn, ctx := connect()
	kv := tenurev1.NewKvServiceClient(conn)
	for {
		must(kv.PutSecret(ctx, &tenurev1.PutSecretRequest{Path: "example/writer", Json: "{}", RequestId: requestID()}))
		fmt.Println(must(kv.GetSecret(ctx, &tenurev1.GetSecretRequest{Path: "example/writer"})).Secret.Version)
	}
}
