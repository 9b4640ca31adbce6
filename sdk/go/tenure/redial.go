package tenure

// Replacing a connection after a timeout. Pings do not find a connection whose calls hang at a proxy
// or at one node, but a new connection may reach a better node.

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

// idleCheckInterval is how often a replaced connection is checked for calls.
const idleCheckInterval = time.Second

// redial makes later calls use a new connection. The old one is closed once its calls have finished.
func (t *transport) redial(n *node, conn *connection) {
	// A short deadline must not abort every attempt to connect, and clients that fail together should
	// not redial together.
	if time.Since(conn.created) < connectTimeout+jitter(connectTimeout/2) || !n.detachIfCurrent(conn) {
		return
	}

	if !t.scope.spawn(conn.closeWhenIdle) {
		_ = conn.Close()
	}
}

func (c *connection) closeWhenIdle(ctx context.Context) {
	for sleep(ctx, idleCheckInterval, nil) {
		if c.calls.count() == 0 {
			break
		}
	}

	_ = c.Close()
}

// openCalls tracks the calls on one connection.
type openCalls struct {
	attempts atomic.Int32

	mu sync.Mutex
	// streams holds a context for each stream, which ends with it.
	streams []context.Context
}

// count returns the number of open calls. A stream counts twice while it is being opened.
func (o *openCalls) count() int {
	// An attempt adds its stream before it finishes, so the order matters.
	attempts := int(o.attempts.Load())

	o.mu.Lock()
	defer o.mu.Unlock()
	o.forgetFinishedStreams()
	return attempts + len(o.streams)
}

// forgetFinishedStreams needs the lock.
func (o *openCalls) forgetFinishedStreams() {
	var open []context.Context
	for _, stream := range o.streams {
		if stream.Err() == nil {
			open = append(open, stream)
		}
	}

	o.streams = open
}

// trackStream is a [grpc.StreamClientInterceptor].
func (o *openCalls) trackStream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx, finish := context.WithCancel(ctx)
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		finish()
		return nil, err
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	o.forgetFinishedStreams()
	o.streams = append(o.streams, ctx)
	return &trackedStream{ClientStream: stream, hasOneResponse: !desc.ServerStreams, finish: finish}, nil
}

type trackedStream struct {
	grpc.ClientStream
	hasOneResponse bool
	finish         context.CancelFunc
}

func (s *trackedStream) SendMsg(message any) error {
	// After io.EOF, the caller still receives the stream's status.
	err := s.ClientStream.SendMsg(message)
	if err != nil && !errors.Is(err, io.EOF) {
		s.finish()
	}

	return err
}

func (s *trackedStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if err != nil || s.hasOneResponse {
		s.finish()
	}

	return err
}
