//! The requests to the provider's token and UserInfo endpoints.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;
use tenure_core::{request_error::RequestError, token::ErrorKind};
use zeroize::Zeroizing;

use super::{
    super::{
        claims::Claims,
        config::Config,
        form::{self, encode_parameters, escape, header},
        provider::Provider,
    },
    state::LoginState,
};
use crate::{
    errors::external_unreachable,
    external_call::{HttpMode, HttpsRequest, OutboundCall, Pending},
    request::Request,
};

/// The tokens that the provider has issued for a login.
pub(super) struct Tokens {
    pub id_token: Zeroizing<String>,
    pub access_token: Option<Zeroizing<String>>,
}

impl Tokens {
    /// Returns the tokens in a response of the token endpoint, if it is a success.
    pub fn from_response(status: u16, body: &Value) -> Option<Self> {
        let token = |name: &str| body[name].as_str().map(|text| Zeroizing::new(text.into()));
        Some(Self {
            id_token: token("id_token").filter(|_| status == 200)?,
            access_token: token("access_token"),
        })
    }
}

/// Where a request has the client's secret.
#[derive(Clone, Copy)]
pub(super) enum ClientAuth {
    /// In the `Authorization` header.
    Basic,
    /// In the `Authorization` header. The form also has the client's ID.
    BasicWithId,
    /// In the form.
    Form,
    /// Nowhere. The form has only the client's ID.
    Public,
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
    Ok(response
        .ok()
        .map(|response| (response.status, response.body.as_slice())))
}

/// Posts a form once, with the client's credentials. Returns the status and the JSON body, or `None`
/// if there was no response.
pub(super) fn post_as_client(
    request: &Request<'_>,
    config: &Config,
    endpoint: &str,
    form: &str,
    method: ClientAuth,
) -> Result<Option<(u16, Value)>, Pending> {
    let id = escape(&config.client_id);
    let secret = Zeroizing::new(escape(config.client_secret.expose()));
    let form = match method {
        ClientAuth::Basic => form.to_owned(),
        ClientAuth::Form => format!("{form}&client_id={id}&client_secret={}", *secret),
        ClientAuth::BasicWithId | ClientAuth::Public => format!("{form}&client_id={id}"),
    };
    let mut outgoing = form::post(endpoint, form, &config.discovery_ca_pem);
    if let ClientAuth::Basic | ClientAuth::BasicWithId = method {
        let basic = format!("Basic {}", STANDARD.encode(format!("{id}:{}", *secret)));
        outgoing.headers.push(header("authorization", basic));
    }
    let response = send(request, outgoing)?;
    Ok(response.map(|(status, body)| (status, serde_json::from_slice(body).unwrap_or_default())))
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
    let post = |method| match post_as_client(request, config, endpoint, &grant, method)? {
        None | Some((429 | 500.., _)) => Err(external_unreachable(
            "the provider's token endpoint failed or did not respond",
        )),
        Some(response) => Ok(response),
    };

    let (mut status, mut body) = post(ClientAuth::Basic)?;
    // A provider can require a client to send its credentials in the form instead, and providers
    // report that in many ways. Unless it has issued a token, the code is still valid.
    let has_token = |body: &Value| body["id_token"].is_string() || body["access_token"].is_string();
    if !has_token(&body) {
        let retried = post(ClientAuth::Form)?;
        // If the code was invalid, a rejection of the form would hide that.
        if has_token(&retried.1) || body["error"] != "invalid_grant" {
            (status, body) = retried;
        }
    }

    Tokens::from_response(status, &body)
        .ok_or_else(|| exchange_error("exchanging the OIDC code", status, &body))
}

/// Returns the error for a failed exchange. It omits the provider's description, which may quote
/// the code or the client secret.
pub(super) fn exchange_error(action: &str, status: u16, body: &Value) -> RequestError {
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
    RequestError::invalid(format!("error {action}: {problem}"))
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
