package tenure

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/status"
)

// errPeerRejected is the handshake error of a valid certificate that the trust list rejects.
var errPeerRejected = errors.New("tenure: rejected the peer")

// TLSSource provides TLS configurations whose certificate is issued and renewed by a pki or spiffe
// mount, and that trust only certificates signed directly by that mount's current issuers. It runs
// until it, its session or its client is closed.
//
// It follows the rotation of the mount's CAs. It does not check revocation lists, but a source from
// [Session.WorkloadIdentity] rejects denied peers. A [tls.Config] does so only in the handshake.
type TLSSource struct {
	certificates *Handle[Certificate]
	trust        *trustStore
}

// NewTLSSource issues a certificate from a pki mount, and reads the mount's CA certificates.
func (s *Session) NewTLSSource(ctx context.Context, request CertificateRequest) (*TLSSource, error) {
	certificates, err := s.MaintainCertificate(ctx, request)
	if err != nil {
		return nil, err
	}
	trust := newTrustStore(certificates.scope, s.anonymous, request.mount())
	if err := trust.load(ctx); err != nil {
		_ = certificates.Close()
		return nil, err
	}
	trust.keepRefreshed(trustRefreshInterval, func(ctx context.Context) error {
		current, _, _ := certificates.state()
		err := trust.load(ctx)
		if err == nil {
			trust.replaceIfUntrusted(current)
		}
		return err
	})
	return &TLSSource{certificates, trust}, nil
}

// Close stops renewing the certificate. Later handshakes fail.
func (s *TLSSource) Close() error { return s.certificates.Close() }

// Certificates returns the handle of the certificate.
func (s *TLSSource) Certificates() *Handle[Certificate] { return s.certificates }

// GetCertificate is for the field of that name in a configuration of your own, such as that of a
// server that does not authenticate its clients.
func (s *TLSSource) GetCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if hello == nil {
		hello = &tls.ClientHelloInfo{}
	}
	return s.wait(hello.Context())
}

// GetClientCertificate is for the field of that name in a configuration of your own.
func (s *TLSSource) GetClientCertificate(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if request == nil {
		request = &tls.CertificateRequestInfo{}
	}
	return s.wait(request.Context())
}

// wait returns the certificate. ctx is nil if the caller is not a handshake.
func (s *TLSSource) wait(ctx context.Context) (*tls.Certificate, error) {
	if ctx == nil {
		ctx = context.Background()
	}
	certificate, err := s.certificates.Wait(ctx)
	return certificate.TLS(), err
}

// ServerConfig returns a configuration that requires a client certificate from the mount. If names
// are given, the certificate must have one of them as a DNS name, IP address or URI.
//
// The verified certificate is PeerCertificates[0] of the connection's state. VerifiedChains is empty.
func (s *TLSSource) ServerConfig(clientNames ...string) *tls.Config {
	return &tls.Config{
		MinVersion:       tls.VersionTLS12,
		GetCertificate:   s.GetCertificate,
		ClientAuth:       tls.RequireAnyClientCert,
		VerifyConnection: s.verifier(x509.ExtKeyUsageClientAuth, clientNames),
	}
}

// ClientConfig returns a configuration that presents the certificate, and requires a server
// certificate from the mount that has serverName as a DNS name, IP address or URI.
func (s *TLSSource) ClientConfig(serverName string) *tls.Config {
	return &tls.Config{
		MinVersion:           tls.VersionTLS12,
		GetClientCertificate: s.GetClientCertificate,
		// RootCAs cannot change, so VerifyConnection replaces the built-in verification.
		InsecureSkipVerify: true,
		VerifyConnection:   s.verifier(x509.ExtKeyUsageServerAuth, []string{serverName}),
	}
}

func (s *TLSSource) verifier(usage x509.ExtKeyUsage, names []string) func(tls.ConnectionState) error {
	names = append([]string(nil), names...)
	return func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 0 {
			return errors.New("tenure: the peer presented no certificate")
		}
		if len(names) > 0 && !hasName(state.PeerCertificates[0], names) {
			return fmt.Errorf("tenure: the peer's certificate has none of the names %q", names)
		}
		if err := s.trust.verify(state.PeerCertificates[0], usage); err != nil {
			return err
		}
		if err := s.trust.checkPeer(parseSVID(state.PeerCertificates[0])); err != nil {
			return fmt.Errorf("%w: %s", errPeerRejected, status.Convert(err).Message())
		}
		return nil
	}
}

func hasName(certificate *x509.Certificate, names []string) bool {
	for _, name := range names {
		for _, uri := range certificate.URIs {
			if uri.String() == name && name != "" {
				return true
			}
		}
		if name != "" && !strings.Contains(name, "/") && certificate.VerifyHostname(name) == nil {
			return true
		}
	}
	return false
}
