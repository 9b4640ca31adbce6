//! Parses certificates and certificate signing requests into slices of their encoding.

use der::{Decode, asn1::ObjectIdentifier, oid::db::rfc5280};
use x509_cert::ext::pkix::KeyUsage;

use super::{
    asn1::{self, BOOLEAN, Element, INTEGER, OCTET_STRING, SEQUENCE, SET, constructed},
    public_key::PublicKey,
    serial::Serial,
};

/// The attribute of a CSR that holds the requested extensions.
pub(crate) const EXTENSION_REQUEST: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.14");

/// The outer structure of a certificate, CSR or CRL.
#[derive(Clone, Copy)]
pub(crate) struct Signed<'a> {
    /// The encoded structure that the signature covers.
    pub body: &'a [u8],
    /// The encoded algorithm identifier.
    pub algorithm: &'a [u8],
    pub signature: &'a [u8],
}

impl<'a> Signed<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        Self::from_fields(&asn1::parse_sequence(der)?)
    }

    pub fn from_fields(fields: &[Element<'a>]) -> Option<Self> {
        let [body, algorithm, signature] = *fields else {
            return None;
        };
        Some(Self {
            body: body.der,
            algorithm: algorithm.der,
            signature: signature.bits()?,
        })
    }

    /// Returns whether the key with this SubjectPublicKeyInfo made the signature.
    pub fn is_signed_by(&self, public_key: &[u8]) -> bool {
        PublicKey::parse(public_key).is_some_and(|key| key.verifies(self))
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Extension<'a> {
    /// The content of the object identifier.
    pub id: &'a [u8],
    pub is_critical: bool,
    /// The encoded value.
    pub value: &'a [u8],
    /// The encoding of the whole extension.
    pub der: &'a [u8],
}

/// The extensions of a certificate, CSR, CRL or OCSP response. No type occurs twice.
#[derive(Default)]
pub(crate) struct Extensions<'a>(pub Vec<Extension<'a>>);

impl<'a> Extensions<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let mut extensions = Vec::new();
        for extension in asn1::parse_sequence(der)? {
            let (id, is_critical, value) = match extension.children(SEQUENCE)?[..] {
                [id, value] => (id, false, value),
                [id, flag, value] => (id, flag.content_of(BOOLEAN)? != [0], value),
                _ => return None,
            };
            extensions.push(Extension {
                id: id.content_of(asn1::OID)?,
                is_critical,
                value: value.content_of(OCTET_STRING)?,
                der: extension.der,
            });
        }
        let mut ids: Vec<_> = extensions.iter().map(|extension| extension.id).collect();
        ids.sort_unstable();
        ids.dedup();
        (ids.len() == extensions.len()).then_some(Self(extensions))
    }

    /// Returns the encoded value of an extension.
    pub fn get(&self, id: &ObjectIdentifier) -> Option<&'a [u8]> {
        self.0
            .iter()
            .find(|one| one.id == id.as_bytes())
            .map(|extension| extension.value)
    }

    /// Returns the items of an extension whose value is a sequence. There are none if it is absent.
    /// Returns `None` if it is malformed.
    pub fn list(&self, id: &ObjectIdentifier) -> Option<Vec<Element<'a>>> {
        self.get(id).map_or(Some(Vec::new()), asn1::parse_sequence)
    }

    /// Returns the subject alternative names, or `None` if they are malformed.
    pub fn alt_names(&self) -> Option<Vec<Element<'a>>> {
        self.list(&rfc5280::ID_CE_SUBJECT_ALT_NAME)
    }

    /// Returns whether the subject is a CA, and its path length. Returns `None` if the basic
    /// constraints are malformed.
    pub fn basic_constraints(&self) -> Option<(bool, Option<u64>)> {
        let fields = self.list(&rfc5280::ID_CE_BASIC_CONSTRAINTS)?;
        let (is_ca, rest) = match &fields[..] {
            [flag, rest @ ..] if flag.der == asn1::TRUE => (true, rest),
            [flag, rest @ ..] if flag.der == [BOOLEAN, 1, 0] => (false, rest),
            rest => (false, rest),
        };
        match rest {
            [] => Some((is_ca, None)),
            [length] => Some((is_ca, Some(asn1::parse_count(length.content_of(INTEGER)?)?))),
            _ => None,
        }
    }

    pub fn is_ca(&self) -> bool {
        matches!(self.basic_constraints(), Some((true, _)))
    }

    /// Returns how many levels of CAs may follow this one, or `None` if there is no limit.
    pub fn path_length(&self) -> Option<u64> {
        self.basic_constraints()
            .map_or(Some(0), |(_, length)| length)
    }

    /// Returns the key usage, or `None` if it is unrestricted.
    pub fn key_usage(&self) -> Option<KeyUsage> {
        let value = self.get(&rfc5280::ID_CE_KEY_USAGE)?;
        Some(KeyUsage::from_der(value).unwrap_or(KeyUsage(Default::default())))
    }

    /// Returns the subject key identifier.
    pub fn key_id(&self) -> Option<&'a [u8]> {
        let value = self.get(&rfc5280::ID_CE_SUBJECT_KEY_IDENTIFIER)?;
        Element::parse(value)?.content_of(OCTET_STRING)
    }

    /// Returns the key identifier of the issuer.
    pub fn authority_key_id(&self) -> Option<&'a [u8]> {
        let value = self.get(&rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER)?;
        asn1::parse_sequence(value)?
            .first()?
            .content_of(asn1::primitive(0))
    }
}

pub(crate) struct Certificate<'a> {
    pub signed: Signed<'a>,
    /// The serial number, whose sign is ignored.
    pub serial: Serial,
    pub encoded_serial: Element<'a>,
    /// The encoded signature algorithm within the signed part.
    pub inner_algorithm: &'a [u8],
    /// The issuer's encoded name.
    pub issuer: &'a [u8],
    /// Unix seconds, or `None` if the time is malformed.
    pub not_before: Option<u64>,
    /// Unix seconds.
    pub not_after: u64,
    /// The subject's encoded name.
    pub subject: &'a [u8],
    /// The encoded SubjectPublicKeyInfo.
    pub public_key: &'a [u8],
    pub extensions: Extensions<'a>,
}

impl<'a> Certificate<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let signed = Signed::parse(der)?;
        let fields = asn1::parse_sequence(signed.body)?;
        let has_version = fields.first()?.tag == constructed(0);
        let [
            serial,
            algorithm,
            issuer,
            validity,
            subject,
            key,
            ref rest @ ..,
        ] = *fields.get(usize::from(has_version)..)?
        else {
            return None;
        };
        let [not_before, not_after] = validity.children(SEQUENCE)?[..] else {
            return None;
        };

        // Only the unique IDs and the extensions may follow. Another field could hide a restriction.
        let mut rest = rest.iter().peekable();
        let [_, _, extensions] = [asn1::primitive(1), asn1::primitive(2), constructed(3)]
            .map(|tag| rest.next_if(|field| field.tag == tag));
        if rest.next().is_some() {
            return None;
        }

        Some(Self {
            signed,
            serial: Serial::new(serial.content_of(INTEGER)?),
            encoded_serial: serial,
            inner_algorithm: algorithm.der,
            issuer: issuer.der,
            not_before: not_before.time(),
            not_after: not_after.time()?,
            subject: subject.der,
            public_key: key.der,
            extensions: match extensions {
                Some(extensions) => Extensions::parse(extensions.content)?,
                None => Extensions::default(),
            },
        })
    }

    /// Returns whether the certificate names itself as its issuer.
    pub fn is_root(&self) -> bool {
        let authority = self.extensions.authority_key_id();
        self.issuer == self.subject
            && authority.is_none_or(|id| self.extensions.key_id() == Some(id))
    }

    pub fn has_negative_serial(&self) -> bool {
        matches!(self.encoded_serial.content, [0x80..=0xff, ..])
    }

    pub fn may_sign_crls(&self) -> bool {
        self.extensions
            .key_usage()
            .is_none_or(|usage| usage.crl_sign())
    }

    /// Returns whether this certificate names `issuer` and has its signature.
    pub fn is_issued_by(&self, issuer: &Certificate<'_>) -> bool {
        self.issuer == issuer.subject && self.signed.is_signed_by(issuer.public_key)
    }
}

/// A certificate signing request (RFC 2986).
pub(crate) struct Csr<'a> {
    pub signed: Signed<'a>,
    /// The subject's encoded name.
    pub subject: &'a [u8],
    /// The encoded SubjectPublicKeyInfo.
    pub public_key: &'a [u8],
    pub extensions: Extensions<'a>,
}

impl<'a> Csr<'a> {
    /// Parses a request without verifying its signature.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let signed = Signed::parse(der)?;
        let [_, subject, key, ref rest @ ..] = asn1::parse_sequence(signed.body)?[..] else {
            return None;
        };
        let attributes = match rest {
            [] => Vec::new(),
            [attributes] => attributes.children(constructed(0))?,
            _ => return None,
        };

        let mut extensions = Extensions::default();
        for attribute in attributes {
            if let [id, values] = attribute.children(SEQUENCE)?[..]
                && id.oid() == Some(EXTENSION_REQUEST)
            {
                extensions = Extensions::parse(values.content_of(SET)?)?;
            }
        }

        Some(Self {
            signed,
            subject: subject.der,
            public_key: key.der,
            extensions,
        })
    }
}
