package tenure

import (
	"context"
	"time"

	"tenure.example/sdk/go/tenurev1"
)

// DatabaseCredential is a database user. That of a static role has no lease.
type DatabaseCredential struct {
	Username string
	Password Secret
	Lease    Lease
}

// AWSCredential is a set of AWS credentials. Those of an IAM user have no session token.
type AWSCredential struct {
	AccessKey    string
	SecretKey    Secret
	SessionToken Secret
	ARN          string
	Lease        Lease
}

// AWSRequest selects the AWS credentials to create. Only Role is required.
type AWSRequest struct {
	// Mount defaults to "aws".
	Mount           string
	Role            string
	TTL             time.Duration
	RoleARN         string
	RoleSessionName string
	// STS uses the path <mount>/sts/<role>.
	STS bool
}

// IssueDatabaseCredential creates a database user with a lease. An empty mount selects "database".
func (c *Client) IssueDatabaseCredential(ctx context.Context, mount, role string) (DatabaseCredential, error) {
	request := &tenurev1.IssueDatabaseCredentialRequest{Mount: mount, Role: role}
	user, err := tenurev1.NewCredentialServiceClient(c).IssueDatabaseCredential(ctx, request)
	return DatabaseCredential{user.GetUsername(), NewSecret(user.GetPassword()), toLease(user.GetLease())}, err
}

// GetStaticCredential returns the current user and password of a static database role. A rotation
// can change both.
func (c *Client) GetStaticCredential(ctx context.Context, mount, role string) (DatabaseCredential, error) {
	request := &tenurev1.GetStaticCredentialRequest{Mount: mount, Role: role}
	response, err := tenurev1.NewCredentialServiceClient(c).GetStaticCredential(ctx, request)
	user := response.GetCredential()
	return DatabaseCredential{Username: user.GetUsername(), Password: NewSecret(user.GetPassword())}, err
}

// IssueAWSCredential creates AWS credentials with a lease.
func (c *Client) IssueAWSCredential(ctx context.Context, r AWSRequest) (AWSCredential, error) {
	keys, err := tenurev1.NewCredentialServiceClient(c).IssueAwsCredential(ctx, &tenurev1.IssueAwsCredentialRequest{
		Mount: r.Mount, Role: r.Role, Ttl: optionalDuration(r.TTL),
		RoleArn: r.RoleARN, RoleSessionName: r.RoleSessionName, Sts: r.STS,
	})
	return AWSCredential{
		AccessKey:    keys.GetAccessKey(),
		SecretKey:    NewSecret(keys.GetSecretKey()),
		SessionToken: NewSecret(keys.GetSessionToken()),
		ARN:          keys.GetArn(),
		Lease:        toLease(keys.GetLease()),
	}, err
}
