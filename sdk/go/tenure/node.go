package tenure

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	maxResponseBytes = 16 << 20
	connectTimeout   = 5 * time.Second
	// maxStreamsPerConnection is below the 100 that HAProxy allows, to leave room for health checks.
	maxStreamsPerConnection = 90
)

// node is one server address and its connections.
type node struct {
	address  string
	hostPort string
	usesTLS  bool
	settings *settings
	// untrusted is why the last handshake failed to verify the server, if it did. grpc-go reports
	// only a message.
	untrusted atomic.Pointer[error]
	// lacksHTTP2 is set if the peer of the last connection responded in another protocol.
	lacksHTTP2 atomic.Bool
	// responsive is set if the node has responded to a health check since its last failure.
	responsive atomic.Bool
	confirmed  namespaceSet

	mu     sync.Mutex
	conns  []*connection
	closed bool
}

// connection is a gRPC channel, which replaces its socket after a failure.
type connection struct {
	*grpc.ClientConn
	calls   *openCalls
	created time.Time
	// isForStreams is set if the connection carries only streams. A peer limits the concurrent calls on
	// a connection, so streams would block the unary calls behind them.
	isForStreams bool
}

func newNode(address string, s *settings) (*node, error) {
	if strings.Contains(address, "@") {
		return nil, errors.New("tenure: invalid address: must not contain credentials")
	}
	parsed, err := url.Parse(address)
	if err != nil || parsed.Hostname() == "" || (parsed.Scheme != "https" && parsed.Scheme != "http") {
		return nil, fmt.Errorf("tenure: invalid address %q: must be a URL such as https://host:8200", address)
	}
	if strings.Trim(parsed.Path, "/") != "" || parsed.RawQuery != "" || parsed.Fragment != "" {
		return nil, fmt.Errorf("tenure: invalid address %q: must not have a path", address)
	}
	port := parsed.Port()
	if port == "" {
		port = map[string]string{"https": "443", "http": "80"}[parsed.Scheme]
	}
	hostPort := net.JoinHostPort(parsed.Hostname(), port)
	return &node{address: address, hostPort: hostPort, usesTLS: parsed.Scheme == "https", settings: s}, nil
}

// beginAttempt counts an attempt on a connection, which it creates if necessary. Unary calls share one
// connection, and streams get as many others as they need.
func (n *node) beginAttempt(isStream bool) (*connection, *Error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, clientClosed()
	}

	for _, conn := range n.conns {
		if conn.isForStreams == isStream && (!isStream || conn.calls.count() < maxStreamsPerConnection) {
			conn.calls.attempts.Add(1)
			return conn, nil
		}
	}

	conn, err := n.newConnection(isStream)
	if err != nil {
		return nil, err
	}

	n.conns = append(n.conns, conn)
	conn.calls.attempts.Add(1)
	return conn, nil
}

func (n *node) newConnection(isForStreams bool) (*connection, *Error) {
	// Dial and WithInsecure are deprecated, but Debian's grpc-go lacks their successors.
	security := grpc.WithInsecure()
	if n.usesTLS {
		security = grpc.WithTransportCredentials(handshaker{credentials.NewTLS(nil), n})
	}
	calls := &openCalls{}
	options := []grpc.DialOption{
		security,
		grpc.WithContextDialer(n.dial),
		grpc.WithStreamInterceptor(calls.trackStream),
		grpc.WithUserAgent("tenure-go"),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
		// Pings find a frozen node or a broken link while a watch is idle.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}),
		// By default, a restarted node would be ignored for up to two minutes.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           grpcbackoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: connectTimeout,
		}),
	}
	if n.settings.stats != nil {
		options = append(options, grpc.WithStatsHandler(n.settings.stats))
	}

	conn, err := grpc.Dial("passthrough:///"+n.hostPort, options...)
	if err != nil {
		return nil, n.convert(err, false)
	}
	return &connection{conn, calls, time.Now(), isForStreams}, nil
}

// dial ignores proxy variables, as the other SDKs do.
func (n *node) dial(ctx context.Context, _ string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", n.hostPort)
	if err != nil {
		n.untrusted.Store(nil)
		n.lacksHTTP2.Store(false)
		return nil, err
	}

	if n.usesTLS {
		return conn, nil
	}
	return &prefaceConn{Conn: conn, node: n}, nil
}

// detach returns the connections, for the caller to close. Unless this is final, the next
// call creates another.
func (n *node) detach(final bool) []*connection {
	n.mu.Lock()
	defer n.mu.Unlock()
	conns := n.conns
	n.conns, n.closed = nil, n.closed || final
	return conns
}

// detachIfCurrent makes later calls use another connection, unless conn is already detached.
func (n *node) detachIfCurrent(conn *connection) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	for i, current := range n.conns {
		if current == conn {
			n.conns = append(n.conns[:i], n.conns[i+1:]...)
			return true
		}
	}
	return false
}

// probe returns an error that is safe to retry unless the node responds to a health check.
func (n *node) probe(ctx context.Context, conn *connection) *Error {
	// An agent responds to such a check itself, so that its cache is usable while the cluster is down.
	ctx = metadata.AppendToOutgoingContext(ctx, "x-tenure-probe", "true")
	err := n.convert(conn.Invoke(ctx, "/grpc.health.v1.Health/Check", &emptypb.Empty{}, &emptypb.Empty{}), false)
	if err != nil && err.suggestsHTTP1 {
		err.requireHTTP2()
		return err
	}

	// A proxy may route only Tenure's own services, so its 404 or 403 for this one proves nothing.
	if err != nil && !err.rejectedByProxy && (err.Code == codes.Unavailable || err.Code == codes.DeadlineExceeded) {
		return err
	}

	// Any other error is a response.
	n.responsive.Store(true)
	return nil
}

// probeUnlessResponsive probes a node that is new or has failed. A proxy without HTTP/2 would
// deliver a write but lose its result, and might buffer a stream forever.
func (n *node) probeUnlessResponsive(ctx context.Context, conn *connection) *Error {
	if n.responsive.Load() {
		return nil
	}
	return n.probe(ctx, conn)
}

// convert converts an error of grpc-go. sent specifies whether a request reached a connection.
func (n *node) convert(err error, sent bool) *Error {
	if err == nil {
		return nil
	}
	e := fromStatus(err, n.address)
	e.MaybeApplied = e.MaybeApplied && sent
	if sent || e.Code != codes.Unavailable || e.Reason != "" {
		return e
	}

	if cause := n.untrusted.Load(); cause != nil {
		e.misconfiguration, e.cause, e.status = ErrUntrustedServer, *cause, nil
		e.Message = fmt.Sprintf("failed to verify the server's certificate: %v; check the address and "+
			"the CA certificate (TENURE_CACERT)", *cause)
	} else if n.lacksHTTP2.Load() || alpnFailure.MatchString(e.Message) {
		e.requireHTTP2()
		e.Message = "the address does not accept HTTP/2, so it is probably an HTTP/1.1 proxy: " + http2Advice
	}
	return e
}

// handshaker reads the TLS files for each connection, and records verification failures.
type handshaker struct {
	credentials.TransportCredentials
	node *node
}

func (h handshaker) Clone() credentials.TransportCredentials { return h }

func (h handshaker) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	config, err := h.node.settings.tlsConfig()
	if err != nil {
		return nil, nil, err
	}
	if config.ServerName != "" {
		authority = config.ServerName
	}
	conn, info, err := credentials.NewTLS(config).ClientHandshake(ctx, authority, raw)
	if errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.HostnameError)) ||
		errors.As(err, new(x509.CertificateInvalidError)) {
		h.node.untrusted.Store(&err)
	} else {
		h.node.untrusted.Store(nil)
	}
	if err != nil {
		return nil, nil, err
	}
	return &prefaceConn{Conn: conn, node: h.node}, info, nil
}
