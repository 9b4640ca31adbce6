//! Parses and verifies OCSP responses (RFC 6960).
//!
//! **Invariant:** only a responder's own report that it is failing counts as an outage. A response
//! that cannot be parsed or verified may be a revocation, so it never fails open.

use der::oid::db::{rfc5280, rfc6960};
use tenure_core::types::UnixMillis;

use super::certificate::Certificate;
use crate::{
    limits::CLOCK_SKEW_SECONDS_MAX,
    x509::{
        asn1::{self, ENUMERATED, Element, OCTET_STRING, SEQUENCE, constructed, primitive},
        cert_id::CertId,
        certificate::{Extension, Extensions, Signed},
    },
};

/// The values of OCSPResponseStatus.
const SUCCESSFUL: u8 = 0;
const INTERNAL_ERROR: u8 = 2;
const TRY_LATER: u8 = 3;

/// The tags of CertStatus.
const GOOD: u8 = primitive(0);
const REVOKED: u8 = constructed(1);

/// The status of a certificate. Of two statuses, the greater one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Status {
    Good,
    /// The responder is unreachable or failing. `ocsp_fail_open` covers only this status.
    Outage,
    /// The status could not be verified, for this reason.
    Unverified(&'static str),
    Revoked,
}

/// The question that a response must answer.
pub(crate) struct Query<'a> {
    pub leaf: &'a Certificate<'a>,
    pub issuer: &'a Certificate<'a>,
    /// The certificates that may sign responses, besides the issuer.
    pub trusted: &'a [Certificate<'a>],
    pub max_age_s: Option<u64>,
    pub now: UnixMillis,
}

impl Query<'_> {
    /// Returns the status in an OCSPResponse.
    pub fn read(&self, response: &[u8]) -> Status {
        self.read_response(response)
            .unwrap_or(Status::Unverified("the response is malformed"))
    }

    fn read_response(&self, response: &[u8]) -> Option<Status> {
        let fields = asn1::parse_sequence(response)?;
        match fields.first()?.content_of(ENUMERATED)? {
            [SUCCESSFUL] => {}
            [INTERNAL_ERROR | TRY_LATER] => return Some(Status::Outage),
            _ => return Some(Status::Unverified("the responder rejected the request")),
        }

        let typed = asn1::parse_sequence(fields.get(1)?.content_of(constructed(0))?)?;
        let [kind, basic] = typed[..] else {
            return None;
        };
        kind.oid().filter(|id| *id == rfc6960::ID_PKIX_OCSP_BASIC)?;

        let basic = asn1::parse_sequence(basic.content_of(OCTET_STRING)?)?;
        let (signed, included) = basic.split_at_checked(3)?;
        let included = match included.first() {
            Some(list) => asn1::parse_sequence(list.content_of(constructed(0))?)?,
            None => Vec::new(),
        };

        let signed = Signed::from_fields(signed)?;
        if !self.is_authentic(&signed, &included) {
            let problem = "the response is not signed by a trusted responder";
            return Some(Status::Unverified(problem));
        }

        self.read_data(signed.body)
    }

    /// Returns the status in a ResponseData, whose signature the caller has verified.
    pub fn read_data(&self, der: &[u8]) -> Option<Status> {
        let data = asn1::parse_sequence(der)?;
        let mut statuses = Vec::new();
        for single in data.iter().find_map(|field| field.children(SEQUENCE))? {
            let fields = single.children(SEQUENCE)?;
            let id = CertId::parse(*fields.first()?);
            if id.is_some_and(|id| {
                id.names(&self.issuer.fields) && id.serial == self.leaf.fields.serial
            }) {
                statuses.push(self.read_single(&fields, &data)?);
            }
        }
        let missing = Status::Unverified("the response is for another certificate");
        Some(statuses.into_iter().max().unwrap_or(missing))
    }

    /// Reads the fields of a SingleResponse. `data` has the fields of the enclosing ResponseData.
    fn read_single(&self, fields: &[Element<'_>], data: &[Element<'_>]) -> Option<Status> {
        let [_id, status, this_update, ref optional @ ..] = *fields else {
            return None;
        };
        match status.tag {
            GOOD => {}
            REVOKED => return Some(Status::Revoked),
            _ => {
                return Some(Status::Unverified(
                    "the responder does not know the certificate",
                ));
            }
        }

        let extensions = optional.iter().chain(data.last());
        for list in extensions.filter_map(|field| field.content_of(constructed(1))) {
            let is_unknown = |one: &Extension<'_>| {
                one.is_critical && one.id != rfc6960::ID_PKIX_OCSP_NONCE.as_bytes()
            };
            if Extensions::parse(list)?.0.iter().any(is_unknown) {
                let problem = "the response has an unsupported critical extension";
                return Some(Status::Unverified(problem));
            }
        }

        let next_update = match optional.iter().find(|field| field.tag == constructed(0)) {
            Some(field) => Element::parse(field.content)?.time()?,
            None => u64::MAX,
        };
        let now = self.now.as_seconds();
        let this_update = this_update.time()?;
        let is_current = this_update <= now + CLOCK_SKEW_SECONDS_MAX
            && now <= next_update
            && self
                .max_age_s
                .is_none_or(|max| now.saturating_sub(this_update) <= max);

        if is_current {
            Some(Status::Good)
        } else {
            Some(Status::Unverified(
                "the response is outdated or from the future",
            ))
        }
    }

    /// Returns whether a trusted certificate signed the response, or delegated that to its signer.
    fn is_authentic(&self, signed: &Signed<'_>, included: &[Element<'_>]) -> bool {
        // Many responders still sign with SHA-1, which only the second check accepts.
        let is_signer = |signer: &Certificate<'_>| {
            signer.has_signed(signed) || signed.is_signed_by(signer.fields.public_key)
        };
        let trusted = || [self.issuer].into_iter().chain(self.trusted);
        let is_delegate = |signer: Certificate<'_>| {
            signer.has_extended_usage(&rfc5280::ID_KP_OCSP_SIGNING)
                && signer.is_valid_at(self.now)
                && trusted().any(|ca| ca.is_ca() && ca.has_issued(&signer))
                && is_signer(&signer)
        };
        let mut included = included
            .iter()
            .filter_map(|one| Certificate::parse(one.der));
        trusted().any(is_signer) || included.any(is_delegate)
    }
}
