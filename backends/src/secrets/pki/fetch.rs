//! The endpoints that serve CA certificates, issued certificates and CRLs without a token.

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, types::UnixMillis};

use super::{
    pem::{self, CERTIFICATE},
    revocation::{
        Revocation,
        crl::{
            self, CrlKind,
            CrlKind::{Complete, Delta},
        },
        crl_cache,
    },
    serial::Serial,
    store::{Config, DEFAULT, Issuer, NO_SUCH_ISSUER, StoredCertificate},
};
use crate::{
    backend::{Endpoint, EndpointAuth, EndpointHandler, Reply, Verb},
    errors::NOT_FOUND,
    json::time,
    request::Request,
};

use Format::{Der, Json, Pem};

const CERTIFICATE_DER: &str = "application/pkix-cert";
const CERTIFICATE_PEM: &str = "application/pem-certificate-chain";
const CRL_DER: &str = "application/pkix-crl";
const CRL_PEM: &str = "application/x-pem-file";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Der,
    Pem,
    /// PEM in a field of a JSON response.
    Json,
}

const fn public(path: &'static str, run: EndpointHandler, help: &'static str) -> Endpoint {
    Endpoint {
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(Verb::Read, path, run, help)
    }
}

pub(super) const ENDPOINTS: &[Endpoint] = &[
    public(
        "ca",
        |request| default_ca(request, Der),
        "Fetch the default issuer's certificate in DER.",
    ),
    public(
        "ca/pem",
        |request| default_ca(request, Pem),
        "Fetch the default issuer's certificate in PEM.",
    ),
    public(
        "ca_chain",
        |request| default_chain(request, Pem),
        "Fetch the default issuer's chain in PEM.",
    ),
    public(
        "cert/ca",
        |request| default_ca(request, Json),
        "Read the default issuer's certificate.",
    ),
    public(
        "cert/ca/raw",
        |request| default_ca(request, Der),
        "The same as `ca`.",
    ),
    public(
        "cert/ca/raw/pem",
        |request| default_ca(request, Pem),
        "The same as `ca/pem`.",
    ),
    public(
        "cert/ca_chain",
        |request| default_chain(request, Json),
        "Read the default issuer's chain.",
    ),
    public(
        "cert/crl",
        |request| default_crl(request, Complete, Json),
        "Read the default issuer's CRL.",
    ),
    public(
        "cert/delta-crl",
        |request| default_crl(request, Delta, Json),
        "Read the default issuer's delta CRL.",
    ),
    public(
        "cert/{serial}",
        |request| stored(request, Json),
        "Read a stored certificate and its revocation time.",
    ),
    public(
        "cert/{serial}/raw",
        |request| stored(request, Der),
        "Fetch a stored certificate in DER.",
    ),
    public(
        "cert/{serial}/raw/pem",
        |request| stored(request, Pem),
        "Fetch a stored certificate in PEM.",
    ),
    public(
        "crl",
        |request| default_crl(request, Complete, Der),
        "Fetch the default issuer's CRL in DER.",
    ),
    public(
        "crl/pem",
        |request| default_crl(request, Complete, Pem),
        "Fetch the default issuer's CRL in PEM.",
    ),
    public(
        "crl/delta",
        |request| default_crl(request, Delta, Der),
        "Fetch the default issuer's delta CRL in DER.",
    ),
    public(
        "crl/delta/pem",
        |request| default_crl(request, Delta, Pem),
        "Fetch the default issuer's delta CRL in PEM.",
    ),
    public(
        "issuer/{issuer_ref}/json",
        |request| issuer(request, Json),
        "Read an issuer's certificate and chain.",
    ),
    public(
        "issuer/{issuer_ref}/der",
        |request| issuer(request, Der),
        "Fetch an issuer's certificate in DER.",
    ),
    public(
        "issuer/{issuer_ref}/pem",
        |request| issuer(request, Pem),
        "Fetch an issuer's certificate in PEM.",
    ),
    public(
        "issuer/{issuer_ref}/crl",
        |request| issuer_crl(request, Complete, Json),
        "Read an issuer's CRL.",
    ),
    public(
        "issuer/{issuer_ref}/crl/der",
        |request| issuer_crl(request, Complete, Der),
        "Fetch an issuer's CRL in DER.",
    ),
    public(
        "issuer/{issuer_ref}/crl/pem",
        |request| issuer_crl(request, Complete, Pem),
        "Fetch an issuer's CRL in PEM.",
    ),
    public(
        "issuer/{issuer_ref}/crl/delta",
        |request| issuer_crl(request, Delta, Json),
        "Read an issuer's delta CRL.",
    ),
    public(
        "issuer/{issuer_ref}/crl/delta/der",
        |request| issuer_crl(request, Delta, Der),
        "Fetch an issuer's delta CRL in DER.",
    ),
    public(
        "issuer/{issuer_ref}/crl/delta/pem",
        |request| issuer_crl(request, Delta, Pem),
        "Fetch an issuer's delta CRL in PEM.",
    ),
];

/// Returns the response to a download of something that does not exist. As in Vault, it is empty.
fn no_content(content_type: &'static str) -> Reply {
    Reply::raw_with_status(204, content_type, Vec::new())
}

/// Returns the fields that every JSON response under `cert/` has.
fn certificate_fields(pem: &str) -> Value {
    json!({ "certificate": pem, "revocation_time": 0, "revocation_time_rfc3339": "" })
}

fn certificate_reply(der: Vec<u8>, format: Format) -> Reply {
    match format {
        Der => Reply::raw(CERTIFICATE_DER, der),
        Pem => Reply::raw(CERTIFICATE_PEM, pem::encode(CERTIFICATE, &der).into_bytes()),
        Json => Reply::json(certificate_fields(&pem::encode(CERTIFICATE, &der)).to_string()),
    }
}

/// Returns the default issuer. Its absence is an error only for a JSON response.
fn default_issuer(
    request: &Request<'_>,
    config: &Config,
    format: Format,
) -> Result<Option<Issuer>, RequestError> {
    let is_required = format == Json || config.issuer_id(DEFAULT).is_some();
    is_required
        .then(|| config.issuer(request, DEFAULT))
        .transpose()
}

fn default_ca(request: &Request<'_>, format: Format) -> Result<Reply, RequestError> {
    Ok(
        match default_issuer(request, &Config::load(request)?, format)? {
            Some(issuer) => certificate_reply(issuer.certificate, format),
            None => no_content(CERTIFICATE_DER),
        },
    )
}

fn default_chain(request: &Request<'_>, format: Format) -> Result<Reply, RequestError> {
    let Some(issuer) = default_issuer(request, &Config::load(request)?, format)? else {
        return Ok(no_content(CERTIFICATE_DER));
    };
    let chain = issuer.ca_chain(request)?;
    let chain: Vec<_> = chain
        .iter()
        .map(|der| pem::encode(CERTIFICATE, der))
        .collect();
    let chain = chain.join("\n");
    if format != Json {
        // Vault gives this PEM text the content type of DER.
        return Ok(Reply::raw(CERTIFICATE_DER, chain.into_bytes()));
    }
    let mut data = certificate_fields(&chain);
    data["ca_chain"] = chain.into();
    Ok(Reply::json(data.to_string()))
}

fn stored(request: &Request<'_>, format: Format) -> Result<Reply, RequestError> {
    let serial = Serial::parse(request.segment("serial")).ok_or(NOT_FOUND)?;
    let stored = match (StoredCertificate::load(request, &serial)?, format) {
        (Some(stored), Json) => stored,
        (Some(stored), _) => return Ok(certificate_reply(stored.der, format)),
        (None, Json) => return Err(NOT_FOUND),
        (None, _) => return Ok(no_content(CERTIFICATE_DER)),
    };
    let mut data = certificate_fields(&pem::encode(CERTIFICATE, &stored.der));
    data["issuer_id"] = stored.issuer_id.into();
    if let Some(revocation) = Revocation::load(request, &serial)? {
        let revoked_at = UnixMillis::new(revocation.revoked_at_ms);
        data["revocation_time"] = revoked_at.as_seconds().into();
        data["revocation_time_rfc3339"] = time(revoked_at).into();
    }
    Ok(Reply::json(data.to_string()))
}

/// Returns the issuer in the path. Terraform recognizes a deleted one by [`NO_SUCH_ISSUER`].
fn issuer_in_path(request: &Request<'_>, config: &Config) -> Result<Issuer, RequestError> {
    match request.segment("issuer_ref") {
        DEFAULT => config.issuer(request, DEFAULT),
        reference => Issuer::load(request, config.issuer_id(reference).ok_or(NO_SUCH_ISSUER)?),
    }
}

fn issuer(request: &Request<'_>, format: Format) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let issuer = issuer_in_path(request, &config)?;
    let text = pem::encode_file(CERTIFICATE, &issuer.certificate);

    Ok(match format {
        Der => Reply::raw(CERTIFICATE_DER, issuer.certificate),
        Pem => Reply::raw(CERTIFICATE_PEM, text.into_bytes()),
        Json => {
            let chain = issuer.ca_chain(request)?;
            let chain: Vec<_> = chain
                .iter()
                .map(|der| pem::encode_file(CERTIFICATE, der))
                .collect();

            let data = json!({
                "certificate": text,
                "ca_chain": chain,
                "issuer_id": issuer.id,
                "issuer_name": config.issuer_name(&issuer.id),
            });
            Reply::json(data.to_string())
        }
    })
}

fn default_crl(
    request: &mut Request<'_>,
    kind: CrlKind,
    format: Format,
) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let Some(issuer) = default_issuer(request, &config, format)? else {
        return Ok(no_content(CRL_DER));
    };
    let der = crl_cache::fetch(request, &issuer.id, kind)?;
    Ok(match format {
        Der => Reply::raw(CRL_DER, der),
        Pem => Reply::raw(CRL_PEM, pem::encode(crl::PEM_LABEL, &der).into_bytes()),
        Json => Reply::json(certificate_fields(&pem::encode(crl::PEM_LABEL, &der)).to_string()),
    })
}

fn issuer_crl(
    request: &mut Request<'_>,
    kind: CrlKind,
    format: Format,
) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let issuer = issuer_in_path(request, &config)?;
    let der = crl_cache::fetch(request, &issuer.id, kind)?;
    Ok(match format {
        Der => Reply::raw(CRL_DER, der),
        Pem => Reply::raw(CRL_PEM, pem::encode_file(crl::PEM_LABEL, &der).into_bytes()),
        Json => Reply::json(json!({ "crl": pem::encode_file(crl::PEM_LABEL, &der) }).to_string()),
    })
}
