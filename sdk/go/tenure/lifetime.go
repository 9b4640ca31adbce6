package tenure

// The renewal schedule of one token or lease. It never relies on the server's clock. A TTL counts
// from before the request was sent, so the expiry on the server is never earlier than the local one.

import (
	"context"
	"sync"
	"time"
)

const (
	// forever is the TTL of a token that never expires.
	forever = 100 * 365 * 24 * time.Hour
	// failoverMargin is the time that a renewal leaves before expiry, if the TTL is long enough.
	failoverMargin = 5 * time.Second
	// renewalCutoff is the TTL below which a capped token or lease is no longer renewed.
	renewalCutoff = 2 * time.Second
	// minAge keeps tokens and leases that are invalid from the start from causing a busy loop.
	minAge = time.Second
)

// lifetime tracks when a token or lease expires, and when it needs a replacement.
type lifetime struct {
	requestedAt time.Time
	ttl         time.Duration
	renewable   bool
	// delay returns the time from one renewal to the next, and cutoff is as renewalCutoff.
	delay  func(ttl time.Duration) time.Duration
	cutoff time.Duration
	// changed wakes one reader after a renewal or a revocation.
	changed chan struct{}
	// stale wakes keepRenewed for an early renewal.
	stale chan struct{}
	// due is closed when the replacement should start.
	due     chan struct{}
	dueOnce sync.Once

	mu        sync.Mutex
	expiresAt time.Time
	// loss is set once the server has reported that the token or lease is invalid.
	loss   LossCause
	lostAt time.Time
}

func newLifetime(requestedAt time.Time, ttl time.Duration, renewable bool) *lifetime {
	return &lifetime{
		requestedAt: requestedAt, ttl: ttl, renewable: renewable,
		delay: renewalDelay, cutoff: renewalCutoff, changed: make(chan struct{}, 1), stale: make(chan struct{}, 1),
		due: make(chan struct{}), expiresAt: requestedAt.Add(ttl),
	}
}

// remaining returns the time until expiry without a further renewal, or zero.
func (l *lifetime) remaining() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loss != "" {
		return 0
	}
	return clamp(time.Until(l.expiresAt), 0, forever)
}

func (l *lifetime) valid() bool { return l.remaining() > 0 }

func (l *lifetime) isRevoked() bool { return l.reportedLoss() != "" }

// wasRevokedWithin reports whether the loss was reported before this age, and before the first TTL ran out.
func (l *lifetime) wasRevokedWithin(age time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.loss != "" && l.lostAt.Sub(l.requestedAt) < clamp(age, 0, l.ttl)
}

func (l *lifetime) reportedLoss() LossCause {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.loss
}

func (l *lifetime) invalidate() { l.lose(LossRevoked) }

// lose invalidates the lifetime. The first cause stays.
func (l *lifetime) lose(cause LossCause) {
	l.mu.Lock()
	if l.loss == "" {
		l.loss, l.lostAt = cause, time.Now()
	}
	l.mu.Unlock()

	l.markDue()
	notify(l.changed)
}

func (l *lifetime) setExpiry(expiresAt time.Time) {
	l.mu.Lock()
	l.expiresAt = expiresAt
	l.mu.Unlock()

	notify(l.changed)
}

// renewNow requests a renewal, because the server may have an earlier expiry time, or none.
func (l *lifetime) renewNow() {
	if l.renewable {
		notify(l.stale)
	}
}

func notify(reader chan<- struct{}) {
	select {
	case reader <- struct{}{}:
	default:
	}
}

func (l *lifetime) markDue() { l.dueOnce.Do(func() { close(l.due) }) }

// awaitReplacement waits until a replacement is due or early, which may be nil, is closed. It
// returns false if ctx has ended.
func (l *lifetime) awaitReplacement(ctx context.Context, early <-chan struct{}) bool {
	select {
	case <-l.due:
		return sleep(ctx, time.Until(l.requestedAt.Add(minAge)), early)
	case <-early:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// renewalDelay returns two thirds of the TTL, or as little as one third if the TTL is short.
func renewalDelay(ttl time.Duration) time.Duration {
	delay := ttl - clamp(failoverMargin, ttl/3, ttl/3*2)
	return delay - jitter(delay/10)
}

// keepRenewed calls renew, which returns the new TTL, for as long as that extends the lifetime.
func (l *lifetime) keepRenewed(ctx context.Context, log Logger, renew func(context.Context) (time.Duration, error)) {
	defer l.markDue()
	ttl, final, delays := l.ttl, false, backoff{100 * time.Millisecond}
	next := l.requestedAt.Add(l.delay(ttl))
	for sleep(ctx, time.Until(next), l.stale) && l.renewable && l.valid() {
		sentAt := time.Now()
		attempt, cancel := context.WithTimeout(ctx, clamp(l.remaining()/3, time.Second, 10*time.Second))
		granted, err := renew(attempt)
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case reasonOf(err) == "INVALID_TOKEN":
			l.lose(LossTokenInvalid)
			return
		case reasonOf(err) == "LEASE_NOT_FOUND":
			l.invalidate()
			return
		case err != nil:
			log.Warn("failed to renew a token or lease", "error", err)
			// The server may keep rejecting renewals, for example because a policy denies them.
			final = final || !IsTransient(err)
			next = time.Now().Add(delays.next(clamp(l.remaining()/8, 250*time.Millisecond, 30*time.Second)))
		case sentAt.Before(next) && granted < ttl && granted+time.Second >= l.remaining():
			// The max TTL capped an early renewal, which is no reason for an early replacement. The
			// server rounds TTLs down to seconds.
			l.setExpiry(sentAt.Add(granted))
		default:
			// A shorter TTL than before means that the max TTL capped it, or that a restore undid an increment.
			final, ttl, delays = final || granted < ttl, granted, backoff{100 * time.Millisecond}
			l.setExpiry(sentAt.Add(ttl))
			next = sentAt.Add(l.delay(ttl))
			if final && ttl <= l.cutoff {
				return
			}
		}
		if final {
			l.markDue()
		}
	}
}
