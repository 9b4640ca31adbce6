//! The auth methods that `tenure login` supports, with their parameters and help.

use std::collections::BTreeMap;

use tenure_client::Secret;
use zeroize::Zeroizing;

use super::{super::common::Context, aws, oidc};
use crate::{
    failure::Failure,
    secret_input::{Source, password, prompt},
};

/// An auth method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    /// An existing token.
    Token,
    /// A username and password.
    Userpass,
    /// A username and password in an LDAP directory.
    Ldap,
    /// A role ID and secret ID.
    Approle,
    /// A TLS client certificate.
    Cert,
    /// A Kubernetes service account token.
    Kubernetes,
    /// A signed JSON Web Token.
    Jwt,
    /// A login at an OpenID Connect provider, in a browser.
    Oidc,
    /// A GitHub personal access token.
    Github,
    /// A request signed with AWS credentials.
    Aws,
}

/// A login request: the path relative to the mount, and the credentials as a JSON object.
pub(super) struct LoginCredentials {
    pub(super) path: String,
    pub(super) data: Zeroizing<Vec<u8>>,
}

impl Method {
    /// Returns the method with this type name.
    pub(crate) fn find(name: &str) -> Option<Self> {
        match name {
            "token" => Some(Self::Token),
            "userpass" => Some(Self::Userpass),
            "ldap" => Some(Self::Ldap),
            "approle" => Some(Self::Approle),
            "cert" => Some(Self::Cert),
            "kubernetes" => Some(Self::Kubernetes),
            "jwt" => Some(Self::Jwt),
            "oidc" => Some(Self::Oidc),
            "github" => Some(Self::Github),
            "aws" => Some(Self::Aws),
            _ => None,
        }
    }

    /// Returns the output of `tenure auth help`.
    pub(crate) fn help(self) -> &'static str {
        match self {
            Self::Token => TOKEN_HELP,
            Self::Userpass => USERPASS_HELP,
            Self::Ldap => LDAP_HELP,
            Self::Approle => APPROLE_HELP,
            Self::Cert => CERT_HELP,
            Self::Kubernetes => KUBERNETES_HELP,
            Self::Jwt => JWT_HELP,
            Self::Oidc => oidc::HELP,
            Self::Github => GITHUB_HELP,
            Self::Aws => aws::HELP,
        }
    }
}

const TOKEN_HELP: &str = "\
Usage: tenure login [TOKEN]

  Stores an existing token, such as one from `tenure token create`, for later commands. Prompts for
  the token if it is omitted. Use - to read it from standard input, or @file.

      $ tenure login
      Token (will be hidden):";

const USERPASS_HELP: &str = "\
Usage: tenure login -method=userpass username=NAME [password=PASSWORD]

  Logs in with a username and password.

      $ tenure login -method=userpass username=ann
      Password (will be hidden):

Parameters:

  username    Username.
  password    Password. Default: prompt. Use password=- to read it from standard input, or
              password=@file.";

const LDAP_HELP: &str = "\
Usage: tenure login -method=ldap [username=NAME] [password=PASSWORD]

  Logs in with a username and password in an LDAP directory, such as Active Directory.

      $ tenure login -method=ldap username=ann
      Password (will be hidden):

Parameters:

  username    Username. Default: LOGNAME or USER.
  password    Password. Default: TENURE_LDAP_PASSWORD, VAULT_LDAP_PASSWORD, or a prompt. Use
              password=- to read it from standard input, or password=@file.";

const APPROLE_HELP: &str = "\
Usage: tenure login -method=approle role_id=ID [secret_id=SECRET_ID]

  Logs in with a role ID and one of the role's secret IDs.

      $ tenure login -method=approle role_id=9f1c… secret_id=@/run/secrets/secret-id

Parameters:

  role_id      Role ID.
  secret_id    Secret ID, if the role requires one. Use secret_id=- to read it from standard input,
               or secret_id=@file.";

const CERT_HELP: &str = "\
Usage: tenure login -method=cert -client-cert=FILE -client-key=FILE [name=ROLE]

  Logs in with a TLS client certificate. Renewing the token needs the same certificate.

      $ tenure login -method=cert -client-cert=web.pem -client-key=web.key name=web

Parameters:

  name    Role to log in to. Default: the first role that accepts the certificate.";

const KUBERNETES_HELP: &str = "\
Usage: tenure login -method=kubernetes role=ROLE [jwt=TOKEN]

  Logs in with the service account of the current pod.

      $ tenure login -method=kubernetes role=shop

Parameters:

  role    Role to log in to.
  jwt     Service account token. Default: the token mounted in the pod. Use jwt=- to read it from
          standard input, or jwt=@file.";

const JWT_HELP: &str = "\
Usage: tenure login -method=jwt [role=ROLE] [jwt=TOKEN]

  Logs in with a signed JSON Web Token, such as the ID token of a CI job.

      $ tenure login -method=jwt role=deploy jwt=@token.jwt

Parameters:

  role    Role to log in to. Default: the auth method's default_role.
  jwt     The token. Default: prompt. Use jwt=- to read it from standard input, or jwt=@file.";

const GITHUB_HELP: &str = "\
Usage: tenure login -method=github [token=TOKEN]

  Logs in with a GitHub personal access token that has the read:org scope.

      $ tenure login -method=github
      GitHub token (will be hidden):

Parameters:

  token    GitHub token. Default: TENURE_AUTH_GITHUB_TOKEN, VAULT_AUTH_GITHUB_TOKEN, or a prompt.
           Use token=- to read it from standard input, or token=@file.";

/// The path at which Kubernetes mounts a pod's service account token, as an `@file` argument.
const SERVICE_ACCOUNT_TOKEN: &str = "@/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Parses `key=value` arguments. Each key must be in `known` and appear at most once.
pub(super) fn parameters<'w>(
    arguments: &'w [String],
    known: &[&str],
) -> Result<BTreeMap<&'w str, &'w str>, Failure> {
    let mut found = BTreeMap::new();
    for argument in arguments {
        // The argument may be a misplaced secret, so the error must not include it.
        let pair = argument
            .split_once('=')
            .filter(|(key, _)| known.contains(key) && !found.contains_key(key));
        let Some((key, value)) = pair else {
            let known = known.join("=…, ");
            let message =
                format!("Error: unknown or repeated parameter; this method accepts {known}=…");
            return Err(Failure::local(message));
        };
        found.insert(key, value);
    }
    Ok(found)
}

/// Reads the token from a bare argument or `token=…`, or prompts for it.
pub(super) async fn token(
    arguments: &[String],
    context: &mut Context<'_>,
) -> Result<Secret, Failure> {
    let provided = match arguments {
        [argument] if !argument.contains('=') => Some(argument.as_str()),
        arguments => parameters(arguments, &["token"])?.get("token").copied(),
    };
    match provided {
        Some(provided) => {
            let source = Source::parse(provided, "Token")?;
            source.read("Token", context.console).await
        }
        None => prompt("Token", context.console).await,
    }
}

/// Builds a userpass login request.
pub(super) async fn userpass(
    arguments: &[String],
    context: &mut Context<'_>,
) -> Result<LoginCredentials, Failure> {
    let provided = parameters(arguments, &["username", "password"])?;
    let name = provided.get("username").filter(|name| !name.is_empty());
    let Some(name) = name else {
        return Err(Failure::local("Error: username=NAME is required"));
    };
    let source = provided
        .get("password")
        .map(|text| Source::parse(text, "Password"));
    let password = password(source.transpose()?, context.console).await?;
    credentials(format!("login/{name}"), &[("password", password.expose())])
}

/// Builds an LDAP login request, by default for the operating system's user.
pub(super) async fn ldap(
    arguments: &[String],
    context: &mut Context<'_>,
) -> Result<LoginCredentials, Failure> {
    let provided = parameters(arguments, &["username", "password"])?;
    let name = provided.get("username").map(|name| (*name).to_owned());
    let name = name.or_else(|| {
        ["LOGNAME", "USER"]
            .iter()
            .find_map(|name| context.env.get(name))
    });
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        return Err(Failure::local("Error: username=NAME is required"));
    };

    let password = match (
        provided.get("password"),
        context.env.setting("LDAP_PASSWORD"),
    ) {
        (None, Some(password)) => Secret::new(password),
        (text, _) => {
            let source = text.map(|text| Source::parse(text, "Password"));
            password(source.transpose()?, context.console).await?
        }
    };

    credentials(format!("login/{name}"), &[("password", password.expose())])
}

/// Builds a cert login request. The certificate belongs to the connection.
pub(super) fn cert(arguments: &[String]) -> Result<LoginCredentials, Failure> {
    let provided = Vec::from_iter(parameters(arguments, &["name"])?);
    credentials("login".to_owned(), &provided)
}

/// Builds a Kubernetes login request, by default with this pod's service account token.
pub(super) async fn kubernetes(
    arguments: &[String],
    context: &mut Context<'_>,
) -> Result<LoginCredentials, Failure> {
    let provided = parameters(arguments, &["role", "jwt"])?;
    let role = provided.get("role").filter(|role| !role.is_empty());
    let Some(role) = role else {
        return Err(Failure::local("Error: role=ROLE is required"));
    };
    let label = "Service account token";
    let source = Source::parse(
        provided
            .get("jwt")
            .copied()
            .unwrap_or(SERVICE_ACCOUNT_TOKEN),
        label,
    )?;
    let jwt = source.read(label, context.console).await?;
    credentials(
        "login".to_owned(),
        &[("role", *role), ("jwt", jwt.expose())],
    )
}

/// Builds a JWT login request.
pub(super) async fn jwt(
    arguments: &[String],
    context: &mut Context<'_>,
) -> Result<LoginCredentials, Failure> {
    let label = "JWT";
    let provided = parameters(arguments, &["role", "jwt"])?;
    let jwt = match provided.get("jwt") {
        Some(text) => {
            let source = Source::parse(text, label)?;
            source.read(label, context.console).await?
        }
        None => prompt(label, context.console).await?,
    };
    let role = provided.get("role").copied().unwrap_or_default();
    credentials("login".to_owned(), &[("role", role), ("jwt", jwt.expose())])
}

/// Builds a GitHub login request.
pub(super) async fn github(
    arguments: &[String],
    context: &mut Context<'_>,
) -> Result<LoginCredentials, Failure> {
    let label = "GitHub token";
    let provided = parameters(arguments, &["token"])?;
    let token = match (
        provided.get("token"),
        context.env.setting("AUTH_GITHUB_TOKEN"),
    ) {
        (Some(provided), _) => {
            Source::parse(provided, label)?
                .read(label, context.console)
                .await?
        }
        (None, Some(token)) => Secret::new(token),
        (None, None) => prompt(label, context.console).await?,
    };
    credentials("login".to_owned(), &[("token", token.expose())])
}

/// Builds a login request that writes `fields` to `path`.
fn credentials(path: String, fields: &[(&str, &str)]) -> Result<LoginCredentials, Failure> {
    let fields: BTreeMap<_, _> = fields.iter().copied().collect();
    let data = serde_json::to_vec(&fields)
        .map_err(|_| Failure::local("Error: failed to encode the credentials as JSON"))?;
    Ok(LoginCredentials {
        path,
        data: Zeroizing::new(data),
    })
}

/// Builds an AppRole login request.
pub(super) async fn approle(
    arguments: &[String],
    context: &mut Context<'_>,
) -> Result<LoginCredentials, Failure> {
    let provided = parameters(arguments, &["role_id", "secret_id"])?;
    let role_id = provided.get("role_id").filter(|id| !id.is_empty());
    let role_id = role_id.ok_or_else(|| Failure::local("Error: role_id=ID is required"))?;

    let label = "Secret ID";
    let secret_id = match provided.get("secret_id") {
        Some(text) => Some(
            Source::parse(text, label)?
                .read(label, context.console)
                .await?,
        ),
        None => None,
    };

    let mut data = BTreeMap::from([("role_id", *role_id)]);
    data.extend(secret_id.iter().map(|id| ("secret_id", id.expose())));
    let data = serde_json::to_vec(&data)
        .map_err(|_| Failure::local("Error: failed to encode the credentials as JSON"))?;
    Ok(LoginCredentials {
        path: "login".to_owned(),
        data: Zeroizing::new(data),
    })
}
