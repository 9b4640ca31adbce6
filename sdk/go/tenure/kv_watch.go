package tenure

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"tenure.example/sdk/go/tenurev1"
)

// KVWatch reports the changes of secrets. It resumes on any node after a failure, and after a
// session's new login, without losing or repeating a change. Only one goroutine may call Next.
type KVWatch struct {
	stream  *resumingStream
	request *tenurev1.KvServiceWatchRequest
}

// KVChanges is a batch of events. If IsState is set, they are the whole current state.
type KVChanges struct {
	Events []KVEvent
	// Revision is the revision up to which all changes have been reported.
	Revision uint64
	IsState  bool
}

// KVEvent is the state of a secret, or a change to it. See [tenurev1.KvEvent] for its fields.
type KVEvent struct {
	Operation tenurev1.KvOperation
	Path      string
	Revision  uint64
	Version   uint64
	Latest    bool
	Deleted   bool
	// Data is nil if the event has no value.
	Data Data
	Time time.Time
}

// WatchOption is an option of [KV.Watch].
type WatchOption func(*tenurev1.KvServiceWatchRequest)

// Prefix watches everything below a directory, at any depth.
func Prefix() WatchOption { return func(r *tenurev1.KvServiceWatchRequest) { r.Prefix = true } }

// OmitData leaves the values out of all events.
func OmitData() WatchOption { return func(r *tenurev1.KvServiceWatchRequest) { r.OmitData = true } }

// StartRevision starts at a revision instead of the current state. To continue an earlier watch,
// pass its last revision plus one.
func StartRevision(revision uint64) WatchOption {
	return func(r *tenurev1.KvServiceWatchRequest) { r.StartRevision = &revision }
}

// Watch returns a watch that opens at the first Next, and runs until ctx ends or it is closed.
func (kv KV) Watch(ctx context.Context, path string, options ...WatchOption) *KVWatch {
	request := &tenurev1.KvServiceWatchRequest{Mount: kv.mount, Path: path}
	for _, option := range options {
		option(request)
	}
	return &KVWatch{newResumingStream(ctx, kv.client, "/tenure.v1.KvService/Watch"), request}
}

// Next waits for the next batch. One without events arrives every few seconds.
//
// It fails if the watch cannot resume within the client's timeout. After a transient error, call it
// again to continue. After [ErrCompacted], start a new watch without a revision.
func (w *KVWatch) Next() (KVChanges, error) {
	var events []KVEvent
	for {
		response := &tenurev1.KvServiceWatchResponse{}
		first, err := w.stream.next(w.request, response)
		if err != nil {
			return KVChanges{}, err
		}
		// A stream that breaks during the current state sends all of it again.
		if first {
			events = nil
		}
		for _, e := range response.Events {
			event := KVEvent{e.Operation, e.Path, e.Revision, e.Version, e.Latest, e.Deleted, nil, optionalTime(e.Time)}
			if err := decodeJSON(e.Data, &event.Data); err != nil {
				// Continuing would skip this change.
				w.stream.cancel()
				return KVChanges{}, err
			}
			events = append(events, event)
		}
		if response.StateComplete || w.request.StartRevision != nil {
			w.request.StartRevision = proto.Uint64(response.Revision + 1)
			return KVChanges{events, response.Revision, response.StateComplete}, nil
		}
	}
}

// Close ends the watch. Any goroutine may call it.
func (w *KVWatch) Close() error {
	w.stream.cancel()
	return nil
}
