//! Sends JSON requests to the server that holds the transit seal's key.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode, header};
use http_body_util::Full;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject};
use serde::Deserialize;
use tokio::net::lookup_host;
use zeroize::Zeroizing;

use crate::{
    config::TransitSeal,
    effects::http_client::{self, HttpTarget, client_config_builder, exchange, system_roots},
    limits::{SEAL_REQUEST_MS_MAX, SEAL_RESPONSE_BYTES_MAX},
};

/// Why a request failed. It never quotes what was sent.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// No complete response was received.
    #[error(transparent)]
    Exchange(#[from] http_client::HttpError),
    /// The server's host name could not be resolved.
    #[error("failed to resolve {0}: {1}")]
    Resolve(String, std::io::Error),
    /// TLS could not be set up.
    #[error("TLS: {0}")]
    Tls(String),
    /// The token cannot be read, or is not a valid header value.
    #[error("token: {0}")]
    Token(String),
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
    method: Method,
    path: &str,
    body: Zeroizing<Vec<u8>>,
    secret: &str,
) -> Result<Zeroizing<Vec<u8>>, HttpError> {
    let host_port = config.address.host_port();
    let name = format!("{}:{}", host_port.host(), host_port.port());
    let host = host_port
        .host()
        .trim_start_matches('[')
        .trim_end_matches(']');
    let token = config.token.text().map_err(HttpError::Token)?;
    let request = build_request(config, method, path, &name, token.expose(), body)?;
    let tls = match config.address.is_tls() {
        false => None,
        true => {
            let server = config.tls_server_name.as_deref().unwrap_or(host).to_owned();
            let server = ServerName::try_from(server);
            let server = server.map_err(|error| HttpError::Tls(error.to_string()))?;
            Some((tls_config(config).map_err(HttpError::Tls)?, server))
        }
    };
    let found = lookup_host((host, host_port.port())).await;
    let target = HttpTarget {
        addresses: found
            .map_err(|error| HttpError::Resolve(name.clone(), error))?
            .collect(),
        name,
        tls,
    };
    let timeout = Duration::from_millis(SEAL_REQUEST_MS_MAX);
    let (status, body) = exchange(target, request, SEAL_RESPONSE_BYTES_MAX, timeout).await?;
    match status.is_success() {
        true => Ok(body),
        false => Err(HttpError::Status(
            status,
            redacted_errors(&body, [token.expose(), secret]),
        )),
    }
}

fn build_request(
    config: &TransitSeal,
    method: Method,
    path: &str,
    host: &str,
    token: &str,
    body: Zeroizing<Vec<u8>>,
) -> Result<Request<Full<Bytes>>, HttpError> {
    let token = Zeroizing::new(token.as_bytes().to_vec());
    let mut token = HeaderValue::from_maybe_shared(Bytes::from_owner(token))
        .map_err(|_| HttpError::Token("contains invalid characters".to_owned()))?;
    token.set_sensitive(true);
    let mut request = Request::builder()
        .method(method)
        .uri(format!("/v1/{path}"))
        .header(header::HOST, host)
        .header(header::CONTENT_TYPE, "application/json")
        .header("x-vault-request", "true")
        .header("x-vault-token", token);
    if let Some(namespace) = &config.namespace {
        request = request.header("x-vault-namespace", namespace);
    }
    request
        .body(Full::new(Bytes::from_owner(body)))
        .map_err(|_| http_client::HttpError::Interrupted.into())
}

fn tls_config(seal: &TransitSeal) -> Result<ClientConfig, String> {
    let roots = match &seal.tls_ca_cert {
        Some(path) => {
            let mut roots = RootCertStore::empty();
            for certificate in read_certificates("tls_ca_cert", path)? {
                let added = roots.add(certificate);
                added.map_err(|error| format!("tls_ca_cert: {error}"))?;
            }
            roots
        }
        None => system_roots(),
    };
    let config =
        client_config_builder(roots).map_err(|problem| format!("{problem}: set tls_ca_cert"))?;
    match &seal.tls_client {
        None => Ok(config.with_no_client_auth()),
        Some((certificate, key)) => {
            let chain = read_certificates("tls_client_cert", certificate)?;
            let key = PrivateKeyDer::from_pem_file(key)
                .map_err(|error| format!("tls_client_key: {error}"))?;
            config
                .with_client_auth_cert(chain, key)
                .map_err(|error| error.to_string())
        }
    }
}

fn read_certificates(name: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    found.map_err(|error| format!("{name}: {}: {error}", path.display()))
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
