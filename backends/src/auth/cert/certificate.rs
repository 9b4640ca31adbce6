//! A parsed X.509 certificate, and the verification of signed DER documents.

use der::{
    AnyRef, Decode, Encode, Reader, SliceReader, Tag, Tagged, asn1::BitStringRef,
    oid::ObjectIdentifier,
};
use rustls_pki_types::SubjectPublicKeyInfoDer;
use tenure_core::types::UnixMillis;
use webpki::{ALL_VERIFICATION_ALGS, RawPublicKeyEntity};
use x509_cert::{
    TbsCertificate,
    ext::{
        Extension,
        pkix::{
            AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAltName,
            SubjectKeyIdentifier, name::GeneralName,
        },
    },
};

pub(super) const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
pub(super) const ORGANIZATION: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.10");
pub(super) const ORGANIZATIONAL_UNIT: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.11");
const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
const ANY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

/// A certificate whose signature has not been verified.
#[derive(Clone)]
pub(super) struct Certificate {
    pub der: Vec<u8>,
    pub fields: TbsCertificate,
    pub basic_constraints: Option<BasicConstraints>,
    key_usage: Option<KeyUsage>,
    pub extended_usages: Option<Vec<ObjectIdentifier>>,
    pub dns_names: Vec<String>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> der::Result<Self> {
        let fields = x509_cert::Certificate::from_der(der)?.tbs_certificate;
        let (mut dns_names, mut emails, mut uris) = (Vec::new(), Vec::new(), Vec::new());
        let alternative_names = fields.get::<SubjectAltName>()?;
        for name in alternative_names.into_iter().flat_map(|(_, names)| names.0) {
            match name {
                GeneralName::DnsName(name) => dns_names.push(name.to_string()),
                GeneralName::Rfc822Name(name) => emails.push(name.to_string()),
                GeneralName::UniformResourceIdentifier(name) => uris.push(name.to_string()),
                _ => {}
            }
        }
        Ok(Self {
            der: der.to_vec(),
            basic_constraints: fields.get::<BasicConstraints>()?.map(|(_, value)| value),
            key_usage: fields.get::<KeyUsage>()?.map(|(_, value)| value),
            extended_usages: fields.get::<ExtendedKeyUsage>()?.map(|(_, value)| value.0),
            dns_names,
            emails,
            uris,
            fields,
        })
    }

    /// Parses the certificates in PEM text. Returns `None` if one is malformed.
    pub fn parse_pem(text: &str) -> Option<Vec<Self>> {
        pem_blocks(text, "CERTIFICATE")?
            .iter()
            .map(|block| Self::parse(block.contents()).ok())
            .collect()
    }

    pub fn is_ca(&self) -> bool {
        self.basic_constraints
            .as_ref()
            .is_some_and(|constraints| constraints.ca)
    }

    /// Returns whether this is a CA whose key usages let it issue client certificates.
    pub fn may_issue_to_clients(&self) -> bool {
        self.is_ca()
            && self.key_usage.is_none_or(|usage| usage.key_cert_sign())
            && self.allows_client_auth()
    }

    pub fn allows_client_auth(&self) -> bool {
        let usages = self.extended_usages.as_ref();
        usages.is_none_or(|usages| usages.contains(&CLIENT_AUTH) || usages.contains(&ANY_USAGE))
    }

    pub fn is_valid_at(&self, now: UnixMillis) -> bool {
        let validity = &self.fields.validity;
        let [start, end] = [validity.not_before, validity.not_after];
        (start.to_unix_duration().as_secs()..=end.to_unix_duration().as_secs())
            .contains(&now.as_seconds())
    }

    /// Returns the serial number in big-endian form, without leading zeros.
    pub fn serial(&self) -> &[u8] {
        without_leading_zeros(self.fields.serial_number.as_bytes())
    }

    /// Returns the subject's values for one attribute type.
    pub fn subject_values(&self, attribute: ObjectIdentifier) -> Vec<String> {
        let all = self.fields.subject.0.iter().flat_map(|set| set.0.iter());
        all.filter(|found| found.oid == attribute)
            .filter_map(|found| decode_string((&found.value).into()))
            .collect()
    }

    /// Returns the common name, or an empty string. Of several, the last counts, as in Vault.
    pub fn common_name(&self) -> String {
        self.subject_values(COMMON_NAME).pop().unwrap_or_default()
    }

    pub fn extensions(&self) -> &[Extension] {
        self.fields.extensions.as_deref().unwrap_or_default()
    }

    /// Returns the DER value of the extension with this dotted OID.
    pub fn extension(&self, oid: &str) -> Option<&[u8]> {
        let found = (self.extensions().iter()).find(|found| found.extn_id.to_string() == oid);
        found.map(|found| found.extn_value.as_bytes())
    }

    /// Returns an extension's value as text, which is empty unless it is an ASN.1 string.
    pub fn extension_text(&self, oid: &str) -> Option<String> {
        let value = AnyRef::from_der(self.extension(oid)?).ok();
        Some(value.and_then(decode_string).unwrap_or_default())
    }

    pub fn subject_key_id(&self) -> Vec<u8> {
        let id = self.fields.get::<SubjectKeyIdentifier>().ok().flatten();
        id.map(|(_, id)| id.0.into_bytes()).unwrap_or_default()
    }

    pub fn authority_key_id(&self) -> Vec<u8> {
        let id = self.fields.get::<AuthorityKeyIdentifier>().ok().flatten();
        let id = id.and_then(|(_, id)| id.key_identifier);
        id.map(|id| id.into_bytes()).unwrap_or_default()
    }

    /// Returns whether `other` names this certificate as its issuer and is signed by its key.
    pub fn has_issued(&self, other: &Self) -> bool {
        self.fields.subject == other.fields.issuer && self.has_signed(&other.der)
    }

    /// Returns whether this certificate's key signed a certificate, a CRL or a basic OCSP response.
    pub fn has_signed(&self, document: &[u8]) -> bool {
        let verify = || {
            let [content, algorithm, signature, ..] = sequence(document).ok()?[..] else {
                return None;
            };
            let algorithm = AnyRef::from_der(algorithm).ok()?.value();
            let signature = BitStringRef::from_der(signature).ok()?.as_bytes()?;
            let key = self.fields.subject_public_key_info.to_der().ok()?;
            let key = SubjectPublicKeyInfoDer::from(key);
            let key = RawPublicKeyEntity::try_from(&key).ok()?;
            let is_valid = (ALL_VERIFICATION_ALGS.iter())
                .filter(|known| known.signature_alg_id().as_ref() == algorithm)
                .any(|known| key.verify_signature(*known, content, signature).is_ok());
            Some(is_valid)
        };
        verify() == Some(true)
    }
}

/// Returns the PEM blocks with this tag, or `None` if any block is malformed or cut off.
pub(super) fn pem_blocks(text: &str, tag: &str) -> Option<Vec<pem::Pem>> {
    let mut blocks = pem::parse_many(text).ok()?;
    let is_complete = blocks.len() == text.matches("-----BEGIN ").count();
    blocks.retain(|block| block.tag() == tag);
    is_complete.then_some(blocks)
}

/// Splits a DER sequence into its encoded elements.
pub(super) fn sequence(der: &[u8]) -> der::Result<Vec<&[u8]>> {
    let whole = AnyRef::from_der(der)?;
    whole.tag().assert_eq(Tag::Sequence)?;
    let (mut reader, mut elements) = (SliceReader::new(whole.value())?, Vec::new());
    while !reader.is_finished() {
        elements.push(reader.tlv_bytes()?);
    }
    Ok(elements)
}

pub(super) fn without_leading_zeros(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    &number[zeros..]
}

/// Formats a big-endian serial number in decimal, as Vault does.
pub(super) fn decimal(serial: &[u8]) -> String {
    // The least significant digit comes first.
    let mut digits = vec![0_u32];
    for byte in serial {
        let mut carry = u32::from(*byte);
        for digit in &mut digits {
            carry += *digit * 256;
            (*digit, carry) = (carry % 10, carry / 10);
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    }
    let digits = digits.into_iter().rev();
    digits
        .filter_map(|digit| char::from_digit(digit, 10))
        .collect()
}

fn decode_string(value: AnyRef<'_>) -> Option<String> {
    let bytes = value.value();
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::NumericString => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks::<2>() else {
                return None;
            };
            let units = units.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).map(Result::ok).collect()
        }
        _ => None,
    }
}
