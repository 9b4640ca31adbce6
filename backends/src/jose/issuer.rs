//! The `iss` claim of a mount's JWTs, and its OpenID Connect discovery document.

use serde_json::json;
use tenure_core::request_error::RequestError;
use tenure_url::HttpUrl;

use crate::{
    backend::Reply, fields::Field, limits::IDENTITY_KEYS_CACHE_SECONDS_MAX, request::Request,
};

/// Validates the configured base of an issuer's URL, which may be empty.
pub(crate) fn check(field: &Field, issuer: String) -> Result<String, RequestError> {
    let url = HttpUrl::parse(&issuer).and_then(HttpUrl::require_no_path);
    if issuer.is_empty() || (url.is_ok() && !issuer.ends_with('/')) {
        Ok(issuer)
    } else {
        Err(RequestError::argument(
            field.name,
            "invalid issuer, which must include only a scheme, host, and optional port (e.g. \
             https://example.com:8200)",
        ))
    }
}

/// Returns the mount's URL below `base`, or below the active node's address if that is empty.
pub(crate) fn url(request: &Request<'_>, base: &str) -> Result<String, RequestError> {
    let base = match base {
        "" => request.active_api_address()?.trim_end_matches('/'),
        base => base,
    };
    let mut url = format!("{base}/v1/{}", request.full_mount_path());
    // Verifiers compare the exact string, and Vault's has a lowercase scheme.
    let scheme_length = url.find(':').unwrap_or_default();
    url[..scheme_length].make_ascii_lowercase();
    Ok(url)
}

/// Returns the discovery document.
pub(crate) fn discovery(issuer: &str, algorithms: &[&str]) -> Reply {
    let document = json!({
        "jwks_uri": format!("{issuer}/.well-known/keys"),
        "issuer": issuer,
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": algorithms,
    });
    let body = document.to_string().into_bytes();
    Reply::cacheable("application/json", body, IDENTITY_KEYS_CACHE_SECONDS_MAX)
}
