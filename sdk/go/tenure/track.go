package tenure

// Handles of secrets. They read the secret after each change that a watch reports, or poll it while
// no watch can be opened.

import (
	"context"
	"errors"
	"reflect"
	"time"

	"google.golang.org/grpc/codes"
)

// maxPollInterval is the longest time between two reads of a secret that cannot be watched.
const maxPollInterval = 10 * time.Second

// TrackSecret reads a kv secret, and returns a handle that always holds its latest version. An empty
// mount selects "secret". It fails if the first read does, for example if the secret does not exist.
func (s *Session) TrackSecret(ctx context.Context, mount, path string) (*Handle[KVSecret], error) {
	kv := s.Client().KV(mount)
	return track(ctx, s, kv, path, func(ctx context.Context) (KVSecret, error) { return kv.Get(ctx, path) })
}

// TrackStaticCredential is like TrackSecret, for the user and password of a static database role. A
// rotation can change both, so take both from one value of the handle. An empty mount selects
// "database".
func (s *Session) TrackStaticCredential(ctx context.Context, mount, role string) (*Handle[DatabaseCredential], error) {
	c, mount := s.Client(), orDefault(mount, "database")
	return track(ctx, s, c.KV(mount), role, func(ctx context.Context) (DatabaseCredential, error) {
		return c.GetStaticCredential(ctx, mount, role)
	})
}

type tracker[T any] struct {
	handle *Handle[T]
	read   func(context.Context) (T, error)
}

func track[T any](ctx context.Context, s *Session, kv KV, path string, read func(context.Context) (T, error)) (*Handle[T], error) {
	first, err := read(ctx)
	if err != nil {
		return nil, err
	}
	t := tracker[T]{newHandle(s, &entry[T]{value: first}), read}
	t.handle.scope.spawn(func(ctx context.Context) {
		watchPath(ctx, s, kv, path, func(changes KVChanges, err error) {
			if err != nil || changes.IsState || len(changes.Events) > 0 || t.handle.LastError() != nil {
				t.refresh(ctx)
			}
		})
	})
	return t.handle, nil
}

// watchPath reports each batch of a watch without data, and each failure, after which it starts a new
// watch. It returns when ctx ends.
func watchPath(ctx context.Context, s *Session, kv KV, path string, report func(KVChanges, error)) {
	for delays := (backoff{firstRetry}); ctx.Err() == nil; {
		attempted, _, _ := s.state()
		watch := kv.Watch(ctx, path, OmitData())
		watch.stream.timeout = kv.client.transport.attemptTimeout
		changes, err := watch.Next()
		for ; err == nil; changes, err = watch.Next() {
			report(changes, nil)
			// Only a watch that stays open resets the backoff.
			if !changes.IsState {
				delays = backoff{firstRetry}
			}
		}
		_ = watch.Close()

		s.log.Debug("stopped watching a secret", "path", path, "error", err)
		report(KVChanges{}, err)
		sleep(ctx, delays.next(maxPollInterval), attempted.replaced)
	}
}

// refresh reads the secret until the server returns or denies it. The value stays during an outage.
func (t tracker[T]) refresh(ctx context.Context) {
	h := t.handle
	for delays := (backoff{firstRetry}); ctx.Err() == nil; {
		value, err := t.read(ctx)
		h.mu.Lock()
		current, withdrawn := h.entry, h.withdrawn
		h.mu.Unlock()
		switch {
		case ctx.Err() != nil:
		case err == nil:
			if withdrawn || !reflect.DeepEqual(value, current.value) {
				current = &entry[T]{value: value}
			}
			h.publish(current, nil, false)
			return
		case isRejection(err):
			h.publish(current, err, true)
			return
		default:
			h.session.log.Warn("failed to read a secret", "error", err)
			h.publish(current, err, withdrawn)
			sleep(ctx, retryDelay(&delays, err, 0), nil)
		}
	}
}

// isRejection reports whether a request or login is unacceptable, as opposed to a fault of the cluster.
func isRejection(err error) bool {
	var e *Error
	if !errors.As(err, &e) {
		return !IsTransient(err)
	}
	switch e.Code {
	case codes.NotFound, codes.PermissionDenied, codes.InvalidArgument, codes.FailedPrecondition, codes.Unauthenticated:
		return e.misconfiguration == nil
	}
	return false
}
