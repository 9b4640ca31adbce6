// Logs in, writes and reads a secret, and encrypts and decrypts a message.
package main

import (
	"fmt"

	tenurev1 "example.com/app/tenure/v1"
)

func main() {
	conn, ctx := connect()
	defer conn.Close()

	kv := tenurev1.NewKvServiceClient(conn)
	must(kv.PutSecret(ctx, &tenurev1.PutSecretRequest{
		Path: "example/go", Data: map[string]string{"password": "abc"}, RequestId: requestID(),
	}))
	secret := must(kv.GetSecret(ctx, &tenurev1.GetSecretRequest{Path: "example/go"})).Secret
	fmt.Printf("version %d: %s\n", secret.Version, secret.Data["password"])

	transit := tenurev1.NewTransitServiceClient(conn)
	encrypted := must(transit.Encrypt(ctx, &tenurev1.EncryptRequest{Key: "example", Plaintext: []byte("hello")}))
	decrypted := must(transit.Decrypt(ctx, &tenurev1.DecryptRequest{Key: "example", Ciphertext: encrypted.Ciphertext}))
	fmt.Printf("decrypted: %s\n", decrypted.Plaintext)
}
