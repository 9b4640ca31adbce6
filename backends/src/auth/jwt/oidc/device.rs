//! The device flow (RFC 8628), with OpenBao's API. The user opens the provider's page on any device,
//! and the client polls for its token.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::{
    super::{
        config::Config,
        form::encode_parameters,
        provider::{DEVICE_ENDPOINT, Provider, TOKEN_ENDPOINT},
        role::Role,
    },
    CLIENT_NONCE, Callback, STATE,
    exchange::{ClientAuth, Tokens, exchange_error, post_as_client},
    load_config, non_empty, scope,
    state::{DeviceGrant, LoginState, invalid_state},
};
use crate::{
    backend::Reply,
    errors::{external_rejection, external_unreachable},
    fields::Field,
    limits::{OIDC_POLL_SECONDS_DEFAULT, OIDC_POLL_SECONDS_MAX},
    request::Request,
};

pub(crate) const POLL_FIELDS: &[Field] = &[STATE, CLIENT_NONCE];

const GRANT_TYPE: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// The ways to authenticate, in the order that they are tried. Some providers offer the device flow
/// only to public clients, and reject a secret. Some require the client's ID next to a header, and
/// others forbid it. A login's state holds an index, so only append.
const CLIENT_AUTH: [ClientAuth; 4] = [
    ClientAuth::Form,
    ClientAuth::BasicWithId,
    ClientAuth::Public,
    ClientAuth::Basic,
];
const UNAUTHORIZED_CLIENT: &str = "unauthorized_client";

/// Posts a form, and tries each method until the provider accepts the client. It starts with the
/// method that was `accepted` when the login began. Returns the method's index, the status and the
/// body.
fn post(
    request: &Request<'_>,
    config: &Config,
    endpoint: &str,
    form: &str,
    accepted: Option<usize>,
) -> Result<(usize, u16, Value), RequestError> {
    let first = accepted.unwrap_or(0);
    let methods = CLIENT_AUTH.into_iter().enumerate().cycle();
    let mut rejection = (first, 401, Value::Null);
    for (index, method) in methods.skip(first).take(CLIENT_AUTH.len()) {
        let response = post_as_client(request, config, endpoint, form, method)?;
        let Some((status @ ..500, body)) = response else {
            return Err(external_unreachable(
                "the provider failed or did not respond",
            ));
        };

        let rejects_client = match body["error"].as_str() {
            Some("invalid_client" | "invalid_request" | UNAUTHORIZED_CLIENT) => true,
            // Once the login has begun, this is the user's decision.
            Some("access_denied") => accepted.is_none(),
            Some(_) => false,
            None => matches!(status, 401 | 403),
        };
        if !rejects_client {
            return Ok((index, status, body));
        }

        // A provider may report a disabled grant only to a client that has authenticated.
        if index == first || body["error"] == UNAUTHORIZED_CLIENT {
            rejection = (index, status, body);
        }
    }

    Ok(rejection)
}

/// Returns the error for a response that only an administrator can resolve, and logs it.
fn rejection(request: &Request<'_>, action: &str, status: u16, body: &Value) -> RequestError {
    let error = match body["error"].as_str() {
        Some(error @ (UNAUTHORIZED_CLIENT | "unsupported_grant_type")) => {
            RequestError::invalid(format!(
                "error {action}: {error}: enable the device authorization grant for the client at \
                 the provider, and check oidc_client_id and oidc_client_secret"
            ))
        }
        _ => exchange_error(action, status, body),
    };
    let mount = request.full_mount_path();
    let warning = format!("OIDC login at {mount} failed: {}", error.message);
    error.with_log_warning(warning)
}

/// Requests a device code, and returns what the user and the client need. It writes nothing.
pub(super) fn start(
    request: &mut Request<'_>,
    config: &Config,
    name: String,
    role: &Role,
) -> Result<Reply, RequestError> {
    let client_nonce = non_empty(request, &CLIENT_NONCE)?;
    let client_nonce = client_nonce.ok_or_else(|| {
        RequestError::invalid("missing client_nonce, which the role's device flow requires")
    })?;

    let endpoint = Provider::cached(request, config).endpoint(DEVICE_ENDPOINT)?;
    let scope = scope(role);
    let max_age = role.max_age.to_string();
    let mut parameters = vec![("scope", scope.as_str())];
    parameters.extend((role.max_age > 0).then_some(("max_age", max_age.as_str())));
    let form = encode_parameters(&parameters);

    let (client_auth, status, body) = post(request, config, &endpoint, &form, None)?;
    match status {
        200 if body["error"].is_null() => {}
        429 => return Err(external_unreachable("the provider is throttling logins")),
        _ => {
            return Err(rejection(
                request,
                "starting the device flow",
                status,
                &body,
            ));
        }
    }

    // A client prints these values on a terminal, and may open the URL.
    let text = |name: &str| {
        let text = body[name].as_str();
        text.filter(|text| !text.is_empty() && !text.contains(char::is_control))
    };

    // Google writes `url` for `uri`.
    let names = ["uri_complete", "url_complete", "uri", "url"];
    let url = names
        .iter()
        .find_map(|name| text(&format!("verification_{name}")));
    let url = url.filter(|url| {
        url.starts_with("https://")
            || (url.starts_with("http://") && endpoint.starts_with("http://"))
    });
    let (Some(url), Some(user_code), Some(code)) = (url, text("user_code"), text("device_code"))
    else {
        return Err(external_rejection(
            "the provider's response lacks a valid device_code, user_code or verification_uri",
        ));
    };

    let suggested = &body["interval"];
    let suggested = suggested
        .as_u64()
        .or_else(|| suggested.as_str()?.parse().ok());
    let mut intervals = [Some(role.poll_interval), suggested].into_iter().flatten();
    let interval = intervals
        .find(|seconds| *seconds > 0)
        .unwrap_or(OIDC_POLL_SECONDS_DEFAULT);

    let grant = DeviceGrant {
        code: Zeroizing::new(code.to_owned()),
        client_auth,
    };
    let state = LoginState::new(request, config, name, String::new(), &client_nonce);
    let data = json!({
        "auth_url": url,
        "user_code": user_code,
        "state": state.with_device_grant(config, &grant)?.to_parameter(config),
        "poll_interval": interval.min(OIDC_POLL_SECONDS_MAX).to_string(),
    });
    Ok(Reply::json(data.to_string()))
}

/// Asks the provider whether the user has approved the login, and if so completes it.
pub(crate) fn poll(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let login = Callback::load(request, load_config(request)?, true)?;
    let config = &login.config;
    let state = &login.state;
    login.check_client_nonce(request)?;
    let (Some(grant), None) = (state.device_grant(config), state.record(request)?) else {
        return Err(invalid_state());
    };

    let endpoint = Provider::cached(request, config).endpoint(TOKEN_ENDPOINT)?;
    let parameters = [("grant_type", GRANT_TYPE), ("device_code", &*grant.code)];
    let form = Zeroizing::new(encode_parameters(&parameters));
    let (_, status, body) = post(request, config, &endpoint, &form, Some(grant.client_auth))?;

    // Providers report these errors under various statuses. Clients match the first two exactly.
    let tokens = match (body["error"].as_str(), status) {
        (Some("authorization_pending"), _) => Err(RequestError::invalid("authorization_pending")),
        (Some("slow_down"), _) | (_, 429) => Err(RequestError::invalid("slow_down")),
        (
            Some(
                error @ ("access_denied"
                | "authorization_declined"
                | "expired_token"
                | "invalid_grant"),
            ),
            _,
        ) => Err(RequestError::invalid(format!(
            "authorization failed: {error}"
        ))),
        _ => Tokens::from_response(status, &body)
            .ok_or_else(|| rejection(request, "redeeming the device code", status, &body)),
    };

    let user = login.verify(request, &tokens?)?;
    login.complete(request, user)
}
