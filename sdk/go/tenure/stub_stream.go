package tenure

// The streams that callers open through a stub. They never resume.

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
)

const keepAliveMethod = "/tenure.v1.LeaseService/KeepAlive"

func (t *transport) openStubStream(
	ctx context.Context, n *node, conn *connection, desc *grpc.StreamDesc, method string, options []grpc.CallOption,
) (stream grpc.ClientStream, err error) {
	if method == keepAliveMethod {
		stream, err = openKeepAlive(ctx, conn, desc, options, t.keepAliveSilence)
	} else {
		stream, err = conn.NewStream(ctx, desc, method, options...)
	}

	if err != nil {
		return nil, err
	}
	return &stubStream{ClientStream: stream, caller: ctx, transport: t, node: n}, nil
}

// stubStream reports failures as unary calls do.
type stubStream struct {
	grpc.ClientStream
	caller    context.Context
	transport *transport
	node      *node
}

func (s *stubStream) RecvMsg(message any) error {
	failure := s.ClientStream.RecvMsg(message)
	if failure == nil || failure == io.EOF || s.caller.Err() != nil || s.transport.scope.closed() {
		return failure
	}

	// The caller's next stream must not go to the same node.
	err := s.node.convert(failure, true)
	if errors.Is(err, ErrUnavailable) {
		s.transport.failOver(s.node)
	}
	return err
}

// keepAliveStream fails with errSilent if a reader waits too long for a response that is due. An idle
// stream stays open.
type keepAliveStream struct {
	grpc.ClientStream
	cancel context.CancelFunc
	limit  time.Duration

	mu sync.Mutex
	// pending counts the requests whose response has not been read.
	pending int
	reading bool
	// timer runs while a reader waits for a pending response.
	timer    *time.Timer
	timedOut bool
}

func openKeepAlive(
	ctx context.Context, conn *connection, desc *grpc.StreamDesc, options []grpc.CallOption, limit time.Duration,
) (grpc.ClientStream, error) {
	ctx, cancel := context.WithCancel(ctx)
	stream, err := conn.NewStream(ctx, desc, keepAliveMethod, options...)
	if err != nil {
		cancel()
		return nil, err
	}
	return &keepAliveStream{ClientStream: stream, cancel: cancel, limit: limit}, nil
}

func (s *keepAliveStream) SendMsg(message any) error {
	s.update(func() { s.pending++ })
	return s.ClientStream.SendMsg(message)
}

func (s *keepAliveStream) RecvMsg(message any) error {
	s.update(func() { s.reading = true })
	err := s.ClientStream.RecvMsg(message)
	timedOut := s.update(func() { s.reading, s.pending = false, s.pending-1 })
	if err == nil {
		return nil
	}

	s.cancel()
	if timedOut {
		return errSilent
	}
	return err
}

// update applies a change, and starts or stops the timer. It reports whether a timer has fired.
func (s *keepAliveStream) update(change func()) (timedOut bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()

	switch waiting := s.reading && s.pending > 0; {
	case waiting && s.timer == nil:
		s.timer = time.AfterFunc(s.limit, s.cancel)
	case !waiting && s.timer != nil:
		s.timedOut = !s.timer.Stop() || s.timedOut
		s.timer = nil
	}
	return s.timedOut
}
