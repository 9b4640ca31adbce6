//! Publishes the authorities: to services together with the denials, and to anyone in the formats of
//! SPIFFE and OpenID Connect.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{
    authority::Authority,
    config::{ALGORITHMS, Config},
    denial,
    trust::Trust,
};
use crate::{
    backend::{Endpoint, EndpointAuth, EndpointHandler, Reply, Verb},
    fields::{Field, FieldKind},
    jose::issuer,
    request::Request,
    x509::pem,
};

const SINCE: Field = Field::new(
    "since",
    FieldKind::Number,
    "The `sequence` of an earlier response, to get only the denials after it. Read again while \
     the response has `has_more`.",
);

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        fields: &[SINCE],
        ..Endpoint::new(
            Verb::Read,
            "trust/current",
            read_current,
            "Read the authorities and the denials. This path can be watched.",
        )
    },
    public(
        "trust_bundle/web",
        fetch_bundle,
        "Fetch the SPIFFE bundle, which has no denials.",
    ),
    public(
        ".well-known/keys",
        fetch_keys,
        "Fetch the keys that verify JWTs.",
    ),
    public(
        ".well-known/openid-configuration",
        discover,
        "Fetch the OpenID Connect discovery document.",
    ),
];

const fn public(path: &'static str, run: EndpointHandler, help: &'static str) -> Endpoint {
    Endpoint {
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(Verb::Read, path, run, help)
    }
}

/// Returns the JSON Web Keys of the authorities that sign JWTs, with the given `use`.
fn jwt_keys(trust: &Trust, usage: &str) -> Result<Vec<Value>, RequestError> {
    let keys = trust.jwt.iter().map(|authority| {
        let mut jwk = authority.key.jwk()?;
        jwk["use"] = json!(usage);
        Ok(jwk)
    });
    keys.collect()
}

fn x509_key(ca: &Authority) -> Result<Value, RequestError> {
    let jwk = ca.key.jwk()?;
    Ok(json!({
        "use": "x509-svid",
        "kty": jwk["kty"],
        "crv": jwk["crv"],
        "x": jwk["x"],
        "y": jwk["y"],
        "x5c": [STANDARD.encode(&ca.certificate)],
    }))
}

fn read_current(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let trust = Trust::load(request)?;
    let (denials, more_after) = denial::page(request, request.number(&SINCE)?.unwrap_or(0))?;
    let cas = trust
        .x509
        .iter()
        .map(|ca| pem::encode(pem::CERTIFICATE, &ca.certificate));

    let data = json!({
        "trust_domain": config.trust_domain,
        "sequence": more_after.unwrap_or(trust.sequence),
        "has_more": more_after.is_some(),
        "x509_authorities": Value::from_iter(cas),
        "jwt_authorities": jwt_keys(&trust, "jwt-svid")?,
        "denials": denials,
    });
    Ok(Reply::json(data.to_string()))
}

/// Nothing may cache a bundle, because that would use up the notice of a new key.
fn document(body: &Value) -> Reply {
    Reply::raw("application/json", body.to_string().into_bytes())
}

fn fetch_bundle(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let trust = Trust::load(request)?;

    let mut keys = jwt_keys(&trust, "jwt-svid")?;
    for ca in &trust.x509 {
        keys.push(x509_key(ca)?);
    }
    Ok(document(&json!({
        "keys": keys,
        "spiffe_sequence": trust.sequence,
        "spiffe_refresh_hint": config.bundle_refresh_hint,
    })))
}

fn fetch_keys(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(document(
        &json!({"keys": jwt_keys(&Trust::load(request)?, "sig")?}),
    ))
}

fn discover(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let url = issuer::url(request, &Config::load(request)?.jwt_issuer_url)?;
    Ok(issuer::discovery(&url, ALGORITHMS))
}
