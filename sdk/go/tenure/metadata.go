package tenure

// The metadata of calls. A service may forward the metadata of its own callers, so a context must
// never change a call's token or namespace, or turn its result into an empty one.

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	namespaceKey = "x-vault-namespace"
	wrapTTLKey   = "x-vault-wrap-ttl"
	retryKey     = "x-tenure-retry"
	wrapInfoKey  = "tenure-wrap-info-bin"
)

// outgoing returns the context with Tenure's metadata. It omits the caller's reserved keys.
func (t *transport) outgoing(ctx context.Context, token Secret) context.Context {
	given, _ := metadata.FromOutgoingContext(ctx)
	md := metadata.MD{}
	for key, values := range given {
		if key = strings.ToLower(key); !isReserved(key) {
			md.Append(key, values...)
		}
	}
	if token.Expose() != "" {
		md.Set("authorization", "Bearer "+token.Expose())
	}
	md.Set("x-vault-request", "true")
	// A partitioned node would wait for an active node in vain, so it must fail fast if the client
	// has another address.
	wait := "election"
	if len(t.nodes) > 1 {
		wait = "false"
	}
	md.Set("x-tenure-wait-for-ready", wait)
	return metadata.NewOutgoingContext(ctx, md)
}

// withNamespaceKey adds a namespace to the result of outgoing, unless it is the root.
func withNamespaceKey(ctx context.Context, namespace string) context.Context {
	if namespace == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, namespaceKey, namespace)
}

// isReserved reports whether a key identifies the client, or controls the server or the encoding.
func isReserved(key string) bool {
	switch key {
	case "authorization", "forwarded", "origin", "grpc-accept-encoding":
		return true
	}
	for _, prefix := range []string{"x-vault-", "x-tenure-", "x-forwarded-", "sec-fetch-"} {
		if strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return false
}

// requestedWrapTTL returns the context's wrap TTL if the caller receives the response's metadata,
// which holds the wrapping token. Any other caller would get only an empty message.
func requestedWrapTTL(ctx context.Context, options []grpc.CallOption) string {
	for _, option := range options {
		if _, ok := option.(grpc.HeaderCallOption); !ok {
			continue
		}
		md, _ := metadata.FromOutgoingContext(ctx)
		for key, values := range md {
			if strings.EqualFold(key, wrapTTLKey) && len(values) > 0 {
				return values[0]
			}
		}
	}
	return ""
}
