package tenure

// Mutual TLS between gRPC services. A connection keeps the certificates of its handshake, so it must
// never carry a call after either has expired.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// anyName admits every certificate from the mount.
const anyName = "*"

// maxReplacementWait limits a handshake's wait for the replacement of a revoked certificate.
const maxReplacementWait = time.Second

// malformedName matches an empty name, white space, a comma, or a host with a port.
var malformedName = regexp.MustCompile(`^$|[\s\pZ,]|^([^:/]*|\[.*\]):\d{1,5}$`)

// checkName returns an error if a client's or server's name is a pattern, or is malformed.
func checkName(side, name string) error {
	if strings.Contains(name, anyName) {
		return fmt.Errorf("tenure: invalid %s name %q: patterns are not supported; give the full name", side, name)
	}
	if malformedName.MatchString(name) {
		return fmt.Errorf("tenure: invalid %s name %q: give one name, without white space, a comma or a port", side, name)
	}
	return nil
}

// GRPCServerOptions returns the credentials and interceptors of a gRPC server that admits only
// clients with one of the names: a DNS name, IP address or URI, and not a pattern. "*" admits every
// certificate from the mount. Pass no other credentials.
//
// These interceptors run first. Add your own with grpc.ChainUnaryInterceptor and
// grpc.ChainStreamInterceptor: grpc.NewServer panics on a second grpc.UnaryInterceptor or
// grpc.StreamInterceptor.
//
// Each call checks the client's name and expiry. The server asks a client to reconnect well before
// either certificate of its connection expires, and cancels the calls that are still running then.
//
// With a workload identity, the new and running calls of a denied client fail with
// codes.PermissionDenied, or with codes.Unauthenticated if its CA was removed. The server does not
// wait for the handlers of these calls to return.
func (s *TLSSource) GRPCServerOptions(clientNames ...string) ([]grpc.ServerOption, error) {
	check := peerCheck{source: s, names: append([]string(nil), clientNames...)}
	if len(clientNames) == 0 {
		return nil, fmt.Errorf("tenure: invalid client names: give at least one, or %q to admit every certificate from the mount", anyName)
	}
	for _, name := range clientNames {
		if name == anyName {
			check.admitsAnyName = true
		} else if err := checkName("client", name); err != nil {
			return nil, err
		}
	}
	if s.certificates.scope.closed() {
		return nil, ErrClosed
	}

	// The interceptors reject a denied client, because a failed handshake cannot carry a status.
	config := s.ServerConfig()
	verify := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if err := verify(state); !errors.Is(err, errPeerRejected) {
			return err
		}
		return nil
	}
	return []grpc.ServerOption{
		grpc.Creds(newExpiringCredentials(s, config)),
		grpc.UnaryInterceptor(check.unary),
		grpc.StreamInterceptor(check.stream),
	}, nil
}

// GRPCDialOption returns the credentials of a gRPC client, which verify the server as ClientConfig
// does. The client reconnects well before either certificate of its connection expires, and
// cancels the calls that are still running then. Closing the source drains the connections.
//
// With a workload identity, serverName can be a SPIFFE ID. If the server is denied or its CA is
// removed, the client sends it nothing more, and new and running calls fail with codes.Unavailable.
//
// If serverName is invalid, calls fail with codes.Unavailable and the reason.
func (s *TLSSource) GRPCDialOption(serverName string) grpc.DialOption {
	security := newExpiringCredentials(s, s.ClientConfig(serverName))
	security.nameErr = checkName("server", serverName)
	return grpc.WithTransportCredentials(security)
}

// peerCheck decides whether a client may make a call. The handshake has verified its certificate.
type peerCheck struct {
	source        *TLSSource
	names         []string
	admitsAnyName bool
}

func (c peerCheck) unary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	return c.serve(ctx, func() (any, error) { return next(ctx, request) })
}

func (c peerCheck) stream(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	_, err := c.serve(stream.Context(), func() (any, error) { return nil, next(server, stream) })
	return err
}

// serve calls handler if the client is admitted.
func (c peerCheck) serve(ctx context.Context, handler func() (any, error)) (any, error) {
	var info credentials.TLSInfo
	if client, ok := peer.FromContext(ctx); ok {
		info, _ = client.AuthInfo.(credentials.TLSInfo)
	}
	chain := info.State.PeerCertificates
	switch {
	case len(chain) == 0:
		return nil, status.Error(codes.Unauthenticated, "the client presented no valid certificate")
	case !time.Now().Before(chain[0].NotAfter):
		return nil, status.Error(codes.Unauthenticated, "the client's certificate has expired")
	case !c.admitsAnyName && !hasName(chain[0], c.names):
		return nil, status.Error(codes.PermissionDenied, "the client's certificate has none of the allowed names")
	}
	if _, err := c.source.certificates.Current(); err != nil {
		return nil, status.Error(codes.Unavailable, "the server has no valid certificate")
	}
	return c.source.trust.runUnlessRejected(chain[0], handler)
}

// expiringCredentials are TLS credentials that close a connection when its certificates expire.
type expiringCredentials struct {
	credentials.TransportCredentials
	source *TLSSource
	config *tls.Config
	// nameErr is set if a client's server name is invalid.
	nameErr error
}

func newExpiringCredentials(source *TLSSource, config *tls.Config) expiringCredentials {
	// A resumed session would have the certificates of an earlier handshake.
	config.SessionTicketsDisabled = true
	return expiringCredentials{TransportCredentials: credentials.NewTLS(config), source: source, config: config}
}

func (c expiringCredentials) Clone() credentials.TransportCredentials {
	c.TransportCredentials = c.TransportCredentials.Clone()
	return c
}

// certificate returns the source's certificate. A renewal precedes the expiry, so an expired
// certificate indicates an outage, and waiting would only use up the deadlines of calls.
func (c expiringCredentials) certificate(ctx context.Context) (Certificate, error) {
	if latest, _, err := c.source.certificates.state(); err != nil && time.Now().After(latest.value.Leaf.NotAfter) {
		return Certificate{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, maxReplacementWait)
	defer cancel()
	return c.source.certificates.Wait(ctx)
}

func (c expiringCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	var own Certificate
	config := c.config.Clone()
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (_ *tls.Certificate, err error) {
		own, err = c.certificate(hello.Context())
		return own.TLS(), err
	}
	conn, info, err := credentials.NewTLS(config).ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	secured := newServerConn(conn, raw, firstExpiry(own, info))
	secured.guard(c.source.trust, own, peerCertificate(info))
	return secured, info, nil
}

func (c expiringCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if c.nameErr != nil {
		return nil, nil, c.nameErr
	}
	var own Certificate
	config := c.config.Clone()
	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (_ *tls.Certificate, err error) {
		own, err = c.certificate(request.Context())
		if isDenial(err) {
			// grpc-go fails the waiting calls with this status.
			err = status.Error(codes.PermissionDenied, err.Error())
		}
		return own.TLS(), err
	}
	conn, info, err := credentials.NewTLS(config).ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	secured := newClientConn(conn, raw, firstExpiry(own, info), c.source.certificates.scope.ctx.Done())
	secured.guard(c.source.trust, own, peerCertificate(info))
	return secured, info, nil
}

// peerCertificate needs a completed handshake, in which the verifier has rejected a peer without one.
func peerCertificate(info credentials.AuthInfo) *x509.Certificate {
	return info.(credentials.TLSInfo).State.PeerCertificates[0]
}

// firstExpiry returns when the first certificate of a handshake expires. own is zero if the server
// requested none.
func firstExpiry(own Certificate, info credentials.AuthInfo) time.Time {
	expiry := peerCertificate(info).NotAfter
	if own.Leaf != nil && own.Leaf.NotAfter.Before(expiry) {
		return own.Leaf.NotAfter
	}
	return expiry
}
