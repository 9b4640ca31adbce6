//! Asks OCSP responders (RFC 6960) whether a client certificate is revoked.

use der::oid::db::rfc5280;
use serde_json::json;
use tenure_core::request_error::RequestError;
use tenure_url::HttpUrl;

use super::{
    certificate::{Bundle, Certificate},
    ocsp_response::{Query, Status},
    role::check_certificates,
};
use crate::{
    Content,
    declare::record,
    external_call::{Download, OutboundCall},
    fields::Field,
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

record! {
    /// A role's OCSP settings.
    pub(super) struct OcspSettings {
        /// If true, each login and renewal checks the client certificate with OCSP.
        #[prost(bool, tag = 1)]
        pub enabled: bool = Bool.named("ocsp_enabled").restricts();
        /// PEM-encoded certificates that may sign OCSP responses or issue their signers, in
        /// addition to the client certificate's issuer.
        #[prost(string, tag = 2)]
        pub ca_certificates: String =
            Text.named("ocsp_ca_certificates").holds(Content::KeyFile).secret().restricts(),
            check(check_signers), readable();
        /// URLs of the OCSP responders. Defaults to those in the client certificate.
        #[prost(string, repeated, tag = 3)]
        servers: Vec<String> =
            StringList.named("ocsp_servers_override").holds(Content::Url).restricts_unless_empty(),
            check(check_servers);
        /// If true, a certificate is accepted, and a warning is logged, when its responders are
        /// unreachable or failing. A response that cannot be verified still denies it.
        #[prost(bool, tag = 4)]
        fail_open: bool = Bool.named("ocsp_fail_open");
        /// If true, all responders must report the certificate as good. Otherwise the first valid
        /// response counts.
        #[prost(bool, tag = 5)]
        query_all: bool = Bool.named("ocsp_query_all_servers").restricts();
        /// Maximum age of an OCSP response. If 0, there is no limit before its nextUpdate time.
        #[prost(uint64, tag = 6)]
        max_age_s: u64 = Duration.named("ocsp_this_update_max_age").restricts();
        /// Maximum number of retries for each responder, within 5 seconds.
        #[prost(uint32, optional, tag = 7)]
        retry_count: Option<u32> = Number.named("ocsp_max_retries").default("4"),
            show(|count, _| json!(count.unwrap_or(CERT_OCSP_RETRIES_DEFAULT)));
    }
}

fn check_signers(field: &Field, text: String) -> Result<String, RequestError> {
    if !text.is_empty() {
        check_certificates(field, &text)?;
    }
    Ok(text)
}

fn check_servers(field: &Field, urls: Vec<String>) -> Result<Vec<String>, RequestError> {
    if urls.len() > CERT_OCSP_SERVERS_MAX {
        let problem = format!("must have at most {CERT_OCSP_SERVERS_MAX} URLs");
        return Err(RequestError::argument(field.name, problem));
    }
    for url in &urls {
        HttpUrl::parse(url).map_err(|problem| RequestError::argument(field.name, problem))?;
    }
    Ok(urls)
}

impl OcspSettings {
    fn retries(&self) -> u32 {
        self.retry_count.unwrap_or(CERT_OCSP_RETRIES_DEFAULT)
    }

    /// Returns the certificates in `ocsp_ca_certificates`.
    pub fn trusted(&self) -> Bundle {
        Bundle::decode(&self.ca_certificates).unwrap_or_default()
    }

    /// Returns the status that these settings give a certificate. It is good if OCSP is disabled,
    /// or if the certificate is self-signed.
    pub fn status(
        &self,
        request: &mut Request<'_>,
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
                request.full_mount_path(),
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

        let urls = if self.servers.is_empty() {
            responder_urls(leaf)
        } else {
            self.servers.clone()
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
    let entries = leaf
        .fields
        .extensions
        .list(&rfc5280::ID_PE_AUTHORITY_INFO_ACCESS);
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
