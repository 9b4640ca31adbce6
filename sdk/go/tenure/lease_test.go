package tenure

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"tenure.example/sdk/go/tenurev1"
)

const renewLease = "LeaseService/RenewLease"

func renewedFor(ttl time.Duration) script {
	return script{&tenurev1.RenewLeaseResponse{LeaseId: "a", LeaseDuration: durationpb.New(ttl), Renewable: true}}
}

// limitedByToken is a renewal for an hour, by a server whose clock is decades behind.
func limitedByToken(tokenTTL time.Duration) script {
	now := time.Unix(1, 0)
	return script{&tenurev1.RenewLeaseResponse{
		LeaseDuration:   durationpb.New(time.Hour),
		ExpireTime:      timestamppb.New(now.Add(time.Hour)),
		TokenExpireTime: timestamppb.New(now.Add(tokenTTL)),
	}}
}

func awaitLoss(t *testing.T, lease *MaintainedLease) (loss *LeaseLostError) {
	t.Helper()
	expect(t, sleep(limited(t), forever, lease.Lost()), true)
	expectError(t, lease.Err(), ErrLeaseLost)
	expect(t, errors.As(lease.Err(), &loss), true)
	return loss
}

func TestALostLeaseReportsItsCause(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		renewal script
		want    LossCause
	}{
		"not found":     {script{leaseNotFound}, LossRevoked},
		"not renewable": {script{failure(codes.FailedPrecondition, "LEASE_NOT_RENEWABLE", "no")}, LossExpired},
		"max TTL":       {script{failure(codes.FailedPrecondition, "LEASE_MAX_TTL_REACHED", "no")}, LossMaxTTL},
		"capped":        {renewedFor(leaseRenewalCutoff), LossMaxTTL},
		"token revoked": {script{invalidToken}, LossTokenInvalid},
		"token expires": {limitedByToken(leaseRenewalCutoff), LossTokenInvalid},
		"frozen":        {script{hang}, LossUnconfirmed},
		"proxy":         {script{noRoute}, LossUnconfirmed},
	} {
		// All leases expire during the same wait.
		f := newFake(t).on(renewLease, renewedFor(2*time.Second))
		f.on("LeaseService/LookupLease", script{&tenurev1.LookupLeaseResponse{Lease: &tenurev1.LeaseInfo{}}})
		lease := must(newClient(t, f.address).MaintainLease(ctx, "a"))

		// MaintainLease repeats a slow first renewal, so the responses change only after it returns.
		f.on(renewLease, test.renewal)

		want := test.want
		defer t.Run(name, func(t *testing.T) { expect(t, awaitLoss(t, lease).Cause, want) })
	}
}

func TestALeaseIsLostBeforeTheServerExpiresIt(t *testing.T) {
	f := newFake(t).on(renewLease, limitedByToken(time.Minute))

	lease := must(newClient(t, f.address).MaintainLease(ctx, "a"))

	expect(t, lease.life.ttl, time.Minute-lossMargin)
}

func TestALeaseIsLostWithItsNamespace(t *testing.T) {
	f := newFake(t).on(renewLease, renewedFor(time.Hour), script{failure(codes.PermissionDenied, "PERMISSION_DENIED", "no")})
	f.on("NamespaceService/CheckNamespaceSupport", script{&tenurev1.CheckNamespaceSupportResponse{NamespacePath: "shop/"}})
	f.on("LeaseService/LookupLease", script{leaseNotFound})
	lease := must(must(newClient(t, f.address).WithNamespace("shop")).MaintainLease(ctx, "a"))

	expectError(t, errorOf(lease.renew(ctx)), ErrPermissionDenied)

	expectError(t, lease.Err(), ErrLeaseLost)
	expect(t, len(f.received("LeaseService/LookupLease")[0].header.Get("x-vault-namespace")), 0)
}

func TestALeaseSurvivesAFrozenNode(t *testing.T) {
	t.Parallel()
	frozen := newFake(t).on(renewLease, renewedFor(6*time.Second))
	other := newFake(t).on(renewLease, renewedFor(time.Hour))
	lease := must(newClient(t, frozen.address+","+other.address).MaintainLease(ctx, "a"))

	frozen.on(renewLease, script{hang})

	eventually(t, "the other node renews it", func() bool { return lease.life.remaining() > time.Minute })
	expect(t, lease.Err(), nil)
}

func TestALeaseSurvivesALateRenewalOfItsToken(t *testing.T) {
	t.Parallel()
	f := newFake(t).on(renewLease, limitedByToken(3*time.Second), limitedByToken(2*time.Second), renewedFor(time.Hour))
	lease := must(newClient(t, f.address).MaintainLease(ctx, "a"))

	eventually(t, "the token no longer limits it", func() bool { return lease.life.remaining() > time.Minute })
	expect(t, lease.Err(), nil)
}

func TestALeaseIsRenewedWithItsOwnTokenUntilTheSessionCloses(t *testing.T) {
	t.Parallel()
	f := newFake(t).on(renewLease, renewedFor(2*time.Second))
	session := newSession(t, f)
	lease := must(session.Client().MaintainLease(ctx, "a"))

	first, _, _ := session.state()
	first.life.markDue()
	<-first.replaced
	count := len(f.received(renewLease))
	eventually(t, "it is renewed again", func() bool { return len(f.received(renewLease)) > count })
	expect(t, f.received(renewLease)[count].token, "first")

	_ = session.Close()
	<-lease.Lost()
	expectError(t, lease.Err(), ErrClosed)
}

func TestALeasesContextEndsWithItsLossOrClose(t *testing.T) {
	client := newClient(t, newFake(t).on(renewLease, renewedFor(time.Hour)).address)
	starting, cancel := context.WithCancel(ctx)
	revoked := must(client.MaintainLease(starting, "a"))
	closed := must(client.MaintainLease(starting, "b"))
	cancel()
	work := revoked.Context()
	expect(t, work.Err(), nil)

	revoked.life.invalidate()
	expect(t, sleep(limited(t), forever, work.Done()), true)
	expect(t, closed.Context().Err(), nil)

	_ = closed.Close()
	expectError(t, closed.Context().Err(), context.Canceled)
}

func TestAPayloadIsReadOrItsErrorReturned(t *testing.T) {
	info := func(payload []byte) *tenurev1.LeaseInfo { return &tenurev1.LeaseInfo{LeaseId: "a", Payload: payload} }
	hidden := &tenurev1.LookupLeaseResponse{Lease: info(nil)}
	shared := &tenurev1.ReadLeasePayloadResponse{Lease: info([]byte("abc"))}

	for name, test := range map[string]struct {
		lookup, read any
		want         string
		wantErr      error
	}{
		"own and empty":     {&tenurev1.LookupLeaseResponse{Lease: info([]byte{})}, denied, "", nil},
		"shared":            {notFoundAmongOwn, shared, "abc", nil},
		"lookup is denied":  {denied, shared, "abc", nil},
		"sudo":              {hidden, shared, "abc", nil},
		"sudo without read": {hidden, denied, "", ErrPermissionDenied},
		"own and revoked":   {notFoundAmongOwn, denied, "", ErrNotFound},
	} {
		f := newFake(t).on("LeaseService/LookupLease", script{test.lookup}).on("LeaseService/ReadLeasePayload", script{test.read})

		payload, err := newClient(t, f.address).LeasePayload(ctx, "a")

		if payload.Expose() != test.want || !errors.Is(err, test.wantErr) {
			t.Errorf("%s: got %q and the error %v, want %q and %v", name, payload.Expose(), err, test.want, test.wantErr)
		}
	}
}

func TestLeasesAreListedToTheEnd(t *testing.T) {
	f := newFake(t).on("LeaseService/ListLeases",
		script{&tenurev1.ListLeasesResponse{Leases: []*tenurev1.LeaseSummary{{LeaseId: "b"}}, Revision: 1, NextPageToken: "2"}},
		script{&tenurev1.ListLeasesResponse{Revision: 2, NextPageToken: "3"}},
		script{&tenurev1.ListLeasesResponse{Leases: []*tenurev1.LeaseSummary{{LeaseId: "a"}}, Revision: 3}})

	list := must(newClient(t, f.address).ListLeases(ctx, ""))

	expect(t, list.Leases, []Lease{{ID: "a"}, {ID: "b"}})
	expect(t, list.Revision, 1)
}

func TestALeaseCanBeStoredAsJSON(t *testing.T) {
	lease := Lease{ID: "a", TTL: time.Hour, Renewable: true}

	var decoded Lease
	expect(t, json.Unmarshal(must(json.Marshal(lease)), &decoded), nil)

	expect(t, decoded, lease)
}

func testGrantedLeases(t *testing.T, root *Client) {
	request := LeaseRequest{Path: "granted", TTL: time.Hour, Payload: NewSecret("canary\xff")}
	granted := must(root.GrantLease(ctx, request))
	expect(t, granted.TTL, time.Hour)

	payload := must(root.LeasePayload(ctx, granted.ID))
	expect(t, payload.Expose(), "canary\xff")
	expect(t, strings.Contains(fmt.Sprintf("%+v %#v", request, payload), "canary"), false)

	expect(t, must(root.RenewLease(ctx, granted.ID, 2*time.Hour)).TTL, 2*time.Hour)
	expect(t, must(root.ListLeases(ctx, "granted")).Leases[0].ID, granted.ID)
}

func testMaintainedLeases(t *testing.T, root *Client) {
	client := root.WithToken(must(root.CreateToken(ctx, TokenRequest{TTL: 2 * time.Hour})).Token)
	id := must(client.GrantLease(ctx, LeaseRequest{Path: "maintained", TTL: time.Hour})).ID
	fixedID := must(client.GrantLease(ctx, LeaseRequest{Path: "maintained", TTL: time.Hour, NotRenewable: true})).ID
	closed := must(client.MaintainLease(ctx, id))
	revoked := must(client.MaintainLease(ctx, id))
	fixed := must(client.MaintainLease(ctx, fixedID))
	expect(t, len(client.transport.revocations.watches), 1)

	_ = closed.Close()
	expect(t, client.RevokeLease(ctx, id), nil)
	expect(t, awaitLoss(t, revoked).Cause, LossRevoked)
	expectError(t, errorOf(client.MaintainLease(ctx, id)), ErrNotFound)
	expect(t, fixed.Err(), nil)

	expect(t, client.RevokeSelf(ctx), nil)
	awaitLoss(t, fixed)

	_ = revoked.Close()
	_ = fixed.Close()
	expect(t, len(client.transport.revocations.watches), 0)
}
