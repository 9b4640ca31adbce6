package tenure

import (
	"fmt"
	"regexp"
	"strings"
)

const maxNamespaceDepth = 8

var (
	namespaceName         = regexp.MustCompile(`^[\w-]([\w.-]{0,62}[\w-])?$`)
	reservedNamespaceName = regexp.MustCompile(`^(?i:root|sys|auth|audit|cubbyhole|identity|api-lock)$`)
	// namespaceSuffix ends the lease IDs and accessors of every namespace but the root.
	namespaceSuffix = regexp.MustCompile(`\.[0-9a-f]{32}$`)
	// nodeMethod matches the methods that belong to no namespace, and must work on a sealed node.
	nodeMethod = regexp.MustCompile(`^/(grpc\.(health|reflection)\..+|` +
		`tenure\.v1\.(SealService/(GetSealStatus|Init|Unseal)|ClusterService/Join))$`)
)

// WithNamespace returns a copy that shares the connections and the token or session, and makes its
// calls in another namespace. The path starts at the root, which "" and "root" select.
func (c *Client) WithNamespace(path string) (*Client, error) {
	namespace, err := parseNamespace(path, "WithNamespace")
	if err != nil {
		return nil, err
	}

	derived := *c
	derived.namespace = namespace
	return &derived, nil
}

// Namespace returns the path of the client's namespace, such as "shop/eu/", or "" for the root.
func (c *Client) Namespace() string { return c.namespace }

// namespaceFor returns the namespace to send with a method.
func (c *Client) namespaceFor(method string) string {
	if c.namespace == "" || nodeMethod.MatchString(method) {
		return ""
	}
	return c.namespace
}

// mayBeInDescendant reports whether a lease may be outside the namespace of its token's accessor.
func mayBeInDescendant(leaseID, accessor string) bool {
	return !strings.HasSuffix(accessor, namespaceSuffix.FindString(leaseID))
}

// parseNamespace validates and normalizes a path as the server does. source names the setting.
func parseNamespace(text, source string) (string, error) {
	if trimmed := strings.Trim(strings.Trim(text, " \t\r\n"), "/ "); trimmed == "" || trimmed == "root" {
		return "", nil
	}

	path := strings.TrimSuffix(strings.TrimPrefix(text, "/"), "/")
	if err := checkNamespaceNames(strings.Split(path, "/")); err != nil {
		return "", fmt.Errorf("tenure: invalid namespace %q in %s: %w", text, source, err)
	}
	return path + "/", nil
}

func checkNamespaceNames(names []string) error {
	if len(names) > maxNamespaceDepth {
		return fmt.Errorf("namespaces can be nested at most %d levels deep", maxNamespaceDepth)
	}

	for _, name := range names {
		if !namespaceName.MatchString(name) {
			return fmt.Errorf("the name %q must be 1 to 64 letters, digits, hyphens, underscores and inner dots", name)
		}
		if reservedNamespaceName.MatchString(name) {
			return fmt.Errorf("the name %q is reserved", name)
		}
	}
	return nil
}
