//! The OpenID Connect login: the authorization code flow with PKCE, the implicit flow, or the device
//! flow.

mod device;
mod exchange;
mod namespace;
mod state;

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::json;
use tenure_core::{request_error::RequestError, token::ErrorKind};
use tenure_url::HttpUrl;
use zeroize::Zeroizing;

pub(super) use self::device::{POLL_FIELDS, poll};
use self::{
    exchange::{Tokens, add_user_info, redeem_code},
    state::{AuthenticatedUser, LoginState, UsedState, invalid_state},
};
use super::{
    claims::Claims,
    config::Config,
    directory::{self, AccessToken},
    form::encode_parameters,
    login::{ROLE, authorize, find_role, role_name},
    provider::{AUTHORIZATION_ENDPOINT, Provider, TOKEN_ENDPOINT, USERINFO_ENDPOINT},
    role::Role,
};
use crate::{
    backend::{Login, Reply},
    errors::{UNSUPPORTED, external_rejection},
    fields::{Field, FieldKind},
    jose::jws::{UnverifiedToken, invalid_token},
    request::Request,
};

const REDIRECT_URI: Field = Field::new(
    "redirect_uri",
    FieldKind::Text,
    "Where the provider sends its response. Must be in the role's allowed_redirect_uris. \
     Required, except in the device flow.",
);
const CLIENT_NONCE: Field = Field::new(
    "client_nonce",
    FieldKind::Text,
    "Random value of the client. If auth_url received one, only a request with the same value \
     receives the token. Required in the device flow.",
)
.secret();
const STATE: Field = Field::new(
    "state",
    FieldKind::Text,
    "The state parameter of the authorization URL, or the state of a device login.",
)
.required()
.secret();
const CODE: Field = Field::new("code", FieldKind::Text, "The authorization code.").secret();
const ID_TOKEN: Field = Field::new(
    "id_token",
    FieldKind::Text,
    "The ID token, in the implicit flow. It is accepted only in a write.",
)
.secret();
const ISSUER: Field = Field::new(
    "iss",
    FieldKind::Text,
    "The provider's issuer, if its response has one.",
);
const ERROR: Field = Field::new(
    "error",
    FieldKind::Text,
    "The provider's error code, if the login failed there.",
);
const OTHER_PARAMETERS: Field =
    Field::others("Other parameters of the provider's response, which are ignored.").secret();

pub(super) const AUTH_URL_FIELDS: &[Field] = &[ROLE, REDIRECT_URI, CLIENT_NONCE];
pub(super) const CALLBACK_FIELDS: &[Field] = &[
    STATE,
    CODE,
    ID_TOKEN,
    CLIENT_NONCE,
    ISSUER,
    ERROR,
    OTHER_PARAMETERS,
];

/// The error codes of OAuth and OpenID Connect that an error message may repeat.
const AUTHORIZATION_ERRORS: [&str; 10] = [
    "access_denied",
    "consent_required",
    "interaction_required",
    "invalid_request",
    "invalid_scope",
    "login_required",
    "server_error",
    "temporarily_unavailable",
    "unauthorized_client",
    "unsupported_response_type",
];

/// The page that a browser shows after it has posted the provider's response.
const FORM_POST_PAGE: &str = "<!DOCTYPE html>\n<html lang=\"en\"><title>Tenure</title>\n\
     <p>The provider has confirmed your identity. You can close this window.</p></html>\n";

fn load_config(request: &Request<'_>) -> Result<Config, RequestError> {
    let config = Config::load(request)?;
    if config.client_id.is_empty() {
        Err(RequestError::invalid(
            "OIDC login is not configured for this mount; set oidc_discovery_url, oidc_client_id \
             and oidc_client_secret",
        ))
    } else {
        Ok(config)
    }
}

/// Returns a field's value, unless it is absent or empty.
fn non_empty(request: &Request<'_>, field: &Field) -> Result<Option<String>, RequestError> {
    Ok(request.text(field)?.filter(|text| !text.is_empty()))
}

/// Returns whether a redirect URI matches an allowed one. A native application listens on any free
/// loopback port (RFC 8252, section 7.3).
fn is_same_redirect(allowed: &str, requested: &str) -> bool {
    match (HttpUrl::parse(allowed), HttpUrl::parse(requested)) {
        (Ok(allowed), Ok(requested)) if allowed.is_loopback() => {
            allowed.scheme() == requested.scheme()
                && allowed.host() == requested.host()
                && allowed.uri().path_and_query() == requested.uri().path_and_query()
        }
        _ => allowed.eq_ignore_ascii_case(requested),
    }
}

/// Starts a login. It writes nothing.
pub(super) fn auth_url(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = load_config(request)?;
    let name = role_name(request, &config)?;
    let role = find_role(request, &name)?;
    if role.uses_device_flow {
        return device::start(request, &config, name, &role);
    }

    let redirect_uri = non_empty(request, &REDIRECT_URI)?;
    let problem = "this field is required, because the role's callback_mode is not device";
    let mut redirect_uri =
        redirect_uri.ok_or_else(|| RequestError::argument(REDIRECT_URI.name, problem))?;
    let state_suffix = if config.namespace_in_state && !request.context.namespace().is_root() {
        namespace::take_state_suffix(&mut redirect_uri).unwrap_or_default()
    } else {
        String::new()
    };

    let mut allowed_uris = role.allowed_redirect_uris.iter();
    if !allowed_uris.any(|allowed| is_same_redirect(allowed, &redirect_uri)) {
        // Vault's clients recognize this case by the empty URL.
        return Ok(Reply {
            warnings: vec!["redirect_uri is not in the role's allowed_redirect_uris".to_owned()],
            ..Reply::json(json!({"auth_url": ""}).to_string())
        });
    }

    let endpoint = Provider::cached(request, &config).endpoint(AUTHORIZATION_ENDPOINT)?;
    let client_nonce = request.text(&CLIENT_NONCE)?.unwrap_or_default();
    let state = LoginState::new(request, &config, name, redirect_uri, &client_nonce);
    let separator = if endpoint.contains('?') { '&' } else { '?' };
    let query = authorization_query(&config, &role, &state, &state_suffix);
    let url = format!("{endpoint}{separator}{query}");
    Ok(Reply::json(json!({"auth_url": url}).to_string()))
}

/// Returns the `scope` parameter.
fn scope(role: &Role) -> String {
    let scopes = role.oidc_scopes.iter().map(String::as_str);
    std::iter::once("openid")
        .chain(scopes.filter(|scope| *scope != "openid"))
        .collect::<Vec<_>>()
        .join(" ")
}

fn authorization_query(
    config: &Config,
    role: &Role,
    state: &LoginState,
    state_suffix: &str,
) -> String {
    let scope = scope(role);
    let challenge = digest(&SHA256, state.code_verifier(config).as_bytes());
    let challenge = URL_SAFE_NO_PAD.encode(challenge);
    let nonce = state.nonce(config);
    let parameter = state.to_parameter(config) + state_suffix;
    let max_age = role.max_age.to_string();

    let mut parameters = vec![
        ("client_id", config.client_id.as_str()),
        ("redirect_uri", state.redirect_uri.as_str()),
        ("scope", scope.as_str()),
        ("state", parameter.as_str()),
        ("nonce", nonce.as_str()),
    ];
    if config.uses_implicit_flow() {
        parameters.push(("response_type", "id_token"));
    } else {
        parameters.extend([
            ("response_type", "code"),
            ("code_challenge", challenge.as_str()),
            ("code_challenge_method", "S256"),
        ]);
    }
    if config.uses_form_post() {
        parameters.push(("response_mode", "form_post"));
    }
    if role.max_age > 0 {
        parameters.push(("max_age", max_age.as_str()));
    }

    encode_parameters(&parameters)
}

/// A request that continues a login in progress.
struct Callback {
    config: Config,
    state: LoginState,
    role: Role,
}

impl Callback {
    /// Loads the login. Its state and its role must both belong to the endpoint's flow.
    fn load(request: &Request<'_>, config: Config, is_device: bool) -> Result<Self, RequestError> {
        let parameter = request.text(&STATE)?.unwrap_or_default();
        let parameter = namespace::without_suffix(&parameter);
        let state = LoginState::from_parameter(parameter, &config, request.context.now)
            .ok_or_else(invalid_state)?;
        let role = find_role(request, &state.role)?;
        if state.is_device_login() != is_device || role.uses_device_flow != is_device {
            return Err(invalid_state());
        }
        Ok(Self {
            config,
            state,
            role,
        })
    }

    fn check_client_nonce(&self, request: &Request<'_>) -> Result<(), RequestError> {
        let client_nonce = request.text(&CLIENT_NONCE)?.unwrap_or_default();
        if self.state.accepts_client_nonce(&self.config, &client_nonce) {
            Ok(())
        } else {
            Err(RequestError::invalid(
                "invalid client_nonce: it differs from the one that started the login",
            ))
        }
    }

    /// Verifies the provider's response, and returns the user's claims.
    fn authenticate(
        &self,
        request: &Request<'_>,
        id_token: Option<String>,
    ) -> Result<AuthenticatedUser, RequestError> {
        let config = &self.config;
        if let Some(error) = non_empty(request, &ERROR)? {
            let error = AUTHORIZATION_ERRORS
                .into_iter()
                .find(|one| *one == error)
                .unwrap_or("an unknown error");
            return Err(RequestError::invalid(format!(
                "the provider ended the login with {error}"
            )));
        }

        let provider = Provider::cached(request, config);
        let discovery = provider.discovery()?;
        if non_empty(request, &ISSUER)?.is_some_and(|issuer| issuer != discovery.issuer()) {
            let problem = "the response comes from another provider";
            return Err(RequestError::argument(ISSUER.name, problem));
        }

        let tokens = match (
            config.uses_implicit_flow(),
            non_empty(request, &CODE)?,
            id_token,
        ) {
            (true, _, Some(id_token)) => Tokens {
                id_token: Zeroizing::new(id_token),
                access_token: None,
            },
            // Vault's clients send `no_code` to collect the token after a form post.
            (false, Some(code), _) if code != "no_code" => {
                let endpoint = provider.endpoint(TOKEN_ENDPOINT)?;
                redeem_code(request, config, &endpoint, &self.state, &code)?
            }
            _ => return Err(RequestError::invalid("no code or id_token received")),
        };

        self.verify(request, &tokens)
    }

    /// Verifies the provider's tokens, and returns the user's claims from all sources.
    fn verify(
        &self,
        request: &Request<'_>,
        tokens: &Tokens,
    ) -> Result<AuthenticatedUser, RequestError> {
        let config = &self.config;
        let provider = Provider::cached(request, config);
        let discovery = provider.discovery()?;

        let mut claims = provider.verify(&tokens.id_token)?;
        claims.check_issuer(discovery.issuer())?;
        self.check_id_token(request, &claims)?;

        let mut warning = None;
        if let Some(access_token) = &tokens.access_token {
            UnverifiedToken::parse(&tokens.id_token, &[])?.check_at_hash(access_token)?;
            warning = match discovery.url(USERINFO_ENDPOINT) {
                Ok(Some(url)) => add_user_info(request, config, url, access_token, &mut claims)?,
                Ok(None) => None,
                Err(problem) => Some(problem),
            };
        }

        let access_token = tokens
            .access_token
            .as_ref()
            .map_or(AccessToken::None, |one| AccessToken::Issued(one));
        directory::add_claims(request, (config, &self.role), access_token, &mut claims)
            .map_err(without_retry)?;

        let warning =
            warning.map(|problem| format!("{problem}, so only the ID token's claims were used"));
        Ok(AuthenticatedUser {
            claims_json: claims.as_json().to_string(),
            warnings: warning.into_iter().collect(),
        })
    }

    /// Checks that an ID token was issued to this client for this login (OpenID Connect Core,
    /// section 3.1.3.7).
    fn check_id_token(&self, request: &Request<'_>, claims: &Claims) -> Result<(), RequestError> {
        let config = &self.config;
        let now = request.context.now;

        claims.check_issuer(&config.bound_issuer)?;
        let is_for_other_party = claims.text("azp").is_some_and(|id| id != config.client_id);
        if !claims.has_audience(&config.client_id) || is_for_other_party {
            return Err(invalid_token(
                "the audience (aud) or authorized party (azp) claim is not oidc_client_id",
            ));
        }

        // The device flow has no nonce. Its ID token comes straight from the provider.
        if !self.state.is_device_login()
            && claims.text("nonce") != Some(self.state.nonce(config).as_str())
        {
            return Err(invalid_token("the nonce belongs to another login"));
        }

        if claims.text("sub").is_none() || claims.time("exp")?.is_none() {
            return Err(invalid_token("an ID token must have sub and exp claims"));
        }
        claims.check_id_token_times(&self.role, now)?;
        claims.check_max_age(&self.role, now)
    }

    /// Checks the user against the role. A failure may be due to missing UserInfo claims, so the
    /// error includes the warnings.
    fn authorize(
        &self,
        request: &Request<'_>,
        user: &AuthenticatedUser,
    ) -> Result<Login, RequestError> {
        let claims = Claims::new(serde_json::from_str(&user.claims_json).unwrap_or_default());
        authorize(request, &self.state.role, &self.role, &claims).map_err(|error| {
            let message = [&[error.to_string()][..], &user.warnings[..]].concat();
            error.with_message(message.join("; "))
        })
    }

    /// Completes the login. The state is marked as used in the transaction that creates the token,
    /// so only one of several concurrent requests succeeds.
    fn complete(
        &self,
        request: &mut Request<'_>,
        user: AuthenticatedUser,
    ) -> Result<Reply, RequestError> {
        let login = self.authorize(request, &user)?;
        self.state.mark_used(request, None)?;
        Ok(Reply {
            login: Some(login),
            warnings: user.warnings,
            ..Reply::default()
        })
    }
}

/// Makes an outage final. The provider's code has been used, so a client that repeated the request
/// would only get an error about that.
fn without_retry(error: RequestError) -> RequestError {
    match error.kind {
        ErrorKind::Unavailable => {
            external_rejection("").with_message(format!("{error}. Start the login again"))
        }
        _ => error,
    }
}

/// Completes a login with the provider's response.
pub(super) fn callback(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let callback = Callback::load(request, load_config(request)?, false)?;
    callback.check_client_nonce(request)?;
    let user = match callback.state.record(request)? {
        Some(used) => used.pending.ok_or_else(invalid_state)?,
        None => callback.authenticate(request, None)?,
    };
    callback.complete(request, user)
}

/// Accepts a response that the browser posts. It is verified before anything is stored.
pub(super) fn form_post(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = load_config(request)?;
    if !config.uses_form_post() {
        let message = "the callback accepts a POST only if oidc_response_mode is form_post";
        return Err(UNSUPPORTED.with_message(message));
    }
    let callback = Callback::load(request, config, false)?;
    if callback.state.record(request)?.is_some() {
        return Err(invalid_state());
    }
    let user = callback.authenticate(request, non_empty(request, &ID_TOKEN)?)?;
    callback.authorize(request, &user)?;
    callback.state.mark_used(request, Some(user))?;
    Ok(Reply::raw(
        "text/html; charset=utf-8",
        FORM_POST_PAGE.into(),
    ))
}

/// Deletes the records of expired states.
pub(super) fn delete_expired(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete_expired::<UsedState>()
}
