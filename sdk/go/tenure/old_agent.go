package tenure

// Agents up to 0.5.0 relay a health check, so it stalls while the cluster is down. Their cache still
// works, so identifying an agent counts as a successful check.

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
)

// agentProbeDelay is how long a health check may take before the client checks for an older agent.
const agentProbeDelay = 250 * time.Millisecond

// checkHealth returns the error of a health check, or nil if an agent stalls it.
func (n *node) checkHealth(ctx context.Context, conn *connection) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var foundAgent atomic.Bool
	timer := time.AfterFunc(agentProbeDelay, func() {
		if n.isAgent(ctx, conn) {
			foundAgent.Store(true)
			cancel()
		}
	})
	defer timer.Stop()

	err := conn.Invoke(ctx, "/grpc.health.v1.Health/Check", &emptypb.Empty{}, &emptypb.Empty{})
	if foundAgent.Load() {
		return nil
	}
	return err
}

// isAgent sends a unary call with two messages, which every agent rejects without contacting the
// cluster. No server returns the same reason.
func (n *node) isAgent(ctx context.Context, conn *connection) bool {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, "/tenure.v1.SealService/GetSealStatus")
	if err != nil {
		return false
	}

	// RecvMsg reports any failure of these.
	_ = stream.SendMsg(&emptypb.Empty{})
	_ = stream.SendMsg(&emptypb.Empty{})
	_ = stream.CloseSend()

	err = stream.RecvMsg(&emptypb.Empty{})
	return err != nil && fromStatus(err, n.address).Reason == "COMPRESSED_MESSAGE"
}
