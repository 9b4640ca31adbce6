package tenure

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"regexp"
	"sort"
	"strings"
	"time"

	"tenure.example/sdk/go/tenurev1"
)

// AWSLogin holds the settings of an AWS IAM login.
type AWSLogin struct {
	// Role defaults to the name of the IAM user or role.
	Role string
	// Region is the auth method's sts_region, if it has one.
	Region string
	// ServerID is the auth method's iam_server_id_header_value, if it has one.
	ServerID string
	// Credentials is called at each login. The default reads AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY
	// and AWS_SESSION_TOKEN. For any other source, call a credentials provider of the AWS SDK.
	Credentials func(context.Context) (AWSCredential, error)
}

var awsRegion = regexp.MustCompile(`^[a-z0-9-]*$`)

// awsDomains maps the region prefixes of partitions outside amazonaws.com to their domains.
var awsDomains = map[string]string{
	"cn-": "amazonaws.com.cn", "eusc-": "amazonaws.eu", "eu-isoe-": "cloud.adc-e.uk",
	"us-iso-": "c2s.ic.gov", "us-isob-": "sc2s.sgov.gov", "us-isof-": "csp.hci.ic.gov",
}

// AWS logs in with a signed sts:GetCallerIdentity request. The secret key is never sent.
func AWS(login AWSLogin) MountedAuth {
	if login.Credentials == nil {
		login.Credentials = awsCredentialsFromEnv
	}
	return MountedAuth{login: func(ctx context.Context, c *Client, mount string) (loginResponse, error) {
		if !awsRegion.MatchString(login.Region) {
			return nil, fmt.Errorf("tenure: %q is not a valid AWS region", login.Region)
		}
		keys, err := login.Credentials(ctx)
		if err != nil {
			return nil, fmt.Errorf("tenure: failed to get AWS credentials: %w", err)
		}
		request := login.sign(keys, time.Now())
		request.Mount = mount
		return tenurev1.NewAuthServiceClient(c).LoginAws(ctx, request)
	}}
}

func awsCredentialsFromEnv(context.Context) (AWSCredential, error) {
	keys := AWSCredential{
		AccessKey:    os.Getenv("AWS_ACCESS_KEY_ID"),
		SecretKey:    NewSecret(os.Getenv("AWS_SECRET_ACCESS_KEY")),
		SessionToken: NewSecret(os.Getenv("AWS_SESSION_TOKEN")),
	}
	if keys.AccessKey == "" || keys.SecretKey.Expose() == "" {
		return keys, errors.New("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWSLogin.Credentials")
	}
	return keys, nil
}

// sign returns a request with a Signature Version 4.
func (l AWSLogin) sign(keys AWSCredential, now time.Time) *tenurev1.LoginAwsRequest {
	const body = "Action=GetCallerIdentity&Version=2011-06-15"
	region, host := "us-east-1", "sts.amazonaws.com"
	if l.Region != "" {
		region, host = l.Region, "sts."+l.Region+".amazonaws.com"
	}
	for prefix, domain := range awsDomains {
		if strings.HasPrefix(region, prefix) {
			host = "sts." + region + "." + domain
		}
	}
	timestamp := now.UTC().Format("20060102T150405Z")
	headers := map[string]string{
		"content-type":              "application/x-www-form-urlencoded; charset=utf-8",
		"host":                      host,
		"x-amz-date":                timestamp,
		"x-amz-security-token":      keys.SessionToken.Expose(),
		"x-vault-aws-iam-server-id": l.ServerID,
	}
	var names []string
	for name, value := range headers {
		if value == "" {
			delete(headers, name)
		} else {
			names = append(names, name)
		}
	}
	sort.Strings(names)
	canonical, signed := "POST\n/\n\n", strings.Join(names, ";")
	for _, name := range names {
		canonical += name + ":" + strings.Join(strings.Fields(headers[name]), " ") + "\n"
	}
	canonical += fmt.Sprintf("\n%s\n%x", signed, sha256.Sum256([]byte(body)))

	scope := timestamp[:8] + "/" + region + "/sts/aws4_request"
	toSign := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", timestamp, scope, sha256.Sum256([]byte(canonical)))
	signature := []byte("AWS4" + keys.SecretKey.Expose())
	for _, part := range append(strings.Split(scope, "/"), toSign) {
		mac := hmac.New(sha256.New, signature)
		mac.Write([]byte(part))
		signature = mac.Sum(nil)
	}
	headers["authorization"] = fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x",
		keys.AccessKey, scope, signed, signature)
	return &tenurev1.LoginAwsRequest{Role: l.Role, Url: "https://" + host + "/", Body: body, Headers: headers}
}
