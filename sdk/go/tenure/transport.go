package tenure

// Deadlines and retries. A call that may have been applied is resent only if it is idempotent, has
// a request ID, or is RevokeSelf or RevokeLease.

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

const (
	firstBackoff = 25 * time.Millisecond
	maxBackoff   = time.Second
	// maxCallTime is shorter than the time for which the server remembers a request ID.
	maxCallTime = 9 * time.Minute
	// drainTime is how long calls can finish on a connection that was replaced.
	drainTime = time.Minute
)

// transport holds the connections, which a client shares with its copies and sessions.
type transport struct {
	settings
	scope *scope
	nodes []*node
	// preferred is the index of the node that last responded.
	preferred atomic.Int32
	// revocations holds the watches of maintained leases.
	revocations sharedWatches
}

func newTransport(s settings) (*transport, error) {
	switch {
	case len(s.addresses) == 0:
		return nil, errors.New("tenure: no server address is configured; set TENURE_ADDR and use FromEnv, or use WithAddresses")
	case s.timeout <= 0:
		return nil, errors.New("tenure: the timeout must be positive")
	case s.log == nil:
		return nil, errors.New("tenure: the logger must not be nil")
	}
	if _, err := s.tlsConfig(); err != nil {
		return nil, err
	}
	t := &transport{settings: s, scope: newScope()}
	for _, address := range s.addresses {
		n, err := newNode(address, &t.settings)
		if err != nil {
			return nil, err
		}
		t.nodes = append(t.nodes, n)
	}
	return t, nil
}

func (t *transport) close() {
	t.scope.close()
	for _, n := range t.nodes {
		for _, conn := range n.detach(true) {
			_ = conn.Close()
		}
	}
}

// reconnect makes later calls use new connections, which present the current client certificate.
func (t *transport) reconnect() {
	for _, n := range t.nodes {
		for _, conn := range n.detach(false) {
			conn := conn
			if !t.scope.spawn(func(ctx context.Context) {
				sleep(ctx, drainTime, nil)
				_ = conn.Close()
			}) {
				_ = conn.Close()
			}
		}
	}
}

// bound returns the context of one call, including its retries.
func (t *transport) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok || t.timeout > maxCallTime {
		return context.WithTimeout(ctx, maxCallTime)
	}
	return context.WithTimeout(ctx, t.timeout)
}

func (t *transport) invoke(ctx context.Context, token Secret, c *call) error {
	ctx = t.outgoing(ctx, token)
	if c.wrapTTL != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, wrapTTLKey, c.wrapTTL)
	}

	err := t.retry(ctx, policyFor(c), func(attempt context.Context, n *node, conn *connection) *Error {
		if c.waitsInFull() {
			// A frozen node would take all the time, so check the node first.
			if err := n.probe(attempt, conn); err != nil {
				return err
			}
		} else if err := n.probeUnlessResponsive(attempt, conn); err != nil {
			return err
		}
		if err := t.checkNamespaceSupport(attempt, n, conn, c.namespace); err != nil {
			return err
		}
		if c.waitsInFull() {
			attempt = ctx
		}

		return c.send(attempt, n, conn)
	})

	// A rejected retry does not undo an earlier attempt, even one with a session's previous token.
	var e *Error
	if errors.As(err, &e) {
		e.MaybeApplied = c.maybeApplied
	}
	return err
}

// send makes one attempt of the call.
func (c *call) send(ctx context.Context, n *node, conn *connection) *Error {
	// The server then does not warn that a revocation matched nothing.
	if c.maybeApplied {
		ctx = metadata.AppendToOutgoingContext(ctx, retryKey, "true")
	}

	var server peer.Peer
	var header, trailer metadata.MD
	options := append([]grpc.CallOption{grpc.Peer(&server), grpc.Header(&header), grpc.Trailer(&trailer)}, c.options...)
	if !c.idempotent || c.isRevocation() {
		// grpc-go resends a buffered request unchanged after REFUSED_STREAM. HAProxy also sends that
		// code if the node failed after it had received the request.
		options = append(options, grpc.MaxRetryRPCBufferSize(0))
	}

	failure := conn.Invoke(withNamespaceKey(ctx, c.namespace), c.method, c.request, c.reply, options...)
	err := n.convert(failure, server.Addr != nil && !isExcludedByGoAway(failure))
	if err == nil {
		err = c.checkResult(header, n.address)
	}
	if err == nil {
		return nil
	}

	c.maybeApplied = c.maybeApplied || err.MaybeApplied
	if ids := trailer.Get("x-request-id"); len(ids) > 0 {
		err.RequestID = ids[0]
	}
	return err
}

// retry calls send for one node after another, until it succeeds, fails permanently or ctx ends.
func (t *transport) retry(ctx context.Context, policy retryPolicy, send func(context.Context, *node, *connection) *Error) error {
	var (
		route     = t.routeFor(policy)
		limit     = t.attemptTimeout
		delays    = backoff{firstBackoff}
		responded bool
		// The last error that names a cause, and a misconfigured address in this round.
		last, misconfigured *Error
	)

	for count := 1; ; count++ {
		index := (route.first + count - 1) % len(route.nodes)
		n := route.nodes[index]
		conn, err := n.beginAttempt(policy.isStream)
		if err != nil {
			return err
		}
		attempt, cancel := context.WithTimeout(ctx, limit)
		err = send(attempt, n, conn)
		conn.calls.attempts.Add(-1)
		cancel()
		if err == nil {
			route.succeeded(index)
			return nil
		}

		if err.Code == codes.DeadlineExceeded {
			t.redial(n, conn)
		}

		// gRPC can report the deadline before the context does. That must not fail the next node too.
		if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
			<-ctx.Done()
		}

		responded = responded || err.Reason != ""
		switch {
		case err.Reason == "" && t.scope.closed():
			return clientClosed()
		case err.Reason == "" && ctx.Err() != nil:
			// Leave a node that used up the whole deadline, or calls with short deadlines never would.
			if count == 1 && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				route.failed(n)
			}
			return explain(ctx, last)
		case err.misconfiguration != nil:
			misconfigured = err
		case !err.mayRetry(), policy.stopIfSealed && err.Reason == "SEALED":
			return err
		case err.Code == codes.DeadlineExceeded:
			// The call may be slow on every node.
			limit = clamp(limit+limit/2, 0, maxCallTime)
		default:
			last = err
		}
		route.failed(n)
		if err.MaybeApplied && !policy.repeatable {
			return err
		}
		// Try the next address immediately, and back off only after a full round.
		if count%len(route.nodes) != 0 {
			continue
		}
		if misconfigured != nil && !responded {
			return misconfigured
		}
		misconfigured, responded = nil, false
		if !sleep(ctx, delays.next(maxBackoff), t.scope.ctx.Done()) {
			return explain(ctx, last)
		}
	}
}

// explain returns the error of a call whose context ended, given the failure of an earlier attempt.
func explain(ctx context.Context, last *Error) *Error {
	if last == nil || errors.Is(ctx.Err(), context.Canceled) {
		return interrupted(ctx, "waiting for a node")
	}
	last.cause = ctx.Err()
	return last
}
