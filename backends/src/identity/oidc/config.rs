//! The issuer of identity tokens, and its discovery document.

use tenure_core::request_error::RequestError;

use super::signing_key::ALGORITHMS;
use crate::{
    backend::{Endpoint, EndpointAuth, Reply, Verb},
    declare::{Declared, record},
    jose::issuer,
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
        issuer: String = Text, check(issuer::check);
    }
}

impl Record for Config {
    const KIND: u8 = 0;
}

fn load(request: &Request<'_>) -> Result<Config, RequestError> {
    Ok(request.get(NAME)?.unwrap_or_else(Config::with_defaults))
}

/// Returns the value of the `iss` claim.
pub(super) fn issuer(request: &Request<'_>) -> Result<String, RequestError> {
    Ok(issuer::url(request, &load(request)?.issuer)? + "/oidc")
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
    Ok(issuer::discovery(&issuer(request)?, ALGORITHMS))
}
