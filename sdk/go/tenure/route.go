package tenure

// Node selection. A call that acts on one node must never reach another.

import (
	"regexp"

	"google.golang.org/grpc"

	"tenure.example/sdk/go/tenurev1"
)

const sealMethod = "/tenure.v1.SealService/Seal"

var (
	// oneNodeMethod matches the methods that act on the node that receives them. Status reads are not
	// among them, because programs use those to find out whether the cluster is up.
	oneNodeMethod = regexp.MustCompile(`^/tenure\.v1\.(SealService/(Init|Unseal|Seal)|ClusterService/(Join|GetMetrics)|` +
		`AuditService/(ListAuditDevices|(Enable|Disable)AuditDevice))$`)
	// oneNodePath matches the paths of those methods in generic calls.
	oneNodePath = regexp.MustCompile(`^sys/(init|seal|unseal|metrics|storage/raft/join|audit(/.*)?)$`)
)

// firstNodeOnly is a call option that restricts any call to the first address.
type firstNodeOnly struct{ grpc.EmptyCallOption }

// retryPolicy specifies where and when a call is sent again.
type retryPolicy struct {
	// repeatable is set if an attempt that may have been applied can be resent.
	repeatable bool
	// oneNode restricts the call to the first address.
	oneNode bool
	// stopIfSealed is set for Seal. Its retry could undo an unseal, or behind a load balancer, seal
	// a second node.
	stopIfSealed bool
	// isStream selects a connection for streams.
	isStream bool
}

func policyFor(c *call) retryPolicy {
	path := c.path()
	return retryPolicy{
		repeatable:   c.repeatable,
		oneNode:      isForOneNode(c, path),
		stopIfSealed: c.method == sealMethod || path == "sys/seal",
	}
}

func isForOneNode(c *call, path string) bool {
	for _, option := range c.options {
		if _, ok := option.(firstNodeOnly); ok {
			return true
		}
	}

	if _, isRead := c.request.(*tenurev1.ReadRequest); isRead && path == "sys/init" {
		return false
	}
	return oneNodeMethod.MatchString(c.method) || oneNodePath.MatchString(path)
}

// route holds the nodes that one call may try, and records the results of its attempts.
type route struct {
	nodes     []*node
	first     int
	succeeded func(index int)
	failed    func(*node)
}

func (t *transport) routeFor(policy retryPolicy) route {
	// The node may be sealed, so its response must not make other calls prefer it.
	if policy.oneNode {
		return route{nodes: t.nodes[:1], succeeded: func(int) {}, failed: func(n *node) { n.responsive.Store(false) }}
	}

	prefer := func(index int) { t.preferred.Store(int32(index)) }
	return route{nodes: t.nodes, first: int(t.preferred.Load()), succeeded: prefer, failed: t.failOver}
}

// failOver moves to the next node, unless another goroutine already has.
func (t *transport) failOver(failed *node) {
	failed.responsive.Store(false)
	if index := t.preferred.Load(); t.nodes[index] == failed {
		t.preferred.CompareAndSwap(index, (index+1)%int32(len(t.nodes)))
	}
}
