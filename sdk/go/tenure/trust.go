package tenure

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// trustRefreshInterval limits the time for which a deleted issuer is still trusted.
	trustRefreshInterval = time.Minute
	// minTrustRefreshInterval limits the reads that peers with unknown certificates can cause.
	minTrustRefreshInterval = time.Second
)

// trustStore holds the CA certificates of a mount. It trusts only certificates that an issuer
// whose key the mount has signed directly. A peer's chain is ignored: it could hold a deleted
// intermediate, or any other CA that an issuer has signed.
type trustStore struct {
	scope  *scope
	client *Client
	mount  string
	roots  atomic.Pointer[x509.CertPool]
	// list is nil for a pki mount, which has no denials.
	list atomic.Pointer[trustList]
	// wanted requests a refresh.
	wanted chan struct{}
	// next is closed when the next refresh to start has finished.
	next atomic.Pointer[chan struct{}]
}

func newTrustStore(scope *scope, client *Client, mount string) *trustStore {
	t := &trustStore{scope: scope, client: client, mount: mount, wanted: make(chan struct{}, 1)}
	first := make(chan struct{})
	t.next.Store(&first)
	return t
}

// keepRefreshed calls refresh at an interval and on request, until the scope is closed.
func (t *trustStore) keepRefreshed(interval time.Duration, refresh func(context.Context) error) {
	t.scope.spawn(func(ctx context.Context) {
		for sleep(ctx, interval, t.wanted) {
			next := make(chan struct{})
			done := t.next.Swap(&next)
			if err := refresh(ctx); err != nil && ctx.Err() == nil {
				t.client.transport.log.Warn("failed to refresh the trusted CA certificates", "error", err)
			}
			close(*done)
			sleep(ctx, minTrustRefreshInterval, nil)
		}
	})
}

// replaceIfUntrusted starts the replacement of a certificate whose issuer was deleted, because
// peers reject it.
func (t *trustStore) replaceIfUntrusted(certificate *entry[Certificate]) {
	options := x509.VerifyOptions{Roots: t.roots.Load(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if _, err := certificate.value.Leaf.Verify(options); errors.As(err, new(x509.UnknownAuthorityError)) {
		certificate.lifetimes[0].markDue()
	}
}

// load reads a pki mount's issuers, which needs no token. They stay unchanged during an outage.
func (t *trustStore) load(ctx context.Context) error {
	roots := x509.NewCertPool()
	issuers, err := t.client.List(ctx, t.mount+"/issuers")
	if err != nil {
		if errors.Is(err, ErrNotFound) {
			t.roots.Store(roots)
		}
		return fmt.Errorf("failed to list the issuers of %s: %w", t.mount, err)
	}
	for _, id := range issuers.Keys {
		if key, _ := issuers.KeyInfo[id]["key_id"].(string); key == "" {
			continue
		}
		issuer, err := t.client.Read(ctx, t.mount+"/issuer/"+id+"/json", nil)
		if errors.Is(err, ErrNotFound) {
			continue
		}
		if err != nil {
			return fmt.Errorf("failed to read the issuer %s of %s: %w", id, t.mount, err)
		}
		pem, _ := issuer.Data["certificate"].(string)
		if !roots.AppendCertsFromPEM([]byte(pem)) {
			t.client.transport.log.Warn("failed to parse a CA certificate", "mount", t.mount, "issuer", id)
		}
	}
	t.roots.Store(roots)
	return nil
}

// verify verifies a peer's certificate. If that fails, the certificate may be from a new issuer, so
// it refreshes the issuers and tries again.
func (t *trustStore) verify(peer *x509.Certificate, usage x509.ExtKeyUsage) error {
	if t.scope.closed() {
		return ErrClosed
	}
	// The root would verify a deleted intermediate's own certificate.
	if peer.IsCA {
		return errors.New("tenure: failed to verify the peer's certificate: it is a CA certificate")
	}
	// No refresh can make an expired certificate valid.
	if time.Now().After(peer.NotAfter) {
		return errors.New("tenure: failed to verify the peer's certificate: it has expired")
	}
	options := x509.VerifyOptions{Roots: t.roots.Load(), KeyUsages: []x509.ExtKeyUsage{usage}}
	if _, err := peer.Verify(options); err == nil {
		return nil
	}
	done := *t.next.Load()
	select {
	case t.wanted <- struct{}{}:
	default:
	}
	// The refresh may have to skip a node that hangs.
	sleep(t.scope.ctx, 2*t.client.transport.attemptTimeout, done)
	options.Roots = t.roots.Load()
	if _, err := peer.Verify(options); err != nil {
		return fmt.Errorf("tenure: failed to verify the peer's certificate with the issuers of %s: %w", t.mount, err)
	}
	return nil
}

// replaceList stores the roots last, so that checkPeer knows every CA that verify accepts.
func (t *trustStore) replaceList(list *trustList) {
	previous := t.list.Swap(list)
	t.roots.Store(list.roots)
	if previous != nil {
		close(previous.replaced)
	}
}

// checkPeer returns a gRPC status if the current list rejects a peer. It logs each name once per list.
func (t *trustStore) checkPeer(peer svid) error {
	list := t.list.Load()
	err := list.check(peer)
	if err != nil {
		if _, isLogged := list.logged.LoadOrStore(peer.spiffeID, true); !isLogged {
			t.client.transport.log.Warn("rejected a peer", "spiffe_id", peer.spiffeID, "entity_id", peer.entityID, "error", err)
		}
	}
	return err
}

// awaitRejection returns the error of checkPeer once there is one, or nil once either channel is closed.
func (t *trustStore) awaitRejection(peer svid, done, withdrawn <-chan struct{}) error {
	for {
		replaced := t.list.Load().replaced
		if err := t.checkPeer(peer); err != nil {
			return err
		}
		select {
		case <-replaced:
		case <-done:
			return nil
		case <-withdrawn:
			return nil
		}
	}
}
