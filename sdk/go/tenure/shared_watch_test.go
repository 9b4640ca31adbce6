package tenure

import (
	"fmt"
	"testing"
	"time"

	"tenure.example/sdk/go/tenurev1"
)

// newBusyClient returns a client whose next tokens share a watch.
func newBusyClient(t *testing.T, f *fake) *Client {
	f.on(renewLease, renewedFor(time.Hour)).on(leaseWatch, script{progress, hang})
	client := newClient(t, f.address)
	for i := 0; i < maxExclusiveWatches; i++ {
		maintainAs(client, fmt.Sprint("early", i))
	}

	eventually(t, "the watches are open", func() bool { return len(f.received(leaseWatch)) == maxExclusiveWatches })
	return client
}

// maintainAs maintains the lease whose ID is the token.
func maintainAs(client *Client, token string) *MaintainedLease {
	return must(client.WithToken(NewSecret(token)).MaintainLease(ctx, token))
}

// awaitWatch waits until the last watch is as described: its caller, its tokens and its start revision.
func awaitWatch(t *testing.T, f *fake, want string) {
	t.Helper()
	eventually(t, "the watch is "+want, func() bool {
		calls := f.received(leaseWatch)
		last := calls[len(calls)-1]
		request := last.request.(*tenurev1.WatchRequest)
		tokens := sortedSet(append([]string{}, request.Tokens...))
		return fmt.Sprint(last.token, " ", tokens, request.GetStartRevision()) == want
	})
}

func awaitRenewals(t *testing.T, f *fake, token string, want int) {
	t.Helper()
	eventually(t, "the lease is renewed", func() bool {
		count := 0
		for _, call := range f.received(renewLease) {
			if call.token == token {
				count++
			}
		}
		return count >= want
	})
}

func TestALeaseIsRenewedAfterAGapAndGetsTheShorterTTL(t *testing.T) {
	t.Parallel()
	events := make(chan any, 1)
	f := newFake(t).on(leaseWatch, script{progress, events}, script{progress, hang}).on(renewLease, renewedFor(2*time.Hour))
	lease := maintainAs(newClient(t, f.address), "a")
	awaitRenewals(t, f, "a", 2)

	f.on(renewLease, renewedFor(time.Hour))
	events <- compacted

	eventually(t, "the shorter TTL applies", func() bool { return lease.life.remaining() < time.Hour })
	expect(t, lease.Err(), nil)
}

func TestATokenJoinsAWatchAtTheRevisionBeforeItsFirstRenewal(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	client := newBusyClient(t, f)
	events := make(chan any, 1)
	f.on(leaseWatch, script{progress, events}, script{progress, hang})
	maintainAs(client, "a")
	awaitRenewals(t, f, "a", 2)

	maintainAs(client, "b")
	events <- &tenurev1.WatchResponse{Revision: 20}

	awaitWatch(t, f, "b [a b] 8")
}

func TestAWatchOutlivesTheTokenThatOpenedIt(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	client := newBusyClient(t, f)
	events := make(chan any, 1)
	f.on(leaseWatch, script{progress, hang}, script{progress, events}, script{progress, hang})
	maintainAs(client, "a")
	awaitRenewals(t, f, "a", 2)
	maintainAs(client, "b")
	awaitWatch(t, f, "b [a b] 8")

	events <- invalidToken

	awaitWatch(t, f, "a [a b] 8")
	awaitRenewals(t, f, "b", 2)
}

func TestANewLeaseReopensAWatchThatRejectedAnAgentsPreviousToken(t *testing.T) {
	t.Parallel()
	f := newFake(t).on(renewLease, renewedFor(time.Hour)).on(leaseWatch, script{invalidToken}, script{progress, hang})
	client := newClient(t, f.address).WithToken(Secret{})
	must(client.MaintainLease(ctx, "old"))
	awaitRenewals(t, f, "", 2)

	must(client.MaintainLease(ctx, "new"))

	eventually(t, "the watch is open again", func() bool { return len(f.received(leaseWatch)) == 2 })
}

func TestWatchesAreSharedWithinTheirLimits(t *testing.T) {
	t.Parallel()
	f := newFake(t).on(supportCheck, confirmShop)
	client := newBusyClient(t, f)

	// An agent adds its own token to a call without one, but not to the list.
	maintainAs(client, "")
	maintainAs(must(client.WithNamespace("shop")), "other")
	for i := 0; i <= maxWatchedTokens; i++ {
		maintainAs(client, fmt.Sprint(i))
	}

	want := map[string]bool{" [] 0": true, "other [shop/] 1": true, "999 [] 1000": true, "1000 [] 1": true}
	eventually(t, "all tokens are watched", func() bool {
		for _, call := range f.received(leaseWatch) {
			delete(want, fmt.Sprint(call.token, " ", call.header.Get(namespaceKey), len(call.request.(*tenurev1.WatchRequest).Tokens)))
		}
		return len(want) == 0
	})
	expect(t, len(f.received(leaseWatch)) < maxWatchedTokens/4, true)
}

func TestAWatchThatMadeNoProgressWaitsForItBeforeReopening(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	client := newBusyClient(t, f)
	events := make(chan any, 1)
	f.on(leaseWatch, script{progress, events}, script{progress, hang})

	watches := &client.transport.revocations
	watches.mu.Lock()
	watches.watchFor(client.WithToken(NewSecret("a"))).progressAt = time.Now().Add(-maxReplay)
	watches.mu.Unlock()
	maintainAs(client, "a")
	awaitRenewals(t, f, "a", 2)

	maintainAs(client, "b")
	time.Sleep(2 * reopenDelay)
	expect(t, len(f.received(leaseWatch)), maxExclusiveWatches+1)

	events <- progress
	awaitWatch(t, f, "b [a b] 8")
}

func testSharedWatches(t *testing.T, root *Client) {
	var workers []*Client
	var leases []*MaintainedLease
	for i := 0; i < maxExclusiveWatches+4; i++ {
		worker := root.WithToken(must(root.CreateToken(ctx, TokenRequest{TTL: 2 * time.Hour})).Token)
		id := must(worker.GrantLease(ctx, LeaseRequest{Path: "shared", TTL: time.Hour})).ID
		lease := must(worker.MaintainLease(ctx, id))
		defer lease.Close()
		workers, leases = append(workers, worker), append(leases, lease)
	}
	workers, leases = workers[maxExclusiveWatches:], leases[maxExclusiveWatches:]

	// The open stream does not list this token yet.
	expect(t, root.RevokeLease(ctx, leases[2].ID()), nil)
	expect(t, awaitLoss(t, leases[2]).Cause, LossRevoked)

	// One token is only listed, and the other has opened the stream.
	for _, i := range []int{1, 3} {
		expect(t, workers[i].RevokeSelf(ctx), nil)
		expect(t, awaitLoss(t, leases[i]).Cause, LossTokenInvalid)
	}

	expect(t, leases[0].Err(), nil)
	expect(t, root.RevokeLease(ctx, leases[0].ID()), nil)
	expect(t, awaitLoss(t, leases[0]).Cause, LossRevoked)
}
