package tenure

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"tenure.example/sdk/go/tenurev1"
)

// neverEmpty matches the methods whose response always has content.
var neverEmpty = regexp.MustCompile(`^/tenure\.v1\.\w+/((Login|Lookup|Renew)\w*|CreateToken|ValidateMfa|` +
	`GrantLease|ReadLeasePayload|Init|GetSealStatus|Unseal|` +
	`GetSecret(Metadata)?|(Issue\w+|GetStatic)Credential|Encrypt|RewrapCiphertext|Sign|Generate(Hmac|DataKey)|Batch\w+)$`)

// call is a unary call, and whether it can be resent.
type call struct {
	method  string
	request proto.Message
	reply   any
	options []grpc.CallOption
	// namespace is empty for the root.
	namespace string
	// wrapTTL is set if the caller requested a wrapped response, and can receive its token.
	wrapTTL string
	// idempotent is set if resending is harmless with any token.
	idempotent bool
	// repeatable is set if resending is harmless with the same token, to which a request ID is scoped.
	repeatable bool
	// maybeApplied is set once an attempt, with any token, has had an unknown outcome.
	maybeApplied bool
}

// newCall adds a request ID where one is accepted. It does not modify the caller's request.
func newCall(method string, request proto.Message, reply any, options []grpc.CallOption) (*call, error) {
	c := &call{method: method, request: request, reply: reply, options: options, idempotent: isIdempotent(method)}
	message := request.ProtoReflect()
	id := message.Descriptor().Fields().ByName("request_id")
	switch {
	case c.idempotent || (id != nil && message.Has(id)), method == revokeSelfMethod, method == revokeLeaseMethod:
		c.repeatable = true
	case id == nil || !message.IsValid():
	case isSystemPath(method, request):
		_, c.idempotent = request.(*tenurev1.ReadRequest)
		c.repeatable = c.idempotent
	default:
		var random [16]byte
		if _, err := rand.Read(random[:]); err != nil {
			return nil, fmt.Errorf("tenure: failed to generate a request ID: %w", err)
		}
		c.request, c.repeatable = proto.Clone(request), true
		c.request.ProtoReflect().Set(id, protoreflect.ValueOfString(hex.EncodeToString(random[:])))
	}
	return c, nil
}

// resendRule returns when a session may send the call again with its next token.
func (c *call) resendRule() resendRule {
	switch {
	case c.revokesOwnToken():
		return resendNever
	case c.idempotent:
		return resendAlways
	}

	// A request ID is scoped to its token, so it cannot protect a write that is sent with another.
	return resendUnlessApplied
}

// waitsInFull reports whether one attempt may take all of the call's time: there is only one chance,
// or the server waits for an external system.
func (c *call) waitsInFull() bool { return !c.repeatable || c.method == revokeLeaseMethod }

// path returns the path of a generic call without its outer slashes, or "" for any other call.
func (c *call) path() string { return strings.TrimRight(genericPath(c.method, c.request), "/") }

// rejectsRequestID reports whether the server accepts no request ID for the call's path. Only the
// server can tell that shop/sys/auth is a system path of a namespace, and not a path in a mount.
func rejectsRequestID(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.Code == codes.InvalidArgument && strings.HasPrefix(e.Message, "request_id: not supported")
}

// checkResult returns an error if a successful response lacks the call's result.
func (c *call) checkResult(header metadata.MD, address string) *Error {
	// A rewrap has both a result and the metadata of a wrapped response.
	if reply, ok := c.reply.(proto.Message); !ok || proto.Size(reply) > 0 {
		return nil
	}
	isWrapped := len(header.Get(wrapInfoKey)) > 0
	var problem string
	switch {
	case isWrapped && c.wrapTTL == "":
		problem = "is wrapped; check whether a proxy adds " + wrapTTLKey
	case !isWrapped && neverEmpty.MatchString(c.method):
		problem = "is empty; check the proxies between this client and the server"
	default:
		return nil
	}
	return &Error{Code: codes.Internal, Message: "the response of " + c.method + " " + problem, MaybeApplied: true, Address: address}
}

// isIdempotent reports whether a method, such as /tenure.v1.KvService/GetSecret, is marked as such.
func isIdempotent(method string) bool {
	name := strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", ".")
	descriptor, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))
	if err != nil {
		return false
	}
	options, _ := descriptor.Options().(*descriptorpb.MethodOptions)
	return options.GetIdempotencyLevel() != descriptorpb.MethodOptions_IDEMPOTENCY_UNKNOWN
}

// isSystemPath reports whether this is a generic call to a path that accepts no request ID.
func isSystemPath(method string, request proto.Message) bool {
	path := genericPath(method, request)
	return strings.HasPrefix(path, "sys/") || strings.HasPrefix(path, "auth/")
}

// genericPath returns the path of a generic call, or "" for any other call.
func genericPath(method string, request proto.Message) string {
	generic, ok := request.(interface{ GetPath() string })
	if !ok || !strings.HasPrefix(method, "/tenure.v1.SecretsService/") {
		return ""
	}
	return strings.TrimLeft(generic.GetPath(), "/")
}
