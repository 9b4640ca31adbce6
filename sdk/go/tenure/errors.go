package tenure

import (
	"context"
	"errors"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Use these with [errors.Is]. A call whose deadline passed matches [context.DeadlineExceeded].
var (
	ErrNotFound         = errors.New("tenure: not found")
	ErrPermissionDenied = errors.New("tenure: permission denied")
	ErrInvalidToken     = errors.New("tenure: the token is missing, expired or revoked")
	ErrWrongCredentials = errors.New("tenure: the login credentials were rejected")
	ErrMFARequired      = errors.New("tenure: the login needs a second factor")
	ErrCASMismatch      = errors.New("tenure: the check-and-set version is not the current version")
	ErrCompacted        = errors.New("tenure: the changes that the watch needs have been deleted")
	ErrRateLimited      = errors.New("tenure: a rate limit was exceeded")
	ErrUnavailable      = errors.New("tenure: no node could serve the call")
	ErrUntrustedServer  = errors.New("tenure: the server's certificate failed verification")
	ErrHTTP2Required    = errors.New("tenure: a proxy does not carry HTTP/2 from the client to the server")
	ErrExpired          = errors.New("tenure: the credential has expired or was revoked")
	ErrLeaseLost        = errors.New("tenure: the lease is lost")
	ErrClosed           = errors.New("tenure: the client, session, handle or watch is closed")

	ErrNamespaceUnsupported = errors.New("tenure: the server did not confirm that it receives the namespace")
)

// Error is a failed call. Get it with [errors.As]. It never contains a secret.
type Error struct {
	// Code is the gRPC status code.
	Code codes.Code
	// Reason is the server's error reason, such as SEALED, or empty if no server responded.
	Reason string
	// Message is a description for people. Match on Reason instead.
	Message string
	// MaybeApplied is set if any attempt of the call may have taken effect.
	MaybeApplied bool
	// Metadata is the metadata of the server's error details.
	Metadata map[string]string
	// Address is the node that the call was sent to.
	Address string
	// RequestID is the ID under which the server logged the request.
	RequestID string
	// RetryAfter is the time to wait after a rate limit.
	RetryAfter time.Duration
	// MFARequirement is set if the error matches [ErrMFARequired].
	MFARequirement *MFARequirement

	cause  error
	status *status.Status
	// misconfiguration is the matching sentinel error if retrying this address cannot help.
	misconfiguration error
	// suggestsHTTP1 is set if a proxy without HTTP/2 causes this error. A health check confirms that.
	suggestsHTTP1 bool
	// rejectedByProxy is set if a proxy responded with a status that does not itself report an outage.
	rejectedByProxy bool
}

func (e *Error) Error() string {
	text := "tenure: " + e.Message
	if e.Reason != "" {
		text += " (" + e.Reason + ")"
	}
	if e.Address != "" {
		text += " [" + e.Address + "]"
	}
	if e.RequestID != "" {
		text += " request id " + e.RequestID
	}
	return text
}

// Unwrap returns the error of the context or of the TLS handshake, if that ended the call.
func (e *Error) Unwrap() error { return e.cause }

// Is matches the package's sentinel errors, and [context.DeadlineExceeded].
func (e *Error) Is(target error) bool {
	switch target {
	case ErrNotFound:
		return e.Code == codes.NotFound
	case ErrPermissionDenied:
		return e.Code == codes.PermissionDenied
	case ErrInvalidToken:
		return e.Reason == "INVALID_TOKEN"
	case ErrWrongCredentials:
		return e.Reason == "WRONG_CREDENTIALS" || e.Reason == "ENTITY_DISABLED"
	case ErrMFARequired:
		return e.MFARequirement != nil
	case ErrCASMismatch:
		return e.Reason == "CAS_MISMATCH"
	case ErrCompacted:
		return e.Reason == "COMPACTED"
	case ErrRateLimited:
		return e.Reason == "RATE_LIMITED"
	case ErrUnavailable:
		return e.Code == codes.Unavailable && e.misconfiguration == nil
	case ErrUntrustedServer, ErrHTTP2Required, ErrNamespaceUnsupported:
		return e.misconfiguration == target
	case context.DeadlineExceeded:
		return e.Code == codes.DeadlineExceeded
	}
	return false
}

// GRPCStatus returns the status, for the functions of package status.
func (e *Error) GRPCStatus() *status.Status {
	if e.status != nil {
		return e.status
	}
	return status.New(e.Code, e.Message)
}

// IsTransient reports whether the call may succeed later. Check [Error.MaybeApplied] before you
// repeat a write.
func IsTransient(err error) bool {
	var e *Error
	if !errors.As(err, &e) {
		return errors.Is(err, context.DeadlineExceeded)
	}
	switch e.Code {
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Aborted:
		return e.misconfiguration == nil && e.Reason != "QUOTA_EXCEEDED" && e.Reason != "MESSAGE_TOO_LARGE"
	}
	return false
}

// mayRetry reports whether another attempt may help at once. It does not against a rate limit.
func (e *Error) mayRetry() bool {
	if e.Code == codes.ResourceExhausted && (e.Reason == "" || e.Reason == "RATE_LIMITED") {
		return false
	}
	return IsTransient(e)
}

// fromStatus converts an error of grpc-go.
func fromStatus(err error, address string) *Error {
	s := status.Convert(err)
	e := &Error{Code: s.Code(), Message: s.Message(), Address: address, status: s}
	for _, detail := range s.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			if detail.Domain == "tenure" {
				e.Reason, e.Metadata = detail.Reason, detail.Metadata
			}
		case *errdetails.RetryInfo:
			e.RetryAfter = detail.RetryDelay.AsDuration()
		}
	}
	e.extractMFARequirement()
	switch e.Code {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.PermissionDenied,
		codes.FailedPrecondition, codes.Aborted, codes.OutOfRange, codes.Unimplemented, codes.Unauthenticated:
		// The server uses these codes only before it has changed anything.
	default:
		e.MaybeApplied = true
	}
	if applied, ok := e.Metadata["applied"]; ok {
		e.MaybeApplied = applied != "no"
	}
	e.explainProxyFailure()
	return e
}

// interrupted returns the error of a context that ended during an activity.
func interrupted(ctx context.Context, activity string) *Error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return &Error{Code: codes.Canceled, Message: "canceled while " + activity, cause: context.Canceled}
	}
	return &Error{Code: codes.DeadlineExceeded, Message: "timed out while " + activity, cause: context.DeadlineExceeded}
}

// interruptedAfter is like interrupted, and also names the activity's last failure, if any.
func interruptedAfter(ctx context.Context, activity string, last error) *Error {
	e := interrupted(ctx, activity)
	if last != nil {
		e.Message += ": " + last.Error()
	}
	return e
}

// maybeApplied reports whether a failed call may have taken effect.
func maybeApplied(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.MaybeApplied
}

// reasonOf returns the server's reason for an error, if there is one.
func reasonOf(err error) string {
	var e *Error
	if !errors.As(err, &e) {
		return ""
	}
	return e.Reason
}

func clientClosed() *Error {
	return &Error{Code: codes.Canceled, Message: "the client is closed", cause: ErrClosed}
}
