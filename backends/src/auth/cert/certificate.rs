//! A certificate with the values that logins need, and the verification of signatures.

use std::{cell::RefCell, collections::BTreeMap};

use der::{Decode, asn1::ObjectIdentifier, oid::db::rfc5280};
use rustls_pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use tenure_core::types::UnixMillis;
use webpki::{ALL_VERIFICATION_ALGS, RawPublicKeyEntity};
use x509_cert::ext::pkix::KeyUsage;

use crate::x509::{
    asn1::{self, Element, OID, SEQUENCE},
    certificate::{self as x509, Signed},
    name::{self, Attribute, DNS, EMAIL, URI},
    pem,
};

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
pub(super) const ORGANIZATION: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.10");
pub(super) const ORGANIZATIONAL_UNIT: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.11");
const ANY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

/// The DER encodings of the certificates in a PEM text.
#[derive(Default)]
pub(super) struct Bundle(Vec<pem::Block>);

impl Bundle {
    /// Returns `None` if a block is malformed or cut off.
    pub fn decode(text: &str) -> Option<Self> {
        pem::read_stored(text, |label| label == pem::CERTIFICATE).map(Self)
    }

    /// Returns `None` if a certificate is malformed.
    pub fn parse(&self) -> Option<Vec<Certificate<'_>>> {
        self.0
            .iter()
            .map(|block| Certificate::parse(&block.der))
            .collect()
    }
}

/// A certificate whose signature has not been verified.
pub(crate) struct Certificate<'a> {
    pub der: &'a [u8],
    pub fields: x509::Certificate<'a>,
    attributes: Vec<Attribute<'a>>,
    /// The content of each OID, or `None` if the usages are unrestricted.
    extended_usages: Option<Vec<&'a [u8]>>,
    pub dns_names: Vec<String>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
    /// The public keys that were tried on the signature, with the results. Many roles can trust
    /// the same CA.
    verified_keys: RefCell<BTreeMap<Vec<u8>, bool>>,
}

impl<'a> Certificate<'a> {
    /// Returns `None` if the certificate, its names or its usages are malformed.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let fields = x509::Certificate::parse(der)?;

        let extension = |id| fields.extensions.get(&id);
        if extension(rfc5280::ID_CE_BASIC_CONSTRAINTS).is_some() {
            fields.extensions.basic_constraints()?;
        }
        if let Some(usage) = extension(rfc5280::ID_CE_KEY_USAGE) {
            KeyUsage::from_der(usage).ok()?;
        }

        let extended_usages = match extension(rfc5280::ID_CE_EXT_KEY_USAGE) {
            Some(list) => {
                let ids = asn1::parse_sequence(list)?.into_iter();
                Some(ids.map(|id| id.content_of(OID)).collect::<Option<_>>()?)
            }
            None => None,
        };

        let alt_names = fields.extensions.alt_names()?;
        let names = |tag| {
            alt_names
                .iter()
                .filter_map(|name| name.content_of(tag))
                .map(|name| str::from_utf8(name).ok().filter(|text| text.is_ascii()))
                .map(|text| text.map(str::to_owned))
                .collect::<Option<Vec<_>>>()
        };

        Some(Self {
            der,
            attributes: name::parse(fields.subject)?.concat(),
            extended_usages,
            dns_names: names(DNS)?,
            emails: names(EMAIL)?,
            uris: names(URI)?,
            verified_keys: RefCell::default(),
            fields,
        })
    }

    pub fn is_ca(&self) -> bool {
        self.fields.extensions.is_ca()
    }

    /// Returns whether this is a CA whose key usages let it issue client certificates.
    pub fn may_issue_to_clients(&self) -> bool {
        self.is_ca()
            && self
                .fields
                .extensions
                .key_usage()
                .is_none_or(|usage| usage.key_cert_sign())
            && self.allows_client_auth()
    }

    pub fn allows_client_auth(&self) -> bool {
        self.extended_usages.is_none()
            || self.has_extended_usage(&rfc5280::ID_KP_CLIENT_AUTH)
            || self.has_extended_usage(&ANY_USAGE)
    }

    pub fn has_extended_usage(&self, usage: &ObjectIdentifier) -> bool {
        self.extended_usages
            .iter()
            .flatten()
            .any(|id| *id == usage.as_bytes())
    }

    pub fn is_valid_at(&self, now: UnixMillis) -> bool {
        let start = self.fields.not_before;
        let end = self.fields.not_after;
        start.is_some_and(|start| (start..=end).contains(&now.as_seconds()))
    }

    /// Returns the serial number in big-endian form, without leading zeros.
    pub fn serial(&self) -> &[u8] {
        without_leading_zeros(self.fields.encoded_serial.content)
    }

    /// Returns the subject's values for one attribute type. A value that is not text is `None`.
    pub fn subject_values(&self, id: ObjectIdentifier) -> Vec<Option<String>> {
        let found = self
            .attributes
            .iter()
            .filter(|found| found.id.oid() == Some(id));
        found
            .map(|found| name::decode_string(found.value))
            .collect()
    }

    /// Returns whether every common name is text.
    pub fn has_readable_common_name(&self) -> bool {
        self.subject_values(COMMON_NAME).iter().all(Option::is_some)
    }

    /// Returns the common name, or an empty string. Of several, the last counts, as in Vault.
    pub fn common_name(&self) -> String {
        self.subject_values(COMMON_NAME)
            .pop()
            .flatten()
            .unwrap_or_default()
    }

    /// Returns the DER value of the extension with this dotted OID.
    pub fn extension(&self, oid: &str) -> Option<&[u8]> {
        let oid = asn1::parse_oid(oid)?;
        let id = Element::parse(&oid)?.content;
        let found = self.fields.extensions.0.iter().find(|one| one.id == id);
        found.map(|found| found.value)
    }

    /// Returns whether `other` names this certificate as its issuer and is signed by its key.
    pub fn has_issued(&self, other: &Certificate<'_>) -> bool {
        let fields = &other.fields;
        if self.fields.subject != fields.issuer || fields.inner_algorithm != fields.signed.algorithm
        {
            return false;
        }

        let mut verified_keys = other.verified_keys.borrow_mut();
        let result = verified_keys.entry(self.fields.public_key.to_vec());
        *result.or_insert_with(|| self.has_signed(&fields.signed))
    }

    /// Returns whether this certificate's key made the signature, which must not use SHA-1.
    pub fn has_signed(&self, signed: &Signed<'_>) -> bool {
        let key = SubjectPublicKeyInfoDer::from(self.fields.public_key);
        RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
            let mut verifiers = verifiers(signed);
            verifiers.any(|one| {
                key.verify_signature(one, signed.body, signed.signature)
                    .is_ok()
            })
        })
    }

    pub fn has_supported_signature(&self) -> bool {
        verifiers(&self.fields.signed).next().is_some()
    }
}

/// Returns the verifiers of a signature's algorithm. There is one for each type of key.
fn verifiers(
    signed: &Signed<'_>,
) -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
    let id = Element::parse(signed.algorithm).and_then(|id| id.content_of(SEQUENCE));
    ALL_VERIFICATION_ALGS
        .iter()
        .copied()
        .filter(move |known| Some(known.signature_alg_id().as_ref()) == id)
}

/// Returns the text in an extension's DER value, if it is an ASN.1 string.
pub(super) fn extension_text(value: &[u8]) -> Option<String> {
    Element::parse(value).and_then(name::decode_string)
}

/// Returns a serial number in its stored form, in which zero has no bytes.
pub(super) fn without_leading_zeros(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    &number[zeros..]
}

/// Formats a big-endian serial number in decimal, as Vault does.
pub(super) fn decimal(serial: &[u8]) -> String {
    crate::x509::decimal::format(serial).to_string()
}
