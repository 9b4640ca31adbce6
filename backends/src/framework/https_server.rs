//! Validates the URL and CA certificates of an external HTTPS server in a backend's configuration.

use tenure_core::request_error::RequestError;
use tenure_url::HttpUrl;

use super::fields::Field;
use crate::{Comparison, x509::pem};

/// Returns the server's base URL, without a trailing slash. A bare host is accepted too.
///
/// # Errors
/// Fails if `text` is neither a host nor an HTTPS URL without a query.
pub fn url(field: &Field, text: &str) -> Result<String, RequestError> {
    let invalid = |problem| Err(RequestError::argument(field.name, problem));
    match HttpUrl::parse_or_https(text) {
        Err(problem) => invalid(problem),
        Ok(url) if !url.is_tls() => invalid("must start with https://"),
        Ok(url) if url.uri().query().is_some() => invalid("must not have a query"),
        Ok(url) => Ok(url.base()),
    }
}

/// Policies compare a URL in the form that [`url()`] returns. A pattern keeps its text.
pub const BASE_URL: Comparison = Comparison::Converted(|text| {
    let url = HttpUrl::parse_or_https(text)
        .ok()
        .filter(|_| !text.contains('*'));
    url.map_or_else(|| text.to_owned(), |url| url.base())
});

/// Validates PEM-encoded CA certificates. An empty string selects the system trust store.
///
/// # Errors
/// Fails if a certificate is damaged, or if there is none, for example because `text` is a file name.
pub fn ca_certificates(field: &Field, text: String) -> Result<String, RequestError> {
    pem::check_certificates(field, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fields::FieldKind;

    #[test]
    fn server_url_is_validated_and_normalized() {
        let field = Field::new("host", FieldKind::Text, "");
        for (text, expected) in [
            ("10.0.0.1:6443", Some("https://10.0.0.1:6443")),
            ("https://[::1]:6443/", Some("https://[::1]:6443")),
            (
                "https://ghe.example.com/api/v3/",
                Some("https://ghe.example.com/api/v3"),
            ),
            (
                "kubernetes.default.svc",
                Some("https://kubernetes.default.svc"),
            ),
            ("http://10.0.0.1", None),
            ("https://user:pw@host", None),
            ("https://host:0", None),
            ("https://host:65536", None),
            ("https://[::1", None),
            ("https://host/?a=b", None),
            ("https://", None),
            ("a host", None),
            ("host/a\r\nb", None),
            ("", None),
        ] {
            assert_eq!(url(&field, text).ok().as_deref(), expected, "{text:?}");
        }
        assert!(ca_certificates(&field, "/etc/ca.crt".into()).is_err());

        let ca = pem::encode(pem::CERTIFICATE, &[0x30, 0]);
        assert!(ca_certificates(&field, ca.repeat(2)).is_ok());
        assert!(ca_certificates(&field, ca.repeat(2).replacen("-----", "", 1)).is_err());
    }
}
