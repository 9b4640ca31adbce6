package tenure

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"
)

// scope owns goroutines. Scopes form a tree: client, session, handle. Closing one cancels its
// descendants too, and waits for all their goroutines.
type scope struct {
	ctx    context.Context
	cancel context.CancelFunc
	parent *scope
	// mu is shared by the tree. It orders the start of a goroutine before or after a close.
	mu      *sync.Mutex
	running sync.WaitGroup
}

func newScope() *scope {
	ctx, cancel := context.WithCancel(context.Background())
	return &scope{ctx: ctx, cancel: cancel, mu: new(sync.Mutex)}
}

func (s *scope) child() *scope {
	ctx, cancel := context.WithCancel(s.ctx)
	return &scope{ctx: ctx, cancel: cancel, parent: s, mu: s.mu}
}

// spawn runs task in a goroutine, unless the scope is closed. It reports whether it did.
func (s *scope) spawn(task func(context.Context)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed() {
		return false
	}
	for owner := s; owner != nil; owner = owner.parent {
		owner.running.Add(1)
	}
	go func() {
		task(s.ctx)
		for owner := s; owner != nil; owner = owner.parent {
			owner.running.Done()
		}
	}()
	return true
}

func (s *scope) closed() bool { return s.ctx.Err() != nil }

// close must not be called from one of the scope's own goroutines.
func (s *scope) close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.running.Wait()
}

// join returns a context that also ends with the scope.
func (s *scope) join(ctx context.Context) (context.Context, context.CancelFunc) {
	joined, cancel := context.WithCancel(ctx)
	if !s.spawn(func(own context.Context) {
		select {
		case <-own.Done():
			cancel()
		case <-joined.Done():
		}
	}) {
		cancel()
	}
	return joined, cancel
}

// sleep waits for the delay or for wake, which may be nil. It returns false if ctx has ended.
func sleep(ctx context.Context, delay time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// backoff yields delays that double with each failure. Half of each is random.
type backoff struct{ delay time.Duration }

func (b *backoff) next(limit time.Duration) time.Duration {
	delay := clamp(b.delay, 0, limit)
	b.delay = 2 * delay
	return delay - jitter(delay/2)
}

// jitter returns a random duration up to limit. Before Go 1.20, math/rand would yield the same
// values in every process.
func jitter(limit time.Duration) time.Duration {
	var random [8]byte
	if _, err := rand.Read(random[:]); err != nil || limit <= 0 {
		return 0
	}
	return time.Duration(binary.LittleEndian.Uint64(random[:]) % uint64(limit))
}

func clamp(value, low, high time.Duration) time.Duration {
	switch {
	case value < low:
		return low
	case value > high:
		return high
	}
	return value
}
