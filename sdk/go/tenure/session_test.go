package tenure

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"tenure.example/sdk/go/tenurev1"
)

func changes(path string, revision uint64, complete bool) *tenurev1.KvServiceWatchResponse {
	return &tenurev1.KvServiceWatchResponse{Events: []*tenurev1.KvEvent{{Path: path}}, Revision: revision, StateComplete: complete}
}

func leasedUser(name string) script {
	lease := &tenurev1.CredentialLease{LeaseId: name, LeaseDuration: durationpb.New(time.Hour), Renewable: true}
	return script{&tenurev1.IssueDatabaseCredentialResponse{Username: name, Lease: lease}}
}

// maintainUsers returns a handle whose users are a and then b, and a function that revokes one.
func maintainUsers(t *testing.T, f *fake) (*Handle[DatabaseCredential], func(string)) {
	events := make(chan any, 1)
	f.on("LeaseService/Watch", script{&tenurev1.WatchResponse{Revision: 1}, events})
	f.on("CredentialService/IssueDatabaseCredential", leasedUser("a"), leasedUser("b"))
	return must(newSession(t, f).MaintainDatabaseCredential(ctx, "", "role")), func(id string) {
		event := &tenurev1.LeaseEvent{Subject: &tenurev1.LeaseEvent_LeaseId{LeaseId: id}}
		events <- &tenurev1.WatchResponse{Revision: 2, Events: []*tenurev1.LeaseEvent{event}}
	}
}

func TestAWatchNeitherRepeatsNorSkipsEvents(t *testing.T) {
	f := newFake(t).on("KvService/Watch",
		script{changes("stale", 0, false), sealed},
		script{changes("a", 0, false), changes("b", 7, true), lost},
		script{changes("c", 9, false)},
		script{compacted})
	watch := newClient(t, deadAddress+","+f.address).KV("").Watch(ctx, "", Prefix())
	state := must(watch.Next())
	expect(t, []any{state.IsState, len(state.Events), state.Events[0].Path, state.Events[1].Path}, "[true 2 a b]")
	expect(t, must(watch.Next()).Events[0].Path, "c")
	expectError(t, errorOf(watch.Next()), ErrCompacted)
	var starts []uint64
	for _, call := range f.received("KvService/Watch") {
		starts = append(starts, call.request.(*tenurev1.KvServiceWatchRequest).GetStartRevision())
	}
	expect(t, starts, "[0 0 8 10]")
}

func TestACallIsSentOnceMoreWithTheNextToken(t *testing.T) {
	t.Parallel()
	f := newFake(t).on("KvService/GetSecret", script{invalidToken})
	expectError(t, errorOf(newSession(t, f).Client().KV("").Get(ctx, "a")), ErrInvalidToken)
	expect(t, tokensOf(f.received("KvService/GetSecret")), "[first second]")
}

func TestAWriteThatMayHaveBeenAppliedIsNotSentWithAnotherToken(t *testing.T) {
	f := newFake(t).on("KvService/PutSecret", script{lost}, script{invalidToken}, script{&tenurev1.PutSecretResponse{}})
	err := errorOf(newSession(t, f).Client().KV("").Put(ctx, "a", nil))
	expectError(t, err, ErrInvalidToken)
	expect(t, maybeApplied(err), true)
	expect(t, tokensOf(f.received("KvService/PutSecret")), "[first first]")
}

func TestACustomMethodDoesNotResendARejectedPassword(t *testing.T) {
	t.Parallel()
	accepted := script{&tenurev1.WriteResponse{Auth: &tenurev1.Auth{ClientToken: "token"}}}
	f := newFake(t).on("SecretsService/Write", accepted, script{wrongLogin}, accepted)
	f.on("KvService/GetSecret", script{invalidToken})
	var attempts atomic.Int32
	session := must(newClient(t, f.address).NewSession(ctx, AuthFunc(func(ctx context.Context, c *Client) (*TokenInfo, error) {
		password := "old"
		if attempts.Add(1) > 4 {
			password = "new"
		}
		response, err := c.Write(ctx, "auth/userpass/login/ann", map[string]string{"password": password})
		if err != nil {
			return nil, err
		}
		return response.Auth, nil
	})))
	_, _ = session.Client().KV("").Get(ctx, "a")
	eventually(t, "the new password is used", func() bool { return attempts.Load() > 4 && session.LastError() == nil })
	expect(t, len(f.received("SecretsService/Write")), 3)
}

func TestARejectedLDAPPasswordIsSentOnce(t *testing.T) {
	t.Parallel()
	f := newFake(t).on("AuthService/LoginUserpass", loginAs("token", time.Hour), script{wrongLogin})
	f.on("KvService/GetSecret", script{invalidToken})
	var attempts atomic.Int32
	session := must(newClient(t, f.address).NewSession(ctx, AuthFunc(func(ctx context.Context, c *Client) (*TokenInfo, error) {
		attempts.Add(1)
		return c.Login(ctx, LDAP("ann", "old"))
	})))
	_, _ = session.Client().KV("").Get(ctx, "a")
	eventually(t, "the login is repeated", func() bool { return attempts.Load() > 4 })
	expect(t, len(f.received("AuthService/LoginUserpass")), 2)
}

func TestASessionRecoversWhenItsEntityIsEnabled(t *testing.T) {
	t.Parallel()
	f := newFake(t).on("KvService/GetSecret", script{invalidToken}, secretVersion(1))
	session := newSession(t, f)

	f.on("AuthService/LoginAppRole", script{failure(codes.InvalidArgument, "ENTITY_DISABLED", "no")})
	expectError(t, errorOf(session.Client().KV("").Get(ctx, "a")), ErrWrongCredentials)

	f.on("AuthService/LoginAppRole", loginAs("second", time.Hour))
	eventually(t, "the session logs in", func() bool { return session.LastError() == nil })
}

func TestOnlyATokenThatLastedResetsTheLoginBackoff(t *testing.T) {
	for name, test := range map[string]struct {
		age, ttl time.Duration
		want     bool
	}{
		"revoked at once": {0, time.Hour, true},
		"revoked later":   {time.Minute, time.Hour, false},
		"expired":         {minAge / 2, minAge / 4, false},
	} {
		life := newLifetime(time.Now().Add(-test.age), test.ttl, true)
		life.invalidate()
		delays := backoff{maxRejectedRetry}

		delay := delayBeforeLogin(&delays, life)

		expect(t, []any{name, delay > 0, delays.delay > firstRetry}, []any{name, test.want, test.want})
	}
}

func TestUnusableTokensAreRejected(t *testing.T) {
	limited := &tenurev1.Auth{ClientToken: "canary", NumUses: proto.Uint32(3)}
	f := newFake(t).on("AuthService/LoginAppRole",
		script{&tenurev1.LoginAppRoleResponse{Auth: limited}}, loginAs("", time.Hour), loginAs("canary", time.Hour))
	f.on("LeaseService/Watch", script{invalidToken})
	client := newClient(t, f.address)
	for _, part := range []string{"token_num_uses", "returned no token", "token_bound_cidrs"} {
		expectMessage(t, errorOf(client.NewSession(ctx, AppRole("role", "secret"))), part)
	}
}

func TestAGivenTokenIsKeptUntilItExpires(t *testing.T) {
	t.Parallel()
	info := &tenurev1.TokenInfo{Id: "given", Ttl: durationpb.New(time.Hour)}
	f := newFake(t).on("TokenService/LookupSelf", script{&tenurev1.LookupSelfResponse{Token: info}})
	session := must(newClient(t, f.address).NewSession(ctx, Token("given")))
	current, _, _ := session.state()
	current.life.markDue()
	eventually(t, "the session reports an error", func() bool { return session.LastError() != nil })
	expectMessage(t, session.LastError(), "cannot be extended")
	must(session.Client().LookupSelf(ctx))
}

func TestRenewalsLeaveTimeForAFailover(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{
		time.Hour: 40 * time.Minute, 9 * time.Second: 4 * time.Second, 3 * time.Second: time.Second, 0: 0,
	} {
		if delay := renewalDelay(ttl); delay > want || delay < want*9/10 {
			t.Errorf("a TTL of %v is renewed after %v, want about %v", ttl, delay, want)
		}
	}
}

func TestARenewalDecidesOnTheReplacement(t *testing.T) {
	for name, c := range map[string]struct {
		granted time.Duration
		err     error
		valid   bool
	}{
		"capped":  {granted: 30 * time.Minute, valid: true},
		"denied":  {err: fromStatus(denied, ""), valid: true},
		"revoked": {err: fromStatus(leaseNotFound, "")},
	} {
		life, renewals, calls := newLifetime(time.Now().Add(-45*time.Minute), time.Hour, true), newScope(), 0
		renewals.spawn(func(ctx context.Context) {
			life.keepRenewed(ctx, quiet{}, func(context.Context) (time.Duration, error) {
				if calls++; calls == 1 {
					return 0, fromStatus(sealed, "")
				}
				return c.granted, c.err
			})
		})
		<-life.due
		renewals.close()
		// An outage alone must not cause the replacement.
		expect(t, []any{name, life.valid(), calls > 1}, []any{name, c.valid, true})
	}
}

func TestARevokedCredentialIsUnavailableUntilItIsReplaced(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	users, revoke := maintainUsers(t, f)
	updates := users.Updates(ctx)
	expect(t, (<-updates).Username, "a")

	f.on("CredentialService/IssueDatabaseCredential", script{denied})
	revoke("a")
	eventually(t, "the revocation arrives", func() bool { return errorOf(users.Current()) != nil })
	err := errorOf(users.Wait(ctx))
	expectError(t, err, ErrExpired)
	expectError(t, err, ErrPermissionDenied)

	f.on("CredentialService/IssueDatabaseCredential", leasedUser("b"))
	expect(t, (<-updates).Username, "b")
	expect(t, users.LastError(), nil)
}

func TestASecretIsPolledWithoutAWatchAndSurvivesAnOutage(t *testing.T) {
	t.Parallel()
	const get = "KvService/GetSecret"
	f := newFake(t).on(get, secretVersion(1))
	secret := must(newSession(t, f).TrackSecret(ctx, "", "a"))
	f.on(get, script{failure(codes.Internal, "INTERNAL", "no")})
	eventually(t, "a read fails", func() bool { return secret.LastError() != nil })
	expect(t, must(secret.Current()).Version, 1)
	f.on(get, script{denied})
	eventually(t, "the secret is withdrawn", func() bool { return errors.Is(errorOf(secret.Current()), ErrPermissionDenied) })
	f.on(get, secretVersion(2))
	eventually(t, "the secret is back", func() bool { current, _ := secret.Current(); return current.Version == 2 })
}

func TestAnUnchangedSecretIsNoUpdate(t *testing.T) {
	events := make(chan any, 1)
	f := newFake(t).on("KvService/GetSecret", secretVersion(1)).on("KvService/Watch", script{changes("a", 1, true), events})
	updates := must(newSession(t, f).TrackSecret(ctx, "", "a")).Updates(ctx)
	expect(t, (<-updates).Version, 1)
	eventually(t, "the secret is read again", func() bool { return len(f.received("KvService/GetSecret")) > 1 })
	f.on("KvService/GetSecret", secretVersion(2))
	events <- changes("a", 2, false)
	expect(t, (<-updates).Version, 2)
}

func TestResultsReportADeletionAndARecovery(t *testing.T) {
	t.Parallel()
	f := newFake(t).on("KvService/GetSecret", secretVersion(1))
	handle := must(newSession(t, f).TrackSecret(ctx, "", "a"))
	limited, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	results := handle.Results(limited)
	expect(t, (<-results).Value.Version, 1)
	f.on("KvService/GetSecret", script{failure(codes.NotFound, "SECRET_NOT_FOUND", "no")})
	deleted := <-results
	expectError(t, deleted.Err, ErrNotFound)
	expect(t, len(deleted.Value.Data), 0)
	f.on("KvService/GetSecret", script{denied}, secretVersion(1))
	expect(t, (<-results).Value.Version, 1)
	_ = handle.Close()
	_, isOpen := <-results
	expect(t, isOpen, false)
}

// This test is not parallel, so no other test has goroutines in the SDK's tasks.
func TestCloseEndsEveryGoroutine(t *testing.T) {
	for _, closer := range []string{"client", "session"} {
		f := newFake(t).on("KvService/GetSecret", secretVersion(1)).on("KvService/Watch", script{changes("a", 1, true), hang})
		users, _ := maintainUsers(t, f)
		session := users.session
		secret := must(session.TrackSecret(ctx, "", "a"))
		updates, watch := secret.Updates(ctx), session.Client().KV("").Watch(ctx, "a")
		must(watch.Next())
		next := make(chan error)
		go func() { next <- errorOf(watch.Next()) }()

		if closer == "client" {
			_ = session.Client().Close()
		} else {
			_ = session.Close()
		}
		stacks := make([]byte, 1<<20)
		for _, task := range []string{"Session).run", ").keepRenewed", ").watchRevocations", ").holdUntilReplaced", "tenure.track["} {
			expect(t, []any{task, strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), task)}, []any{task, false})
		}
		_, isOpen := <-updates
		expect(t, isOpen, false)
		for _, err := range []error{<-next, errorOf(users.Current()), errorOf(secret.Wait(ctx)), errorOf(session.Client().LookupSelf(ctx))} {
			expectError(t, err, ErrClosed)
		}
	}
}

func TestACustomMethodThatCallsLoginDoesNotResendARejectedSecretID(t *testing.T) {
	t.Parallel()
	f := newFake(t).on("AuthService/LoginAppRole", loginAs("first", time.Hour), script{wrongLogin})
	f.on("KvService/GetSecret", script{invalidToken})
	var attempts atomic.Int32
	session := must(newClient(t, f.address).NewSession(ctx, AuthFunc(func(ctx context.Context, c *Client) (*TokenInfo, error) {
		defer attempts.Add(1)
		return c.Login(ctx, AppRole("role", "secret"))
	})))
	expectError(t, errorOf(session.Client().KV("").Get(ctx, "a")), ErrWrongCredentials)
	eventually(t, "the method is called again", func() bool { return attempts.Load() > 2 })
	expect(t, len(f.received("AuthService/LoginAppRole")), 2)
}

func TestARevocationThatTheWatchMissedIsFound(t *testing.T) {
	t.Parallel()
	for _, lookup := range []any{leaseNotFound, &tenurev1.LookupLeaseResponse{Lease: &tenurev1.LeaseInfo{LeaseId: "a"}}} {
		f, events, opened := newFake(t), make(chan any, 1), &tenurev1.WatchResponse{Revision: 1}
		f.on("LeaseService/Watch", script{opened, events}, script{opened, hang})
		f.on("LeaseService/LookupLease", script{lookup})
		f.on("CredentialService/IssueDatabaseCredential", leasedUser("a"), leasedUser("b"))
		users := must(newSession(t, f).MaintainDatabaseCredential(ctx, "", "role"))
		events <- compacted
		eventually(t, "the user is replaced", func() bool { user, _ := users.Current(); return user.Username == "b" })
	}
}

func TestASessionRenewsItsTokenAndLeasesAfterAGap(t *testing.T) {
	t.Parallel()
	events := make(chan any, 1)
	f := newFake(t).on(leaseWatch, script{progress, events}, script{progress, hang})
	f.on("CredentialService/IssueDatabaseCredential", leasedUser("a"), leasedUser("b"))
	f.on(renewLease, renewedFor(time.Minute))
	f.on("TokenService/RenewSelf", loginAs("first", time.Hour))
	users := must(newSession(t, f).MaintainDatabaseCredential(ctx, "", "role"))
	expect(t, len(f.received("TokenService/RenewSelf")), 0)

	events <- compacted

	eventually(t, "the token is renewed", func() bool { return len(f.received("TokenService/RenewSelf")) > 0 })
	eventually(t, "the shorter TTL causes a replacement", func() bool { return must(users.Current()).Username == "b" })
}

func TestAnEarlyRenewalThatTheMaxTTLCapsCausesNoReplacement(t *testing.T) {
	t.Parallel()
	life := newLifetime(time.Now().Add(-time.Minute), time.Hour, true)
	renewing, stop := context.WithCancel(ctx)
	defer stop()

	// The second renewal starts only after the first has been handled.
	renewals := make(chan bool)
	go life.keepRenewed(renewing, nil, func(context.Context) (time.Duration, error) {
		life.renewNow()
		select {
		case renewals <- true:
		case <-renewing.Done():
		}
		return 59 * time.Minute, nil
	})
	life.renewNow()
	<-renewals
	<-renewals

	select {
	case <-life.due:
		t.Fatal("the replacement is due after one minute of an hour")
	default:
	}
}

func TestRevocationsAreWatchedAfterAServerFault(t *testing.T) {
	t.Parallel()
	f := newFake(t).on("LeaseService/Watch", script{failure(codes.Internal, "INTERNAL", "no")}, script{hang})
	newSession(t, f)
	eventually(t, "the watch is opened again", func() bool { return len(f.received("LeaseService/Watch")) > 1 })
}

func TestWaitReportsWhyThereIsNoReplacement(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	users, revoke := maintainUsers(t, f)
	f.on("CredentialService/IssueDatabaseCredential", script{failure(codes.ResourceExhausted, "RATE_LIMITED", "no")})
	revoke("a")
	eventually(t, "the replacement fails", func() bool { return users.LastError() != nil })
	short, cancel := context.WithTimeout(ctx, time.Millisecond)
	defer cancel()
	err := errorOf(users.Wait(short))
	expectError(t, err, context.DeadlineExceeded)
	expectMessage(t, err, "RATE_LIMITED")
}

func TestAWatchDeliversNothingAfterAnEventThatItCannotDecode(t *testing.T) {
	bad := changes("bad", 2, false)
	bad.Events[0].Data = []byte("[]")
	f := newFake(t).on("KvService/Watch", script{changes("a", 1, true), bad, changes("c", 3, false), hang})
	kv := newClient(t, f.address).KV("")
	// grpc-go chooses at random between a buffered message and the cancellation.
	for i := 0; i < 30; i++ {
		watch := kv.Watch(ctx, "")
		must(watch.Next())
		expectMessage(t, errorOf(watch.Next()), "failed to decode")
		expectError(t, errorOf(watch.Next()), ErrClosed)
	}
}

func TestAWSCredentialsAreReplacedWithoutARenewal(t *testing.T) {
	t.Parallel()
	keys := func(name string, ttl time.Duration) script {
		return script{&tenurev1.IssueAwsCredentialResponse{AccessKey: name, SecretKey: "key", SessionToken: "session", Arn: "arn",
			Lease: &tenurev1.CredentialLease{LeaseId: name, LeaseDuration: durationpb.New(ttl)}}}
	}
	f := newFake(t).on("CredentialService/IssueAwsCredential", keys("a", time.Second), keys("b", time.Hour))
	request := AWSRequest{Mount: "m", Role: "r", TTL: time.Hour, RoleARN: "role", RoleSessionName: "name", STS: true}
	handle := must(newSession(t, f).MaintainAWSCredential(ctx, request))
	eventually(t, "the keys are replaced", func() bool { keys, _ := handle.Current(); return keys.AccessKey == "b" })
	got := must(handle.Current())
	expect(t, []any{got.SecretKey.Expose(), got.SessionToken.Expose(), got.ARN, got.Lease.ID, got.Lease.TTL}, "[key session arn b 1h0m0s]")
	calls := f.received("CredentialService/IssueAwsCredential")
	first, sent := calls[0].request.(*tenurev1.IssueAwsCredentialRequest), calls[1].request.(*tenurev1.IssueAwsCredentialRequest)
	expect(t, []any{sent.Mount, sent.Role, sent.Ttl.AsDuration(), sent.RoleArn, sent.RoleSessionName, sent.Sts}, "[m r 1h0m0s role name true]")
	expect(t, []any{first.RequestId == sent.RequestId, len(f.received("LeaseService/RenewLease"))}, "[false 0]")
}

func TestAStaticRoleFollowsItsRotation(t *testing.T) {
	t.Parallel()
	const get = "CredentialService/GetStaticCredential"
	// The role has no TTL and no rotation period, as if it rotated only on request.
	serve := func(user, password string) script {
		return script{&tenurev1.GetStaticCredentialResponse{Credential: &tenurev1.StaticCredential{Username: user, Password: password}}}
	}
	events := make(chan any, 1)
	f := newFake(t).on(get, serve("blue", "mistyped")).on("KvService/Watch", script{changes("reports", 1, true), events})
	updates := must(newSession(t, f).TrackStaticCredential(ctx, "", "reports")).Updates(ctx)
	expect(t, (<-updates).Password.Expose(), "mistyped")
	eventually(t, "the role is read again", func() bool { return len(f.received(get)) > 1 })

	// Only the password changes, then both, and then only the user.
	for i, next := range [][2]string{{"blue", "one"}, {"green", "two"}, {"blue", "two"}} {
		f.on(get, serve(next[0], next[1]))
		events <- changes("reports", uint64(i+2), false)

		user := <-updates
		expect(t, [2]string{user.Username, user.Password.Expose()}, next)
	}

	read, watch := f.received(get)[0].request.(*tenurev1.GetStaticCredentialRequest), f.received("KvService/Watch")[0].request.(*tenurev1.KvServiceWatchRequest)
	expect(t, []any{read.Mount, read.Role, watch.Mount, watch.Path, watch.OmitData}, "[database reports database reports true]")
}
