package tenure

import (
	"context"
	"time"

	"tenure.example/sdk/go/tenurev1"
)

// TokenInfo is a token and its details.
type TokenInfo struct {
	Token    Secret
	Accessor string
	Policies []string
	// IdentityPolicies are the further policies that the token gets from its entity.
	IdentityPolicies []string
	EntityID         string
	Metadata         map[string]string
	// TTL is the remaining time, unless NeverExpires is set.
	TTL          time.Duration
	NeverExpires bool
	Renewable    bool
	Orphan       bool
	Type         tenurev1.TokenType
	// NumUses is the number of uses left, if UseLimited is set.
	NumUses    uint32
	UseLimited bool
	Warnings   []string
}

// TokenInfoFromAuth converts the result of a login, for a custom [AuthMethod].
func TokenInfoFromAuth(auth *tenurev1.Auth) *TokenInfo {
	return &TokenInfo{
		Token:            NewSecret(auth.GetClientToken()),
		Accessor:         auth.GetAccessor(),
		Policies:         auth.GetPolicies(),
		IdentityPolicies: auth.GetIdentityPolicies(),
		EntityID:         auth.GetEntityId(),
		Metadata:         auth.GetMeta(),
		TTL:              auth.GetLeaseDuration().AsDuration(),
		NeverExpires:     auth.GetLeaseDuration() == nil,
		Renewable:        auth.GetRenewable(),
		Orphan:           auth.GetOrphan(),
		Type:             auth.GetType(),
		NumUses:          auth.GetNumUses(),
		UseLimited:       auth != nil && auth.NumUses != nil,
		Warnings:         auth.GetWarnings(),
	}
}

// LookupSelf returns the details of the client's token.
func (c *Client) LookupSelf(ctx context.Context) (*TokenInfo, error) {
	response, err := tenurev1.NewTokenServiceClient(c).LookupSelf(ctx, &tenurev1.LookupSelfRequest{})
	if err != nil {
		return nil, err
	}
	token := response.GetToken()
	if token == nil {
		token = &tenurev1.TokenInfo{}
	}
	return TokenInfoFromAuth(&tenurev1.Auth{
		ClientToken: token.Id, Accessor: token.Accessor, Policies: token.Policies,
		IdentityPolicies: token.IdentityPolicies, EntityId: token.EntityId, Meta: token.Meta,
		LeaseDuration: token.Ttl, Renewable: token.Renewable, Orphan: token.Orphan,
		Type: token.Type, NumUses: token.NumUses,
	}), nil
}

// RenewSelf renews the client's token for increment, or if that is zero, for its original TTL. The
// server may grant less.
func (c *Client) RenewSelf(ctx context.Context, increment time.Duration) (*TokenInfo, error) {
	request := &tenurev1.RenewSelfRequest{Increment: optionalDuration(increment)}
	response, err := tenurev1.NewTokenServiceClient(c).RenewSelf(ctx, request)
	if err != nil {
		return nil, err
	}
	return TokenInfoFromAuth(response.Auth), nil
}

// RevokeSelf revokes the client's token, with its descendants and leases.
func (c *Client) RevokeSelf(ctx context.Context) error {
	_, err := tenurev1.NewTokenServiceClient(c).RevokeSelf(ctx, &tenurev1.RevokeSelfRequest{})
	return err
}
