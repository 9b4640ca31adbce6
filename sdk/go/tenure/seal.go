package tenure

// The seal belongs to one node, so these calls use only the client's first address.

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strings"

	"tenure.example/sdk/go/tenurev1"
)

// InitKeys holds the keys of a new cluster, which the server returns only once.
type InitKeys struct {
	// Shares are the unseal key shares, in hex.
	Shares []Secret
	// RecoveryShares replace Shares with auto-unseal.
	RecoveryShares []Secret
	RootToken      Secret
}

// SealStatus returns the status of the node at the first address. It needs no token.
func (c *Client) SealStatus(ctx context.Context) (*tenurev1.SealStatus, error) {
	response, err := c.anonymousSealStub().GetSealStatus(ctx, &tenurev1.GetSealStatusRequest{}, firstNodeOnly{})
	return response.GetStatus(), err
}

// Init initializes a new cluster on the node at the first address. Save the keys with
// [Secret.Expose], because they cannot be retrieved again.
func (c *Client) Init(ctx context.Context, shares, threshold uint32) (InitKeys, error) {
	return c.InitWith(ctx, &tenurev1.InitRequest{SecretShares: shares, SecretThreshold: threshold})
}

// InitWith is like [Client.Init], with all options, such as recovery shares for auto-unseal.
func (c *Client) InitWith(ctx context.Context, request *tenurev1.InitRequest) (InitKeys, error) {
	response, err := c.anonymousSealStub().Init(ctx, request)
	if err != nil {
		return InitKeys{}, err
	}
	return InitKeys{encodeShares(response.Shares), encodeShares(response.RecoveryShares), NewSecret(response.RootToken)}, nil
}

// Unseal submits one key share, in hex or base64, to the node at the first address.
func (c *Client) Unseal(ctx context.Context, share Secret) (*tenurev1.SealStatus, error) {
	text := strings.TrimSpace(share.Expose())
	decoded, err := hex.DecodeString(text)
	if err != nil {
		decoded, err = base64.StdEncoding.DecodeString(text)
	}
	if err != nil {
		return nil, errors.New("tenure: the key share is not valid hex or base64")
	}

	response, err := c.anonymousSealStub().Unseal(ctx, &tenurev1.UnsealRequest{Share: decoded})
	return response.GetStatus(), err
}

// Seal seals the node at the first address. It fails with the reason SEALED if that node is already sealed.
func (c *Client) Seal(ctx context.Context) error {
	_, err := tenurev1.NewSealServiceClient(c).Seal(ctx, &tenurev1.SealRequest{})
	return err
}

// anonymousSealStub does not wait for a session's login, which a sealed cluster cannot serve.
func (c *Client) anonymousSealStub() tenurev1.SealServiceClient {
	return tenurev1.NewSealServiceClient(c.WithToken(Secret{}))
}

func encodeShares(shares [][]byte) (encoded []Secret) {
	for _, share := range shares {
		encoded = append(encoded, NewSecret(hex.EncodeToString(share)))
	}
	return encoded
}
