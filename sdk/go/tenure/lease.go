package tenure

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"tenure.example/sdk/go/tenurev1"
)

// Lease is a lease as it was granted or renewed. Its ID is empty if there is none.
type Lease struct {
	ID string
	// TTL counts from the response. Without an ID, it is a hint for when to read again, if any.
	TTL       time.Duration
	Renewable bool
	// TokenExpiresAt is when the owning token expires, if that is before the lease does.
	TokenExpiresAt time.Time
}

type leaseMessage interface {
	GetLeaseId() string
	GetLeaseDuration() *durationpb.Duration
	GetRenewable() bool
	GetTokenExpireTime() *timestamppb.Timestamp
}

func toLease(m leaseMessage) Lease {
	return Lease{m.GetLeaseId(), m.GetLeaseDuration().AsDuration(), m.GetRenewable(), optionalTime(m.GetTokenExpireTime())}
}

// LookupLease returns a lease with its remaining TTL.
func (c *Client) LookupLease(ctx context.Context, id string) (Lease, error) {
	response, err := tenurev1.NewLeaseServiceClient(c).LookupLease(ctx, &tenurev1.LookupLeaseRequest{LeaseId: id})
	l := response.GetLease()
	return Lease{l.GetLeaseId(), l.GetTtl().AsDuration(), l.GetRenewable(), optionalTime(l.GetTokenExpireTime())}, err
}

// RenewLease renews a lease for increment, or if that is zero, for its original TTL. The server may
// grant less.
func (c *Client) RenewLease(ctx context.Context, id string, increment time.Duration) (Lease, error) {
	request := &tenurev1.RenewLeaseRequest{LeaseId: id, Increment: optionalDuration(increment)}
	response, err := tenurev1.NewLeaseServiceClient(c).RenewLease(ctx, request)
	return toLease(response), err
}

// RevokeLease revokes a lease, and waits until its credential is revoked too.
func (c *Client) RevokeLease(ctx context.Context, id string) error {
	_, err := tenurev1.NewLeaseServiceClient(c).RevokeLease(ctx, &tenurev1.RevokeLeaseRequest{LeaseId: id})
	return err
}

// LeaseWatch reports lease events. It resumes as a [KVWatch] does.
type LeaseWatch struct {
	stream  *resumingStream
	request *tenurev1.WatchRequest
}

// WatchLeases returns a watch that opens at the first Next, and runs until ctx ends or it is closed.
// A nil request watches the caller's own leases.
func (c *Client) WatchLeases(ctx context.Context, request *tenurev1.WatchRequest) *LeaseWatch {
	own := &tenurev1.WatchRequest{}
	proto.Merge(own, request)
	return &LeaseWatch{newResumingStream(ctx, c, "/tenure.v1.LeaseService/Watch"), own}
}

// Next waits for the next batch of events. One without events arrives every few seconds.
func (w *LeaseWatch) Next() (*tenurev1.WatchResponse, error) {
	response := &tenurev1.WatchResponse{}
	if _, err := w.stream.next(w.request, response); err != nil {
		return nil, err
	}
	w.request.StartRevision = proto.Uint64(response.Revision + 1)
	return response, nil
}

// Close ends the watch. Any goroutine may call it.
func (w *LeaseWatch) Close() error {
	w.stream.cancel()
	return nil
}

func optionalDuration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

func optionalTime(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

func orDefault(value, fallback string) string {
	if value == "" {
		return fallback
	}
	return value
}
