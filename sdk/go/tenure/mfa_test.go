package tenure

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"google.golang.org/grpc/status"
)

func testMFA(t *testing.T, root *Client) {
	must(root.Write(ctx, "sys/auth/staff", Data{"type": "userpass"}))
	must(root.Write(ctx, "auth/staff/users/ann", Data{"password": "canary"}))
	ann := Userpass("ann", "canary").WithMount("staff")
	entity := must(root.Login(ctx, ann)).EntityID

	method := must(root.Write(ctx, "identity/mfa/method/totp", Data{"issuer": "Example", "method_name": "phone"})).Data["method_id"]
	enrollment := must(root.Write(ctx, "identity/mfa/method/totp/admin-generate", Data{"method_id": method, "entity_id": entity}))
	must(root.Write(ctx, "identity/mfa/login-enforcement/staff", Data{"mfa_method_ids": method, "identity_entity_ids": entity}))

	var pending *Error
	err := errorOf(root.NewSession(ctx, ann))
	expectError(t, err, ErrMFARequired)
	expect(t, []bool{errors.As(err, &pending), errors.Is(err, ErrInvalidToken), IsTransient(err)}, "[true false false]")

	requirement := pending.MFARequirement
	expect(t, requirement.Constraints["staff"].Any, []MFAMethod{{ID: method.(string), Name: "phone", Type: "totp", UsesPasscode: true}})

	printed := fmt.Sprintf("%v %#v %+v %s %v", err, err, requirement, must(json.Marshal(pending)), status.Convert(err).Details())
	expect(t, strings.Contains(printed, requirement.RequestID.Expose()), false)

	validate := func(code string) (*TokenInfo, error) {
		return root.Login(ctx, ValidateMFA(requirement.RequestID, map[string]string{"phone": code}))
	}
	expectMessage(t, errorOf(validate("canary")), "MFA_DENIED")

	secret := must(url.Parse(enrollment.Data["url"].(string))).Query().Get("secret")
	code := must(exec.Command("oathtool", "--totp", "-b", secret).Output())
	token := must(validate(strings.TrimSpace(string(code)))).Token
	expect(t, must(root.WithToken(token).LookupSelf(ctx)).EntityID, entity)
}
