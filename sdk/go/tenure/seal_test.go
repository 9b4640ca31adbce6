package tenure

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"

	"tenure.example/sdk/go/tenurev1"
)

var sealStatus = script{&tenurev1.GetSealStatusResponse{Status: &tenurev1.SealStatus{Sealed: true}}}

func TestCallsOnOneNodeUseOnlyTheFirstAddress(t *testing.T) {
	first, second := newFake(t), newFake(t)
	client := newClient(t, first.address+","+second.address)

	for _, method := range []string{
		"SealService/Init", "SealService/Unseal", "SealService/Seal",
		"ClusterService/Join", "ClusterService/GetMetrics", "AuditService/ListAuditDevices",
		"AuditService/EnableAuditDevice", "AuditService/DisableAuditDevice",
	} {
		for _, preferred := range []int32{0, 1} {
			first.on(method, script{failure(codes.Unavailable, "NO_ACTIVE_NODE", "no")}, sealStatus)
			client.transport.preferred.Store(preferred)

			expect(t, client.Invoke(ctx, "/tenure.v1."+method, &emptypb.Empty{}, &emptypb.Empty{}), nil)

			expect(t, len(second.received(method)), 0)
			expect(t, client.transport.preferred.Load(), preferred)
		}
	}
}

func TestTheTypedSealStatusUsesOnlyTheFirstAddress(t *testing.T) {
	first := newFake(t).on("SealService/GetSealStatus", sealStatus)
	client := newClient(t, first.address+","+newFake(t).address)
	client.transport.preferred.Store(1)

	expect(t, errorOf(client.SealStatus(ctx)), nil)
}

func TestStatusReadsAndAuditHashesFailOver(t *testing.T) {
	done := script{&emptypb.Empty{}}
	f := newFake(t).on("SealService/GetSealStatus", sealStatus).on("AuditService/HashAuditInput", done)
	f.on("SecretsService/Read", done).on("SecretsService/Write", done)
	client := newClient(t, deadAddress+","+f.address)

	for _, path := range []string{"sys/health", "/sys/seal-status/", "sys/init"} {
		expect(t, errorOf(client.Read(ctx, path, nil)), nil)
	}
	expect(t, errorOf(client.Write(ctx, "sys/audit-hash/file", nil)), nil)

	expect(t, errorOf(tenurev1.NewSealServiceClient(client).GetSealStatus(ctx, &tenurev1.GetSealStatusRequest{})), nil)
	expect(t, errorOf(tenurev1.NewAuditServiceClient(client).HashAuditInput(ctx, &tenurev1.HashAuditInputRequest{})), nil)

	// The fake has no health service, so this error is its response.
	expect(t, reasonOf(client.Invoke(ctx, "/grpc.health.v1.Health/Check", &emptypb.Empty{}, &emptypb.Empty{})), "UNKNOWN_METHOD")
}

func TestGenericCallsOnOneNodeUseOnlyTheFirstAddress(t *testing.T) {
	done := script{&emptypb.Empty{}}
	first := newFake(t).on("SecretsService/Read", done).on("SecretsService/Write", done)
	client := newClient(t, first.address+","+newFake(t).address)
	client.transport.preferred.Store(1)

	for _, path := range []string{"sys/init", "sys/unseal", "sys/seal", "sys/storage/raft/join", "sys/audit/file"} {
		expect(t, errorOf(client.Write(ctx, path, nil)), nil)
	}
	for _, path := range []string{"sys/metrics", "sys/audit"} {
		expect(t, errorOf(client.Read(ctx, path, nil)), nil)
	}
}

func TestSealIsNotRepeatedOnASealedNode(t *testing.T) {
	done := script{&emptypb.Empty{}}
	f := newFake(t).on("SealService/Seal", script{sealed}, done).on("SecretsService/Write", script{sealed}, done)
	client := newClient(t, f.address+","+newFake(t).address)
	client.transport.preferred.Store(1)

	expect(t, reasonOf(client.Seal(ctx)), "SEALED")
	expect(t, reasonOf(errorOf(client.Write(ctx, "/sys/seal", nil))), "SEALED")
}

func TestKeySharesAreRedactedAndDecoded(t *testing.T) {
	f := newFake(t).on("SealService/Unseal", sealStatus)
	f.on("SealService/Init", script{&tenurev1.InitResponse{Shares: [][]byte{[]byte("canary")}, RootToken: "canary"}})
	client := newClient(t, f.address)

	keys := must(client.Init(ctx, 1, 1))
	expect(t, keys, fmt.Sprintf("{[%s] [] %s}", redacted, redacted))

	for i, share := range []Secret{keys.Shares[0], NewSecret("Y2FuYXJ5\n")} {
		must(client.Unseal(ctx, share))
		expect(t, string(f.received("SealService/Unseal")[i].request.(*tenurev1.UnsealRequest).Share), "canary")
	}
	expectMessage(t, errorOf(client.Unseal(ctx, NewSecret("canary!"))), "hex or base64")
}

func TestTheSealStatusNeedsNoLogin(t *testing.T) {
	f := newFake(t).on("SealService/GetSealStatus", sealStatus)
	session := newSession(t, f)
	f.on("AuthService/LoginAppRole", script{sealed})
	current, _, _ := session.state()
	current.life.invalidate()

	expect(t, must(session.Client().SealStatus(ctx)).Sealed, true)
}
