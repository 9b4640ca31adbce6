//! The issuer of identity tokens, and its discovery document.

use serde_json::json;
use tenure_core::request_error::RequestError;
use tenure_url::HttpUrl;

use super::signing_key::ALGORITHMS;
use crate::{
    backend::{Endpoint, EndpointAuth, Reply, Verb},
    declare::{Declared, record},
    fields::Field,
    limits::IDENTITY_KEYS_CACHE_SECONDS_MAX,
    records::Record,
    request::Request,
};

/// The name of the only record.
const NAME: &str = "config";

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "oidc/config",
        read,
        "Read the issuer of identity tokens.",
    ),
    Endpoint {
        fields: Config::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "oidc/config",
            write,
            "Set the issuer of identity tokens.",
        )
    },
    Endpoint {
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Read,
            "oidc/.well-known/openid-configuration",
            discover,
            "Fetch the OpenID Connect discovery document.",
        )
    },
];

record! {
    /// The stored configuration.
    struct Config {
        /// Scheme, host and optional port at which verifiers reach the cluster. If empty, the
        /// active node's `api_addr` is used, which changes in a failover.
        #[prost(string, tag = 1)]
        issuer: String = Text, check(check_issuer);
    }
}

impl Record for Config {
    const KIND: u8 = 0;
}

fn check_issuer(field: &Field, issuer: String) -> Result<String, RequestError> {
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

fn load(request: &Request<'_>) -> Result<Config, RequestError> {
    Ok(request.get(NAME)?.unwrap_or_else(Config::with_defaults))
}

/// Returns the value of the `iss` claim.
pub(super) fn issuer(request: &Request<'_>) -> Result<String, RequestError> {
    let config = load(request)?;
    let base = match config.issuer.as_str() {
        "" => request.active_api_address()?.trim_end_matches('/'),
        issuer => issuer,
    };
    let mut issuer = format!("{base}/v1/{}/oidc", request.full_mount_path());
    // Verifiers compare the exact string, and Vault's has a lowercase scheme.
    let scheme_length = issuer.find(':').unwrap_or_default();
    issuer[..scheme_length].make_ascii_lowercase();
    Ok(issuer)
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(load(request)?.to_reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = load(request)?;
    config.update(request)?;
    request.put(NAME, &config)?;
    let mut reply = Reply::default();
    if !config.issuer.is_empty() && request.text(&Config::FIELD.issuer)?.is_some() {
        let warning = "If \"issuer\" is set explicitly, all tokens must be validated against that \
                       address. Set it to \"\" to use the active node's api_addr.";
        reply.warnings.push(warning.to_owned());
    }
    Ok(reply)
}

fn discover(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let issuer = issuer(request)?;
    let document = json!({
        "jwks_uri": format!("{issuer}/.well-known/keys"),
        "issuer": issuer,
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ALGORITHMS,
    });
    let body = document.to_string().into_bytes();
    Ok(Reply::cacheable(
        "application/json",
        body,
        IDENTITY_KEYS_CACHE_SECONDS_MAX,
    ))
}
