package tenure

import (
	"context"
	"errors"
	"strings"

	"tenure.example/sdk/go/tenurev1"
)

// serviceAccountToken is the file in which Kubernetes mounts a pod's token.
const serviceAccountToken = "/var/run/secrets/kubernetes.io/serviceaccount/token"

// AuthMethod is a way to log in.
type AuthMethod interface {
	// Login logs in with a client that has no token. It must return when ctx ends.
	Login(ctx context.Context, client *Client) (*TokenInfo, error)
}

// AuthFunc is a custom [AuthMethod], for example for credentials that change.
type AuthFunc func(ctx context.Context, client *Client) (*TokenInfo, error)

// Login calls f.
func (f AuthFunc) Login(ctx context.Context, client *Client) (*TokenInfo, error) {
	return f(ctx, client)
}

// Login logs in once. Pass the token to [Client.WithToken], or use [Client.NewSession] instead.
func (c *Client) Login(ctx context.Context, method AuthMethod) (*TokenInfo, error) {
	return method.Login(ctx, c.WithToken(Secret{}))
}

// MountedAuth is an [AuthMethod] of the server, at its default path.
type MountedAuth struct {
	mount string
	login func(ctx context.Context, c *Client, mount string) (loginResponse, error)
}

type loginResponse interface {
	GetAuth() *tenurev1.Auth
	GetWarnings() []string
}

// WithMount returns the method at another path below auth/.
func (m MountedAuth) WithMount(mount string) MountedAuth {
	m.mount = mount
	return m
}

// Login implements [AuthMethod].
func (m MountedAuth) Login(ctx context.Context, client *Client) (*TokenInfo, error) {
	if m.login == nil {
		return nil, errors.New("tenure: the auth method is empty; create it with a function such as AppRole")
	}
	response, err := m.login(ctx, client, m.mount)
	if err != nil {
		return nil, err
	}
	info := TokenInfoFromAuth(response.GetAuth())
	if len(info.Warnings) == 0 {
		info.Warnings = response.GetWarnings()
	}
	return info, nil
}

// fromFile returns the method that create returns for the content of a file at each login.
func fromFile(description, path string, create func(string) MountedAuth) MountedAuth {
	return MountedAuth{login: func(ctx context.Context, c *Client, mount string) (loginResponse, error) {
		text, err := readCredential(description, path)
		if err != nil {
			return nil, err
		}
		return create(text).login(ctx, c, mount)
	}}
}

// readCredential rejects an empty file, which may be half written and would count as a failed login.
func readCredential(description, path string) (string, error) {
	text, err := readFile(description, path)
	if err == nil && len(text) == 0 {
		err = errors.New("tenure: failed to read " + description + ": " + path + " is empty")
	}
	return string(text), err
}

// AppRole logs in with an AppRole. Every login spends one use of the secret ID.
func AppRole(roleID, secretID string) MountedAuth {
	return MountedAuth{login: func(ctx context.Context, c *Client, mount string) (loginResponse, error) {
		request := &tenurev1.LoginAppRoleRequest{Mount: mount, RoleId: roleID, SecretId: secretID}
		return tenurev1.NewAuthServiceClient(c).LoginAppRole(ctx, request)
	}}
}

// AppRoleFile logs in with the secret ID that a file has at each login.
func AppRoleFile(roleID, secretIDFile string) MountedAuth {
	return fromFile("the secret ID", secretIDFile, func(id string) MountedAuth { return AppRole(roleID, id) })
}

// Userpass logs in with a username and password.
func Userpass(username, password string) MountedAuth {
	return MountedAuth{login: func(ctx context.Context, c *Client, mount string) (loginResponse, error) {
		request := &tenurev1.LoginUserpassRequest{Mount: mount, Username: username, Password: password}
		return tenurev1.NewAuthServiceClient(c).LoginUserpass(ctx, request)
	}}
}

// LDAP logs in with a username and password in an LDAP directory. A session never resends a rejected
// password, because that would lock the directory account.
func LDAP(username, password string) MountedAuth {
	// Both auth methods have the same login endpoint.
	userpass := Userpass(username, password)
	return MountedAuth{login: func(ctx context.Context, c *Client, mount string) (loginResponse, error) {
		if mount == "" {
			mount = "ldap"
		}
		return userpass.login(ctx, c, mount)
	}}
}

// Kubernetes logs in with the pod's service account token, which is read at each login.
func Kubernetes(role string) MountedAuth { return KubernetesFile(role, serviceAccountToken) }

// KubernetesFile logs in with the service account token that a file has at each login.
func KubernetesFile(role, tokenFile string) MountedAuth {
	return fromFile("the service account token", tokenFile, func(jwt string) MountedAuth {
		return MountedAuth{login: func(ctx context.Context, c *Client, mount string) (loginResponse, error) {
			request := &tenurev1.LoginKubernetesRequest{Mount: mount, Role: role, Jwt: jwt}
			return tenurev1.NewAuthServiceClient(c).LoginKubernetes(ctx, request)
		}}
	})
}

// JWT logs in with a JSON Web Token. An empty role selects the auth method's default role.
func JWT(role, jwt string) MountedAuth {
	return MountedAuth{login: func(ctx context.Context, c *Client, mount string) (loginResponse, error) {
		request := &tenurev1.LoginJwtRequest{Mount: mount, Role: role, Jwt: strings.TrimSpace(jwt)}
		return tenurev1.NewAuthServiceClient(c).LoginJwt(ctx, request)
	}}
}

// JWTFile logs in with the JSON Web Token that a file has at each login.
func JWTFile(role, tokenFile string) MountedAuth {
	return fromFile("the JWT", tokenFile, func(jwt string) MountedAuth { return JWT(role, jwt) })
}

// GitHub logs in with a personal access token.
func GitHub(token string) MountedAuth {
	return MountedAuth{login: func(ctx context.Context, c *Client, mount string) (loginResponse, error) {
		return tenurev1.NewAuthServiceClient(c).LoginGithub(ctx, &tenurev1.LoginGithubRequest{Mount: mount, Token: token})
	}}
}

// Cert logs in with the client's TLS certificate. Each login reconnects, to present the current
// certificate. An empty role selects the first role that accepts it.
func Cert(role string) MountedAuth {
	return MountedAuth{login: func(ctx context.Context, c *Client, mount string) (loginResponse, error) {
		config, err := c.transport.tlsConfig()
		if err != nil {
			return nil, err
		}
		if config.GetClientCertificate == nil && len(config.Certificates) == 0 {
			return nil, errors.New("tenure: a cert login needs a client certificate; use WithClientCertificate")
		}
		c.transport.reconnect()
		return tenurev1.NewAuthServiceClient(c).LoginCert(ctx, &tenurev1.LoginCertRequest{Mount: mount, Name: role})
	}}
}

// Token uses an existing token. A session renews it, but cannot replace it.
func Token(token string) AuthMethod {
	return AuthFunc(func(ctx context.Context, c *Client) (*TokenInfo, error) {
		return c.WithToken(NewSecret(token)).LookupSelf(ctx)
	})
}

// TokenFile uses the token that a file, such as an agent's sink, has at each login.
func TokenFile(path string) AuthMethod {
	return AuthFunc(func(ctx context.Context, c *Client) (*TokenInfo, error) {
		token, err := readCredential("the token", path)
		if err != nil {
			return nil, err
		}
		return Token(token).Login(ctx, c)
	})
}
