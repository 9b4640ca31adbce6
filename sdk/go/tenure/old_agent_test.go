package tenure

import (
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"tenure.example/sdk/go/tenurev1"
)

// withoutHealthChecks returns a fake that never responds to a health check, and rejects the other probe.
func withoutHealthChecks(t *testing.T, rejection error) *fake {
	stall := func(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		if info.FullMethod == "/grpc.health.v1.Health/Check" {
			return play(stream, nil, hang)
		}
		return next(server, stream)
	}

	return newFake(t, grpc.StreamInterceptor(stall)).on("SealService/GetSealStatus", script{rejection})
}

func TestAnOldAgentGetsCallsWhileItsClusterIsDown(t *testing.T) {
	agent := withoutHealthChecks(t, failure(codes.Unimplemented, "COMPRESSED_MESSAGE", "no"))
	agent.on("SecretsService/Read", script{&tenurev1.ReadResponse{}})
	agent.on("AuthService/LoginAppRole", loginAs("cached", time.Hour))
	client := newClient(t, agent.address)

	must(tenurev1.NewSecretsServiceClient(client).Read(ctx, &tenurev1.ReadRequest{Path: "database/creds/app"}))
	must(tenurev1.NewAuthServiceClient(client).LoginAppRole(ctx, &tenurev1.LoginAppRoleRequest{}))
}

func TestAnotherErrorDoesNotIdentifyAnAgent(t *testing.T) {
	server := withoutHealthChecks(t, status.Error(codes.Unimplemented, ""))
	client := newClient(t, server.address, WithTimeout(time.Second))

	err := errorOf(client.Write(ctx, "sys/mounts/a", nil))

	expect(t, maybeApplied(err), false)
	expect(t, len(server.received("SecretsService/Write")), 0)
}
