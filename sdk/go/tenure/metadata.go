package tenure

// The metadata of calls. A service may forward the metadata of its own callers, so a context must
// never change who makes a call, or turn its result into an empty one.

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	wrapTTLKey  = "x-vault-wrap-ttl"
	wrapInfoKey = "tenure-wrap-info-bin"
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

// isReserved reports whether a key identifies the client, or controls the server or the encoding.
func isReserved(key string) bool {
	switch key {
	case wrapTTLKey:
		// checkWrapping has accepted it.
		return false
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

// checkWrapping rejects a request for a wrapped response, unless the caller can receive its token.
// Dropping the key instead would return a secret that was meant to be wrapped.
func checkWrapping(ctx context.Context, options []grpc.CallOption) error {
	md, _ := metadata.FromOutgoingContext(ctx)
	for key := range md {
		if strings.EqualFold(key, wrapTTLKey) && !readsHeader(options) {
			return errors.New("tenure: the context's metadata has " + wrapTTLKey + ", but this call cannot return a " +
				"wrapping token; remove the key, or call a stub with grpc.Header and read " + wrapInfoKey)
		}
	}
	return nil
}

// readsHeader reports whether the caller receives the metadata that holds a wrapping token.
func readsHeader(options []grpc.CallOption) bool {
	for _, option := range options {
		if _, ok := option.(grpc.HeaderCallOption); ok {
			return true
		}
	}
	return false
}
