package tenure

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
)

// IdentityToken is a signed JWT that proves a session's entity to another service.
type IdentityToken struct {
	Token Secret
	// ClientID is the token's audience.
	ClientID string
}

// MaintainIdentityToken issues an identity token of a role, and replaces it before it expires. Pass
// the handle to [IdentityTokenCredentials] to send it with gRPC calls.
func (s *Session) MaintainIdentityToken(ctx context.Context, role string) (*Handle[IdentityToken], error) {
	return maintain(ctx, s, func(ctx context.Context, c *Client) (IdentityToken, Lease, error) {
		response, err := c.Read(ctx, "identity/oidc/token/"+role, nil)
		if err != nil {
			return IdentityToken{}, Lease{}, err
		}
		var data struct {
			Token    string `json:"token"`
			ClientID string `json:"client_id"`
			TTL      uint32 `json:"ttl"`
		}
		if err := response.Data.Decode(&data); err != nil {
			return IdentityToken{}, Lease{}, err
		}
		if data.TTL < 2 {
			return IdentityToken{}, Lease{}, errors.New("tenure: the role's ttl must be at least 2 seconds")
		}
		// The expiry time is rounded down to a whole second.
		return IdentityToken{NewSecret(data.Token), data.ClientID}, Lease{TTL: time.Duration(data.TTL-1) * time.Second}, nil
	})
}

// IdentityTokenCredentials returns credentials for grpc.WithPerRPCCredentials that send the handle's
// token as "authorization: Bearer". They require TLS. Without a valid token, a call waits for the
// replacement as [Handle.Wait] does, and then fails with Unavailable without being sent.
func IdentityTokenCredentials(tokens *Handle[IdentityToken]) credentials.PerRPCCredentials {
	return bearerCredentials{tokens}
}

type bearerCredentials struct{ tokens *Handle[IdentityToken] }

func (bearerCredentials) RequireTransportSecurity() bool { return true }

func (c bearerCredentials) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	current, err := c.tokens.Wait(ctx)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return map[string]string{"authorization": "Bearer " + current.Token.Expose()}, nil
}
