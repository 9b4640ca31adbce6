package tenure

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/durationpb"

	"tenure.example/sdk/go/tenurev1"
)

// testTimeout is the limit of every call and wait, which a busy machine must not exceed.
const testTimeout = time.Minute

var (
	ctx = context.Background()

	lost          = failure(codes.Unavailable, "ACTIVE_NODE_LOST", "maybe")
	sealed        = failure(codes.Unavailable, "SEALED", "no")
	denied        = failure(codes.PermissionDenied, "PERMISSION_DENIED", "no")
	invalidToken  = failure(codes.Unauthenticated, "INVALID_TOKEN", "no")
	leaseNotFound = failure(codes.NotFound, "LEASE_NOT_FOUND", "no")
	compacted     = failure(codes.OutOfRange, "COMPACTED", "no")
	unknownMethod = failure(codes.Unimplemented, "UNKNOWN_METHOD", "no")
	wrongLogin    = failure(codes.InvalidArgument, "WRONG_CREDENTIALS", "no")
)

// TestMain fails if any test leaves a goroutine behind.
func TestMain(m *testing.M) {
	before := runtime.NumGoroutine()
	code := m.Run()
	for deadline := time.Now().Add(testTimeout); code == 0 && runtime.NumGoroutine() > before; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			fmt.Println("goroutines are left after Close:")
			_ = pprof.Lookup("goroutine").WriteTo(os.Stdout, 1)
			code = 1
		}
	}
	os.Exit(code)
}

func failure(code codes.Code, reason, applied string) error {
	info := &errdetails.ErrorInfo{Domain: "tenure", Reason: reason, Metadata: map[string]string{"applied": applied}}
	return must(status.New(code, "scripted").WithDetails(info)).Err()
}

// script is what a fake does for one call. A step is a message to send, an error to return,
// header metadata, a channel of further steps, or a function that returns a step for the request.
type script []any

// hang is a step that waits until the client cancels the call.
var hang = make(chan any)

type received struct {
	request proto.Message
	token   string
	header  metadata.MD
}

// fake is a server that plays the next script of a method for each call. The last script repeats.
type fake struct {
	address string
	mu      sync.Mutex
	scripts map[string][]script
	calls   map[string][]received
}

func newFake(t *testing.T, options ...grpc.ServerOption) *fake {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	f := &fake{address: "http://" + listener.Addr().String(), scripts: map[string][]script{}, calls: map[string][]received{}}
	server := grpc.NewServer(append(options, grpc.UnknownServiceHandler(f.serve))...)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return f
}

// on replaces the scripts of a method, such as KvService/GetSecret.
func (f *fake) on(method string, scripts ...script) *fake {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scripts[method] = scripts
	return f
}

func (f *fake) received(method string) []received {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]received(nil), f.calls[method]...)
}

func (f *fake) serve(_ any, stream grpc.ServerStream) error {
	path, _ := grpc.MethodFromServerStream(stream)
	method := strings.TrimPrefix(path, "/tenure.v1.")
	descriptor, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("tenure.v1." + strings.Replace(method, "/", ".", 1)))
	if err != nil {
		return unknownMethod
	}
	request := must(protoregistry.GlobalTypes.FindMessageByName(descriptor.(protoreflect.MethodDescriptor).Input().FullName())).New().Interface()
	if err := stream.RecvMsg(request); err != nil {
		return err
	}
	md, _ := metadata.FromIncomingContext(stream.Context())
	token := strings.TrimPrefix(strings.Join(append(md.Get("authorization"), md.Get("x-vault-token")...), ","), "Bearer ")

	f.mu.Lock()
	f.calls[method] = append(f.calls[method], received{request, token, md})
	scripts := f.scripts[method]
	if len(scripts) > 1 {
		f.scripts[method] = scripts[1:]
	}
	f.mu.Unlock()
	if len(scripts) == 0 {
		return unknownMethod
	}
	for _, step := range scripts[0] {
		if err := play(stream, request, step); err != nil {
			return err
		}
	}
	return nil
}

func play(stream grpc.ServerStream, request proto.Message, step any) error {
	switch step := step.(type) {
	case error:
		return step
	case metadata.MD:
		return stream.SetHeader(step)
	case func(proto.Message) any:
		return play(stream, request, step(request))
	case chan any:
		for {
			select {
			case next := <-step:
				if err := play(stream, request, next); err != nil {
					return err
				}
			case <-stream.Context().Done():
				return sealed
			}
		}
	}
	return stream.SendMsg(step)
}

type quiet struct{}

func (quiet) Debug(string, ...any) {}
func (quiet) Warn(string, ...any)  {}

func withAttemptTimeout(timeout time.Duration) Option {
	return func(s *settings) { s.attemptTimeout = timeout }
}

// newClient returns a client that does not repeat a slow attempt, which would use up a script.
func newClient(t *testing.T, address string, options ...Option) *Client {
	defaults := []Option{WithAddresses(address), WithTimeout(testTimeout), withAttemptTimeout(testTimeout), WithLogger(quiet{})}
	client := must(New(append(defaults, options...)...))
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// deadAddress refuses connections. Its socket is bound without listening, so nothing else can take it.
var deadAddress = func() string {
	socket := must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0))
	if err := syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		panic(err)
	}
	return fmt.Sprintf("http://127.0.0.1:%d", must(syscall.Getsockname(socket)).(*syscall.SockaddrInet4).Port)
}()

func loginAs(token string, ttl time.Duration) script {
	auth := &tenurev1.Auth{ClientToken: token, LeaseDuration: durationpb.New(ttl), Renewable: true}
	return script{&tenurev1.LoginAppRoleResponse{Auth: auth}}
}

// newSession logs in with the token "first". The next login gets "second".
func newSession(t *testing.T, f *fake) *Session {
	f.on("AuthService/LoginAppRole", loginAs("first", time.Hour), loginAs("second", time.Hour))
	return must(newClient(t, f.address).NewSession(ctx, AppRole("role", "secret")))
}

func secretVersion(version uint64) script {
	return script{&tenurev1.GetSecretResponse{Secret: &tenurev1.KvSecret{Json: `{"key": "canary"}`, Version: version}}}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

// expect compares the printed forms of two values.
func expect(t *testing.T, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func expectError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got the error %v, want %v", err, want)
	}
}

func expectMessage(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) || strings.Contains(err.Error(), "canary") {
		t.Fatalf("got the error %v, want one with %q and no secret", err, part)
	}
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func tokensOf(calls []received) (tokens []string) {
	for _, call := range calls {
		tokens = append(tokens, call.token)
	}
	return tokens
}
