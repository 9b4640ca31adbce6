package tenure

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Handle holds a secret or credential that its session keeps current. Callers share its values and
// must not modify them. It runs until it, its session or its client is closed.
type Handle[T any] struct {
	session *Session
	scope   *scope

	mu    sync.Mutex
	entry *entry[T]
	// err is the failure of the last attempt to update the value.
	err error
	// withdrawn is set if err makes the value unavailable.
	withdrawn bool
	// changed is closed and replaced when the fields above change.
	changed chan struct{}
}

// entry is one value of a handle.
type entry[T any] struct {
	value T
	// The value is valid while all of these are: none for a secret, or its own and its token's.
	lifetimes []*lifetime
}

func (e *entry[T]) remaining() time.Duration {
	remaining := forever
	for _, life := range e.lifetimes {
		remaining = clamp(life.remaining(), 0, remaining)
	}
	return remaining
}

func newHandle[T any](s *Session, first *entry[T]) *Handle[T] {
	return &Handle[T]{session: s, scope: s.scope.child(), entry: first, changed: make(chan struct{})}
}

// Current returns the current value, without blocking or calling the server. A secret keeps its last
// value while the cluster is unreachable.
//
// It fails with [ErrExpired] if a credential has no replacement yet, and with the server's error if
// a secret was deleted or access to it was withdrawn. The handle recovers by itself.
func (h *Handle[T]) Current() (value T, err error) {
	current, _, err := h.state()
	if err != nil {
		return value, err
	}
	return current.value, nil
}

// Wait is like Current, but waits while an expired or revoked credential is being replaced.
func (h *Handle[T]) Wait(ctx context.Context) (value T, err error) {
	current, err := h.wait(ctx)
	if err != nil {
		return value, err
	}
	return current.value, nil
}

// Updates returns a channel with the current value, and then each new one. A slow reader skips to
// the latest. The channel is closed when ctx ends or the handle is closed.
//
// It does not report that a secret was deleted or denied; [Handle.Results] does.
func (h *Handle[T]) Updates(ctx context.Context) <-chan T {
	return subscribe(ctx, h, func(r Result[T]) (T, bool) { return r.Value, r.Err == nil })
}

// Result is what [Handle.Current] returned at one time. Value is zero if Err is set.
type Result[T any] struct {
	Value T
	Err   error
}

// Results is like Updates, but also sends one error whenever the value becomes unavailable. Stop
// using the previous value then. A credential's expiry is reported when replacing it next fails.
func (h *Handle[T]) Results(ctx context.Context) <-chan Result[T] {
	return subscribe(ctx, h, func(r Result[T]) (Result[T], bool) { return r, true })
}

// subscribe sends each new result of a handle that convert accepts.
func subscribe[T, M any](ctx context.Context, h *Handle[T], convert func(Result[T]) (M, bool)) <-chan M {
	messages := make(chan M)
	if !h.scope.spawn(func(own context.Context) {
		defer close(messages)
		var sent *entry[T]
		// unavailable stands for every error, and holds the zero value.
		unavailable := &entry[T]{}
		for {
			current, changed, err := h.state()
			if h.scope.closed() {
				return
			}
			if err != nil {
				current = unavailable
			}
			message, ok := convert(Result[T]{current.value, err})
			receiver := messages
			if !ok || current == sent {
				receiver = nil
			}
			select {
			case receiver <- message:
				sent = current
			case <-changed:
			case <-ctx.Done():
				return
			case <-own.Done():
				return
			}
		}
	}) {
		close(messages)
	}
	return messages
}

// LastError returns why the last attempt to update the value failed, or nil if it succeeded.
func (h *Handle[T]) LastError() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.err
}

// Close stops updating the value. A credential then expires at the end of its TTL.
func (h *Handle[T]) Close() error {
	h.scope.close()
	return nil
}

// state returns the latest entry, a channel that signals a change, and why the entry is unusable.
func (h *Handle[T]) state() (*entry[T], <-chan struct{}, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var err error
	switch {
	case h.scope.closed():
		err = ErrClosed
	case h.withdrawn:
		err = h.err
	case h.entry.remaining() == 0:
		cause := h.err
		if cause == nil {
			cause = h.session.LastError()
		}
		err = expiredError{cause}
	}
	return h.entry, h.changed, err
}

func (h *Handle[T]) wait(ctx context.Context) (*entry[T], error) {
	ctx, cancel := h.session.anonymous.transport.bound(ctx)
	defer cancel()
	for {
		_, sessionChanged, _ := h.session.state()
		current, changed, err := h.state()
		expired, ok := err.(expiredError)
		if !ok || (expired.cause != nil && !IsTransient(expired.cause)) {
			return current, err
		}
		select {
		case <-changed:
		case <-sessionChanged:
		case <-h.scope.ctx.Done():
		case <-ctx.Done():
			return current, expiredError{interruptedAfter(ctx, "waiting for the replacement", expired.cause)}
		}
	}
}

func (h *Handle[T]) publish(e *entry[T], err error, withdrawn bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.changed)
	h.entry, h.err, h.withdrawn, h.changed = e, err, withdrawn, make(chan struct{})
}

// expiredError is ErrExpired, with the reason why there is no replacement, if it is known.
type expiredError struct{ cause error }

func (e expiredError) Is(target error) bool { return target == ErrExpired }
func (e expiredError) Unwrap() error        { return e.cause }

func (e expiredError) Error() string {
	if e.cause == nil {
		return ErrExpired.Error() + ", and has not been replaced yet"
	}
	return fmt.Sprintf("%v, and replacing it failed: %v", ErrExpired, e.cause)
}
