package tenure

// Keeps an existing lease alive. It never grants a replacement, and reports the lease as lost once it
// may have expired by the monotonic clock. That clock can stop while the host is suspended, so after a
// suspend, an expired lease counts as held until a node responds or the remaining TTL has passed.

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// renewalsPerTTL leaves two thirds of the TTL for a failover, because a loss is permanent.
	renewalsPerTTL = 3
	// leaseRenewalCutoff replaces renewalCutoff. A lease that its token limits can still be extended
	// shortly before it expires.
	leaseRenewalCutoff = 250 * time.Millisecond
	// lossMargin allows for a late timer, so that a loss is signaled before the server's expiry.
	lossMargin = 100 * time.Millisecond
)

// LossCause is why a maintained lease was lost.
type LossCause string

const (
	// LossRevoked means that the lease was revoked, or that the server no longer has it.
	LossRevoked LossCause = "revoked"
	// LossExpired means that the lease expired, for example because it is not renewable.
	LossExpired LossCause = "expired"
	// LossMaxTTL means that the lease reached its max TTL.
	LossMaxTTL LossCause = "max TTL reached"
	// LossTokenInvalid means that the token expired or was revoked.
	LossTokenInvalid LossCause = "token expired or revoked"
	// LossUnconfirmed means that no renewal succeeded in time. The lease may still exist.
	LossUnconfirmed LossCause = "no renewal confirmed before expiry"
)

// LeaseLostError reports the loss of a maintained lease. It matches [ErrLeaseLost].
type LeaseLostError struct {
	ID    string
	Cause LossCause
	// RenewalError is the error of the last renewal, if that failed.
	RenewalError error
}

func (e *LeaseLostError) Error() string {
	text := fmt.Sprintf("tenure: the lease %s is lost: %s", e.ID, e.Cause)
	if e.RenewalError != nil {
		text += ": " + e.RenewalError.Error()
	}
	return text
}

// Is matches [ErrLeaseLost].
func (e *LeaseLostError) Is(target error) bool { return target == ErrLeaseLost }

// MaintainedLease renews a lease until it is lost, or until it, its session or its client is closed.
type MaintainedLease struct {
	id string
	// client always sends the same token, because a session's next token does not own the lease.
	client *Client
	scope  *scope
	life   *lifetime

	mu sync.Mutex
	// longestTTL is the longest TTL that a renewal has granted.
	longestTTL time.Duration
	// expiryCause is the cause to report if the lifetime runs out.
	expiryCause  LossCause
	renewalError error
	// err never changes once it is set.
	err error
}

// MaintainLease renews a lease now, and then after each third of its TTL, on any node. It fails if
// the first renewal does, but a lease that cannot be extended is held until it expires. Each renewal
// repeats the lease's last increment, so a call of [Client.RenewLease] also changes the later ones.
//
// It does not renew the token that owns the lease. A session does, until it logs in again.
func (c *Client) MaintainLease(ctx context.Context, id string) (*MaintainedLease, error) {
	ctx, cancel := c.transport.bound(ctx)
	defer cancel()

	var m *MaintainedLease
	err := c.authenticated(ctx, resendAlways, func(token Secret) error {
		m = &MaintainedLease{id: id, client: c.WithToken(token), scope: c.scope().child()}
		return m.start(ctx)
	})
	if err != nil {
		return nil, err
	}
	return m, nil
}

// ID returns the lease's ID.
func (m *MaintainedLease) ID() string { return m.id }

// Lost returns a channel that is closed when the lease is lost or no longer maintained. Err then
// returns the cause. A select can pick another ready case although this channel is closed, so check
// Err before you start a job.
func (m *MaintainedLease) Lost() <-chan struct{} { return m.Context().Done() }

// Context returns a context that is canceled when the lease is lost or no longer maintained. Pass it
// to the work that depends on the lease. [MaintainedLease.Err] returns the cause.
func (m *MaintainedLease) Context() context.Context {
	// After a pause of the process, the caller can run before the timer does.
	_ = m.Err()
	return m.scope.ctx
}

// Err returns nil while the lease is held, and afterwards a [*LeaseLostError] or [ErrClosed]. It does
// not block.
func (m *MaintainedLease) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()

	switch {
	case m.err != nil:
	case m.scope.closed():
		m.err = ErrClosed
	case !m.life.valid():
		cause := m.life.reportedLoss()
		if cause == "" {
			cause = m.expiryCause
		}
		m.err = &LeaseLostError{ID: m.id, Cause: cause, RenewalError: m.renewalError}
		m.scope.cancel()
	}
	return m.err
}

// Close stops renewing the lease, which then expires at the end of its TTL.
func (m *MaintainedLease) Close() error {
	m.scope.close()
	return nil
}

func (m *MaintainedLease) start(ctx context.Context) error {
	m.life = newLifetime(time.Now(), 0, true)
	m.life.delay = func(ttl time.Duration) time.Duration { return ttl / renewalsPerTTL }
	m.life.cutoff = leaseRenewalCutoff

	// Watch first, so that no revocation after the first renewal is missed.
	stopWatching := m.client.transport.revocations.add(m.client, m.id, m.life)
	err := m.confirm(ctx)
	if err == nil && !m.scope.spawn(func(ctx context.Context) {
		defer stopWatching()
		m.run(ctx)
	}) {
		err = ErrClosed
	}

	if err != nil {
		stopWatching()
		m.scope.close()
	}
	return err
}

// confirm starts the lifetime with the first renewal.
func (m *MaintainedLease) confirm(ctx context.Context) error {
	for repeated := false; ; repeated = true {
		sentAt := time.Now()
		ttl, err := m.renew(ctx)
		if err != nil {
			return err
		}

		// The TTL counts from the first attempt, so a failover may have used most of it.
		if repeated || time.Since(sentAt) < m.life.delay(ttl) {
			m.life.requestedAt, m.life.ttl = sentAt, ttl
			m.life.setExpiry(sentAt.Add(ttl))
			return nil
		}
	}
}

func (m *MaintainedLease) run(ctx context.Context) {
	m.scope.spawn(func(ctx context.Context) { m.life.keepRenewed(ctx, m.client.transport.log, m.renew) })

	for m.Err() == nil {
		sleep(ctx, m.life.remaining(), m.life.changed)
	}
}

// renew returns the time for which both the lease and its token are valid.
func (m *MaintainedLease) renew(ctx context.Context) (time.Duration, error) {
	lease, cause, err := m.renewOrLookUp(ctx)
	if errors.Is(err, ErrPermissionDenied) {
		// The denial may hide a revocation, or the deletion of the namespace.
		checkLeaseByID(ctx, m.client, m.id, m.life)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.expiryCause, m.renewalError = cause, err
	if err != nil {
		return 0, err
	}

	if lease.TTL >= m.longestTTL {
		m.longestTTL = lease.TTL
	} else if cause == LossUnconfirmed {
		m.expiryCause = LossMaxTTL
	}

	ttl := lease.TTL
	if !lease.TokenExpiresAt.IsZero() {
		// Both times are the server's, so the offset of its clock does not matter.
		ttl -= clamp(lease.ExpiresAt.Sub(lease.TokenExpiresAt), 0, ttl)
		m.expiryCause = LossTokenInvalid
	}
	return clamp(ttl-lossMargin, 0, forever), nil
}

// renewOrLookUp returns the lease and the cause of its expiry. A lease that cannot be extended is
// looked up instead, because its token may have been renewed.
func (m *MaintainedLease) renewOrLookUp(ctx context.Context) (lease Lease, cause LossCause, err error) {
	lease, err = m.client.RenewLease(ctx, m.id, 0)
	switch reasonOf(err) {
	case "LEASE_NOT_RENEWABLE":
		cause = LossExpired
	case "LEASE_MAX_TTL_REACHED":
		cause = LossMaxTTL
	default:
		return lease, LossUnconfirmed, err
	}

	lease, err = m.client.LookupLease(ctx, m.id)
	return lease, cause, err
}
