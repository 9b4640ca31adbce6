//! The OCSP responder (RFC 6960). It only reads, so any node answers.

use der::oid::db::rfc6960;
use tenure_core::request_error::RequestError;

use super::{Authority, Revocation, config::CrlConfig};
use crate::{
    backend::{Endpoint, EndpointAuth, Reply, Verb},
    fields::{Field, FieldKind},
    json,
    request::Request,
    secrets::pki::{
        asn1::{
            self, ENUMERATED, OCTET_STRING, SEQUENCE, constructed, element, primitive, sequence,
        },
        certificate::Certificate,
        public_key::Algorithm,
        store::{Config, Issuer, MALFORMED},
    },
    x509::cert_id::CertId,
};

const CONTENT_TYPE: &str = "application/ocsp-response";
/// The limit on a request in base64. It fits about a hundred certificates.
const REQUEST_BYTES_MAX: usize = 16 << 10;
/// The longest nonce that RFC 9654 allows, with its header.
const NONCE_BYTES_MAX: usize = 128 + 3;

/// The values of OCSPResponseStatus.
const SUCCESSFUL: u8 = 0;
const MALFORMED_REQUEST: u8 = 1;
const UNAUTHORIZED: u8 = 6;

const REQUEST: Field = Field::new(
    "request",
    FieldKind::Text,
    "The DER request in base64. Over HTTP, a POST can instead have the DER request as its body, \
     with the content type `application/ocsp-request`.",
);

const fn endpoint(verb: Verb, path: &'static str, fields: &'static [Field]) -> Endpoint {
    Endpoint {
        caller: EndpointAuth::Unauthenticated,
        fields,
        runs_on_standby: matches!(verb, Verb::Write),
        data_bytes_max: REQUEST_BYTES_MAX,
        ..Endpoint::new(verb, path, answer, "Answer an OCSP request.")
    }
}

pub(in crate::secrets::pki) const ENDPOINTS: &[Endpoint] = &[
    endpoint(Verb::Read, "ocsp", &[REQUEST]),
    endpoint(Verb::Write, "ocsp", &[REQUEST]),
    endpoint(Verb::Read, "ocsp/{request...}", &[]),
];

pub(crate) struct OcspRequest<'a> {
    pub certificates: Vec<CertId<'a>>,
    /// The value of the nonce extension.
    nonce: Option<&'a [u8]>,
}

impl<'a> OcspRequest<'a> {
    /// Parses a request for at least one certificate. A signature on it is ignored.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let fields = asn1::parse_sequence(der)?.first()?.children(SEQUENCE)?;
        let field = |tag: u8| fields.iter().find(|field| field.tag == tag);
        let certificates: Vec<_> = field(SEQUENCE)?
            .children(SEQUENCE)?
            .into_iter()
            .map(|one| CertId::parse(*one.children(SEQUENCE)?.first()?))
            .collect::<Option<_>>()?;

        let extensions = match field(constructed(2)) {
            Some(extensions) => asn1::parse_sequence(extensions.content)?,
            None => Vec::new(),
        };
        let mut nonce = None;
        for extension in extensions {
            let parts = extension.children(SEQUENCE)?;
            if parts.first()?.oid() == Some(rfc6960::ID_PKIX_OCSP_NONCE) {
                let value = parts.last()?.content_of(OCTET_STRING);
                nonce = Some(value.filter(|value| value.len() <= NONCE_BYTES_MAX)?);
            }
        }

        (!certificates.is_empty()).then_some(Self {
            certificates,
            nonce,
        })
    }
}

/// Returns an unsigned error response, with the HTTP status that Vault uses for it.
fn failure(status: u8) -> Reply {
    let http_status = if status == UNAUTHORIZED { 401 } else { 400 };
    let body = sequence(&[&element(ENUMERATED, &[[status]])]);
    Reply::raw_with_status(http_status, CONTENT_TYPE, body)
}

fn generalized_time(seconds: u64) -> Result<Vec<u8>, RequestError> {
    asn1::generalized_time(seconds).ok_or(MALFORMED)
}

fn answer(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let settings = CrlConfig::load(request)?;
    if settings.ocsp_disable {
        return Ok(failure(UNAUTHORIZED));
    }
    let text = match request.segments("request") {
        [] => request.text(&REQUEST)?.unwrap_or_default(),
        segments => segments.join("/"),
    };
    let der = json::base64(&text).unwrap_or_default();
    let Some(query) = OcspRequest::parse(&der) else {
        return Ok(failure(MALFORMED_REQUEST));
    };
    match responder(request, &query)? {
        Some(issuer) => respond(request, &settings, &query, &issuer),
        None => Ok(failure(UNAUTHORIZED)),
    }
}

/// Returns the issuer that signs the response: that of the first certificate, or the default issuer
/// if the mount does not have that one's key. Returns `None` if it may not sign OCSP responses.
fn responder(
    request: &Request<'_>,
    query: &OcspRequest<'_>,
) -> Result<Option<Issuer>, RequestError> {
    let config = Config::load(request)?;
    let mut issuers = config.all_issuers(request)?;
    issuers.retain(|issuer| !issuer.key_id.is_empty());
    let is_named = |issuer: &Issuer| {
        query
            .certificates
            .first()
            .zip(issuer.parse().ok())
            .is_some_and(|(id, certificate)| id.names(&certificate))
    };
    if issuers.iter().any(is_named) {
        issuers.retain(is_named);
    } else {
        issuers.retain(|issuer| issuer.id == config.default_issuer);
    }
    Ok(issuers.into_iter().find(|issuer| issuer.signs_ocsp))
}

/// Returns the encoded CertStatus. A certificate that is not revoked is good even if it is not
/// stored, because it may have been issued with `no_store`.
fn status(
    request: &Request<'_>,
    id: &CertId<'_>,
    issuer: &Certificate<'_>,
) -> Result<Vec<u8>, RequestError> {
    let good = vec![primitive(0), 0];
    let unknown = vec![primitive(2), 0];
    if !id.names(issuer) {
        return Ok(unknown);
    }
    let Some(revocation) = Revocation::load(request, &id.serial)? else {
        return Ok(good);
    };
    if !Authority::of(issuer)
        .names()
        .contains(&revocation.authority.as_str())
    {
        return Ok(unknown);
    }
    let revoked_at = generalized_time(revocation.revoked_at_ms / 1_000)?;
    Ok(element(constructed(1), &[revoked_at]))
}

fn respond(
    request: &Request<'_>,
    settings: &CrlConfig,
    query: &OcspRequest<'_>,
    issuer: &Issuer,
) -> Result<Reply, RequestError> {
    let certificate = issuer.parse()?;
    let key = issuer.key(request)?;
    let seconds = request.stable_now().as_seconds();
    let now = generalized_time(seconds)?;
    let next_update = match settings.ocsp_expiry.seconds {
        0 => Vec::new(),
        lifetime => element(constructed(0), &[generalized_time(seconds + lifetime)?]),
    };

    let mut responses = Vec::with_capacity(query.certificates.len());
    for id in &query.certificates {
        let status = status(request, id, &certificate)?;
        responses.push(sequence(&[id.der, &status, &now, &next_update]));
    }

    let extensions = query.nonce.map(|nonce| {
        let nonce = asn1::extension(&rfc6960::ID_PKIX_OCSP_NONCE, false, nonce);
        element(constructed(1), &[sequence(&[&nonce])])
    });
    let key_hash = element(OCTET_STRING, &[key.public_key()?.id()]);
    let data = sequence(&[
        &element(constructed(2), &[key_hash]),
        &now,
        &element(SEQUENCE, &responses),
        &extensions.unwrap_or_default(),
    ]);

    // Go's OCSP client cannot verify PSS signatures.
    let algorithm = match issuer.revocation_algorithm(&key)? {
        Algorithm::RsaPss(hash) => Algorithm::RsaPkcs1(hash),
        algorithm => algorithm,
    };
    let basic = key.sign_structure(request, algorithm, &data)?;

    let typed = sequence(&[
        &asn1::oid(&rfc6960::ID_PKIX_OCSP_BASIC),
        &element(OCTET_STRING, &[basic]),
    ]);
    let body = sequence(&[
        &element(ENUMERATED, &[[SUCCESSFUL]]),
        &element(constructed(0), &[typed]),
    ]);
    Ok(Reply::raw(CONTENT_TYPE, body))
}
