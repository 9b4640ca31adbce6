// Package tenure is the client of the Tenure secrets server.
//
// A [Client] fails over between nodes, and retries a call when that is safe. A [Session] stays
// logged in, and its handles keep secrets and credentials current. [OpenDB] and [TLSSource] connect
// those handles to database/sql and crypto/tls.
//
// Clients, sessions and handles are safe for concurrent use. The context of a function that creates
// a session or a handle limits only that call; use Close to stop the result.
package tenure

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// Client calls one cluster. It connects on its first call.
//
// It implements [grpc.ClientConnInterface], so the stubs of package tenurev1 can use it.
type Client struct {
	transport *transport
	token     Secret
	// namespace is a path such as "shop/eu/", or empty for the root.
	namespace string
	// session supplies the token instead, if it is set.
	session *Session
	// guard is set in the client that a session passes to its auth method, and in its copies.
	guard *lockoutGuard
}

var _ grpc.ClientConnInterface = (*Client)(nil)

// New creates a client. Later options override earlier ones.
func New(options ...Option) (*Client, error) {
	settings := settings{
		timeout: defaultTimeout, attemptTimeout: defaultAttemptTimeout, log: defaultLogger{},
		watchSilence: maxWatchSilence, keepAliveSilence: maxKeepAliveSilence,
	}
	for _, option := range options {
		option(&settings)
	}

	namespace, err := parseNamespace(settings.namespace, settings.namespaceSource)
	if err != nil {
		return nil, err
	}

	transport, err := newTransport(settings)
	if err != nil {
		return nil, err
	}
	return &Client{transport: transport, token: settings.token, namespace: namespace}, nil
}

// WithToken returns a copy that shares the connections and the namespace, and sends another token.
func (c *Client) WithToken(token Secret) *Client {
	return &Client{transport: c.transport, token: token, namespace: c.namespace, guard: c.guard}
}

// Close closes the connections, and with them all copies of the client, and its sessions, handles
// and watches. It waits for their goroutines, and revokes nothing.
func (c *Client) Close() error {
	c.transport.close()
	return nil
}

// Invoke makes a unary call. A request that accepts a request ID gets a random one, unless it has
// its own. Use it through a stub, such as tenurev1.NewTokenServiceClient(client).
func (c *Client) Invoke(ctx context.Context, method string, args, reply any, options ...grpc.CallOption) error {
	message, ok := args.(proto.Message)
	if !ok {
		return fmt.Errorf("tenure: the request of %s is not a protobuf message", method)
	}
	call, err := newCall(method, message, reply, options)
	if err != nil {
		return err
	}
	call.namespace = c.namespaceFor(method)
	call.wrapTTL = requestedWrapTTL(ctx, options)
	ctx, cancel := c.transport.bound(ctx)
	defer cancel()

	err = c.guard.check(c.namespace, message, func() error {
		return c.authenticated(ctx, call.resendRule(), func(token Secret) error {
			err := c.transport.invoke(ctx, token, call)
			if rejectsRequestID(err) && call.request != message {
				call.request, call.repeatable = message, false
				return c.transport.invoke(ctx, token, call)
			}
			return err
		})
	})
	if call.isConfirmedBy(err) {
		return nil
	}
	return err
}

// NewStream opens a stream on one node, and does not resume it. Use it through a stub, or use
// [KV.Watch] and [Client.WatchLeases], which do resume. A KeepAlive stream fails with
// [ErrUnavailable] if Recv waits 12 seconds for the response to a message.
func (c *Client) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (stream grpc.ClientStream, err error) {
	namespace := c.namespaceFor(method)
	policy := retryPolicy{repeatable: true, oneNode: oneNodeMethod.MatchString(method), isStream: true}
	opening, cancel := c.transport.bound(ctx)
	defer cancel()
	err = c.authenticated(opening, resendAlways, func(token Secret) error {
		return c.transport.retry(opening, policy, func(attempt context.Context, n *node, conn *connection) *Error {
			if err := n.probe(c.transport.outgoing(attempt, Secret{}), conn); err != nil {
				return err
			}
			if err := c.transport.checkNamespaceSupport(attempt, n, conn, namespace); err != nil {
				return err
			}

			opened, err := c.transport.openStubStream(withNamespaceKey(c.transport.outgoing(ctx, token), namespace), n, conn, desc, method, options)
			stream = opened
			return n.convert(err, false)
		})
	})
	return stream, err
}

// authenticated calls send with the client's token or its session's.
func (c *Client) authenticated(ctx context.Context, rule resendRule, send func(Secret) error) error {
	if c.session != nil && strings.HasPrefix(c.namespace, c.session.anonymous.namespace) {
		return c.session.withLogin(ctx, rule, func(l *login) error { return send(l.client.token) })
	}

	// Outside its namespace, a valid token is rejected as invalid. That must not cause a login.
	if c.session != nil {
		current, err := c.session.validLogin(ctx)
		if err != nil {
			return err
		}
		return send(current.client.token)
	}

	for _, character := range c.token.Expose() {
		if character < '!' || character > '~' {
			return errors.New("tenure: the token contains whitespace or another invalid character")
		}
	}
	return send(c.token)
}

// scope returns the scope that ends when the client or its session is closed.
func (c *Client) scope() *scope {
	if c.session != nil {
		return c.session.scope
	}
	return c.transport.scope
}
