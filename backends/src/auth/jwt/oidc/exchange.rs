//! The requests to the provider's token and UserInfo endpoints.

use base64::{Engine, engine::general_purpose::STANDARD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde_json::Value;
use tenure_core::{request_error::RequestError, token::ErrorKind};
use zeroize::Zeroizing;

use super::{
    super::{claims::Claims, config::Config, provider::Provider},
    state::LoginState,
};
use crate::{
    errors::external_unreachable,
    external_call::{HttpMode, HttpsRequest, OutboundCall, Pending},
    request::Request,
};

/// The characters that a query or a form must escape.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

fn escape(value: impl AsRef<[u8]>) -> String {
    percent_encode(value.as_ref(), RESERVED).to_string()
}

/// Encodes parameters as a query or a form.
pub(super) fn encode_parameters(parameters: &[(&str, &str)]) -> String {
    let pairs = parameters.iter();
    let pairs = pairs.map(|(name, value)| format!("{name}={}", escape(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// The tokens for an authorization code.
pub(super) struct Tokens {
    pub id_token: Zeroizing<String>,
    pub access_token: Option<Zeroizing<String>>,
}

fn header(name: &str, value: impl Into<String>) -> (String, Zeroizing<String>) {
    (name.to_owned(), Zeroizing::new(value.into()))
}

/// Sends a request once. Returns the status and body, or `None` if there was no response.
fn send<'a>(
    request: &Request<'a>,
    mut outgoing: HttpsRequest,
) -> Result<Option<(u16, &'a [u8])>, Pending> {
    outgoing.headers.push(header("user-agent", "tenure"));
    let response = request.call_http(OutboundCall {
        request: outgoing,
        mode: HttpMode::AtMostOnce,
    })?;
    Ok((response.ok()).map(|response| (response.status, response.body.as_slice())))
}

/// Exchanges an authorization code for tokens.
pub(super) fn redeem_code(
    request: &Request<'_>,
    config: &Config,
    endpoint: &str,
    state: &LoginState,
    code: &str,
) -> Result<Tokens, RequestError> {
    let grant = Zeroizing::new(encode_parameters(&[
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", &state.redirect_uri),
        ("code_verifier", &state.code_verifier(config)),
    ]));
    let post = |form: String, authorization: Option<String>| {
        let mut headers = vec![
            header("accept", "application/json"),
            header("content-type", "application/x-www-form-urlencoded"),
        ];
        headers.extend(authorization.map(|value| header("authorization", value)));
        let outgoing = HttpsRequest {
            method: "POST",
            url: endpoint.to_owned(),
            headers,
            body: Zeroizing::new(form.into_bytes()),
            ca_certs: config.discovery_ca_pem.clone(),
        };
        match send(request, outgoing)? {
            None | Some((429 | 500.., _)) => Err(external_unreachable(
                "the provider's token endpoint failed or did not respond",
            )),
            Some((status, body)) => {
                let body: Value = serde_json::from_slice(body).unwrap_or_default();
                Ok((status, body))
            }
        }
    };
    let id = escape(&config.client_id);
    let secret = Zeroizing::new(escape(config.client_secret.expose()));
    let basic = format!("Basic {}", STANDARD.encode(format!("{id}:{}", *secret)));
    let (mut status, mut body) = post(grant.to_string(), Some(basic))?;
    // A provider can require a client to send its credentials in the form instead, and providers
    // report that in many ways. Unless it has issued a token, the code is still valid.
    let has_token = |body: &Value| body["id_token"].is_string() || body["access_token"].is_string();
    if !has_token(&body) {
        let form = format!("{}&client_id={id}&client_secret={}", *grant, *secret);
        let retried = post(form, None)?;
        // If the code was invalid, a rejection of the form would hide that.
        if has_token(&retried.1) || body["error"] != "invalid_grant" {
            (status, body) = retried;
        }
    }
    let token = |name: &str| body[name].as_str().map(|text| Zeroizing::new(text.into()));
    match token("id_token") {
        Some(id_token) if status == 200 => Ok(Tokens {
            id_token,
            access_token: token("access_token"),
        }),
        _ => Err(exchange_error(status, &body)),
    }
}

/// Returns the error for a failed exchange. It omits the provider's description, which may quote
/// the code or the client secret.
fn exchange_error(status: u16, body: &Value) -> RequestError {
    let problem = match body["error"].as_str() {
        Some("invalid_grant") => "invalid_grant: the code has expired or was already used".into(),
        Some(error @ ("invalid_client" | "unauthorized_client" | "access_denied")) => {
            format!("{error}: check oidc_client_id and oidc_client_secret")
        }
        Some(error @ ("invalid_request" | "invalid_scope" | "unsupported_grant_type")) => {
            error.into()
        }
        _ => format!("the provider responded {status} without an ID token"),
    };
    RequestError::invalid(format!("error exchanging the OIDC code: {problem}"))
}

/// Adds the UserInfo endpoint's claims to those of the ID token. As in Vault, the login continues
/// without them if that fails. Returns the problem in that case.
pub(super) fn add_user_info(
    request: &Request<'_>,
    config: &Config,
    endpoint: &str,
    access_token: &str,
    claims: &mut Claims,
) -> Result<Option<String>, RequestError> {
    let outgoing = HttpsRequest {
        method: "GET",
        url: endpoint.to_owned(),
        headers: vec![header("authorization", format!("Bearer {access_token}"))],
        body: Zeroizing::default(),
        ca_certs: config.discovery_ca_pem.clone(),
    };
    let problem = match send(request, outgoing)? {
        None => "did not respond".to_owned(),
        Some((200, body)) => {
            let user_info = match serde_json::from_slice(body) {
                Ok(object) => Some(Claims::new(object)),
                // The response may be a signed JWT.
                Err(_) => {
                    match Provider::cached(request, config).verify(&String::from_utf8_lossy(body)) {
                        Err(error) if error.kind == ErrorKind::InvalidArgument => None,
                        verified => Some(verified?),
                    }
                }
            };
            match user_info {
                Some(user_info) if user_info.text("sub") == claims.text("sub") => {
                    claims.merge_user_info(&user_info);
                    return Ok(None);
                }
                _ => "did not describe the ID token's subject".to_owned(),
            }
        }
        Some((status, _)) => format!("responded {status}"),
    };
    Ok(Some(format!("the provider's UserInfo endpoint {problem}")))
}
