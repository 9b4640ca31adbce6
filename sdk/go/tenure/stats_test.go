package tenure

import (
	"context"
	"path"
	"sync"
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"tenure.example/sdk/go/tenurev1"
)

type (
	parentKey struct{}
	methodKey struct{}
)

// tracer sends the context's parent as traceparent, as otelgrpc does, and records finished calls.
type tracer struct {
	mu       sync.Mutex
	finished []string
}

func (*tracer) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	parent, _ := ctx.Value(parentKey{}).(string)
	ctx = context.WithValue(ctx, methodKey{}, path.Base(info.FullMethodName))
	return metadata.AppendToOutgoingContext(ctx, "traceparent", parent)
}

func (t *tracer) HandleRPC(ctx context.Context, event stats.RPCStats) {
	end, isEnd := event.(*stats.End)
	method := ctx.Value(methodKey{}).(string)
	if !isEnd || method == "Check" {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.finished = append(t.finished, method+":"+status.Code(end.Error).String())
}

func (*tracer) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (*tracer) HandleConn(context.Context, stats.ConnStats) {}

func TestAStatsHandlerSeesEachAttemptAndItsMetadataIsSent(t *testing.T) {
	first := newFake(t).on("KvService/GetSecret", script{sealed})
	second := newFake(t).on("KvService/GetSecret", secretVersion(1))
	handler := &tracer{}
	client := newClient(t, first.address+","+second.address, WithToken("own"), WithStatsHandler(handler))

	must(client.KV("").Get(context.WithValue(ctx, parentKey{}, "caller"), "a"))

	expect(t, handler.finished, "[GetSecret:Unavailable GetSecret:OK]")
	for _, node := range []*fake{first, second} {
		call := node.received("KvService/GetSecret")[0]
		expect(t, []any{call.token, call.header["traceparent"]}, "[own [caller]]")
	}
}

func TestAStatsHandlerAddsMetadataToAWatch(t *testing.T) {
	state := &tenurev1.KvServiceWatchResponse{Revision: 1, StateComplete: true}
	f := newFake(t).on("KvService/Watch", script{state, hang})
	client := newClient(t, f.address, WithStatsHandler(&tracer{}))

	watch := client.KV("").Watch(context.WithValue(ctx, parentKey{}, "caller"), "a")
	defer watch.Close()
	must(watch.Next())

	expect(t, f.received("KvService/Watch")[0].header["traceparent"], "[caller]")
}
