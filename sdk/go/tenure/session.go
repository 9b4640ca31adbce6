package tenure

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// The delays between attempts of a background call: the first, the longest while the cluster is
// unavailable, and the longest while the server rejects the call.
const (
	firstRetry       = 250 * time.Millisecond
	maxRetry         = 5 * time.Second
	maxRejectedRetry = 30 * time.Second
)

// Session is a login that renews its token, and logs in again before the token's max TTL or after
// a revocation. It runs until it or its client is closed.
type Session struct {
	scope  *scope
	method AuthMethod
	// anonymous is the client that the auth method uses.
	anonymous *Client
	log       Logger

	mu    sync.Mutex
	login *login
	err   error
	// changed is closed and replaced when login or err changes.
	changed chan struct{}
}

// login is the token from one login.
type login struct {
	// client always sends this token.
	client   *Client
	accessor string
	life     *lifetime
	// scope holds the goroutines that renew and watch the token.
	scope *scope
	// replaced is closed when the session has a newer login.
	replaced chan struct{}
	// leases maps the *lifetime of each maintained lease to its ID.
	leases sync.Map
}

// NewSession logs in, and returns a session that stays logged in. It fails if the first login does.
// The logins and the session's handles use the client's namespace.
func (c *Client) NewSession(ctx context.Context, method AuthMethod) (*Session, error) {
	s := &Session{
		scope:     c.transport.scope.child(),
		method:    method,
		anonymous: &Client{transport: c.transport, namespace: c.namespace, guard: &lockoutGuard{}},
		log:       c.transport.log,
		changed:   make(chan struct{}),
	}
	var err error
	if s.login, err = s.logIn(ctx); err != nil {
		s.scope.close()
		return nil, err
	}
	s.scope.spawn(s.run)
	return s, nil
}

// Client returns a client that sends the session's current token. While the session logs in again,
// its calls wait. A lease that it obtains is revoked when that token expires.
func (s *Session) Client() *Client {
	return &Client{transport: s.anonymous.transport, namespace: s.anonymous.namespace, session: s}
}

// LastError returns why the session could not log in again, or nil if its last login succeeded.
func (s *Session) LastError() error {
	_, _, err := s.state()
	return err
}

// Close stops the session, its handles and its watches, and waits for their goroutines. The token
// then expires at the end of its TTL.
func (s *Session) Close() error {
	s.scope.close()
	return nil
}

// Logout closes the session, and revokes the current token with its leases. If the session has just
// logged in again, the previous token expires by itself.
func (s *Session) Logout(ctx context.Context) error {
	s.scope.close()
	current, _, _ := s.state()
	return current.client.RevokeSelf(ctx)
}

func (s *Session) state() (*login, <-chan struct{}, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.login, s.changed, s.err
}

func (s *Session) publish(l *login, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.changed)
	s.login, s.err, s.changed = l, err, make(chan struct{})
}

// validLogin waits for a valid token, unless the last login was rejected.
func (s *Session) validLogin(ctx context.Context) (*login, error) {
	for {
		current, changed, err := s.state()
		switch {
		case s.scope.closed():
			return nil, ErrClosed
		case current.life.valid():
			return current, nil
		case err != nil && !IsTransient(err):
			return nil, fmt.Errorf("the session failed to log in again: %w", err)
		}
		select {
		case <-changed:
		case <-s.scope.ctx.Done():
		case <-ctx.Done():
			return nil, interruptedAfter(ctx, "the session was logging in again", err)
		}
	}
}

// resendRule specifies whether a call whose token was rejected is sent again with the next token.
type resendRule int

const (
	resendAlways resendRule = iota
	resendUnlessApplied
	resendNever
)

// withLogin calls send with a valid token. If the server rejects it, rule decides on one more call.
func (s *Session) withLogin(ctx context.Context, rule resendRule, send func(*login) error) error {
	for resent := false; ; resent = true {
		current, err := s.validLogin(ctx)
		if err != nil {
			return err
		}
		if err = send(current); !errors.Is(err, ErrInvalidToken) {
			return err
		}
		current.life.invalidate()
		if resent || rule == resendNever || (rule == resendUnlessApplied && maybeApplied(err)) {
			return err
		}
	}
}

// run keeps a valid token. The current one is renewed for as long as the next login takes.
func (s *Session) run(ctx context.Context) {
	current, _, _ := s.state()
	delays := backoff{firstRetry}
	for current.life.awaitReplacement(ctx, nil) && sleep(ctx, delayBeforeLogin(&delays, current.life), nil) {
		next := s.logInAgain(ctx, current, &delays)
		if next == nil {
			return
		}

		s.log.Debug("logged in again")
		s.publish(next, nil)
		close(current.replaced)
		current.scope.close()
		current = next
	}
}

// delayBeforeLogin resets the backoff, unless the previous token was revoked at once. The next one
// probably will be too, so that login counts as failed.
func delayBeforeLogin(delays *backoff, previous *lifetime) time.Duration {
	if previous.wasRevokedWithin(minAge) {
		return delays.next(maxRejectedRetry)
	}

	*delays = backoff{firstRetry}
	return 0
}

// logInAgain logs in until that yields a new token. It returns nil if ctx has ended.
func (s *Session) logInAgain(ctx context.Context, current *login, delays *backoff) *login {
	for {
		next, err := s.logIn(ctx)
		if err == nil && next.client.token.Expose() == current.client.token.Expose() && current.life.valid() {
			next.scope.close()
			err = errors.New("tenure: the token cannot be extended, and the auth method has no other")
		}
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			return next
		}

		s.log.Warn("failed to log in again", "error", err)
		s.publish(current, err)
		if !sleep(ctx, retryDelay(delays, err, current.life.remaining()), nil) {
			return nil
		}
	}
}

// retryDelay returns the delay after a background call failed. While the token or credential that
// needs a replacement has time remaining, several attempts fit into that time.
func retryDelay(delays *backoff, err error, remaining time.Duration) time.Duration {
	limit := maxRejectedRetry
	if IsTransient(err) {
		limit = maxRetry
	}
	if remaining > 0 {
		limit = clamp(remaining/4, firstRetry, limit)
	}
	return delays.next(limit)
}

func (s *Session) logIn(ctx context.Context) (*login, error) {
	ctx, cancel := s.anonymous.transport.bound(ctx)
	defer cancel()
	requestedAt := time.Now()
	info, err := s.method.Login(ctx, s.anonymous)
	switch {
	case err != nil:
		return nil, err
	case info == nil || info.Token.Expose() == "":
		return nil, errors.New("tenure: the auth method returned no token")
	case info.UseLimited:
		return nil, errors.New("tenure: a session cannot use a token with a use limit, because its " +
			"background calls would spend the uses; set token_num_uses=0")
	}
	for _, warning := range info.Warnings {
		s.log.Warn("the server returned a warning for the login", "warning", warning)
	}
	ttl := info.TTL
	if info.NeverExpires {
		ttl = forever
	}
	l := &login{
		client:   s.anonymous.WithToken(info.Token),
		accessor: info.Accessor,
		life:     newLifetime(requestedAt, ttl, info.Renewable),
		scope:    s.scope.child(),
		replaced: make(chan struct{}),
	}
	l.scope.spawn(func(ctx context.Context) { l.life.keepRenewed(ctx, s.log, l.renew) })
	// Start the watch before the token has leases, so that it misses no revocation.
	tried := make(chan struct{})
	if l.scope.spawn(func(ctx context.Context) { l.watchRevocations(ctx, tried) }) {
		sleep(ctx, l.client.transport.attemptTimeout, tried)
	}
	// Another login would yield another unusable token, so this one counts as failed.
	if l.life.wasRevokedWithin(ttl) {
		l.scope.close()
		return nil, errors.New("tenure: the server rejects the token that it just issued; check that " +
			"token_bound_cidrs includes this client's address, and that the client uses the token's namespace")
	}
	return l, nil
}

func (l *login) renew(ctx context.Context) (time.Duration, error) {
	info, err := l.client.RenewSelf(ctx, 0)
	if err != nil {
		return 0, err
	}
	return info.TTL, nil
}
