package tenure

// The CAs and denials of a spiffe mount, at one time.

import (
	"context"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// dnQualifier is the subject attribute that holds the mount's sequence at the time of issue.
var dnQualifier = asn1.ObjectIdentifier{2, 5, 4, 46}

// svid is the part of a certificate that a trust list applies to.
type svid struct {
	spiffeID, entityID, issuerKeyID string
	sequence                        uint64
	// isComplete is false if a field is missing, so that a denial could fail to match.
	isComplete bool
}

func parseSVID(certificate *x509.Certificate) svid {
	id := svid{entityID: certificate.Subject.SerialNumber, issuerKeyID: string(certificate.AuthorityKeyId)}
	if len(certificate.URIs) == 1 {
		id.spiffeID = certificate.URIs[0].String()
	}

	var sequence string
	for _, attribute := range certificate.Subject.Names {
		if attribute.Type.Equal(dnQualifier) {
			sequence, _ = attribute.Value.(string)
		}
	}
	var err error
	id.sequence, err = strconv.ParseUint(sequence, 10, 64)
	id.isComplete = err == nil && id.spiffeID != "" && id.entityID != ""
	return id
}

// denial denies the identities with a SPIFFE ID or an entity ID.
type denial struct {
	ID string `json:"id"`
	// Before limits the denial to identities with a lower sequence.
	Before *uint64 `json:"before"`
	// Expires is in Unix seconds.
	Expires *int64 `json:"expires"`
}

func (d denial) hasExpired() bool { return d.Expires != nil && time.Now().Unix() > *d.Expires }

// trustList is complete, and its content never changes.
type trustList struct {
	sequence     uint64
	roots        *x509.CertPool
	issuerKeyIDs map[string]bool
	denials      map[string]denial
	// replaced is closed when there is a newer list.
	replaced chan struct{}
	// logged has the SPIFFE IDs of the peers whose rejection by this list was logged.
	logged sync.Map
}

// check returns a gRPC status if the list rejects an identity. A pki mount's list is nil, and
// rejects none.
func (l *trustList) check(id svid) error {
	switch {
	case l == nil:
		return nil
	case !id.isComplete || l.denies(id.spiffeID, id.sequence) || l.denies(id.entityID, id.sequence):
		return status.Errorf(codes.PermissionDenied, "the identity %s is denied", id.spiffeID)
	case !l.issuerKeyIDs[id.issuerKeyID]:
		return status.Errorf(codes.Unauthenticated, "the CA of the identity %s is no longer trusted", id.spiffeID)
	}
	return nil
}

func (l *trustList) denies(id string, sequence uint64) bool {
	d, ok := l.denials[id]
	return ok && (d.Before == nil || sequence < *d.Before) && !d.hasExpired()
}

// readTrustList reads the changes since base, or everything if base is nil.
func readTrustList(ctx context.Context, client *Client, mount string, base *trustList) (*trustList, error) {
	list := &trustList{denials: map[string]denial{}, replaced: make(chan struct{})}
	if base != nil {
		list.sequence = base.sequence
		for id, d := range base.denials {
			if !d.hasExpired() {
				list.denials[id] = d
			}
		}
	}

	for {
		var page struct {
			Sequence    uint64   `json:"sequence"`
			HasMore     bool     `json:"has_more"`
			Authorities []string `json:"x509_authorities"`
			Denials     []denial `json:"denials"`
		}
		response, err := client.Read(ctx, mount+"/trust/current", Data{"since": list.sequence})
		if err == nil {
			err = response.Data.Decode(&page)
		}
		if err != nil {
			return nil, err
		}
		if page.Sequence < list.sequence || (page.HasMore && page.Sequence == list.sequence) {
			return nil, fmt.Errorf("tenure: the server returned the sequence %d after %d", page.Sequence, list.sequence)
		}

		list.sequence = page.Sequence
		for _, d := range page.Denials {
			list.denials[d.ID] = d
		}
		if !page.HasMore {
			return list, list.setAuthorities(page.Authorities)
		}
	}
}

func (l *trustList) setAuthorities(authorities []string) error {
	l.roots, l.issuerKeyIDs = x509.NewCertPool(), map[string]bool{}
	for _, authority := range authorities {
		certificates, err := parseCertificates([]byte(authority))
		if err != nil {
			return fmt.Errorf("tenure: an X.509 authority %w", err)
		}
		for _, certificate := range certificates {
			l.roots.AddCert(certificate)
			l.issuerKeyIDs[string(certificate.SubjectKeyId)] = true
		}
	}
	return nil
}
