//! Data types that describe requests to external services. This module makes no network calls.

use zeroize::Zeroizing;

/// An HTTPS request to an external service.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpsRequest {
    /// The HTTP method, such as `GET` or `POST`.
    pub method: &'static str,
    /// The full URL, starting with `https://`.
    pub url: String,
    /// The request headers, which may contain credentials.
    pub headers: Vec<(String, Zeroizing<String>)>,
    /// The request body.
    pub body: Zeroizing<Vec<u8>>,
    /// PEM-encoded CA certificates for verifying the server. If empty, the system's trust store is
    /// used.
    pub ca_certs: String,
}
