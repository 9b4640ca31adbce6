package tenure

import (
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	revokeToken = "TokenService/RevokeToken"
	revokeSelf  = "TokenService/RevokeSelf"
	revokeLease = "LeaseService/RevokeLease"
)

var (
	revoked          = script{&emptypb.Empty{}}
	notFoundAmongOwn = must(status.New(codes.NotFound, "scripted").WithDetails(&errdetails.ErrorInfo{
		Domain: "tenure", Reason: "LEASE_NOT_FOUND", Metadata: map[string]string{"among_own": "true"},
	})).Err()
	mayBeValid = must(status.New(codes.Unauthenticated, "scripted").WithDetails(&errdetails.ErrorInfo{
		Domain: "tenure", Reason: "INVALID_TOKEN", Metadata: map[string]string{"may_be_valid": "true"},
	})).Err()
)

func retryMarksOf(calls []received) (marks [][]string) {
	for _, call := range calls {
		marks = append(marks, call.header.Get("x-tenure-retry"))
	}
	return marks
}

func TestOnlyAnAttemptAfterAnUnknownOutcomeIsMarkedAsARetry(t *testing.T) {
	for _, method := range []string{revokeToken, "TokenService/RevokeAccessor", revokeSelf, revokeLease} {
		f := newFake(t).on(method, script{sealed}, script{lost}, script{sealed}, revoked)
		client := newClient(t, deadAddress+","+f.address)

		expect(t, client.Invoke(ctx, "/tenure.v1."+method, &emptypb.Empty{}, &emptypb.Empty{}), nil)

		expect(t, retryMarksOf(f.received(method)), "[[] [] [true] [true]]")
	}
}

func TestAnUnknownOutcomeIsRememberedAcrossALogin(t *testing.T) {
	t.Parallel()
	f := newFake(t).on(revokeToken, script{lost}, script{invalidToken}, script{denied})

	err := errorOf(newSession(t, f).Client().RevokeToken(ctx, NewSecret("job")))

	expect(t, maybeApplied(err), true)
	expect(t, tokensOf(f.received(revokeToken)), "[first first second]")
	expect(t, retryMarksOf(f.received(revokeToken)), "[[] [true] [true]]")
}

func TestOnlyAProofOfRevocationCountsAsSuccess(t *testing.T) {
	for _, test := range []struct {
		method        string
		first, second error
		wantReason    string
	}{
		{revokeSelf, lost, invalidToken, ""},
		{revokeSelf, lost, mayBeValid, "INVALID_TOKEN"},
		{revokeSelf, lost, denied, "PERMISSION_DENIED"},
		{revokeSelf, sealed, invalidToken, "INVALID_TOKEN"},
		{revokeLease, lost, leaseNotFound, ""},
		{revokeLease, lost, notFoundAmongOwn, "LEASE_NOT_FOUND"},
		{revokeLease, lost, invalidToken, "INVALID_TOKEN"},
		{revokeLease, sealed, leaseNotFound, "LEASE_NOT_FOUND"},
		{"LeaseService/RevokePrefix", lost, denied, "ACTIVE_NODE_LOST"},
	} {
		f := newFake(t).on(test.method, script{test.first}, script{test.second}, revoked)

		err := newSession(t, f).Client().Invoke(ctx, "/tenure.v1."+test.method, &emptypb.Empty{}, &emptypb.Empty{})

		expect(t, reasonOf(err), test.wantReason)
		expect(t, maybeApplied(err), test.wantReason != "" && test.first == lost)
		for _, token := range tokensOf(f.received(test.method)) {
			expect(t, token, "first")
		}
	}
}

func TestAGenericCallDoesNotRevokeTheNextToken(t *testing.T) {
	f := newFake(t).on("SecretsService/Write", script{invalidToken}, revoked)

	err := errorOf(newSession(t, f).Client().Write(ctx, "auth/token/revoke-self", nil))

	expectError(t, err, ErrInvalidToken)
}

func TestLogoutSurvivesAFailover(t *testing.T) {
	f := newFake(t).on(revokeSelf, script{lost}, script{invalidToken})

	expect(t, newSession(t, f).Logout(ctx), nil)

	expect(t, tokensOf(f.received(revokeSelf)), "[first first]")
}

func TestEachAttemptToRevokeALeaseWaitsForTheExternalSystem(t *testing.T) {
	t.Parallel()
	const attemptTimeout = 200 * time.Millisecond
	slow := script{func(proto.Message) any {
		time.Sleep(3 * attemptTimeout)
		return &emptypb.Empty{}
	}}
	f := newFake(t).on(revokeLease, script{lost}, slow, script{denied})

	expect(t, newClient(t, f.address, withAttemptTimeout(attemptTimeout)).RevokeLease(ctx, "a"), nil)
}
