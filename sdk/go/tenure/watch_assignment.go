package tenure

// Assigns the tokens of maintained leases to watches. Servers and proxies limit streams, so many tokens
// share one.

import (
	"sync"
	"time"
)

const (
	// maxExclusiveWatches is the number of tokens that get a watch of their own. Unlike a shared watch,
	// it covers the leases of other tokens for a caller with sudo, and is not reopened for a new token,
	// which spends a use of a use-limited caller.
	maxExclusiveWatches = 8
	// maxWatchedTokens is the server's limit for one watch.
	maxWatchedTokens = 1000
)

// sharedWatches holds the watches of a client and its copies.
type sharedWatches struct {
	// mu also guards the watches and tokens.
	mu      sync.Mutex
	tokens  map[tokenKey]*watchedToken
	watches map[*sharedWatch]bool
}

type tokenKey struct{ token, namespace string }

// add reports the revocation of a lease to its lifetime, until remove is called.
func (s *sharedWatches) add(c *Client, id string, life *lifetime) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tokens == nil {
		s.tokens, s.watches = map[tokenKey]*watchedToken{}, map[*sharedWatch]bool{}
	}

	key := tokenKey{c.token.Expose(), c.namespace}
	token := s.tokens[key]
	if token == nil {
		token = s.watchFor(c).join(c)
		s.tokens[key] = token
	}
	token.leases[life] = id

	// An agent may have logged in again since the watch was rejected.
	if token.isRejected && key.token == "" {
		token.isRejected = false
		notify(token.watch.joined)
	}

	return func() {
		// The watch's goroutine needs the lock in order to exit.
		if isUnused := s.remove(key, life); isUnused {
			token.watch.scope.close()
		}
	}
}

// remove forgets a lease, and reports whether it was the last one of its watch.
func (s *sharedWatches) remove(key tokenKey, life *lifetime) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	token := s.tokens[key]
	if delete(token.leases, life); len(token.leases) > 0 {
		return false
	}

	delete(s.tokens, key)
	if delete(token.watch.tokens, token); len(token.watch.tokens) > 0 {
		return false
	}

	delete(s.watches, token.watch)
	return true
}

// watchFor returns a watch that has room for a new token. It needs the lock.
func (s *sharedWatches) watchFor(c *Client) *sharedWatch {
	// An agent adds its own token to a call that has none, but not to a list of tokens.
	isExclusive := len(s.watches) < maxExclusiveWatches || c.token.Expose() == ""
	for w := range s.watches {
		if !isExclusive && !w.isExclusive && w.namespace == c.namespace && len(w.tokens) < maxWatchedTokens {
			return w
		}
	}

	w := &sharedWatch{
		namespace: c.namespace, isExclusive: isExclusive, scope: c.transport.scope.child(),
		mu: &s.mu, tokens: map[*watchedToken]bool{}, joined: make(chan struct{}, 1), progressAt: time.Now(),
	}
	s.watches[w] = true
	w.scope.spawn(w.run)
	return w
}
