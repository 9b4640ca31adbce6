//! The auto-auth methods. Each parses its own settings and produces login credentials. It makes
//! requests only to obtain those credentials; the auto-auth handler does the login.

mod approle;
mod aws;
mod cert;
mod common;
mod files;
mod jwt;
mod kubernetes;
mod ldap;
mod rotating_file;
mod secret_file;
mod token_file;

use tenure_client::{Client, Secret};
use tenure_edge::config::keys::KeyTable;
use tenure_edge::config::{ConfigError, Section};

use self::approle::Approle;
use self::aws::Aws;
use self::cert::Cert;
pub(crate) use self::common::LoginCredentials;
pub(crate) use self::files::VARIABLE_SCHEME;
pub(super) use self::files::read as read_secret;
use self::jwt::Jwt;
use self::kubernetes::Kubernetes;
use self::ldap::Ldap;
use self::secret_file::{Github, Userpass};
use self::token_file::TokenFile;

/// The configuration tables of all methods.
pub const TABLES: &[&KeyTable] = &[
    &approle::APPROLE,
    &aws::AWS,
    &cert::CERT,
    &jwt::JWT,
    &kubernetes::KUBERNETES,
    &ldap::LDAP,
    &secret_file::USERPASS,
    &secret_file::GITHUB,
    &token_file::TOKEN_FILE,
];

/// An auth method and its settings. It caches its credentials, in case their file is later deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Method {
    /// A role ID and a secret ID.
    Approle(Approle),
    /// A request signed with AWS credentials.
    Aws(Aws),
    /// A TLS client certificate.
    Cert(Box<Cert>),
    /// A JSON Web Token.
    Jwt(Jwt),
    /// A pod's service account token.
    Kubernetes(Kubernetes),
    /// A username and password in an LDAP directory.
    Ldap(Ldap),
    /// A username and password.
    Userpass(Userpass),
    /// A GitHub personal access token.
    Github(Github),
    /// An existing token.
    TokenFile(TokenFile),
}

impl Method {
    /// Parses a method's `config` stanza.
    ///
    /// # Errors
    /// The method is unknown, or a key is unknown or has an invalid value.
    pub fn read(
        kind: &str,
        section: &Section,
        config: Option<Section>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let Some(config) = config else {
            return match kind {
                "cert" => Ok(Self::Cert(Box::default())),
                _ => Err(section.error("config", "is required")),
            };
        };

        match kind {
            "approle" => Approle::read(config, warnings).map(Self::Approle),
            "aws" => Aws::read(config, warnings).map(Self::Aws),
            "cert" => Cert::read(config, warnings).map(Box::new).map(Self::Cert),
            "jwt" => Jwt::read(config, warnings).map(Self::Jwt),
            "kubernetes" => Kubernetes::read(config, warnings).map(Self::Kubernetes),
            "ldap" => Ldap::read(config, warnings).map(Self::Ldap),
            "userpass" => Userpass::read(config, warnings).map(Self::Userpass),
            "github" => Github::read(config, warnings).map(Self::Github),
            "token_file" => TokenFile::read(config, warnings).map(Self::TokenFile),
            _ => {
                let problem = "is not one of approle, aws, cert, github, jwt, kubernetes, ldap, \
                     token_file, userpass";
                Err(section.error("type", format!("{kind:?} {problem}")))
            }
        }
    }

    /// Returns the method that uses this token.
    pub(super) fn from_token(token: Secret) -> Self {
        Self::TokenFile(TokenFile::from_token(token))
    }

    /// Returns whether the method creates its tokens, instead of being given them.
    pub(crate) fn issues_tokens(&self) -> bool {
        !matches!(self, Self::TokenFile(_))
    }

    /// Returns whether failed logins lock out the user or role.
    pub(super) fn has_lockout(&self) -> bool {
        matches!(self, Self::Approle(_) | Self::Ldap(_) | Self::Userpass(_))
    }

    /// Returns the current credentials. `client` has no token.
    ///
    /// # Errors
    /// A file is unreadable or invalid. The message contains no secret.
    pub(crate) async fn credentials(
        &mut self,
        client: &Client,
    ) -> Result<LoginCredentials, String> {
        match self {
            Self::Approle(method) => method.credentials(client).await,
            Self::Aws(method) => method.credentials().await,
            Self::Cert(method) => method.credentials(client).await,
            Self::Jwt(method) => method.credentials().await,
            Self::Kubernetes(method) => method.credentials().await,
            Self::Ldap(method) => method.credentials().await,
            Self::Userpass(method) => method.credentials().await,
            Self::Github(method) => method.credentials().await,
            Self::TokenFile(method) => method.credentials().await,
        }
    }

    /// Returns the client with which to send the current credentials and to renew their token.
    ///
    /// # Errors
    /// The client certificate is invalid.
    pub(crate) fn connect(&self, client: &Client) -> Result<Client, String> {
        match self {
            Self::Cert(method) => method.connect(client),
            _ => Ok(client.clone()),
        }
    }

    /// Resolves when the credentials differ from those of the last login.
    pub(crate) async fn changed(&mut self) {
        match self {
            Self::Aws(method) => method.changed().await,
            Self::Cert(method) => method.changed().await,
            Self::Jwt(method) => method.file.changed().await,
            Self::Ldap(method) => method.file.changed().await,
            _ => std::future::pending().await,
        }
    }

    /// Cleans up after a successful login.
    pub(crate) async fn after_login(&mut self) {
        match self {
            Self::Approle(method) => method.after_login().await,
            Self::Userpass(method) => method.after_login().await,
            Self::Jwt(method) => method.file.after_login().await,
            Self::Ldap(method) => method.file.after_login().await,
            Self::Aws(_)
            | Self::Cert(_)
            | Self::Kubernetes(_)
            | Self::Github(_)
            | Self::TokenFile(_) => {}
        }
    }
}
