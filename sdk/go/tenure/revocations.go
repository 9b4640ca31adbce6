package tenure

// Detects the revocation of a token and its leases before their next renewal does.

import (
	"context"
	"errors"
	"sync"
	"time"

	"tenure.example/sdk/go/tenurev1"
)

// maxLeasePoll is the longest time between two lookups of a lease outside its token's namespace.
const maxLeasePoll = 10 * time.Second

// watchRevocations reports the revocation of the token and of its leases. Without it, the next
// renewal does. It closes tried once its first attempt has succeeded or failed.
func (l *login) watchRevocations(ctx context.Context, tried chan struct{}) {
	var once sync.Once
	markTried := func() { once.Do(func() { close(tried) }) }
	defer markTried()
	watch := l.client.watchEnds(ctx, &tenurev1.WatchRequest{Accessor: l.accessor})
	defer watch.Close()

	for delays, hasFailed := (backoff{firstRetry}), false; ; {
		resumed := watch.request.StartRevision != nil
		message, err := watch.Next()
		switch {
		case err == nil:
			// A restore can bring back an earlier expiry time of the token, too.
			if !resumed && hasFailed {
				l.life.renewNow()
			}
			if !resumed {
				l.checkLeases(ctx)
			}
			l.applyEvents(message.Events)
			delays = backoff{firstRetry}
			markTried()
			continue
		case errors.Is(err, ErrInvalidToken):
			l.life.invalidate()
			return
		case errors.Is(err, ErrCompacted):
			watch.request.StartRevision = nil
		case isRejection(err):
			l.client.transport.log.Debug("stopped watching the token for revocations", "error", err)
			return
		}

		hasFailed = true
		markTried()
		if !sleep(ctx, watchRetryDelay(&delays, err), nil) {
			return
		}
	}
}

// watchEnds returns a watch of expiries and revocations, whose reader retries it after a failure.
func (c *Client) watchEnds(ctx context.Context, request *tenurev1.WatchRequest) *LeaseWatch {
	watch := c.WatchLeases(ctx, request)
	watch.request.EndsOnly = true
	watch.stream.timeout = c.transport.attemptTimeout
	return watch
}

func watchRetryDelay(delays *backoff, err error) time.Duration {
	if errors.Is(err, ErrUnavailable) {
		return delays.next(maxRetry)
	}
	return delays.next(maxRejectedRetry)
}

// lossCauses maps the IDs of the leases that have expired or were revoked to the cause.
func lossCauses(events []*tenurev1.LeaseEvent) map[string]LossCause {
	causes := map[string]LossCause{}
	for _, event := range events {
		causes[event.GetLeaseId()] = LossRevoked
		if event.Kind == tenurev1.LeaseEventKind_LEASE_EVENT_KIND_EXPIRED {
			causes[event.GetLeaseId()] = LossExpired
		}
	}
	return causes
}

// applyEvents invalidates the leases that have expired or were revoked.
func (l *login) applyEvents(events []*tenurev1.LeaseEvent) {
	causes := lossCauses(events)
	l.leases.Range(func(life, id any) bool {
		if cause, ok := causes[id.(string)]; ok {
			life.(*lifetime).lose(cause)
		}
		return true
	})
}

// checkLeases finds the leases that were revoked while there was no watch. It also renews them, because
// a restore can bring back an earlier expiry time.
func (l *login) checkLeases(ctx context.Context) {
	l.leases.Range(func(life, id any) bool {
		life.(*lifetime).renewNow()
		checkLease(ctx, l.client, id.(string), life.(*lifetime))
		return true
	})
}

// pollLease reports the revocation of a lease in a descendant of the token's namespace. The watch may
// not cover that namespace, and reports no events for its deletion.
func (l *login) pollLease(ctx context.Context, id string, life *lifetime) {
	for delays := (backoff{firstRetry}); sleep(ctx, delays.next(maxLeasePoll), nil); {
		checkLeaseByID(ctx, l.client, id, life)
		if life.isRevoked() {
			return
		}
	}
}

// checkLeaseByID lets the ID select the namespace. Naming a deleted one would look like a policy's denial.
func checkLeaseByID(ctx context.Context, c *Client, id string, life *lifetime) {
	checkLease(ctx, &Client{transport: c.transport, token: c.token}, id, life)
}

// checkLease invalidates a lease if a lookup proves that it is revoked.
func checkLease(ctx context.Context, c *Client, id string, life *lifetime) {
	switch lease, err := c.LookupLease(ctx, id); {
	case errors.Is(err, ErrInvalidToken):
		life.lose(LossTokenInvalid)
	case errors.Is(err, ErrNotFound):
		life.invalidate()
	case err == nil && lease.TTL == 0 && lease.ExpiresAt.IsZero():
		// A revoked lease is returned like this until its credential has been deleted.
		life.invalidate()
	}
}
