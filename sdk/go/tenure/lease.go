package tenure

import (
	"context"
	"errors"
	"sort"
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
	// ExpiresAt is the expiry time by the server's clock, if the response has it.
	ExpiresAt time.Time
}

// LeaseRequest is the request of [Client.GrantLease].
type LeaseRequest struct {
	// Path is the prefix of the lease's ID.
	Path string
	// TTL is the initial TTL. Zero selects the server's default.
	TTL time.Duration
	// Payload is stored with the lease. It can hold any bytes, up to 64 KiB.
	Payload      Secret
	NotRenewable bool
}

// GrantedLease is a new lease.
type GrantedLease struct {
	Lease
	// Warnings describe how the lease differs from the request.
	Warnings []string
}

// LeaseList is the result of [Client.ListLeases].
type LeaseList struct {
	// Leases are sorted by ID.
	Leases []Lease
	// Revision is the revision of the first page. A watch that starts at the next one misses no change.
	Revision uint64
	Warnings []string
}

type leaseMessage interface {
	GetLeaseId() string
	GetLeaseDuration() *durationpb.Duration
	GetRenewable() bool
	GetTokenExpireTime() *timestamppb.Timestamp
}

func toLease(m leaseMessage) Lease {
	lease := Lease{
		ID: m.GetLeaseId(), TTL: m.GetLeaseDuration().AsDuration(), Renewable: m.GetRenewable(),
		TokenExpiresAt: optionalTime(m.GetTokenExpireTime()),
	}
	if m, ok := m.(interface{ GetExpireTime() *timestamppb.Timestamp }); ok {
		lease.ExpiresAt = optionalTime(m.GetExpireTime())
	}
	return lease
}

// GrantLease grants a lease to the client's token. [Client.MaintainLease] keeps it alive.
func (c *Client) GrantLease(ctx context.Context, request LeaseRequest) (GrantedLease, error) {
	response, err := tenurev1.NewLeaseServiceClient(c).GrantLease(ctx, &tenurev1.GrantLeaseRequest{
		Path:      request.Path,
		Ttl:       optionalDuration(request.TTL),
		Payload:   []byte(request.Payload.Expose()),
		Renewable: proto.Bool(!request.NotRenewable),
	})
	return GrantedLease{toLease(response), response.GetWarnings()}, err
}

// LookupLease returns a lease with its remaining TTL.
func (c *Client) LookupLease(ctx context.Context, id string) (Lease, error) {
	response, err := tenurev1.NewLeaseServiceClient(c).LookupLease(ctx, &tenurev1.LookupLeaseRequest{LeaseId: id})
	l := response.GetLease()

	return Lease{
		ID: l.GetLeaseId(), TTL: l.GetTtl().AsDuration(), Renewable: l.GetRenewable(),
		TokenExpiresAt: optionalTime(l.GetTokenExpireTime()), ExpiresAt: optionalTime(l.GetExpireTime()),
	}, err
}

// LeasePayload returns the data that a lease was granted with. For another token's lease, it needs read
// on sys/leases/payload/<id>. Without that, it fails with [ErrNotFound], or if the caller can look up
// the lease, with [ErrPermissionDenied].
func (c *Client) LeasePayload(ctx context.Context, id string) (Secret, error) {
	leases := tenurev1.NewLeaseServiceClient(c)
	own, lookupErr := leases.LookupLease(ctx, &tenurev1.LookupLeaseRequest{LeaseId: id})
	if lookupErr != nil && !errors.Is(lookupErr, ErrNotFound) && !errors.Is(lookupErr, ErrPermissionDenied) {
		return Secret{}, lookupErr
	}

	// An empty payload is present, and a hidden one is not.
	if payload := own.GetLease().GetPayload(); payload != nil {
		return NewSecret(string(payload)), nil
	}

	shared, err := leases.ReadLeasePayload(ctx, &tenurev1.ReadLeasePayloadRequest{LeaseId: id})
	if errors.Is(err, ErrPermissionDenied) && errors.Is(lookupErr, ErrNotFound) {
		// The owner of a revoked lease must not be told that it lacks a permission.
		err = lookupErr
	}
	return NewSecret(string(shared.GetLease().GetPayload())), err
}

// ListLeases returns all of the caller's leases under a prefix, or with sudo, those of all tokens. An
// empty prefix matches every lease.
func (c *Client) ListLeases(ctx context.Context, prefix string) (list LeaseList, err error) {
	request := &tenurev1.ListLeasesRequest{Prefix: prefix, PageSize: pageSize}
	for {
		page, err := tenurev1.NewLeaseServiceClient(c).ListLeases(ctx, request)
		if err != nil {
			return LeaseList{}, err
		}

		if request.PageToken == "" {
			list.Revision, list.Warnings = page.Revision, page.Warnings
		}
		for _, l := range page.Leases {
			lease := Lease{ID: l.LeaseId, TTL: l.Ttl.AsDuration(), Renewable: l.Renewable, ExpiresAt: optionalTime(l.ExpireTime)}
			list.Leases = append(list.Leases, lease)
		}

		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			sort.Slice(list.Leases, func(i, j int) bool { return list.Leases[i].ID < list.Leases[j].ID })
			return list, nil
		}
	}
}

// RenewLease renews a lease for increment. Zero repeats the last increment, or if there was none,
// selects the role's or the lease's original TTL. The server may grant less.
func (c *Client) RenewLease(ctx context.Context, id string, increment time.Duration) (Lease, error) {
	request := &tenurev1.RenewLeaseRequest{LeaseId: id, Increment: optionalDuration(increment)}
	response, err := tenurev1.NewLeaseServiceClient(c).RenewLease(ctx, request)
	return toLease(response), err
}

// RevokeLease revokes a lease, and waits until its credential is revoked too. It is resent after
// an unknown outcome. If the resent call finds no lease, it succeeds for a caller with sudo. Any other
// caller gets [ErrNotFound] with [Error.MaybeApplied], because the lease may be another token's.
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
