//! Asks OCSP responders (RFC 6960) whether a client certificate is revoked.

use der::oid::db::rfc5280;
use serde_json::{Value, json};
use tenure_core::request_error::RequestError;
use tenure_url::HttpUrl;

use super::{
    certificate::{Bundle, Certificate},
    ocsp_response::{Query, Status},
    role::check_certificates,
};
use crate::{
    external_call::{Download, OutboundCall},
    fields::{Field, FieldKind},
    limits::{
        CERT_OCSP_BYTES_MAX, CERT_OCSP_MS_MAX, CERT_OCSP_RETRIES_DEFAULT, CERT_OCSP_SERVERS_MAX,
    },
    request::Request,
    x509::{
        asn1::{SEQUENCE, sequence},
        cert_id::CertId,
        name::URI,
    },
};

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
)
.restricts_unless_empty();
pub(super) const FAIL_OPEN: Field = Field::new(
    "ocsp_fail_open",
    FieldKind::Bool,
    "If true, a certificate is accepted, and a warning is logged, when its responders are \
     unreachable or failing. A response that cannot be verified still denies it.",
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
                check_certificates(&CA_CERTIFICATES, &text)?;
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
    pub fn trusted(&self) -> Bundle {
        Bundle::decode(&self.ca_certificates).unwrap_or_default()
    }

    /// Returns the status that these settings give a certificate. It is good if OCSP is disabled,
    /// or if the certificate is self-signed.
    pub fn status(
        &self,
        request: &Request<'_>,
        leaf: &Certificate<'_>,
        issuer: Option<&Certificate<'_>>,
    ) -> Result<Status, RequestError> {
        let status = match issuer {
            _ if !self.enabled => Status::Good,
            Some(issuer) if issuer.der == leaf.der => Status::Good,
            Some(issuer) => self.query(request, leaf, issuer)?,
            None => Status::Unverified(
                "the certificate's issuer is not known; add it to the role's ocsp_ca_certificates",
            ),
        };
        if status == Status::Outage && self.fail_open {
            request.log_warning(format!(
                "ocsp_fail_open accepted a certificate without its OCSP status, because a \
                 responder is unreachable or failing (mount {}, serial number {})",
                request.mount.path.as_str(),
                leaf.fields.serial,
            ));
            return Ok(Status::Good);
        }
        Ok(status)
    }

    fn query(
        &self,
        request: &Request<'_>,
        leaf: &Certificate<'_>,
        issuer: &Certificate<'_>,
    ) -> Result<Status, RequestError> {
        let Some(id) = CertId::encode(&leaf.fields, &issuer.fields) else {
            return Ok(Status::Unverified("the issuer's key is malformed"));
        };
        // OCSPRequest, TBSRequest, the list of requests, and its one Request.
        let body = (0..4).fold(id, |inner, _| sequence(&[&inner]));
        let urls = match self.servers.is_empty() {
            true => responder_urls(leaf),
            false => self.servers.clone(),
        };
        if urls.is_empty() {
            return Ok(Status::Unverified(
                "the certificate names no responder with an HTTP URL; set the role's \
                 ocsp_servers_override",
            ));
        }
        let trusted = self.trusted();
        let query = Query {
            leaf,
            issuer,
            trusted: &trusted.parse().unwrap_or_default(),
            max_age_s: Some(self.max_age_s).filter(|seconds| *seconds > 0),
            now: request.context.now,
        };
        let mut worst = Status::Good;
        for url in urls {
            let limits = Download {
                description: "an OCSP response",
                bytes_max: CERT_OCSP_BYTES_MAX,
                retries: self.retries(),
                time_limit_ms: CERT_OCSP_MS_MAX,
            };
            let post = Some(("application/ocsp-request", body.clone()));
            let status = match request.call_http(OutboundCall::download(url, post, limits))? {
                Ok(response) => query.read(&response.body),
                Err(error) if error.is_outage => Status::Outage,
                Err(_) => Status::Unverified(
                    "the responder rejected the request, or its response is too large",
                ),
            };
            if status == Status::Revoked || status == Status::Good && !self.query_all {
                return Ok(status);
            }
            worst = worst.max(status);
        }
        Ok(worst)
    }
}

/// Returns the HTTP URLs of the responders in a certificate's authority information access.
fn responder_urls(leaf: &Certificate<'_>) -> Vec<String> {
    let entries = (leaf.fields.extensions).list(&rfc5280::ID_PE_AUTHORITY_INFO_ACCESS);
    let urls = entries.into_iter().flatten().filter_map(|entry| {
        let [method, location] = entry.children(SEQUENCE)?[..] else {
            return None;
        };
        let url = str::from_utf8(location.content_of(URI)?).ok()?;
        let is_usable = method.oid() == Some(rfc5280::ID_AD_OCSP) && HttpUrl::parse(url).is_ok();
        is_usable.then(|| url.to_owned())
    });
    urls.take(CERT_OCSP_SERVERS_MAX).collect()
}
