package tenure

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var (
	pemComment = regexp.MustCompile(`(?m)^[ \t]*#.*$`)
	pemMarker  = regexp.MustCompile(`-----(BEGIN|END) [A-Z0-9 ]+-----`)
)

// normalizePEM puts each marker on a line of its own, and checks every certificate. Go's readers
// silently skip a block that is damaged, or that was joined to another without a line end.
func normalizePEM(content []byte) ([]byte, error) {
	text := pemComment.ReplaceAllString(strings.ReplaceAll(string(content), "\uFEFF", ""), "")
	var normalized []byte
	for _, line := range strings.Split(pemMarker.ReplaceAllString(text, "\n$0\n"), "\n") {
		if line = strings.TrimSpace(line); line != "" {
			normalized = append(normalized, line+"\n"...)
		}
	}

	count := 0
	for block, rest := pem.Decode(normalized); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "TRUSTED CERTIFICATE" || block.Type == "X509 CERTIFICATE" {
			return nil, fmt.Errorf("a PEM block is a %s; convert it with openssl x509", block.Type)
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		count++
		var certificate asn1.RawValue
		if _, err := asn1.Unmarshal(block.Bytes, &certificate); err != nil {
			return nil, fmt.Errorf("PEM certificate %d is damaged", count)
		}
	}
	if count != strings.Count(text, "BEGIN CERTIFICATE-") || count != strings.Count(text, "END CERTIFICATE-") {
		return nil, errors.New("a PEM certificate is damaged or incomplete")
	}
	return normalized, nil
}

// certificatePool returns a pool of every certificate in the result of normalizePEM.
func certificatePool(content []byte) (*x509.CertPool, error) {
	certificates, err := parseCertificates(content)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, certificate := range certificates {
		pool.AddCert(certificate)
	}
	return pool, nil
}

// parseCertificates returns at least one certificate. Its errors lack a subject.
func parseCertificates(content []byte) (certificates []*x509.Certificate, _ error) {
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("has a malformed PEM certificate (number %d): %w", len(certificates)+1, err)
		}
		certificates = append(certificates, certificate)
	}
	if len(certificates) == 0 {
		return nil, errors.New("contains no PEM certificate")
	}
	return certificates, nil
}

// readPEM returns a file of certificates or keys, in a form of which Go's readers skip nothing.
func readPEM(description, path string) ([]byte, error) {
	content, err := readFile(description, path)
	if err != nil {
		return nil, err
	}
	if content, err = normalizePEM(content); err != nil {
		return nil, fmt.Errorf("tenure: failed to load %s %s: %w", description, path, err)
	}
	return content, nil
}
