//! Sends JSON requests to the server that holds the transit seal's key.

use http::StatusCode;
use serde::Deserialize;
use tenure_core::outbound::HttpsRequest;
use tenure_outbound::https::{EgressPolicy, HttpClient};
use tenure_url::HttpUrl;
use zeroize::Zeroizing;

use super::request::Attempts;
use crate::config::{ClientTls, TransitSeal};

/// Why a request failed. It never quotes what was sent.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The request could not be built, or no complete response was received.
    #[error("{0}")]
    NoResponse(String),
    /// The server rejected the request. The string holds the `errors` of its response.
    #[error("the server responded {0}: {1}")]
    Status(StatusCode, String),
}

/// The body of an error response.
#[derive(Deserialize)]
struct ErrorResponse {
    errors: Vec<String>,
}

/// Returns the `errors` of a response, without any `secrets` that the server echoed.
fn redacted_errors(body: &[u8], secrets: [&str; 2]) -> String {
    let errors = serde_json::from_slice(body).map(|body: ErrorResponse| body.errors.join("; "));
    let Some(errors) = errors.ok().filter(|errors| !errors.is_empty()) else {
        return "no error message".to_owned();
    };
    let secrets = secrets.into_iter().filter(|secret| !secret.is_empty());
    secrets.fold(errors, |errors, secret| {
        errors.replace(secret, "[redacted]")
    })
}

/// Sends `body` to `/v1/<path>` and returns the body of a successful response. `secret` is a part
/// of `body` that must not appear in an error.
pub async fn send(
    config: &TransitSeal,
    method: &'static str,
    path: &str,
    body: Zeroizing<Vec<u8>>,
    secret: &str,
) -> Result<Zeroizing<Vec<u8>>, HttpError> {
    let token = config.token.text();
    let token = token.map_err(|problem| HttpError::NoResponse(format!("token: {problem}")))?;

    let headers = [
        ("content-type", Some("application/json")),
        ("x-vault-request", Some("true")),
        ("x-vault-token", Some(token.expose().as_str())),
        ("x-vault-namespace", config.namespace.as_deref()),
    ];
    let headers = headers
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), Zeroizing::new(value?.to_owned()))));
    let request = HttpsRequest {
        method,
        url: format!("{}/v1/{path}", config.address),
        headers: headers.collect(),
        body,
        ca_certs: String::new(),
    };

    // Each request gets a new client, so that the TLS files are read again and no pooled connection
    // keeps the root key in a buffer.
    let client = new_client(config).map_err(HttpError::NoResponse)?;
    let response = Attempts::new(&client, &request).send(|_| false).await;
    let response = response.map_err(|error| HttpError::NoResponse(error.problem))?;

    match response.status() {
        status if status.is_success() => Ok(response.into_body()),
        status => Err(HttpError::Status(
            status,
            redacted_errors(response.body(), [token.expose(), secret]),
        )),
    }
}

fn new_client(seal: &TransitSeal) -> Result<HttpClient, String> {
    let url = HttpUrl::parse(&seal.address.to_string())?;
    let settings = ClientTls {
        ca_cert: seal.tls_ca_cert.clone(),
        identity: seal.tls_client.clone(),
        server_name: None,
    };
    let tls = || settings.load().map_err(|problem| format!("TLS: {problem}"));
    HttpClient::new(
        &url,
        EgressPolicy::Unrestricted,
        tls,
        seal.tls_server_name.clone(),
    )
}

#[cfg(test)]
mod tests {
    use super::{super::interface::ProviderError, *};
    use crate::limits::SEAL_ERROR_CHARS_MAX;

    #[test]
    fn errors_are_quoted_on_one_line_without_secrets() {
        let body = br#"{"errors":["bad token hvs.abc","1 error:\n\t* cm9vdA== \u001bis invalid"]}"#;
        let error = ProviderError::new("transit", redacted_errors(body, ["hvs.abc", "cm9vdA=="]));
        assert_eq!(
            error.problem,
            "bad token [redacted]; 1 error: * [redacted] is invalid"
        );
        assert_eq!(
            redacted_errors(b"<html>", ["hvs.abc", ""]),
            "no error message"
        );
        let long = ProviderError::new("transit", "x".repeat(1 << 20));
        assert_eq!(long.problem.len(), SEAL_ERROR_CHARS_MAX);
    }
}
