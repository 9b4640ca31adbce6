package tenure

// Resending a revocation whose outcome is unknown. It must never revoke another token than the first
// attempt did, or report success while the token or lease may be valid.

import (
	"errors"
	"strings"
)

const (
	revokeSelfMethod  = "/tenure.v1.TokenService/RevokeSelf"
	revokeLeaseMethod = "/tenure.v1.LeaseService/RevokeLease"
)

func (c *call) isRevocation() bool { return strings.Contains(c.method, "/Revoke") }

// revokesOwnToken reports whether the call revokes the token that it is sent with.
func (c *call) revokesOwnToken() bool {
	// The path can start with a namespace.
	return c.method == revokeSelfMethod || strings.HasSuffix("/"+c.path(), "/auth/token/revoke-self")
}

// isConfirmedBy reports whether an error proves that a resent revocation has nothing left to revoke.
func (c *call) isConfirmedBy(err error) bool {
	var e *Error
	if !c.maybeApplied || !errors.As(err, &e) {
		return false
	}

	switch c.method {
	case revokeSelfMethod:
		// Outside its namespace or CIDR blocks, a token is rejected but stays valid.
		_, mayBeValid := e.Metadata["may_be_valid"]
		return e.Reason == "INVALID_TOKEN" && !mayBeValid
	case revokeLeaseMethod:
		// If the server searched only the caller's leases, another token may still hold this one.
		_, amongOwn := e.Metadata["among_own"]
		return e.Reason == "LEASE_NOT_FOUND" && !amongOwn
	}
	return false
}
