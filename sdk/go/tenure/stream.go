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
	"google.golang.org/protobuf/types/known/emptypb"
)

var errSilent = status.Error(codes.Unavailable, "the node stopped responding on the stream")

// resumingStream is a server stream that is reopened on any node after a failure or a long
// silence. One goroutine reads it, and any goroutine may call cancel.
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

	for s.stream != nil {
		failure := s.read(response)
		if failure == nil {
			s.delays = backoff{firstBackoff}
			return first, nil
		}

		if err := s.abandon(failure); err != nil {
			return false, err
		}

		// A server that reports no progress may be healthy, so do not require a message from it.
		if errors.Is(failure, errSilent) {
			if err := s.reopen(request, nil); err != nil {
				return false, err
			}
			first = true
		}
	}

	return true, s.reopen(request, response)
}

// read receives a message from the open stream, or fails with errSilent.
func (s *resumingStream) read(response proto.Message) error {
	timer := time.AfterFunc(s.client.transport.watchSilence, s.cancelStream)
	err := s.stream.RecvMsg(response)
	if !timer.Stop() && err != nil {
		return errSilent
	}
	return streamError(err)
}

// abandon closes the stream after a failure. It returns an error unless the stream can be reopened.
func (s *resumingStream) abandon(failure error) error {
	s.cancelStream()
	s.stream = nil

	switch err := s.node.convert(failure, true); {
	case s.ctx.Err() != nil:
		return err
	case err.mayRetry():
		s.client.transport.failOver(s.node)
	case s.client.session == nil || !errors.Is(err, ErrInvalidToken):
		return err
	}

	sleep(s.ctx, s.delays.next(maxBackoff), nil)
	return nil
}

// reopen calls open for one node after another.
func (s *resumingStream) reopen(request, response proto.Message) error {
	ctx, cancel := context.WithTimeout(s.ctx, s.timeout)
	defer cancel()

	policy := retryPolicy{repeatable: true, isStream: true}
	return s.client.authenticated(ctx, resendAlways, func(token Secret) error {
		return s.client.transport.retry(ctx, policy, func(attempt context.Context, n *node, conn *connection) *Error {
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

// open opens the stream and receives its first message, both before the attempt's deadline. If
// response is nil, it waits only for the headers.
func (s *resumingStream) open(attempt context.Context, conn *connection, token Secret, request, response proto.Message) error {
	ctx, cancel := context.WithCancel(s.client.transport.outgoing(s.ctx, token))
	deadline, _ := attempt.Deadline()
	timer := time.AfterFunc(clamp(time.Until(deadline), 0, s.client.transport.watchSilence), cancel)
	stream, err := conn.NewStream(withNamespaceKey(ctx, s.client.namespace), &grpc.StreamDesc{ServerStreams: true}, s.method)
	if err == nil {
		// RecvMsg reports the cause of a failure to send.
		_ = stream.SendMsg(request)
		_ = stream.CloseSend()
		err = streamError(awaitStart(stream, response))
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

// awaitStart receives the first message, or if response is nil, the headers.
func awaitStart(stream grpc.ClientStream, response proto.Message) error {
	if response != nil {
		return stream.RecvMsg(response)
	}

	if header, err := stream.Header(); err != nil || len(header) > 0 {
		return err
	}

	// A response without headers has only a status.
	return stream.RecvMsg(&emptypb.Empty{})
}

// streamError converts a clean close, which means that the node is gone: the server always closes
// a stream with an error.
func streamError(err error) error {
	if errors.Is(err, io.EOF) {
		return status.Error(codes.Unavailable, "the server closed the stream")
	}
	return err
}
