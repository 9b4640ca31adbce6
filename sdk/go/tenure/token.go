package tenure

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"tenure.example/sdk/go/tenurev1"
)

// TokenInfo is a token and its details.
type TokenInfo struct {
	Token    Secret
	Accessor string
	Policies []string
	// IdentityPolicies are the further policies that the token gets from its entity.
	IdentityPolicies []string
	// Confined is set if the policies of the token's entity restrict it, but grant it nothing. Only
	// lookups set it.
	Confined bool
	EntityID string
	Metadata map[string]string
	// TTL is the remaining time, unless NeverExpires is set.
	TTL          time.Duration
	NeverExpires bool
	// AncestorExpireTime is when an ancestor expires, by the server's clock, if that is before the token
	// does. The token is then revoked, unless the ancestor is renewed. Only lookups set it.
	AncestorExpireTime time.Time
	Renewable          bool
	Orphan             bool
	Type               tenurev1.TokenType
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

// TokenRequest is the request of [Client.CreateToken]. A zero field selects the server's default. See
// [tenurev1.CreateTokenRequest] for the fields and the permissions that they need.
type TokenRequest struct {
	// Policies are the parent's if this is nil. Any other empty slice is an error.
	Policies        []string
	NoDefaultPolicy bool
	TTL             time.Duration
	ExplicitMaxTTL  time.Duration
	Period          time.Duration
	NotRenewable    bool
	NumUses         uint32
	Type            tenurev1.TokenType
	Orphan          bool
	Role            string
	EntityAlias     string
	DisplayName     string
	Metadata        map[string]string
	BoundCIDRs      []string
}

// CreateToken creates a token, by default as a child of the client's token.
func (c *Client) CreateToken(ctx context.Context, r TokenRequest) (*TokenInfo, error) {
	// The server would take an empty list to mean all of the parent's policies.
	if r.Policies != nil && len(r.Policies) == 0 {
		return nil, errors.New(`tenure: Policies is empty; leave it nil to inherit the parent's, or pass "default"`)
	}

	request := &tenurev1.CreateTokenRequest{
		Policies: r.Policies, NoDefaultPolicy: r.NoDefaultPolicy,
		Ttl: optionalDuration(r.TTL), ExplicitMaxTtl: optionalDuration(r.ExplicitMaxTTL), Period: optionalDuration(r.Period),
		Type: r.Type, Orphan: r.Orphan, Role: r.Role, EntityAlias: r.EntityAlias,
		DisplayName: r.DisplayName, Meta: r.Metadata, BoundCidrs: r.BoundCIDRs,
	}
	if r.NotRenewable {
		request.Renewable = proto.Bool(false)
	}
	if r.NumUses > 0 {
		request.NumUses = &r.NumUses
	}

	return fromAuthResponse(c.tokens().CreateToken(ctx, request))
}

// LookupToken returns a token's details.
func (c *Client) LookupToken(ctx context.Context, token Secret) (*TokenInfo, error) {
	return fromLookupResponse(c.tokens().LookupToken(ctx, &tenurev1.LookupTokenRequest{Token: token.Expose()}))
}

// LookupSelf returns the details of the client's token.
func (c *Client) LookupSelf(ctx context.Context) (*TokenInfo, error) {
	return fromLookupResponse(c.tokens().LookupSelf(ctx, &tenurev1.LookupSelfRequest{}))
}

// LookupAccessor returns a token's details, without the token itself.
func (c *Client) LookupAccessor(ctx context.Context, accessor string) (*TokenInfo, error) {
	return fromLookupResponse(c.tokens().LookupAccessor(ctx, &tenurev1.LookupAccessorRequest{Accessor: accessor}))
}

// RenewToken renews a token for increment. Zero repeats the last increment, or if there was none,
// selects the original TTL. The server may grant less.
func (c *Client) RenewToken(ctx context.Context, token Secret, increment time.Duration) (*TokenInfo, error) {
	request := &tenurev1.RenewTokenRequest{Token: token.Expose(), Increment: optionalDuration(increment)}
	return fromAuthResponse(c.tokens().RenewToken(ctx, request))
}

// RenewSelf is like [Client.RenewToken], for the client's token.
func (c *Client) RenewSelf(ctx context.Context, increment time.Duration) (*TokenInfo, error) {
	return fromAuthResponse(c.tokens().RenewSelf(ctx, &tenurev1.RenewSelfRequest{Increment: optionalDuration(increment)}))
}

// RenewAccessor is like [Client.RenewToken]. Its result does not include the token itself.
func (c *Client) RenewAccessor(ctx context.Context, accessor string, increment time.Duration) (*TokenInfo, error) {
	request := &tenurev1.RenewAccessorRequest{Accessor: accessor, Increment: optionalDuration(increment)}
	return fromAuthResponse(c.tokens().RenewAccessor(ctx, request))
}

// RevokeToken revokes a token, with its descendants and leases. It succeeds with a warning if the
// token does not exist, unless an earlier attempt of this call may have revoked it. It also warns if no
// root token is left.
func (c *Client) RevokeToken(ctx context.Context, token Secret) (warnings []string, err error) {
	response, err := c.tokens().RevokeToken(ctx, &tenurev1.RevokeTokenRequest{Token: token.Expose()})
	return response.GetWarnings(), err
}

// RevokeSelf revokes the client's token, with its descendants and leases. It fails with
// [ErrInvalidToken] if the token was already invalid. A session never resends it with its next token.
func (c *Client) RevokeSelf(ctx context.Context) error {
	_, err := c.tokens().RevokeSelf(ctx, &tenurev1.RevokeSelfRequest{})
	return err
}

// RevokeAccessor is like [Client.RevokeToken].
func (c *Client) RevokeAccessor(ctx context.Context, accessor string) (warnings []string, err error) {
	response, err := c.tokens().RevokeAccessor(ctx, &tenurev1.RevokeAccessorRequest{Accessor: accessor})
	return response.GetWarnings(), err
}

func (c *Client) tokens() tenurev1.TokenServiceClient { return tenurev1.NewTokenServiceClient(c) }

func fromAuthResponse(response interface{ GetAuth() *tenurev1.Auth }, err error) (*TokenInfo, error) {
	if err != nil {
		return nil, err
	}
	return TokenInfoFromAuth(response.GetAuth()), nil
}

func fromLookupResponse(response interface{ GetToken() *tenurev1.TokenInfo }, err error) (*TokenInfo, error) {
	if err != nil {
		return nil, err
	}

	token := response.GetToken()
	if token == nil {
		token = &tenurev1.TokenInfo{}
	}

	info := TokenInfoFromAuth(&tenurev1.Auth{
		ClientToken: token.Id, Accessor: token.Accessor, Policies: token.Policies,
		IdentityPolicies: token.IdentityPolicies, EntityId: token.EntityId, Meta: token.Meta,
		LeaseDuration: token.Ttl, Renewable: token.Renewable, Orphan: token.Orphan,
		Type: token.Type, NumUses: token.NumUses,
	})
	info.AncestorExpireTime = optionalTime(token.AncestorExpireTime)
	info.Confined = token.Confined
	return info, nil
}
