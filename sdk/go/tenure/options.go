package tenure

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc/stats"
)

const (
	defaultTimeout        = 10 * time.Second
	defaultAttemptTimeout = 3 * time.Second

	// A proxy responds to pings itself, so only a stream's silence reveals a frozen node behind it.
	// The server reports a watch's progress every 5 seconds.
	maxWatchSilence     = 20 * time.Second
	maxKeepAliveSilence = 12 * time.Second
)

// Option is a setting of [New].
type Option func(*settings)

type settings struct {
	addresses []string
	token     Secret
	timeout   time.Duration
	log       Logger
	stats     stats.Handler
	// attemptTimeout is how long a call first waits for one node before it tries another.
	attemptTimeout time.Duration
	// watchSilence and keepAliveSilence are how long a reader waits for a stream's next message.
	watchSilence, keepAliveSilence time.Duration

	tls                                   *tls.Config
	caFile, certFile, keyFile, serverName string

	// namespace is not validated yet. namespaceSource is the option or variable that set it.
	namespace, namespaceSource string
}

// Logger receives the events and failures of background work. A *slog.Logger is one.
type Logger interface {
	Debug(message string, args ...any)
	Warn(message string, args ...any)
}

// FromEnv applies those of these variables that are set, or their VAULT_ forms: TENURE_ADDR,
// TENURE_TOKEN, TENURE_CACERT, TENURE_CLIENT_CERT, TENURE_CLIENT_KEY and TENURE_TLS_SERVER_NAME.
//
// The first non-empty one of TENURE_NAMESPACE, BAO_NAMESPACE and VAULT_NAMESPACE sets the namespace.
func FromEnv() Option {
	return func(s *settings) {
		for _, name := range []string{"TENURE_NAMESPACE", "BAO_NAMESPACE", "VAULT_NAMESPACE"} {
			if value := os.Getenv(name); value != "" {
				s.namespace, s.namespaceSource = value, name
				break
			}
		}

		var addresses, token string
		for name, setting := range map[string]*string{
			"ADDR": &addresses, "TOKEN": &token, "CACERT": &s.caFile,
			"CLIENT_CERT": &s.certFile, "CLIENT_KEY": &s.keyFile, "TLS_SERVER_NAME": &s.serverName,
		} {
			for _, prefix := range []string{"VAULT_", "TENURE_"} {
				if value := os.Getenv(prefix + name); value != "" {
					*setting = value
				}
			}
		}
		if addresses != "" {
			WithAddresses(addresses)(s)
		}
		if token != "" {
			WithToken(token)(s)
		}
	}
}

// WithAddresses sets the URLs of the nodes or of a load balancer, such as https://host:8200. An
// argument can hold several, separated by commas.
func WithAddresses(urls ...string) Option {
	return func(s *settings) {
		s.addresses = nil
		for _, url := range strings.Split(strings.Join(urls, ","), ",") {
			if url = strings.TrimSpace(url); url != "" {
				s.addresses = append(s.addresses, url)
			}
		}
	}
}

// WithToken sets the token of calls outside a session.
func WithToken(token string) Option {
	return func(s *settings) { s.token = NewSecret(token) }
}

// WithNamespace sets the namespace of calls, logins and watches, such as "shop/eu". The default is
// the root, which "" and "root" also select.
func WithNamespace(path string) Option {
	return func(s *settings) { s.namespace, s.namespaceSource = path, "WithNamespace" }
}

// WithTimeout sets the time limit, including retries, of calls whose context has no deadline. The
// default is 10 seconds.
func WithTimeout(timeout time.Duration) Option {
	return func(s *settings) { s.timeout = timeout }
}

// WithLogger sets the logger. The default is slog's default logger, or before Go 1.21, package log.
func WithLogger(logger Logger) Option {
	return func(s *settings) { s.log = logger }
}

// WithStatsHandler reports every gRPC call to a handler, such as otelgrpc.NewClientHandler(). That
// includes each retry, health checks, streams and the background calls of sessions. Metadata that
// the handler adds, such as traceparent, is sent to the server.
//
// The handler receives tokens in the headers and secrets in the messages, so it must record neither.
func WithStatsHandler(handler stats.Handler) Option {
	return func(s *settings) { s.stats = handler }
}

// WithCAFile trusts the CA certificates in a PEM file instead of the system's. The file is read
// for every new connection, so it can be replaced.
func WithCAFile(path string) Option {
	return func(s *settings) { s.caFile = path }
}

// WithClientCertificate presents the certificate and key in these PEM files, which are read for
// every new connection.
func WithClientCertificate(certFile, keyFile string) Option {
	return func(s *settings) { s.certFile, s.keyFile = certFile, keyFile }
}

// WithServerName sets the name to verify in server certificates, instead of the address's host.
func WithServerName(name string) Option {
	return func(s *settings) { s.serverName = name }
}

// WithTLSConfig sets the TLS configuration that the other TLS options amend.
func WithTLSConfig(config *tls.Config) Option {
	return func(s *settings) { s.tls = config.Clone() }
}

// tlsConfig reads the configured files.
func (s *settings) tlsConfig() (*tls.Config, error) {
	config := s.tls.Clone()
	if config == nil {
		config = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	if s.serverName != "" {
		config.ServerName = s.serverName
	}
	if s.caFile != "" {
		pem, err := readPEM("the CA certificate", s.caFile)
		if err != nil {
			return nil, err
		}
		if config.RootCAs, err = certificatePool(pem); err != nil {
			return nil, fmt.Errorf("tenure: the CA file %s %w", s.caFile, err)
		}
	}
	if s.certFile == "" && s.keyFile == "" {
		return config, nil
	}
	if s.certFile == "" || s.keyFile == "" {
		return nil, errors.New("tenure: the client certificate and its key must be set together")
	}
	certificate, err := readPEM("the client certificate", s.certFile)
	if err != nil {
		return nil, err
	}
	key, err := readPEM("the client key", s.keyFile)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		return nil, fmt.Errorf("tenure: failed to load %s and %s: %w", s.certFile, s.keyFile, err)
	}
	// Unlike Certificates, this presents the certificate whichever CAs the server names.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &pair, nil
	}
	return config, nil
}

// readFile returns a text file without its byte order mark and surrounding whitespace.
func readFile(description, path string) ([]byte, error) {
	// The error below would print it, and it may be a private key.
	if strings.Contains(path, "-----BEGIN") {
		return nil, fmt.Errorf("tenure: %s must be the path of a file, not its content", description)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("tenure: failed to read %s: %w", description, err)
	}
	return bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\uFEFF"))), nil
}
