// Package devserver starts Tenure for tests.
package devserver

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"tenure.example/sdk/go/tenure"
)

// Start returns a root client of a new dev server, which stops when the test ends.
func Start(t testing.TB) *tenure.Client {
	t.Helper()
	client, err := tenure.New(tenure.WithAddresses(run(t)), tenure.WithToken("root"))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { client.Close() })
	return client
}

// run starts the server, and returns its address.
func run(t testing.TB) string {
	server := exec.Command("tenure", "server", "-dev", "-dev-no-store-token",
		"-dev-root-token-id=root", "-dev-listen-address=127.0.0.1:0", "-log-level=error")
	// If the server inherited the file itself, go test would wait for the server after a panic.
	server.Stderr = struct{ io.Writer }{os.Stderr}
	output, err := server.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		server.Process.Signal(os.Interrupt)
		server.Wait()
	})

	for lines := bufio.NewScanner(output); lines.Scan(); {
		if _, address, found := strings.Cut(lines.Text(), "TENURE_ADDR="); found {
			return strings.Trim(address, "'")
		}
	}

	t.Fatal("the dev server exited before it was ready")
	return ""
}
