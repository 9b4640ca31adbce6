//! Extracts the serial numbers and dates from a CRL, and checks its signature. `x509-cert` cannot
//! read version 1 CRLs, which `openssl ca -gencrl` writes by default.

use der::{AnyRef, Decode, Encode, Tag, Tagged};
use prost::Message;
use x509_cert::{ext::Extension, time::Time};
use zeroize::Zeroizing;

use super::certificate::{Certificate, pem_blocks, sequence, without_leading_zeros};
use crate::{external_call::Computation, limits::CERT_SERIAL_BYTES_MAX};

/// Parses an encoded [`CrlFile`] into an encoded [`ParsedCrl`], or into nothing if it is malformed.
/// A large CRL takes too long to parse in a handler.
pub(super) const PARSE_CRL: Computation = Computation {
    name: "cert-parse-crl",
    run: |input| {
        let parsed = parse_file(&CrlFile::decode(input).ok()?);
        let encoded = parsed.map(|parsed| parsed.encode_to_vec());
        Some(Zeroizing::new(encoded.unwrap_or_default()))
    },
};

/// A file to parse.
#[derive(prost::Message)]
pub(super) struct CrlFile {
    /// One CRL in DER, or any number in PEM.
    #[prost(bytes = "vec", tag = "1")]
    pub content: Vec<u8>,
    /// The PEM bundles of the CAs that may have signed it.
    #[prost(string, repeated, tag = "2")]
    pub trusted: Vec<String>,
}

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
    /// Identifies the certificates that the CRL covers: its issuer's name, followed by its critical
    /// extensions, which mark a delta CRL or one of several partitions.
    #[prost(bytes = "vec", tag = "4")]
    pub scope: Vec<u8>,
    /// Whether the file has one CRL, and a trusted CA signed it.
    #[prost(bool, tag = "5")]
    pub is_verified: bool,
}

fn parse_file(file: &CrlFile) -> Option<ParsedCrl> {
    let crls = match AnyRef::from_der(&file.content) {
        Ok(_) => vec![file.content.clone()],
        Err(_) => {
            let blocks = pem_blocks(&String::from_utf8_lossy(&file.content), "X509 CRL")?;
            blocks.into_iter().map(pem::Pem::into_contents).collect()
        }
    };
    let mut all = ParsedCrl::default();
    for crl in &crls {
        add_crl(crl, &mut all)?;
    }
    let first = crls.first()?;
    let is_signer = |ca: Certificate| {
        let name = ca.fields.subject.to_der();
        ca.is_ca() && name.is_ok_and(|name| all.scope.starts_with(&name)) && ca.has_signed(first)
    };
    let bundles = (file.trusted.iter()).filter_map(|text| Certificate::parse_pem(text));
    let is_verified = crls.len() == 1 && bundles.flatten().any(is_signer);
    all.is_verified = is_verified;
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
    let (_algorithm, issuer) = (fields.next()?, fields.next()?);
    all.this_update = all.this_update.max(seconds(fields.next()?)?);
    let is_time =
        |field: &&[u8]| has_tag(field, Tag::UtcTime) || has_tag(field, Tag::GeneralizedTime);
    let next_update = fields.next_if(is_time).and_then(seconds);
    all.next_update = all.next_update.into_iter().chain(next_update).min();
    let entries = fields.next_if(|field| has_tag(field, Tag::Sequence));
    all.scope.extend(issuer);
    if let Some(extensions) = fields.next() {
        for extension in sequence(AnyRef::from_der(extensions).ok()?.value()).ok()? {
            if Extension::from_der(extension).is_ok_and(|parsed| parsed.critical) {
                all.scope.extend(extension);
            }
        }
    }
    let Some(entries) = entries else {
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
