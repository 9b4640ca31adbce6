package tenure

// A watch that reports the revocation of the maintained leases of many tokens. One token's expiry or
// revocation must never end it for the others.
//
// Only a lease's event is taken as a loss. Anything else that puts a lease in doubt causes a renewal,
// because a watch also rejects valid tokens, such as those of another namespace.

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"tenure.example/sdk/go/tenurev1"
)

const (
	// reopenDelay is how long a watch collects new tokens before it is reopened with them.
	reopenDelay = 500 * time.Millisecond
	// maxReplay is how long a watch may keep reopening at one revision. It then waits for the server's
	// next progress message, or the server would read ever more events for each stream.
	maxReplay = time.Minute
)

// sharedWatch watches the leases of some tokens in one namespace.
type sharedWatch struct {
	namespace string
	// isExclusive is set if the watch has one token, and watches as that token without listing it.
	isExclusive bool
	scope       *scope
	// joined has a value while the stream lacks a new token.
	joined chan struct{}
	// progressAt is when the watch started, or a stream last had more than its opening message.
	progressAt time.Time

	mu     *sync.Mutex
	tokens map[*watchedToken]bool
	// next follows the latest revision that a stream has reported, if any.
	next *uint64
	// lastRank grows with each change of a rank.
	lastRank int
}

// watchedToken is a token with maintained leases.
type watchedToken struct {
	client *Client
	watch  *sharedWatch
	// leases maps the lifetime of each lease to its ID.
	leases map[*lifetime]string
	// next is the first revision whose events may be missing, or nil if that is unknown.
	next *uint64
	// rank selects the token that opens the stream. The newest ranks highest, because it probably
	// expires last.
	rank int
	// isRejected is set if the token cannot open the stream.
	isRejected bool
}

// join adds a token, before the first renewal of its lease. It needs the lock.
func (w *sharedWatch) join(c *Client) *watchedToken {
	w.lastRank++
	token := &watchedToken{client: c, watch: w, leases: map[*lifetime]string{}, next: w.next, rank: w.lastRank}
	w.tokens[token] = true
	notify(w.joined)
	return token
}

func (w *sharedWatch) run(ctx context.Context) {
	for delays := (backoff{firstRetry}); ctx.Err() == nil; {
		caller, listed, request := w.plan()
		if caller == nil {
			sleep(ctx, forever, w.joined)
			continue
		}

		stream := w.scope.child()
		err := w.follow(stream, caller.client.watchEnds(stream.ctx, request), listed, &delays)
		isReopening := stream.closed()
		stream.close()

		if !isReopening && w.handleFailure(caller, err) {
			sleep(ctx, watchRetryDelay(&delays, err), nil)
		}
	}
}

// plan returns the next stream's request, its tokens in order, and the token to open it with, if any.
func (w *sharedWatch) plan() (caller *watchedToken, listed []*watchedToken, request *tenurev1.WatchRequest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-w.joined:
	default:
	}

	request = &tenurev1.WatchRequest{}
	for token := range w.tokens {
		listed = append(listed, token)
		if !w.isExclusive {
			request.Tokens = append(request.Tokens, token.client.token.Expose())
		}

		// The other tokens may get events twice, which is harmless.
		if token.next != nil && (request.StartRevision == nil || *token.next < *request.StartRevision) {
			request.StartRevision = token.next
		}
		if !token.isRejected && (caller == nil || token.rank > caller.rank) {
			caller = token
		}
	}
	return caller, listed, request
}

// follow applies a stream's messages until it fails, or cancels its scope to include new tokens. It does
// not cancel before the first message, or a slow server could never deliver one.
func (w *sharedWatch) follow(stream *scope, watch *LeaseWatch, listed []*watchedToken, delays *backoff) error {
	defer watch.Close()

	var reopening sync.Once
	for isFirst := true; ; isFirst = false {
		message, err := watch.Next()
		if err != nil {
			return err
		}

		*delays = backoff{firstRetry}
		w.apply(message, listed)

		if !isFirst {
			w.progressAt = time.Now()
		}
		if time.Since(w.progressAt) < maxReplay {
			reopening.Do(func() { stream.spawn(func(context.Context) { w.cancelAfterJoin(stream) }) })
		}
	}
}

func (w *sharedWatch) cancelAfterJoin(stream *scope) {
	if sleep(stream.ctx, forever, w.joined) && sleep(stream.ctx, reopenDelay, nil) {
		stream.cancel()
	}
}

func (w *sharedWatch) apply(message *tenurev1.WatchResponse, listed []*watchedToken) {
	w.mu.Lock()
	defer w.mu.Unlock()

	causes := lossCauses(message.Events)
	next := proto.Uint64(message.Revision + 1)
	w.next = later(w.next, next)
	for _, token := range listed {
		for life, id := range token.leases {
			if cause, ok := causes[id]; ok {
				life.lose(cause)
			}
		}

		// During the gap, a lease may have been revoked, or restored with an earlier expiry time.
		if token.next == nil {
			token.renewLeases()
		}
		token.next = later(token.next, next)
	}

	// If a token may not watch its leases, their next renewal reports a revocation.
	for _, notice := range message.Tokens {
		if notice.Reason == "INVALID_TOKEN" && int(notice.Position) < len(listed) {
			listed[notice.Position].reject()
		}
	}
}

// handleFailure prepares the next stream, and reports whether to back off before it.
func (w *sharedWatch) handleFailure(caller *watchedToken, err error) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case errors.Is(err, ErrCompacted):
		w.next = nil
		for token := range w.tokens {
			token.next = nil
		}
	case isRejection(err):
		caller.client.transport.log.Debug("a token cannot watch for revocations", "error", err)
		caller.reject()
		return false
	default:
		// The token may have reached its own limit of streams, so the others go first.
		w.lastRank++
		caller.rank = -w.lastRank
	}
	return true
}

func (t *watchedToken) reject() {
	t.isRejected = true
	t.renewLeases()
}

func (t *watchedToken) renewLeases() {
	for life := range t.leases {
		life.renewNow()
	}
}

// later returns the later of two revisions. The first may be nil.
func later(known, reported *uint64) *uint64 {
	if known != nil && *known > *reported {
		return known
	}
	return reported
}
