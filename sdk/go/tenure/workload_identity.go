package tenure

// TLS sources of a spiffe mount. Minting and reading the trust list run separately, so that a slow
// mint never delays a denial.

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// WorkloadOption is an option of [Session.WorkloadIdentity].
type WorkloadOption func(*workload)

// WorkloadMount selects the spiffe mount. The default is "spiffe".
func WorkloadMount(mount string) WorkloadOption {
	return func(w *workload) { w.mount = strings.Trim(mount, "/") }
}

// workload maintains a service's own identity and its trust list.
type workload struct {
	session      *Session
	mount, role  string
	certificates *Handle[Certificate]
	trust        *trustStore
	// listWanted and mintWanted request a read of the list, and a mint.
	listWanted, mintWanted chan struct{}
	// needsFullRead is set if the next read must not build on the current list.
	needsFullRead atomic.Bool
	// reading is held during a read, so that an older list never replaces a newer one.
	reading sync.Mutex
	// mu orders the changes of the list and of the identity.
	mu sync.Mutex
}

// WorkloadIdentity returns a source of the X.509 identity that a role of a spiffe mount gives the
// session's login. It fails if the first mint or the first read of the mount's trust list does. The
// token needs update on <mount>/role/<role>/mintx509, and read on <mount>/trust/current.
//
// The source generates its keys locally, and renews its certificate at half of the lifetime. It
// watches the mount's CAs and denials, and rejects a peer that is denied or whose CA was removed.
// If that happens to its own identity, it drops the key, closes the gRPC connections that used it,
// and mints again until that succeeds. It does the same if it can no longer learn of denials: a policy
// denies the read of the list, the mount is gone, or the session has no valid token and its login is
// rejected. During an outage, it keeps the last list, and the last certificate until that expires.
func (s *Session) WorkloadIdentity(ctx context.Context, role string, options ...WorkloadOption) (*TLSSource, error) {
	w := &workload{session: s, role: role, listWanted: make(chan struct{}, 1), mintWanted: make(chan struct{}, 1)}
	for _, option := range options {
		option(w)
	}
	w.mount = orDefault(w.mount, "spiffe")
	if role == "" {
		return nil, fmt.Errorf("tenure: the role is empty: specify a role of the mount %s", w.mount)
	}

	w.certificates = newHandle(s, &entry[Certificate]{})
	scope := w.certificates.scope
	w.trust = newTrustStore(scope, s.Client(), w.mount)
	if err := w.renew(ctx); err != nil {
		scope.close()
		return nil, err
	}

	w.trust.keepRefreshed(forever, w.readList)
	scope.spawn(w.keepMinted)
	scope.spawn(w.keepListCurrent)
	scope.spawn(w.watchList)
	scope.spawn(w.watchLogins)
	return &TLSSource{w.certificates, w.trust}, nil
}

func (w *workload) keepMinted(ctx context.Context) {
	for {
		current, _, _ := w.certificates.state()
		remaining := current.remaining()
		sleep(ctx, clamp(remaining/2-jitter(remaining/20), firstRetry, forever), w.mintWanted)

		for delays := (backoff{firstRetry}); ; {
			attempted, _, _ := w.session.state()
			err := w.renew(ctx)
			if ctx.Err() != nil {
				return
			}
			if err == nil {
				break
			}

			w.session.log.Warn("failed to renew the workload identity", "error", err)
			w.withdrawIfDenied(err)
			w.mu.Lock()
			current, _, _ = w.certificates.state()
			w.certificates.publish(current, err, false)
			w.mu.Unlock()

			retry := time.NewTimer(retryDelay(&delays, err, current.remaining()))
			select {
			case <-retry.C:
			case <-w.mintWanted:
			case <-attempted.replaced:
			case <-ctx.Done():
			}
			retry.Stop()
		}
	}
}

// renew mints an identity, and publishes it once the list is at least as new. A source without a key
// always reads the list, because it may have lost access to it.
func (w *workload) renew(ctx context.Context) error {
	certificate, err := w.mint(ctx)
	if err != nil {
		return err
	}
	id := parseSVID(certificate.Leaf)
	if own, _, _ := w.certificates.state(); own.value.pair == nil || w.trust.list.Load().sequence < id.sequence {
		if err := w.readList(ctx); err != nil {
			return err
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.trust.list.Load().check(id); err != nil {
		return fmt.Errorf("tenure: the trust list of %s rejects the minted identity: %w", w.mount, err)
	}
	previous, _, _ := w.certificates.state()
	if certificate.withdrawn = previous.value.withdrawn; certificate.withdrawn == nil {
		certificate.withdrawn = make(chan struct{})
	}
	life := newLifetime(time.Now(), time.Until(certificate.Leaf.NotAfter), false)
	w.certificates.publish(&entry[Certificate]{certificate, []*lifetime{life}}, nil, false)

	// This identity satisfies the requests that were made during the mint.
	select {
	case <-w.mintWanted:
	default:
	}
	return nil
}

func (w *workload) mint(ctx context.Context) (Certificate, error) {
	keyPEM, csrPEM, err := newKeyAndCSR()
	if err != nil {
		return Certificate{}, fmt.Errorf("tenure: failed to generate a private key: %w", err)
	}
	response, err := w.trust.client.Write(ctx, w.mount+"/role/"+w.role+"/mintx509", Data{"csr": csrPEM})
	if err != nil {
		return Certificate{}, err
	}
	leaf, _ := response.Data["certificate"].(string)
	return newCertificate([]string{leaf}, keyPEM, Lease{})
}

func newKeyAndCSR() (keyPEM, csrPEM string, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return "", "", err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded})),
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr})), err
}

// watchList requests a read after each change, and after each failure of the watch.
func (w *workload) watchList(ctx context.Context) {
	watchPath(ctx, w.session, w.trust.client.KV(w.mount), "current", func(changes KVChanges, err error) {
		w.withdrawIfDenied(err)
		if changes.IsState {
			w.needsFullRead.Store(true)
		}
		if err != nil || changes.IsState || len(changes.Events) > 0 {
			notify(w.listWanted)
		}
	})
}

func (w *workload) keepListCurrent(ctx context.Context) {
	for delays, retry := (backoff{firstRetry}), forever; sleep(ctx, retry, w.listWanted); {
		if err := w.readList(ctx); err == nil {
			delays, retry = backoff{firstRetry}, forever
		} else if ctx.Err() == nil {
			w.session.log.Warn("failed to refresh the trust list", "error", err)
			retry = delays.next(maxRetry)
		}
	}
}

// readList replaces the list, and withdraws the identity if the new list rejects it.
func (w *workload) readList(ctx context.Context) error {
	w.reading.Lock()
	defer w.reading.Unlock()
	base := w.trust.list.Load()
	if w.needsFullRead.Swap(false) {
		base = nil
	}
	list, err := readTrustList(ctx, w.trust.client, w.mount, base)
	if err != nil {
		w.needsFullRead.Store(true)
		w.withdrawIfDenied(err)
		// A proxy's error has no reason.
		if (errors.Is(err, ErrPermissionDenied) || errors.Is(err, ErrNotFound)) && reasonOf(err) != "" {
			w.mu.Lock()
			w.withdraw(err)
			w.mu.Unlock()
		}
		return fmt.Errorf("failed to read %s/trust/current: %w", w.mount, err)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.trust.replaceList(list)
	own, _, _ := w.certificates.state()
	if own.value.Leaf == nil {
		return nil
	}
	id, isNew := parseSVID(own.value.Leaf), base == nil || base.sequence != list.sequence
	if own.value.pair == nil && isNew && !list.denies(id.spiffeID, list.sequence) {
		// A mint may succeed now.
		notify(w.mintWanted)
	} else if err := list.check(id); err != nil {
		w.withdraw(err)
	}
	return nil
}

func (w *workload) watchLogins(ctx context.Context) {
	for _, changed, _ := w.session.state(); sleep(ctx, forever, changed); {
		var err error
		_, changed, err = w.session.state()
		w.withdrawIfDenied(err)
	}
}

// withdrawIfDenied handles the denials that the list may not report: a disabled entity cannot read it.
// Most logins do not reveal that an entity is disabled, so any rejected login counts once the token is invalid.
func (w *workload) withdrawIfDenied(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if isDenial(err) {
		w.withdraw(err)
	} else if current, _, err := w.session.state(); err != nil && isRejection(err) && !current.life.valid() {
		w.withdraw(err)
	}
}

// withdraw drops the private key, if there is one, and requests a mint. It needs the lock.
func (w *workload) withdraw(cause error) {
	own, _, _ := w.certificates.state()
	if own.value.pair == nil {
		return
	}
	w.session.log.Warn("stopped using the workload identity", "error", cause)
	own.lifetimes[0].invalidate()
	w.certificates.publish(&entry[Certificate]{Certificate{Leaf: own.value.Leaf}, own.lifetimes}, nil, false)
	close(own.value.withdrawn)
	notify(w.mintWanted)
}

// isDenial reports whether the server has denied the caller's name or disabled its entity.
func isDenial(err error) bool {
	reason := reasonOf(err)
	return reason == "IDENTITY_DENIED" || reason == "ENTITY_DISABLED"
}
