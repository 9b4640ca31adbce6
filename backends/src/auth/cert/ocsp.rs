//! Asks OCSP responders (RFC 6960) whether a client certificate is revoked.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use der::{Any, Decode, Encode, asn1::OctetString, oid::ObjectIdentifier};
use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, types::UnixMillis};
use tenure_url::HttpUrl;
use x509_cert::{
    ext::pkix::{AuthorityInfoAccessSyntax, name::GeneralName},
    spki::AlgorithmIdentifierOwned,
};
use x509_ocsp::{
    BasicOcspResponse, CertId, CertStatus, OcspGeneralizedTime, OcspRequest, OcspResponse,
    TbsRequest,
};

use super::{certificate::Certificate, role::parse_certificates};
use crate::{
    external_call::Download,
    fields::{Field, FieldKind},
    limits::{
        CERT_OCSP_BYTES_MAX, CERT_OCSP_MS_MAX, CERT_OCSP_RETRIES_DEFAULT, CERT_OCSP_SERVERS_MAX,
        CLOCK_SKEW_SECONDS_MAX,
    },
    request::Request,
};

const SHA1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
const OCSP_ACCESS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1");
const OCSP_SIGNING: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.9");

pub(super) const ENABLED: Field = Field::new(
    "ocsp_enabled",
    FieldKind::Bool,
    "If true, each login and renewal checks the client certificate with OCSP.",
);
pub(super) const CA_CERTIFICATES: Field = Field::new(
    "ocsp_ca_certificates",
    FieldKind::Text,
    "PEM-encoded certificates that may sign OCSP responses or issue their signers, in addition to \
     the client certificate's issuer.",
)
.secret();
pub(super) const SERVERS: Field = Field::new(
    "ocsp_servers_override",
    FieldKind::StringList,
    "URLs of the OCSP responders. Defaults to those in the client certificate.",
);
pub(super) const FAIL_OPEN: Field = Field::new(
    "ocsp_fail_open",
    FieldKind::Bool,
    "If true, a certificate is accepted when its status cannot be obtained.",
);
pub(super) const QUERY_ALL: Field = Field::new(
    "ocsp_query_all_servers",
    FieldKind::Bool,
    "If true, all responders must report the certificate as good. Otherwise the first valid \
     response counts.",
);
pub(super) const MAX_AGE: Field = Field::new(
    "ocsp_this_update_max_age",
    FieldKind::Duration,
    "Maximum age of an OCSP response. If 0, there is no limit before its nextUpdate time.",
);
pub(super) const RETRIES: Field = Field::new(
    "ocsp_max_retries",
    FieldKind::Number,
    "Maximum number of retries for each responder, within 5 seconds. Defaults to 4.",
);

/// A role's OCSP settings.
#[derive(prost::Message)]
pub(super) struct OcspSettings {
    #[prost(bool, tag = "1")]
    pub enabled: bool,
    #[prost(string, tag = "2")]
    ca_certificates: String,
    #[prost(string, repeated, tag = "3")]
    servers: Vec<String>,
    #[prost(bool, tag = "4")]
    fail_open: bool,
    #[prost(bool, tag = "5")]
    query_all: bool,
    #[prost(uint64, tag = "6")]
    max_age_s: u64,
    #[prost(uint32, optional, tag = "7")]
    retry_count: Option<u32>,
}

/// The status of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Good,
    Revoked,
    /// The status could not be obtained, for this reason.
    Unknown(&'static str),
}

impl OcspSettings {
    /// Updates the fields that the request contains.
    pub fn update(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        for (field, stored) in [
            (ENABLED, &mut self.enabled),
            (FAIL_OPEN, &mut self.fail_open),
            (QUERY_ALL, &mut self.query_all),
        ] {
            *stored = request.boolean(&field)?.unwrap_or(*stored);
        }
        if let Some(text) = request.text(&CA_CERTIFICATES)? {
            if !text.is_empty() {
                parse_certificates(&CA_CERTIFICATES, &text)?;
            }
            self.ca_certificates = text;
        }
        if let Some(urls) = request.string_list(&SERVERS)? {
            if urls.len() > CERT_OCSP_SERVERS_MAX {
                let problem = format!("must have at most {CERT_OCSP_SERVERS_MAX} URLs");
                return Err(RequestError::argument(SERVERS.name, problem));
            }
            for url in &urls {
                HttpUrl::parse(url)
                    .map_err(|problem| RequestError::argument(SERVERS.name, problem))?;
            }
            self.servers = urls;
        }
        if let Some(age) = request.duration(&MAX_AGE)? {
            self.max_age_s = age.as_seconds();
        }
        if let Some(count) = request.number(&RETRIES)? {
            let too_large = |_| RequestError::argument(RETRIES.name, "is too large");
            self.retry_count = Some(u32::try_from(count).map_err(too_large)?);
        }
        Ok(())
    }

    fn retries(&self) -> u32 {
        self.retry_count.unwrap_or(CERT_OCSP_RETRIES_DEFAULT)
    }

    /// Adds the fields to a read response.
    pub fn add_to(&self, data: &mut Value) {
        data[ENABLED.name] = json!(self.enabled);
        data[CA_CERTIFICATES.name] = json!(self.ca_certificates);
        data[SERVERS.name] = json!(self.servers);
        data[FAIL_OPEN.name] = json!(self.fail_open);
        data[QUERY_ALL.name] = json!(self.query_all);
        data[MAX_AGE.name] = json!(self.max_age_s);
        data[RETRIES.name] = json!(self.retries());
    }

    /// Returns the certificates in `ocsp_ca_certificates`.
    pub fn trusted(&self) -> Vec<Certificate> {
        Certificate::parse_pem(&self.ca_certificates).unwrap_or_default()
    }

    /// Returns the status that these settings give a certificate. It is good if OCSP is disabled,
    /// or if the certificate is self-signed.
    pub fn status(
        &self,
        request: &Request<'_>,
        leaf: &Certificate,
        issuer: Option<&Certificate>,
    ) -> Result<Status, RequestError> {
        let status = match issuer {
            _ if !self.enabled => Status::Good,
            Some(issuer) if issuer.der == leaf.der => Status::Good,
            Some(issuer) => self.query(request, leaf, issuer)?,
            // This never fails open, or a revoked client could log in by omitting its issuer.
            None => {
                return Ok(Status::Unknown(
                    "the certificate's issuer is not known; add it to the role's \
                     ocsp_ca_certificates",
                ));
            }
        };
        Ok(match status {
            Status::Unknown(_) if self.fail_open => Status::Good,
            status => status,
        })
    }

    fn query(
        &self,
        request: &Request<'_>,
        leaf: &Certificate,
        issuer: &Certificate,
    ) -> Result<Status, RequestError> {
        let Ok((id, body)) = encode_request(leaf, issuer) else {
            return Ok(Status::Unknown("failed to encode the request"));
        };
        let urls = match self.servers.is_empty() {
            true => responder_urls(leaf),
            false => self.servers.clone(),
        };
        if urls.is_empty() {
            return Ok(Status::Unknown("the certificate names no responder"));
        }
        let mut outcome = Status::Good;
        for url in urls {
            let response = request.download(Download {
                description: "an OCSP response",
                url,
                post: Some(("application/ocsp-request", body.clone())),
                bytes_max: CERT_OCSP_BYTES_MAX,
                retries: self.retries(),
                time_limit_ms: CERT_OCSP_MS_MAX,
            });
            let status = match response? {
                Ok(response) => self.read_response(response, &id, issuer, request.context.now),
                Err(_) => Status::Unknown("the responder is unreachable or failing"),
            };
            match status {
                Status::Good if self.query_all => {}
                Status::Good | Status::Revoked => return Ok(status),
                Status::Unknown(_) => outcome = status,
            }
        }
        Ok(outcome)
    }

    fn read_response(
        &self,
        der: &[u8],
        id: &CertId,
        issuer: &Certificate,
        now: UnixMillis,
    ) -> Status {
        let signed = match OcspResponse::from_der(der).map(|response| response.response_bytes) {
            Ok(Some(bytes)) => bytes.response.into_bytes(),
            Ok(None) => return Status::Unknown("the responder returned an error"),
            Err(_) => return Status::Unknown("the response is malformed"),
        };
        let Ok(response) = BasicOcspResponse::from_der(&signed) else {
            return Status::Unknown("the response is malformed");
        };
        if !self.is_authentic(&signed, &response, issuer, now) {
            return Status::Unknown("the response is not signed by a trusted responder");
        }
        // Responders differ in whether they encode the hash algorithm's NULL parameter.
        let found = response.tbs_response_data.responses.iter().find(|single| {
            let other = &single.cert_id;
            other.serial_number == id.serial_number
                && other.issuer_name_hash == id.issuer_name_hash
                && other.issuer_key_hash == id.issuer_key_hash
        });
        let Some(found) = found else {
            return Status::Unknown("the response is for another certificate");
        };
        let seconds = |time: &OcspGeneralizedTime| time.0.to_unix_duration().as_secs();
        let (now, this_update) = (now.as_seconds(), seconds(&found.this_update));
        let is_current = this_update <= now + CLOCK_SKEW_SECONDS_MAX
            && (found.next_update.as_ref()).is_none_or(|next| now <= seconds(next))
            && (self.max_age_s == 0 || now.saturating_sub(this_update) <= self.max_age_s);
        match found.cert_status {
            CertStatus::Revoked(_) => Status::Revoked,
            CertStatus::Good(_) if is_current => Status::Good,
            CertStatus::Good(_) => Status::Unknown("the response is outdated or from the future"),
            CertStatus::Unknown(_) => {
                Status::Unknown("the responder does not know the certificate")
            }
        }
    }

    /// Returns whether a trusted certificate signed the response, or delegated that to its signer.
    fn is_authentic(
        &self,
        signed: &[u8],
        response: &BasicOcspResponse,
        issuer: &Certificate,
        now: UnixMillis,
    ) -> bool {
        let configured = self.trusted();
        let trusted = || [issuer].into_iter().chain(&configured);
        let is_delegate = |signer: Certificate| {
            (signer.extended_usages.iter().flatten()).any(|usage| *usage == OCSP_SIGNING)
                && signer.is_valid_at(now)
                && signer.has_signed(signed)
                && trusted().any(|ca| ca.is_ca() && ca.has_issued(&signer))
        };
        let included = response.certs.iter().flatten();
        let mut included = included.filter_map(|one| Certificate::parse(&one.to_der().ok()?).ok());
        trusted().any(|signer| signer.has_signed(signed)) || included.any(is_delegate)
    }
}

/// Returns the identifier of a certificate, and the request for its status. The identifier uses
/// SHA-1, which is the only hash that all responders accept (RFC 5019).
fn encode_request(leaf: &Certificate, issuer: &Certificate) -> der::Result<(CertId, Vec<u8>)> {
    let hash = |data: &[u8]| OctetString::new(digest(&SHA1_FOR_LEGACY_USE_ONLY, data).as_ref());
    let issuer_key = &issuer.fields.subject_public_key_info.subject_public_key;
    let id = CertId {
        hash_algorithm: AlgorithmIdentifierOwned {
            oid: SHA1,
            parameters: Some(Any::null()),
        },
        issuer_name_hash: hash(&leaf.fields.issuer.to_der()?)?,
        issuer_key_hash: hash(issuer_key.raw_bytes())?,
        serial_number: leaf.fields.serial_number.clone(),
    };
    let request = OcspRequest {
        tbs_request: TbsRequest {
            request_list: vec![x509_ocsp::Request {
                req_cert: id.clone(),
                single_request_extensions: None,
            }],
            ..TbsRequest::default()
        },
        optional_signature: None,
    };
    Ok((id, request.to_der()?))
}

/// Returns the OCSP URLs in a certificate's authority information access extension.
fn responder_urls(leaf: &Certificate) -> Vec<String> {
    let access = leaf
        .fields
        .get::<AuthorityInfoAccessSyntax>()
        .ok()
        .flatten();
    let entries = access.into_iter().flat_map(|(_, access)| access.0);
    let urls = entries.filter_map(|entry| match entry.access_location {
        GeneralName::UniformResourceIdentifier(url) if entry.access_method == OCSP_ACCESS => {
            Some(url.to_string())
        }
        _ => None,
    });
    urls.take(CERT_OCSP_SERVERS_MAX).collect()
}
