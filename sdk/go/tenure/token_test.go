package tenure

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"tenure.example/sdk/go/tenurev1"
)

func TestAnEmptyPolicyListIsRejected(t *testing.T) {
	client := newClient(t, newFake(t).address)

	_, err := client.CreateToken(ctx, TokenRequest{Policies: []string{}})

	expectMessage(t, err, "Policies is empty")
}

func TestALookupReportsAnAncestorsExpiry(t *testing.T) {
	limited := &tenurev1.TokenInfo{Accessor: "a", AncestorExpireTime: timestamppb.New(time.Unix(7, 0))}
	f := newFake(t).on("TokenService/LookupSelf",
		script{&tenurev1.LookupSelfResponse{Token: limited}},
		script{&tenurev1.LookupSelfResponse{Token: &tenurev1.TokenInfo{Accessor: "a"}}})
	client := newClient(t, f.address)

	expect(t, must(client.LookupSelf(ctx)).AncestorExpireTime.Unix(), 7)
	expect(t, must(client.LookupSelf(ctx)).AncestorExpireTime.IsZero(), true)
}

func testTokens(t *testing.T, root *Client) {
	request := TokenRequest{Policies: []string{"app"}, TTL: time.Hour, Metadata: map[string]string{"team": "orders"}}
	token := must(root.CreateToken(ctx, request))
	expect(t, token.TTL, time.Hour)
	expect(t, must(root.LookupToken(ctx, token.Token)).Policies, "[app default]")
	expect(t, must(root.LookupAccessor(ctx, token.Accessor)).Metadata, request.Metadata)

	expect(t, must(root.RenewToken(ctx, token.Token, 2*time.Hour)).TTL, 2*time.Hour)
	expect(t, must(root.RenewAccessor(ctx, token.Accessor, 3*time.Hour)).TTL, 3*time.Hour)

	must(root.RevokeToken(ctx, token.Token))
	expectError(t, errorOf(root.WithToken(token.Token).LookupSelf(ctx)), ErrInvalidToken)

	token = must(root.CreateToken(ctx, TokenRequest{TTL: time.Hour, ExplicitMaxTTL: time.Minute, NumUses: 2, NotRenewable: true, Orphan: true}))
	expect(t, token.TTL, time.Minute)
	expect(t, len(token.Warnings) > 0, true)
	expect(t, token.NumUses, 2)
	expect(t, token.Renewable, false)
	expect(t, token.Orphan, true)

	expect(t, len(must(root.RevokeAccessor(ctx, token.Accessor))), 0)
	expect(t, len(must(root.RevokeAccessor(ctx, token.Accessor))), 1)
}
