package tenure

// Behind a proxy that drops a call's namespace, the call would run in the root. So no call with a
// namespace is sent to an address until it has confirmed that it receives that namespace. Each namespace
// needs its own check, because a proxy that sets a fixed namespace passes the check of that one.

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc/codes"

	"tenure.example/sdk/go/tenurev1"
)

const (
	supportCheckMethod = "/tenure.v1.NamespaceService/CheckNamespaceSupport"
	// maxConfirmedNamespaces is the largest number of namespaces that a cluster can have.
	maxConfirmedNamespaces = 4096
)

// namespaceSet holds the namespaces that have passed the check at one address.
type namespaceSet struct {
	mu    sync.Mutex
	paths map[string]bool
}

func (s *namespaceSet) contains(namespace string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.paths[namespace]
}

func (s *namespaceSet) add(namespace string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// A namespace that does not exist passes the check too.
	if s.paths == nil || len(s.paths) >= maxConfirmedNamespaces {
		s.paths = map[string]bool{}
	}
	s.paths[namespace] = true
}

// checkNamespaceSupport returns an error unless a call in the namespace can be sent to the node.
func (t *transport) checkNamespaceSupport(ctx context.Context, n *node, conn *connection, namespace string) *Error {
	if namespace == "" || n.confirmed.contains(namespace) {
		return nil
	}

	ctx = withNamespaceKey(t.outgoing(ctx, Secret{}), namespace)
	response := &tenurev1.CheckNamespaceSupportResponse{}
	err := n.convert(conn.Invoke(ctx, supportCheckMethod, &tenurev1.CheckNamespaceSupportRequest{}, response), false)

	var problem string
	switch {
	case err == nil && response.NamespacePath == namespace:
		n.confirmed.add(namespace)
		return nil
	case err == nil:
		problem = fmt.Sprintf("the server received %q instead; check whether a proxy changes %s", response.NamespacePath, namespaceKey)
	case IsTransient(err) || err.misconfiguration != nil:
		return err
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
