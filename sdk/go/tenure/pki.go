package tenure

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"time"
)

// CertificateRequest selects the certificate to issue. The role decides which fields it needs.
type CertificateRequest struct {
	// Mount defaults to "pki".
	Mount      string
	Role       string
	CommonName string
	// AltNames, IPs and URIs are subject alternative names.
	AltNames, IPs, URIs []string
	// TTL defaults to the role's.
	TTL time.Duration
}

// Certificate is an issued certificate with its chain and private key.
type Certificate struct {
	Leaf *x509.Certificate
	// CertificatePEM holds the certificate, followed by its CA chain.
	CertificatePEM string
	PrivateKeyPEM  Secret
	// Lease is set if the role has generate_lease.
	Lease Lease

	pair *tls.Certificate
	// withdrawn is closed when a workload identity must no longer be used. Renewals share it.
	withdrawn chan struct{}
}

// TLS returns the certificate for a [tls.Config].
func (c Certificate) TLS() *tls.Certificate { return c.pair }

// IssueCertificate issues a certificate with a new private key, at <mount>/issue/<role>.
func (c *Client) IssueCertificate(ctx context.Context, request CertificateRequest) (Certificate, error) {
	if request.Role == "" {
		return Certificate{}, fmt.Errorf("tenure: CertificateRequest.Role is empty: specify a role of the mount %s", request.mount())
	}
	fields := map[string]any{}
	for name, values := range map[string][]string{"alt_names": request.AltNames, "ip_sans": request.IPs, "uri_sans": request.URIs} {
		if len(values) > 0 {
			fields[name] = values
		}
	}
	if request.CommonName != "" {
		fields["common_name"] = request.CommonName
	}
	if request.TTL != 0 {
		fields["ttl"] = request.TTL.String()
	}
	response, err := c.Write(ctx, request.mount()+"/issue/"+request.Role, fields)
	if err != nil {
		return Certificate{}, err
	}
	for _, warning := range response.Warnings {
		c.transport.log.Warn("the server returned a warning for the certificate", "warning", warning)
	}
	var issued struct {
		Certificate string   `json:"certificate"`
		Chain       []string `json:"ca_chain"`
		Key         string   `json:"private_key"`
	}
	if err := response.Data.Decode(&issued); err != nil {
		return Certificate{}, err
	}
	return newCertificate(append([]string{issued.Certificate}, issued.Chain...), issued.Key, response.Lease)
}

// newCertificate parses a PEM certificate, followed by its CAs, and checks that it matches the key.
func newCertificate(certificates []string, key string, lease Lease) (Certificate, error) {
	chain := strings.Join(certificates, "\n") + "\n"
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	if err == nil {
		pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0])
	}
	if err != nil {
		return Certificate{}, fmt.Errorf("tenure: failed to parse the issued certificate: %w", err)
	}
	return Certificate{Leaf: pair.Leaf, CertificatePEM: chain, PrivateKeyPEM: NewSecret(key), Lease: lease, pair: &pair}, nil
}

func (r CertificateRequest) mount() string { return orDefault(strings.Trim(r.Mount, "/"), "pki") }
