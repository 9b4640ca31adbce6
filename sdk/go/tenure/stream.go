package tenure

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// resumingStream is a server stream that is reopened on any node after a failure. One goroutine
// reads it, and any goroutine may call cancel.
type resumingStream struct {
	client *Client
	method string
	// parent is the caller's context. ctx also ends when the stream or its client is closed.
	parent, ctx context.Context
	cancel      context.CancelFunc
	// timeout limits one attempt to open or resume the stream, including retries.
	timeout time.Duration
	delays  backoff

	// The open stream, if any.
	stream       grpc.ClientStream
	cancelStream context.CancelFunc
	node         *node
}

func newResumingStream(parent context.Context, c *Client, method string) *resumingStream {
	ctx, cancel := c.scope().join(parent)
	return &resumingStream{
		client: c, method: method, parent: parent, ctx: ctx, cancel: cancel,
		timeout: c.transport.timeout, delays: backoff{firstBackoff},
	}
}

// next receives a message, and reports whether it is the first since the stream was opened. If the
// stream is not open or breaks, it is opened with request.
func (s *resumingStream) next(request, response proto.Message) (first bool, err error) {
	first, err = s.receive(request, response)
	switch {
	case err == nil:
		return first, nil
	case s.parent.Err() != nil:
		return false, interrupted(s.parent, "watching")
	case s.ctx.Err() != nil:
		return false, ErrClosed
	}
	return false, err
}

func (s *resumingStream) receive(request, response proto.Message) (first bool, err error) {
	// A canceled stream can still return buffered messages.
	if err := s.ctx.Err(); err != nil {
		return false, err
	}
	if s.stream != nil {
		err := s.node.convert(streamError(s.stream.RecvMsg(response)), true)
		if err == nil {
			s.delays = backoff{firstBackoff}
			return false, nil
		}
		s.cancelStream()
		s.stream = nil
		switch {
		case s.ctx.Err() != nil:
			return false, err
		case err.mayRetry():
			s.client.transport.failOver(s.node)
		case s.client.session == nil || !errors.Is(err, ErrInvalidToken):
			return false, err
		}
		sleep(s.ctx, s.delays.next(maxBackoff), nil)
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.timeout)
	defer cancel()
	return true, s.client.authenticated(ctx, true, func(token Secret) error {
		return s.client.transport.retry(ctx, true, func(attempt context.Context, n *node, conn *connection) *Error {
			if err := n.probeUnlessResponsive(s.client.transport.outgoing(attempt, Secret{}), conn); err != nil {
				return err
			}
			if err := s.client.transport.checkNamespaceSupport(attempt, n, conn, s.client.namespace); err != nil {
				return err
			}

			s.node = n
			return n.convert(s.open(attempt, conn, token, request, response), false)
		})
	})
}

// open opens the stream and receives its first message, both before the attempt's deadline.
func (s *resumingStream) open(attempt context.Context, conn *connection, token Secret, request, response proto.Message) error {
	ctx, cancel := context.WithCancel(s.client.transport.outgoing(s.ctx, token))
	deadline, _ := attempt.Deadline()
	timer := time.AfterFunc(time.Until(deadline), cancel)
	stream, err := conn.NewStream(withNamespaceKey(ctx, s.client.namespace), &grpc.StreamDesc{ServerStreams: true}, s.method)
	if err == nil {
		// RecvMsg reports the cause of a failure to send.
		_ = stream.SendMsg(request)
		_ = stream.CloseSend()
		err = streamError(stream.RecvMsg(response))
	}
	if !timer.Stop() {
		err = status.Error(codes.DeadlineExceeded, "the node did not open the stream in time")
	}
	if err != nil {
		cancel()
		return err
	}
	s.stream, s.cancelStream = stream, cancel
	return nil
}

// streamError converts a clean close, which means that the node is gone: the server always closes
// a stream with an error.
func streamError(err error) error {
	if errors.Is(err, io.EOF) {
		return status.Error(codes.Unavailable, "the server closed the stream")
	}
	return err
}
