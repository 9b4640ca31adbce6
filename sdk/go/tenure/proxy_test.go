package tenure

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"tenure.example/sdk/go/tenurev1"
)

// noRoute is how Envoy reports its 404 to a gRPC client.
var noRoute = status.Error(codes.Unimplemented, "")

// proxyClient returns a client of a TLS proxy that offers these ALPN protocols.
func proxyClient(t *testing.T, handler http.HandlerFunc, protocols ...string) *Client {
	server := httptest.NewUnstartedServer(handler)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{NextProtos: append([]string{}, protocols...)}
	server.StartTLS()
	t.Cleanup(server.Close)

	caFile := filepath.Join(t.TempDir(), "ca.crt")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	expect(t, os.WriteFile(caFile, certificate, 0o600), nil)

	return newClient(t, server.URL, WithCAFile(caFile))
}

func respondWithoutTrailers(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.Header().Set("Content-Type", "application/grpc")
	_, _ = w.Write(make([]byte, 5))
	w.(http.Flusher).Flush()
}

func respondWithStatus(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		http.Error(w, "the proxy's own page", code)
	}
}

func respondWithCode(code codes.Code) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", strconv.Itoa(int(code)))
	}
}

func TestProxyWithoutHTTP2(t *testing.T) {
	plaintext := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(plaintext.Close)

	for name, client := range map[string]*Client{
		"plaintext":       newClient(t, plaintext.URL),
		"no ALPN":         proxyClient(t, http.NotFound),
		"only HTTP/1.1":   proxyClient(t, http.NotFound, "http/1.1"),
		"no trailers":     proxyClient(t, respondWithoutTrailers, "h2"),
		"rejects version": proxyClient(t, respondWithStatus(505), "h2"),
	} {
		t.Run(name, func(t *testing.T) {
			err := errorOf(client.RenewSelf(ctx, 0))

			expectError(t, err, ErrHTTP2Required)
			expectMessage(t, err, "HTTP/2")
			expect(t, IsTransient(err), false)
			expect(t, maybeApplied(err), false)
		})
	}
}

func TestProxyFailureLeavesTheOutcomeUnknown(t *testing.T) {
	for name, fail := range map[string]http.HandlerFunc{
		"200":         respondWithStatus(200),
		"302":         respondWithStatus(302),
		"400":         respondWithStatus(400),
		"401":         respondWithStatus(401),
		"403":         respondWithStatus(403),
		"404":         respondWithStatus(404),
		"500":         respondWithStatus(500),
		"no route":    respondWithCode(codes.Unimplemented),
		"denied":      respondWithCode(codes.PermissionDenied),
		"not found":   respondWithCode(codes.NotFound),
		"internal":    respondWithCode(codes.Internal),
		"502":         respondWithStatus(502),
		"503":         respondWithStatus(503),
		"504":         respondWithStatus(504),
		"no trailers": respondWithoutTrailers,
		"reset":       func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		fail := fail
		t.Run(name, func(t *testing.T) {
			var logins atomic.Int32
			client := proxyClient(t, func(w http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(r.URL.Path, "/grpc.health.") {
					respondWithoutTrailers(w, r)
					w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
					return
				}

				logins.Add(1)
				fail(w, r)
			}, "h2")

			err := errorOf(client.NewSession(ctx, AppRole("role", "secret")))

			expectError(t, err, ErrUnavailable)
			expect(t, status.Code(err), codes.Unavailable)
			expect(t, maybeApplied(err), true)
			expect(t, logins.Load(), 1)
		})
	}
}

func TestAMessageThatCannotBeDeliveredIsNotRetried(t *testing.T) {
	client := newClient(t, newFake(t).on("KvService/GetSecret", secretVersion(1)).address)
	stub := tenurev1.NewKvServiceClient(client)

	for part, err := range map[string]error{
		"413":             errorOf(proxyClient(t, respondWithStatus(413), "h2").KV("").Put(ctx, "a", nil)),
		"UTF-8":           errorOf(client.KV("").Get(ctx, "\xff")),
		"larger than max": errorOf(stub.GetSecret(ctx, &tenurev1.GetSecretRequest{}, grpc.MaxCallRecvMsgSize(1))),
	} {
		expectMessage(t, err, part)
		expect(t, status.Code(err) == codes.Unavailable, false)
	}
}

func TestAProxyNeedNotRouteHealthChecks(t *testing.T) {
	onlyTenure := func(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		if !strings.HasPrefix(info.FullMethod, "/tenure.") {
			return noRoute
		}
		return next(server, stream)
	}

	newSession(t, newFake(t, grpc.StreamInterceptor(onlyTenure)))
}

func TestAProxyIsNotTakenForAServerWithoutNamespaces(t *testing.T) {
	f := newFake(t).on(supportCheck, script{noRoute}, confirmShop).on("KvService/GetSecret", script{noRoute}, secretVersion(1))

	expect(t, errorOf(newClient(t, f.address, WithNamespace("shop")).KV("").Get(ctx, "a")), nil)
}

func TestASessionWatchesRevocationsAfterAProxysDenial(t *testing.T) {
	denial := script{status.Error(codes.PermissionDenied, "RBAC: access denied")}
	f := newFake(t).on(leaseWatch, script{progress, lost}, denial, script{progress, hang})

	newSession(t, f)

	eventually(t, "the watch resumes", func() bool { return len(f.received(leaseWatch)) == 3 })
}

func TestAStubsStreamReportsAProxysResponseAsAnOutage(t *testing.T) {
	client := newClient(t, newFake(t).on(leaseWatch, script{noRoute}).address)
	stream := must(tenurev1.NewLeaseServiceClient(client).Watch(ctx, &tenurev1.WatchRequest{}))

	expectError(t, errorOf(stream.Recv()), ErrUnavailable)
}
