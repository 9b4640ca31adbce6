//! The ways in which a session logs in.

use std::{
    error::Error as StdError,
    fmt,
    path::{Path, PathBuf},
    pin::Pin,
    sync::Arc,
};

use tenure_proto::v1;

use crate::{auth::Login, call::Client, error::Error, secret::Secret};

/// The file in which Kubernetes mounts a pod's service account token.
const SERVICE_ACCOUNT_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

type BoxError = Box<dyn StdError + Send + Sync>;
type LoginFuture = Pin<Box<dyn Future<Output = Result<Login, BoxError>> + Send>>;

/// How a [`Session`](crate::Session) obtains its tokens.
#[derive(Clone)]
pub struct AuthMethod {
    /// The auth method's path below `auth/`, or empty for its default.
    mount: String,
    credentials: Credentials,
}

#[derive(Clone)]
enum Credentials {
    AppRole {
        role_id: String,
        secret_id: Secret,
    },
    AppRoleFile {
        role_id: String,
        secret_id_file: PathBuf,
    },
    Userpass {
        username: String,
        password: Secret,
    },
    Ldap {
        username: String,
        password: Secret,
    },
    Kubernetes {
        role: String,
        token_file: PathBuf,
    },
    Jwt {
        role: String,
        jwt: Secret,
    },
    JwtFile {
        role: String,
        token_file: PathBuf,
    },
    Cert {
        role: String,
        files: Option<(PathBuf, PathBuf)>,
    },
    Token(Secret),
    Custom(Arc<dyn Fn(Client) -> LoginFuture + Send + Sync>),
}

impl AuthMethod {
    /// Logs in with an AppRole. Every login spends one use of the secret ID.
    pub fn approle(role_id: impl Into<String>, secret_id: Secret) -> Self {
        let role_id = role_id.into();
        Self::new(Credentials::AppRole { role_id, secret_id })
    }

    /// Logs in with an AppRole whose secret ID is in a file, which is read at every login. After a
    /// rejection, the session recovers when the file has another secret ID.
    pub fn approle_with_secret_id_file(
        role_id: impl Into<String>,
        file: impl Into<PathBuf>,
    ) -> Self {
        let role_id = role_id.into();
        let secret_id_file = file.into();
        Self::new(Credentials::AppRoleFile {
            role_id,
            secret_id_file,
        })
    }

    /// Logs in with a username and password.
    pub fn userpass(username: impl Into<String>, password: Secret) -> Self {
        let username = username.into();
        Self::new(Credentials::Userpass { username, password })
    }

    /// Logs in with a username and password in an LDAP directory. A rejected password is never sent
    /// again, because that would lock the directory account.
    pub fn ldap(username: impl Into<String>, password: Secret) -> Self {
        let username = username.into();
        Self::new(Credentials::Ldap { username, password })
    }

    /// Logs in with the pod's Kubernetes service account token.
    pub fn kubernetes(role: impl Into<String>) -> Self {
        Self::kubernetes_with_token_file(role, SERVICE_ACCOUNT_TOKEN)
    }

    /// Logs in with the Kubernetes service account token in a file, which is read at every login.
    pub fn kubernetes_with_token_file(role: impl Into<String>, file: impl Into<PathBuf>) -> Self {
        let role = role.into();
        let token_file = file.into();
        Self::new(Credentials::Kubernetes { role, token_file })
    }

    /// Logs in with a JSON Web Token. An empty `role` selects the auth method's default role. Once
    /// the JWT has expired, the session cannot log in again.
    pub fn jwt(role: impl Into<String>, jwt: Secret) -> Self {
        let role = role.into();
        Self::new(Credentials::Jwt { role, jwt })
    }

    /// Logs in with the JSON Web Token in a file, which is read at every login.
    pub fn jwt_with_token_file(role: impl Into<String>, file: impl Into<PathBuf>) -> Self {
        let role = role.into();
        let token_file = file.into();
        Self::new(Credentials::JwtFile { role, token_file })
    }

    /// Logs in with the client's own [TLS certificate](crate::Builder::client_certificate). An
    /// empty `role` selects the first role that accepts it.
    pub fn cert(role: impl Into<String>) -> Self {
        let role = role.into();
        Self::new(Credentials::Cert { role, files: None })
    }

    /// Logs in with the TLS certificate and key in these PEM files, which are read at every login.
    /// Each token keeps the certificate that it was issued for, because its renewals need it.
    pub fn cert_with_files(
        role: impl Into<String>,
        certificate_file: impl Into<PathBuf>,
        key_file: impl Into<PathBuf>,
    ) -> Self {
        let role = role.into();
        let files = Some((certificate_file.into(), key_file.into()));
        Self::new(Credentials::Cert { role, files })
    }

    /// Uses an existing token. The session renews it, but cannot replace it.
    pub fn token(token: Secret) -> Self {
        Self::new(Credentials::Token(token))
    }

    /// Calls `login` for every login, with a client that has no token. Use it for other auth
    /// methods, and for credentials that change.
    pub fn custom<F>(login: impl Fn(Client) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Login, Box<dyn StdError + Send + Sync>>> + Send + 'static,
    {
        let login = move |client| -> LoginFuture { Box::pin(login(client)) };
        Self::new(Credentials::Custom(Arc::new(login)))
    }

    /// Sets the auth method's path below `auth/`, if it is not the default. [`AuthMethod::token`]
    /// and [`AuthMethod::custom`] have no mount, and fail to log in if one is set.
    #[must_use]
    pub fn mount(mut self, mount: impl Into<String>) -> Self {
        self.mount = mount.into();
        self
    }

    fn new(credentials: Credentials) -> Self {
        let mount = String::new();
        Self { mount, credentials }
    }

    /// Returns whether another login yields another token.
    pub(super) fn issues_tokens(&self) -> bool {
        !matches!(self.credentials, Credentials::Token(_))
    }

    pub(super) async fn log_in(&self, client: &Client) -> Result<Login, Error> {
        let mount = self.mount.clone();
        match &self.credentials {
            Credentials::AppRole { role_id, secret_id } => {
                let request = v1::LoginAppRoleRequest {
                    mount,
                    role_id: role_id.clone(),
                    secret_id: secret_id.expose().to_owned(),
                };
                client.login_approle(request).await
            }
            Credentials::AppRoleFile {
                role_id,
                secret_id_file,
            } => {
                let secret_id = read_file("the secret ID", secret_id_file).await?;
                let request = v1::LoginAppRoleRequest {
                    mount,
                    role_id: role_id.clone(),
                    secret_id: trim(&secret_id),
                };

                // An empty secret ID would count as a failed login.
                if request.secret_id.is_empty() {
                    let file = secret_id_file.display();
                    return Err(Error::config(format!("the secret ID file {file} is empty")));
                }
                client.login_approle(request).await
            }
            Credentials::Userpass { username, password } => {
                let request = v1::LoginUserpassRequest {
                    mount,
                    username: username.clone(),
                    password: password.expose().to_owned(),
                };
                client.login_userpass(request).await
            }
            Credentials::Ldap { username, password } => {
                client.login_ldap(&mount, username, password).await
            }
            Credentials::Kubernetes { role, token_file } => {
                let jwt = read_file("the service account token", token_file).await?;
                let request = v1::LoginKubernetesRequest {
                    mount,
                    role: role.clone(),
                    jwt: trim(&jwt),
                };
                client.login_kubernetes(request).await
            }
            Credentials::Jwt { role, jwt } => client.login_jwt(jwt_request(mount, role, jwt)).await,
            Credentials::JwtFile { role, token_file } => {
                let jwt = read_file("the JWT", token_file).await?;
                client.login_jwt(jwt_request(mount, role, &jwt)).await
            }
            Credentials::Cert { role, files } => {
                let client = match files {
                    Some((certificate, key)) => {
                        let certificate = read_file("the client certificate", certificate).await?;
                        let key = read_file("the client key", key).await?;
                        let builder = client.to_builder();
                        builder
                            .client_certificate(certificate.expose(), key)
                            .build()?
                    }
                    None => client.clone(),
                };

                let name = role.clone();
                client
                    .login_cert(v1::LoginCertRequest { mount, name })
                    .await
            }
            _ if !mount.is_empty() => Err(Error::config(
                "a mount cannot be set for a token or a custom login",
            )),
            Credentials::Token(token) => adopt_token(client, token).await,
            Credentials::Custom(login) => login(client.clone()).await.map_err(custom_login_error),
        }
    }
}

/// Looks up an existing token, and returns it as a login in the namespace that issued it.
async fn adopt_token(client: &Client, token: &Secret) -> Result<Login, Error> {
    let mut client = client.with_token(token.clone())?;
    let info = client.lookup_self().await?;

    // Any other namespace is unusable, unless an agent or a proxy selects it for this client.
    if client.namespace().starts_with(&info.namespace_path) {
        client = client.with_namespace(&info.namespace_path)?;
    }

    let auth = v1::Auth {
        accessor: info.accessor,
        lease_duration: info.ttl,
        renewable: info.renewable,
        num_uses: info.num_uses,
        ..v1::Auth::default()
    };
    Ok(Login { client, auth })
}

/// Returns a client error unchanged, and reports any other error as a configuration error.
fn custom_login_error(error: BoxError) -> Error {
    match error.downcast::<Error>() {
        Ok(error) => *error,
        Err(error) => Error::config(format!("the custom login failed: {error}")),
    }
}

fn jwt_request(mount: String, role: &str, jwt: &Secret) -> v1::LoginJwtRequest {
    v1::LoginJwtRequest {
        mount,
        role: role.to_owned(),
        jwt: trim(jwt),
    }
}

/// Removes surrounding whitespace and a byte order mark.
fn trim(secret: &Secret) -> String {
    let text = secret.expose().trim_start_matches('\u{feff}');
    text.trim().to_owned()
}

async fn read_file(description: &str, file: &Path) -> Result<Secret, Error> {
    let text = tokio::fs::read_to_string(file).await.map_err(|error| {
        let file = file.display();
        Error::config(format!("failed to read {description} {file}: {error}"))
    });
    text.map(Secret::new)
}

impl fmt::Debug for AuthMethod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthMethod")
            .field("mount", &self.mount)
            .finish_non_exhaustive()
    }
}
