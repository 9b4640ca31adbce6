package tenure

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"

	"tenure.example/sdk/go/tenurev1"
)

const (
	leaseWatch   = "LeaseService/Watch"
	keepAlive    = "LeaseService/KeepAlive"
	shortSilence = 500 * time.Millisecond
)

var progress = &tenurev1.WatchResponse{Revision: 7}

func withShortSilence(s *settings) { s.watchSilence, s.keepAliveSilence = shortSilence, shortSilence }

// limited returns a context that ends a stream that would wait forever.
func limited(t *testing.T) context.Context {
	limited, cancel := context.WithTimeout(ctx, testTimeout)
	t.Cleanup(cancel)
	return limited
}

func TestASilentWatchResumesFromItsRevision(t *testing.T) {
	t.Parallel()
	f := newFake(t).on(leaseWatch, script{progress, hang}, script{hang}, script{noRoute}, script{&tenurev1.WatchResponse{Revision: 9}})
	watch := newClient(t, f.address, withShortSilence).WatchLeases(limited(t), nil)
	must(watch.Next())

	expect(t, must(watch.Next()).Revision, 9)
	expect(t, f.received(leaseWatch)[3].request.(*tenurev1.WatchRequest).GetStartRevision(), 8)
}

func TestSilenceDuringTheStateRepeatsNoEvent(t *testing.T) {
	t.Parallel()
	f := newFake(t).on("KvService/Watch", script{changes("a", 0, false), hang}, script{changes("a", 7, true), hang})
	watch := newClient(t, f.address, withShortSilence).KV("").Watch(limited(t), "a")

	expect(t, len(must(watch.Next()).Events), 1)
}

func TestAWatchWithoutProgressDoesNotFail(t *testing.T) {
	t.Parallel()
	sendHeaders := func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		_ = stream.SendHeader(nil)
		return next(server, stream)
	}
	idle := script{hang}
	f := newFake(t, grpc.StreamInterceptor(sendHeaders)).on(leaseWatch, script{progress, hang}, idle, idle, idle, script{progress})
	watch := newClient(t, f.address, withShortSilence).WatchLeases(limited(t), nil)
	must(watch.Next())

	watch.stream.timeout = 3 * shortSilence

	expect(t, errorOf(watch.Next()), nil)
}

func TestASlowReaderIsNotSilence(t *testing.T) {
	t.Parallel()
	f := newFake(t).on(leaseWatch, script{progress, progress, hang})
	watch := newClient(t, f.address, withShortSilence).WatchLeases(limited(t), nil)
	must(watch.Next())
	must(watch.Next())

	expect(t, sleep(watch.stream.stream.Context(), 2*shortSilence, nil), true)
}

func TestStreamsStarveNeitherCallsNorEachOther(t *testing.T) {
	t.Parallel()
	const proxyLimit = 100
	f := newFake(t, grpc.MaxConcurrentStreams(proxyLimit)).on(leaseWatch, script{progress, hang})
	f.on("KvService/GetSecret", secretVersion(1))
	client := newClient(t, f.address)

	for i := 0; i < proxyLimit; i++ {
		must(client.WatchLeases(ctx, nil).Next())
		must(tenurev1.NewLeaseServiceClient(client).Watch(ctx, &tenurev1.WatchRequest{}))
	}

	expect(t, errorOf(client.KV("").Get(ctx, "a")), nil)
}

func TestKeepAliveFailsOnlyWhileAResponseIsDue(t *testing.T) {
	t.Parallel()
	frozen := newFake(t).on(keepAlive, script{&tenurev1.KeepAliveResponse{}, hang})
	client := newClient(t, frozen.address+","+deadAddress, withShortSilence)
	stream := must(tenurev1.NewLeaseServiceClient(client).KeepAlive(limited(t)))
	expect(t, stream.Send(&tenurev1.KeepAliveRequest{}), nil)
	must(stream.Recv())

	errs := make(chan error, 1)
	go func() { errs <- errorOf(stream.Recv()) }()
	expect(t, sleep(stream.Context(), 2*shortSilence, nil), true)

	expect(t, stream.Send(&tenurev1.KeepAliveRequest{}), nil)
	expectError(t, <-errs, ErrUnavailable)
	expect(t, client.transport.preferred.Load(), 1)
}
