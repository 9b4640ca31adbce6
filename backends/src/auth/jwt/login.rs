//! The login with a JWT, the token that every login issues, and its renewal.

use prost::Message;
use tenure_core::{
    request_error::RequestError,
    token::{TokenError, TokenParams, TokenPrecondition},
    types::Meta,
};
use zeroize::Zeroizing;

use super::{
    claims::Claims,
    config::Config,
    directory::{self, AccessToken},
    provider::Provider,
    role::{ROLE_METADATA_KEY, Role},
};
use crate::{
    backend::{Login, Reply},
    fields::{Field, FieldKind},
    jose::jws::invalid_token,
    limits::JWT_SLOW_GROUPS_MIN,
    request::Request,
};

pub(super) const ROLE: Field = Field::new(
    "role",
    FieldKind::Text,
    "Role to log in with. Defaults to default_role.",
);
const JWT: Field = Field::new("jwt", FieldKind::Text, "The signed token.")
    .required()
    .secret();
const GRAPH_TOKEN: Field = Field::new(
    "distributed_claim_access_token",
    FieldKind::Text,
    "Access token for Microsoft Graph, if the provider azure must fetch the subject's groups.",
)
.secret();

pub(super) const FIELDS: &[Field] = &[ROLE, JWT, GRAPH_TOKEN];

/// The data stored with a token for renewal. The JWT usually expires long before a renewal.
#[derive(prost::Message)]
struct Renewal {
    #[prost(string, tag = "1")]
    role: String,
    #[prost(string, tag = "2")]
    user: String,
}

/// Returns the name of the role that the request selects.
pub(super) fn role_name(request: &Request<'_>, config: &Config) -> Result<String, RequestError> {
    let name = request
        .text(&ROLE)?
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| config.default_role.clone());
    if name.is_empty() {
        return Err(RequestError::argument(
            ROLE.name,
            "missing role, and the auth method has no default_role",
        ));
    }

    Ok(name.to_lowercase())
}

/// Returns the role of a login.
pub(super) fn find_role(request: &Request<'_>, name: &str) -> Result<Role, RequestError> {
    let role = request.get::<Role>(name)?;
    role.ok_or_else(|| RequestError::argument(ROLE.name, "the role could not be found"))
}

pub(super) fn log_in(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let name = role_name(request, &config)?;
    let jwt = Zeroizing::new(request.text(&JWT)?.unwrap_or_default());

    // Verify the signature first, so that a forged token reveals nothing about the roles.
    let mut claims = Provider::cached(request, &config).verify(&jwt)?;
    claims.check_issuer(&config.bound_issuer)?;

    let role = find_role(request, &name)?;
    if !role.is_for_jwt {
        return Err(RequestError::argument(
            ROLE.name,
            "role with oidc role_type is not allowed; use the OIDC login, or set role_type=jwt",
        ));
    }

    claims.check_times(&role, request.context.now)?;
    if role.bound_audiences.is_empty() && claims.has_any_audience() {
        return Err(invalid_token(
            "audience claim found in JWT but no audiences bound to the role",
        ));
    }

    let graph_token = Zeroizing::new(request.text(&GRAPH_TOKEN)?.unwrap_or_default());
    let mut warnings = Vec::new();
    let access_token = match graph_token.trim() {
        "" => AccessToken::None,
        _ if !config.provider_config.is_azure() => {
            warnings.push(format!(
                "{} has no effect unless the provider is azure",
                GRAPH_TOKEN.name
            ));
            AccessToken::None
        }
        token if token.bytes().all(|byte| byte.is_ascii_graphic()) => AccessToken::Presented(token),
        _ => {
            return Err(RequestError::argument(
                GRAPH_TOKEN.name,
                "is not a valid access token",
            ));
        }
    };
    directory::add_claims(request, (&config, &role), access_token, &mut claims)?;

    Ok(Reply {
        login: Some(authorize(request, &name, &role, &claims)?),
        warnings,
        ..Reply::default()
    })
}

/// Checks the claims against the role's bindings, and returns the login that they describe.
pub(super) fn authorize(
    request: &Request<'_>,
    name: &str,
    role: &Role,
    claims: &Claims,
) -> Result<Login, RequestError> {
    claims.check_bindings(role)?;

    let user = claims.user(role)?.to_owned();
    let mut metadata = claims.mapped(role)?;
    metadata.push((ROLE_METADATA_KEY.to_owned(), name.to_owned()));
    let metadata = Meta::new(metadata)
        .map_err(|error| RequestError::invalid(format!("error mapping claims: {error}")))?;

    let groups = claims.groups(role)?;
    if groups.len() >= JWT_SLOW_GROUPS_MIN {
        request.begin_slow_plan()?;
    }

    let renewal = Renewal {
        role: name.to_owned(),
        user: user.clone(),
    };
    Ok(Login {
        token_params: TokenParams {
            display_name: user.clone(),
            meta: metadata.clone(),
            alias_meta: metadata,
            group_aliases: (!groups.is_empty() || !role.groups_claim.is_empty()).then_some(groups),
            ..role.token.to_params()?
        },
        alias: user,
        renewal: renewal.encode_to_vec(),
    })
}

/// Renews a token with its role's current token settings. The provider is not consulted, so the
/// user's groups stay as they are.
pub(super) fn renew(request: &mut Request<'_>, renewal: &[u8]) -> Result<Login, RequestError> {
    let not_renewable = || TokenError::from(TokenPrecondition::NoLogin);
    let stored = Renewal::decode(renewal).map_err(|_| not_renewable())?;
    let role = request
        .get::<Role>(&stored.role)?
        .ok_or_else(not_renewable)?;

    Ok(Login {
        token_params: role.token.to_params()?,
        alias: stored.user,
        renewal: renewal.to_vec(),
    })
}
