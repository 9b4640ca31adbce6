//! Encodes the parts of requests to a provider.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use zeroize::Zeroizing;

use crate::external_call::HttpsRequest;

/// The characters that a query or a form must escape.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Escapes a parameter or a path segment.
pub(super) fn escape(value: impl AsRef<[u8]>) -> String {
    percent_encode(value.as_ref(), RESERVED).to_string()
}

/// Encodes parameters as a query or a form.
pub(super) fn encode_parameters(parameters: &[(&str, &str)]) -> String {
    parameters
        .iter()
        .map(|(name, value)| format!("{name}={}", escape(value)))
        .collect::<Vec<_>>()
        .join("&")
}

pub(super) fn header(name: &str, value: impl Into<String>) -> (String, Zeroizing<String>) {
    (name.to_owned(), Zeroizing::new(value.into()))
}

/// Creates a request that posts a form and expects JSON.
pub(super) fn post(url: &str, form: String, ca_certs: &str) -> HttpsRequest {
    HttpsRequest {
        method: "POST",
        url: url.to_owned(),
        headers: vec![
            header("accept", "application/json"),
            header("content-type", "application/x-www-form-urlencoded"),
        ],
        body: Zeroizing::new(form.into_bytes()),
        ca_certs: ca_certs.to_owned(),
    }
}
