package tenure

// Servers before 0.5.0 ignore a call's namespace, and would run the call in the root. So no call with
// a namespace is sent on a socket until the server has confirmed its support on that socket.

import (
	"context"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"tenure.example/sdk/go/tenurev1"
)

const supportCheckMethod = "/tenure.v1.NamespaceService/CheckNamespaceSupport"

// namespaceGate tracks whether a connection's current socket has passed the check. grpc-go can
// reconnect during any call, and per-RPC credentials are its only hook after it has chosen the socket.
type namespaceGate struct {
	// dials counts the attempts to connect.
	dials atomic.Uint64
	// confirmed is the value that dials had before the last successful check, if there was one.
	confirmed atomic.Pointer[uint64]
}

func (g *namespaceGate) isOpen() bool {
	confirmed := g.confirmed.Load()
	return confirmed != nil && *confirmed == g.dials.Load()
}

// GetRequestMetadata fails a call that needs the check. The call's next attempt runs it.
func (g *namespaceGate) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	if info, _ := credentials.RequestInfoFromContext(ctx); g.isOpen() || info.Method == supportCheckMethod {
		return nil, nil
	}

	if md, _ := metadata.FromOutgoingContext(ctx); len(md.Get(namespaceKey)) > 0 {
		return nil, status.Error(codes.Unavailable, "the connection was replaced after the check for namespace support")
	}
	return nil, nil
}

func (g *namespaceGate) RequireTransportSecurity() bool { return false }

// checkNamespaceSupport returns an error unless a call in the namespace can be sent on conn.
func (t *transport) checkNamespaceSupport(ctx context.Context, n *node, conn *connection, namespace string) *Error {
	if namespace == "" || conn.gate.isOpen() {
		return nil
	}

	dials := conn.gate.dials.Load()
	ctx = withNamespaceKey(t.outgoing(ctx, Secret{}), namespace)
	response := &tenurev1.CheckNamespaceSupportResponse{}
	err := n.convert(conn.Invoke(ctx, supportCheckMethod, &tenurev1.CheckNamespaceSupportRequest{}, response), false)

	var problem string
	switch {
	case err == nil && response.NamespacePath == namespace:
		conn.gate.confirmed.Store(&dials)
		return nil
	case err == nil:
		problem = fmt.Sprintf("the server received %q instead; check whether a proxy changes %s", response.NamespacePath, namespaceKey)
	case IsTransient(err) || err.misconfiguration != nil:
		return err
	case err.Code == codes.Unimplemented || err.Code == codes.NotFound:
		problem = "the server does not support namespaces; upgrade it, or select the root namespace"
	default:
		problem = err.Message
	}

	return &Error{
		Code:             codes.FailedPrecondition,
		Message:          fmt.Sprintf("cannot use the namespace %q: %s", namespace, problem),
		Address:          n.address,
		misconfiguration: ErrNamespaceUnsupported,
	}
}
