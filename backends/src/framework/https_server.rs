//! Validates the URL and CA certificates of an external HTTPS server in a backend's configuration.

use tenure_core::request_error::RequestError;

use super::fields::Field;

const SCHEME: &str = "https://";

/// Returns the server's base URL, without a trailing slash. A bare host is accepted too.
///
/// # Errors
/// Fails if `text` is neither a host nor an HTTPS URL without a query.
pub fn url(field: &Field, text: &str) -> Result<String, RequestError> {
    let invalid = |problem| Err(RequestError::argument(field.name, problem));
    let rest = match text.split_once("://") {
        None => text,
        Some(("https", rest)) => rest,
        Some(_) => return invalid("must start with https://"),
    };
    let rest = rest.trim_end_matches('/');
    let authority = rest.split('/').next().unwrap_or_default();
    let (host, port) = match authority.strip_prefix('[') {
        Some(authority) => authority.split_once(']').unwrap_or_default(),
        None => authority.split_at(authority.find(':').unwrap_or(authority.len())),
    };
    let is_host = |c: char| c.is_ascii_alphanumeric() || "-._:".contains(c);
    let number = port.strip_prefix(':').map(str::parse::<u16>);
    let has_port = port.is_empty() || matches!(number, Some(Ok(1..)));
    let has_path = rest
        .chars()
        .all(|c| c.is_ascii_graphic() && !"?#\\\"<>^`{|}".contains(c));
    match !host.is_empty() && host.chars().all(is_host) && has_port && has_path {
        true => Ok(format!("{SCHEME}{rest}")),
        false => invalid("must be a host or a URL without a query"),
    }
}

/// Validates PEM-encoded CA certificates. An empty string selects the system trust store.
///
/// # Errors
/// Fails if `text` contains no certificate, for example because it is a file name.
pub fn ca_certificates(field: &Field, text: String) -> Result<String, RequestError> {
    match text.is_empty() || text.contains("-----BEGIN CERTIFICATE-----") {
        true => Ok(text),
        false => Err(RequestError::argument(
            field.name,
            "must contain a PEM-encoded certificate",
        )),
    }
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
    }
}
