//! Extracts the serial numbers and dates from a CRL. `x509-cert` cannot read version 1 CRLs, which
//! `openssl ca -gencrl` writes by default.

use der::{AnyRef, Decode, Tag, Tagged};
use prost::Message;
use x509_cert::time::Time;
use zeroize::Zeroizing;

use super::certificate::{pem_blocks, sequence, without_leading_zeros};
use crate::{external_call::Computation, limits::CERT_SERIAL_BYTES_MAX};

/// Parses a DER or PEM file into an encoded [`ParsedCrl`], or into nothing if it is malformed. A
/// large CRL takes too long to parse in a handler.
pub(super) const PARSE_CRL: Computation = Computation {
    name: "cert-parse-crl",
    run: |file| {
        let parsed = parse_file(file).map(|parsed| parsed.encode_to_vec());
        Some(Zeroizing::new(parsed.unwrap_or_default()))
    },
};

/// The contents of one or more CRLs. Times are in seconds since the Unix epoch.
#[derive(prost::Message)]
pub(super) struct ParsedCrl {
    /// The revoked serial numbers, sorted and without leading zeros.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub serials: Vec<Vec<u8>>,
    #[prost(uint64, required, tag = "2")]
    pub this_update: u64,
    #[prost(uint64, optional, tag = "3")]
    pub next_update: Option<u64>,
}

fn parse_file(file: &[u8]) -> Option<ParsedCrl> {
    let mut all = ParsedCrl::default();
    if AnyRef::from_der(file).is_ok() {
        add_crl(file, &mut all)?;
    } else {
        let blocks = pem_blocks(&String::from_utf8_lossy(file), "X509 CRL")?;
        if blocks.is_empty() {
            return None;
        }
        for block in blocks {
            add_crl(block.contents(), &mut all)?;
        }
    }
    all.serials.sort_unstable();
    all.serials.dedup();
    Some(all)
}

/// Adds a `CertificateList`, as defined in section 5.1 of RFC 5280.
fn add_crl(der: &[u8], all: &mut ParsedCrl) -> Option<()> {
    let has_tag = |element: &[u8], tag| AnyRef::from_der(element).is_ok_and(|any| any.tag() == tag);
    let seconds = |element: &[u8]| Some(Time::from_der(element).ok()?.to_unix_duration().as_secs());
    let [content, _algorithm, _signature] = sequence(der).ok()?[..] else {
        return None;
    };
    let mut fields = sequence(content).ok()?.into_iter().peekable();
    let _version = fields.next_if(|field| has_tag(field, Tag::Integer));
    let (_algorithm, _issuer) = (fields.next()?, fields.next()?);
    all.this_update = all.this_update.max(seconds(fields.next()?)?);
    let is_time =
        |field: &&[u8]| has_tag(field, Tag::UtcTime) || has_tag(field, Tag::GeneralizedTime);
    let next_update = fields.next_if(is_time).and_then(seconds);
    all.next_update = all.next_update.into_iter().chain(next_update).min();
    let Some(entries) = fields.next_if(|field| has_tag(field, Tag::Sequence)) else {
        return Some(());
    };
    for entry in sequence(entries).ok()? {
        let serial = AnyRef::from_der(sequence(entry).ok()?.first()?).ok()?;
        if serial.tag() != Tag::Integer || serial.value().len() > CERT_SERIAL_BYTES_MAX {
            return None;
        }
        all.serials
            .push(without_leading_zeros(serial.value()).to_vec());
    }
    Some(())
}
