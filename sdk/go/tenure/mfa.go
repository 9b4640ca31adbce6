package tenure

import (
	"context"
	"encoding/json"

	"tenure.example/sdk/go/tenurev1"
)

// mfaRequirementKey is the error metadata that holds a requirement as JSON.
const mfaRequirementKey = "mfa_requirement"

// MFARequirement describes the one-time codes that a login still needs. See [ValidateMFA].
type MFARequirement struct {
	// RequestID identifies the pending login. It is valid for five minutes, and yields one token.
	RequestID Secret `json:"mfa_request_id"`
	// Constraints has an entry for each login enforcement that applies. All must be satisfied.
	Constraints map[string]MFAConstraint `json:"mfa_constraints"`
}

// MFAConstraint is satisfied by a code of any of its methods.
type MFAConstraint struct {
	Any []MFAMethod `json:"any"`
}

// MFAMethod is an MFA method that a login enforcement accepts.
type MFAMethod struct {
	ID string `json:"id"`
	// Name is empty if the method has none.
	Name         string `json:"name"`
	Type         string `json:"type"`
	UsesPasscode bool   `json:"uses_passcode"`
	// NotEnrolled is set if the user has no secret for the method, so that no code is valid.
	NotEnrolled bool `json:"not_enrolled"`
}

// ValidateMFA completes a login that failed with [ErrMFARequired]. Pass it to [Client.Login]. The
// keys of codes are IDs or names of MFA methods. After the reason MFA_DENIED, the same request ID
// can be used with other codes.
func ValidateMFA(requestID Secret, codes map[string]string) AuthMethod {
	return MountedAuth{login: func(ctx context.Context, c *Client, _ string) (loginResponse, error) {
		request := &tenurev1.ValidateMfaRequest{MfaRequestId: requestID.Expose(), Codes: codes}
		return tenurev1.NewAuthServiceClient(c).ValidateMfa(ctx, request)
	}}
}

// extractMFARequirement moves a requirement out of the metadata and the status. A service may log
// those or return them to its own callers, which would disclose the request ID.
func (e *Error) extractMFARequirement() {
	encoded, ok := e.Metadata[mfaRequirementKey]
	if !ok {
		return
	}

	delete(e.Metadata, mfaRequirementKey)
	e.status = nil

	var requirement MFARequirement
	if json.Unmarshal([]byte(encoded), &requirement) == nil {
		e.MFARequirement = &requirement
	}
}
