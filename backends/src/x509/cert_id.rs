//! The identifier of a certificate in OCSP requests and responses (RFC 6960, section 4.1.1).

use aws_lc_rs::digest::{self, SHA1_FOR_LEGACY_USE_ONLY};
use der::oid::db::rfc5912;

use super::{
    asn1::{self, Element, INTEGER, NULL, OCTET_STRING, SEQUENCE, element, sequence},
    certificate::Certificate,
    serial::Serial,
};

/// Identifies a certificate by its serial number and the hashes of its issuer's name and key.
pub(crate) struct CertId<'a> {
    /// The encoding, which a response repeats.
    pub der: &'a [u8],
    hash: &'static digest::Algorithm,
    name_hash: &'a [u8],
    key_hash: &'a [u8],
    pub serial: Serial,
}

impl<'a> CertId<'a> {
    pub fn parse(id: Element<'a>) -> Option<Self> {
        let [algorithm, name_hash, key_hash, serial] = id.children(SEQUENCE)?[..] else {
            return None;
        };
        Some(Self {
            der: id.der,
            hash: match algorithm.children(SEQUENCE)?.first()?.oid()? {
                rfc5912::ID_SHA_1 => &SHA1_FOR_LEGACY_USE_ONLY,
                rfc5912::ID_SHA_256 => &digest::SHA256,
                rfc5912::ID_SHA_384 => &digest::SHA384,
                rfc5912::ID_SHA_512 => &digest::SHA512,
                _ => return None,
            },
            name_hash: name_hash.content_of(OCTET_STRING)?,
            key_hash: key_hash.content_of(OCTET_STRING)?,
            serial: Serial::new(serial.content_of(INTEGER)?),
        })
    }

    /// Encodes a certificate's identifier with SHA-1, the only hash that all responders accept
    /// (RFC 5019).
    pub fn encode(certificate: &Certificate<'_>, issuer: &Certificate<'_>) -> Option<Vec<u8>> {
        let hash = |data| {
            element(
                OCTET_STRING,
                &[digest::digest(&SHA1_FOR_LEGACY_USE_ONLY, data)],
            )
        };
        Some(sequence(&[
            &sequence(&[&asn1::oid(&rfc5912::ID_SHA_1), NULL]),
            &hash(certificate.issuer),
            &hash(asn1::inner_public_key(issuer.public_key)?),
            certificate.encoded_serial.der,
        ]))
    }

    /// Returns whether this identifies one of the issuer's certificates.
    pub fn names(&self, issuer: &Certificate<'_>) -> bool {
        let hash = |bytes| digest::digest(self.hash, bytes);
        hash(issuer.subject).as_ref() == self.name_hash
            && asn1::inner_public_key(issuer.public_key)
                .is_some_and(|key| hash(key).as_ref() == self.key_hash)
    }
}
