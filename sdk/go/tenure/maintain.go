package tenure

// Handles of credentials. A lease is revoked with its token, so every new token also replaces the
// credentials of the old one. Nothing is revoked early: the application has the remaining time to
// switch.

import (
	"context"
	"time"
)

// MaintainDatabaseCredential creates a database user, and returns a handle that always holds a
// valid one. An empty mount selects "database".
//
// The lease is renewed, and the user is replaced before its max TTL, when the session logs in again,
// and after a revocation. Unless it was revoked, the previous user stays valid for about a third of
// the lease's or the token's TTL, whichever is shorter. [OpenDB] reconnects within that time.
func (s *Session) MaintainDatabaseCredential(ctx context.Context, mount, role string) (*Handle[DatabaseCredential], error) {
	return maintain(ctx, s, func(ctx context.Context, c *Client) (DatabaseCredential, Lease, error) {
		user, err := c.IssueDatabaseCredential(ctx, mount, role)
		return user, user.Lease, err
	})
}

// MaintainAWSCredential is like MaintainDatabaseCredential, for [Client.IssueAWSCredential].
func (s *Session) MaintainAWSCredential(ctx context.Context, request AWSRequest) (*Handle[AWSCredential], error) {
	return maintain(ctx, s, func(ctx context.Context, c *Client) (AWSCredential, Lease, error) {
		keys, err := c.IssueAWSCredential(ctx, request)
		return keys, keys.Lease, err
	})
}

// MaintainCertificate issues a certificate, and replaces it after two thirds of its lifetime.
func (s *Session) MaintainCertificate(ctx context.Context, request CertificateRequest) (*Handle[Certificate], error) {
	return maintain(ctx, s, func(ctx context.Context, c *Client) (Certificate, Lease, error) {
		certificate, err := c.IssueCertificate(ctx, request)
		if err != nil {
			return certificate, Lease{}, err
		}
		return certificate, Lease{ID: certificate.Lease.ID, TTL: time.Until(certificate.Leaf.NotAfter)}, nil
	})
}

// issuer creates a credential. Its lease has no ID if it only expires, whatever happens to the token.
type issuer[T any] func(context.Context, *Client) (T, Lease, error)

// issued is a credential, its lease, and the token that requested it.
type issued[T any] struct {
	entry   *entry[T]
	leaseID string
	life    *lifetime
	owner   *login
}

func maintain[T any](ctx context.Context, s *Session, issue issuer[T]) (*Handle[T], error) {
	first, err := issue.once(ctx, s)
	if err != nil {
		return nil, err
	}
	h := newHandle(s, first.entry)
	h.scope.spawn(func(ctx context.Context) {
		for current := first; current != nil; {
			current = current.holdUntilReplaced(ctx, h, issue)
		}
	})
	return h, nil
}

func (issue issuer[T]) once(ctx context.Context, s *Session) (result *issued[T], err error) {
	ctx, cancel := s.anonymous.transport.bound(ctx)
	defer cancel()
	// A credential from an earlier attempt was revoked with the rejected token.
	err = s.withLogin(ctx, resendAlways, func(owner *login) error {
		requestedAt := time.Now()
		value, lease, err := issue(ctx, owner.client)
		if err != nil {
			return err
		}
		life := newLifetime(requestedAt, lease.TTL, lease.Renewable)
		result = &issued[T]{&entry[T]{value, []*lifetime{life}}, lease.ID, life, owner}
		if lease.ID != "" {
			result.entry.lifetimes = append(result.entry.lifetimes, owner.life)
			owner.leases.Store(life, lease.ID)
		}
		return nil
	})
	return result, err
}

// holdUntilReplaced renews the credential until the handle has the next, which it returns. It
// returns nil if the handle is closed.
func (i *issued[T]) holdUntilReplaced(ctx context.Context, h *Handle[T], issue issuer[T]) *issued[T] {
	s, renewals := h.session, h.scope.child()
	defer renewals.close()
	defer i.owner.leases.Delete(i.life)
	renewals.spawn(func(ctx context.Context) { i.life.keepRenewed(ctx, s.log, i.renew) })
	if mayBeInDescendant(i.leaseID, i.owner.accessor) {
		renewals.spawn(func(ctx context.Context) { i.owner.pollLease(ctx, i.leaseID, i.life) })
	}

	var ownerReplaced <-chan struct{}
	if i.leaseID != "" {
		ownerReplaced = i.owner.replaced
	}
	for delays := (backoff{firstRetry}); i.life.awaitReplacement(ctx, ownerReplaced); {
		attempted, _, _ := s.state()
		next, err := issue.once(ctx, s)
		if ctx.Err() != nil {
			break
		}
		if err == nil {
			s.log.Debug("replaced a credential", "lease", next.leaseID)
			h.publish(next.entry, nil, false)
			return next
		}
		s.log.Warn("failed to replace a credential", "error", err)
		h.publish(i.entry, err, false)
		sleep(ctx, retryDelay(&delays, err, i.entry.remaining()), attempted.replaced)
	}
	return nil
}

func (i *issued[T]) renew(ctx context.Context) (time.Duration, error) {
	lease, err := i.owner.client.RenewLease(ctx, i.leaseID, 0)
	return lease.TTL, err
}
