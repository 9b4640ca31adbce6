//! The names in a certificate: its subject and subject alternative names (SANs). This module reads
//! and encodes them, and `name_rules` decides whether a role allows them.

use std::{collections::BTreeSet, net::IpAddr};

use der::{asn1::ObjectIdentifier, oid::db::rfc4519};
use tenure_core::request_error::RequestError;

use super::{
    asn1::{
        self, Element, PRINTABLE_STRING, SEQUENCE, SET, UTF8_STRING, constructed, element, sequence,
    },
    certificate::Extensions,
    syntax,
};
use crate::{
    Comparison,
    fields::{Field, FieldKind},
    limits::{PKI_NAME_BYTES_MAX, PKI_NAMES_MAX},
    request::Request,
    x509::{
        name::{self, Attribute, DNS, EMAIL, IP, OTHER_NAME, URI, decode_string},
        uri,
    },
};

pub(super) const COMMON_NAME: Field =
    Field::new("common_name", FieldKind::Text, "The subject's common name.")
        .compared_as(super::syntax::DNS_NAME);
const ALT_NAMES: Field = Field::new(
    "alt_names",
    FieldKind::StringList,
    "DNS names and e-mail addresses to include as subject alternative names (SANs).",
)
.compared_as(super::syntax::DNS_NAME);
const IP_SANS: Field = Field::new("ip_sans", FieldKind::StringList, "IP address SANs.")
    .compared_as(Comparison::Converted(|text| {
        text.parse::<IpAddr>()
            .map_or_else(|_| text.to_owned(), |ip| ip.to_canonical().to_string())
    }));
const URI_SANS: Field = Field::new(
    "uri_sans",
    FieldKind::StringList,
    "URI SANs, such as SPIFFE IDs.",
);
pub(super) const OTHER_SANS: Field = Field::new(
    "other_sans",
    FieldKind::StringList,
    "Other SANs, each in the form `OID;UTF8:value`.",
)
.compared_as(Comparison::Converted(OtherName::canonical));
const EXCLUDE_CN: Field = Field::new(
    "exclude_cn_from_sans",
    FieldKind::Bool,
    "Do not add the common name to the SANs.",
);
pub(super) const SERIAL_NUMBER: Field = Field::new(
    "serial_number",
    FieldKind::Text,
    "The serialNumber attribute of the subject. This is not the certificate's serial number.",
);
pub(super) const FIELDS: &[Field] = &[
    COMMON_NAME,
    ALT_NAMES,
    IP_SANS,
    URI_SANS,
    OTHER_SANS,
    EXCLUDE_CN,
    SERIAL_NUMBER,
];

/// An otherName SAN with a UTF-8 value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OtherName {
    /// The encoded object identifier.
    pub id: Vec<u8>,
    pub value: String,
}

impl OtherName {
    /// Returns the usual spelling of a name, or the text itself if it is invalid.
    pub fn canonical(text: &str) -> String {
        let (Some(name), Some((id, _))) = (Self::parse(text), text.split_once(';')) else {
            return text.to_owned();
        };
        format!("{};UTF8:{}", asn1::canonical_oid(id), name.value)
    }

    /// Parses `OID;UTF8:value`.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, rest) = text.split_once(';')?;
        let (kind, value) = rest.split_once(':')?;
        let is_utf8 = kind.eq_ignore_ascii_case("utf8") || kind.eq_ignore_ascii_case("utf-8");
        Some(Self {
            id: asn1::parse_oid(id).filter(|_| is_utf8)?,
            value: value.to_owned(),
        })
    }

    pub fn read(request: &Request<'_>) -> Result<Vec<Self>, RequestError> {
        parse_list(
            request,
            &OTHER_SANS,
            "of the form OID;UTF8:value",
            Self::parse,
        )
    }

    fn decode(name: Element<'_>) -> Option<Self> {
        let [id, value] = name.children(OTHER_NAME)?[..] else {
            return None;
        };
        let value = Element::parse(value.content_of(constructed(0))?)?;
        Some(Self {
            id: id.content_of(asn1::OID).map(|_| id.der.to_vec())?,
            value: String::from_utf8(value.content_of(UTF8_STRING)?.to_vec()).ok()?,
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        let value = element(constructed(0), &[element(UTF8_STRING, &[&self.value])]);
        element(OTHER_NAME, &[&self.id, &value])
    }
}

/// Subject alternative names. DNS names, e-mail addresses and URIs are visible ASCII.
#[derive(Debug, Default, PartialEq)]
pub(super) struct AltNames {
    pub dns: Vec<String>,
    pub emails: Vec<String>,
    pub ips: Vec<IpAddr>,
    pub uris: Vec<String>,
    pub others: Vec<OtherName>,
}

impl AltNames {
    /// Reads the SANs in the request's fields.
    pub fn read(request: &Request<'_>) -> Result<Self, RequestError> {
        let ip = |text: &str| text.parse().ok().map(|ip: IpAddr| ip.to_canonical());
        let uri = |text: &str| uri::is_valid(text).then(|| text.to_owned());
        let names = parse_list(
            request,
            &ALT_NAMES,
            "a DNS name or e-mail address",
            host_or_email,
        )?;
        let (emails, dns) = names.into_iter().partition(|name| name.contains('@'));
        Ok(Self {
            dns,
            emails,
            ips: parse_list(request, &IP_SANS, "an IP address", ip)?,
            uris: parse_list(request, &URI_SANS, "a valid URI", uri)?,
            others: OtherName::read(request)?,
        })
    }

    /// Decodes the SAN extension. Also returns whether it has names of other types, which are left
    /// out. Returns `None` if a name is malformed.
    pub fn decode(extensions: &Extensions<'_>) -> Option<(Self, bool)> {
        let mut names = Self::default();
        let mut has_unsupported = false;
        for name in extensions.alt_names()? {
            let text = |is_valid: fn(&str) -> bool| {
                let text = std::str::from_utf8(name.content).ok();
                text.filter(|text| syntax::is_visible_ascii(text) && is_valid(text))
                    .map(str::to_owned)
            };
            match name.tag {
                DNS => names.dns.push(text(|name| !name.contains('@'))?),
                EMAIL => names
                    .emails
                    .push(text(|name| syntax::email(name).is_some())?),
                URI => names.uris.push(text(uri::is_valid)?),
                IP => names.ips.push(decode_ip(name.content)?.to_canonical()),
                OTHER_NAME => names.others.push(OtherName::decode(name)?),
                _ => has_unsupported = true,
            }
        }

        Some((names, has_unsupported))
    }

    /// Returns the encoding of each distinct name.
    pub fn encode(&self) -> Vec<Vec<u8>> {
        let others = self.others.iter().map(OtherName::encode);
        let dns = self.dns.iter().map(|name| element(DNS, &[name]));
        let emails = self.emails.iter().map(|name| element(EMAIL, &[name]));
        let ips = self.ips.iter().map(|ip| element(IP, &[ip_bytes(*ip)]));
        let uris = self.uris.iter().map(|name| element(URI, &[name]));
        let mut seen = BTreeSet::new();
        others
            .chain(dns)
            .chain(emails)
            .chain(ips)
            .chain(uris)
            .filter(|name| seen.insert(name.clone()))
            .collect()
    }
}

pub(super) fn ip_bytes(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    }
}

fn decode_ip(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

/// Returns the ASCII form of a host name or e-mail address.
fn host_or_email(name: &str) -> Option<String> {
    if name.contains('@') {
        return syntax::email(name);
    }
    syntax::to_ascii(name)
        .filter(|host| syntax::is_host(host))
        .map(String::from)
}

/// Parses each entry of a list field. The error says which entry is not `expected`.
pub(super) fn parse_list<T>(
    request: &Request<'_>,
    field: &Field,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Vec<T>, RequestError> {
    let entries = request.string_list(field)?.unwrap_or_default();
    parse_entries(field.name, &entries, expected, parse)
}

/// Like [`parse_list`], for entries that have already been read.
pub(super) fn parse_entries<T>(
    field: &str,
    entries: &[String],
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Vec<T>, RequestError> {
    let parsed = entries.iter().zip(1_usize..).map(|(entry, number)| {
        let invalid = || RequestError::argument(field, format!("entry {number} is not {expected}"));
        parse(entry).ok_or_else(invalid)
    });
    parsed.collect()
}

/// The subject attributes that a role, or a request for a CA, sets.
#[derive(Clone, Copy)]
pub(super) struct Organization<'a> {
    pub country: &'a [String],
    pub province: &'a [String],
    pub locality: &'a [String],
    pub street_address: &'a [String],
    pub postal_code: &'a [String],
    pub organization: &'a [String],
    pub ou: &'a [String],
}

/// The names that a caller chooses. Empty strings are left out of the subject.
#[derive(Debug, Default)]
pub(super) struct Names {
    pub common_name: String,
    pub serial_number: String,
    pub user_ids: Vec<String>,
    pub alt: AltNames,
}

impl Names {
    /// Reads the names in [`FIELDS`].
    pub fn read(request: &Request<'_>) -> Result<Self, RequestError> {
        Ok(Self {
            common_name: request.text(&COMMON_NAME)?.unwrap_or_default(),
            serial_number: request.text(&SERIAL_NUMBER)?.unwrap_or_default(),
            user_ids: Vec::new(),
            alt: AltNames::read(request)?,
        })
    }

    /// Decodes the attributes of an encoded subject. Of several common names, the last one counts.
    pub fn from_subject(subject: &[u8]) -> Option<Self> {
        let mut names = Self::default();
        for Attribute { id, value } in name::parse(subject)?.concat() {
            match id.oid() {
                Some(rfc4519::CN) => names.common_name = decode_string(value)?,
                Some(rfc4519::SERIAL_NUMBER) => names.serial_number = decode_string(value)?,
                Some(rfc4519::UID) => names.user_ids.push(decode_string(value)?),
                _ => {}
            }
        }
        Some(names)
    }

    /// Checks the limits. Then adds the common name to the SANs, if it is a host name or e-mail
    /// address and the request does not exclude it.
    pub fn complete(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        let alt = &mut self.alt;
        let texts = [&self.user_ids, &alt.dns, &alt.emails, &alt.uris];
        let count = texts.iter().map(|list| list.len()).sum::<usize>();
        if count + alt.ips.len() + alt.others.len() > PKI_NAMES_MAX {
            let message = format!("a certificate can have at most {PKI_NAMES_MAX} names");
            return Err(RequestError::invalid(message));
        }

        let is_invalid =
            |name: &String| name.len() > PKI_NAME_BYTES_MAX || name.contains(char::is_control);
        let others = alt.others.iter().map(|other| &other.value);
        let all = texts.into_iter().flatten().chain(others);
        if all
            .chain([&self.common_name, &self.serial_number])
            .any(is_invalid)
        {
            return Err(RequestError::invalid(format!(
                "a name must have at most {PKI_NAME_BYTES_MAX} bytes, and no control characters"
            )));
        }

        if !request.boolean(&EXCLUDE_CN)?.unwrap_or(false)
            && let Some(name) = host_or_email(&self.common_name)
        {
            if name.contains('@') {
                alt.emails.insert(0, name)
            } else {
                alt.dns.insert(0, name)
            }
        }

        Ok(())
    }

    /// Encodes the subject, with its attributes in Vault's order.
    pub fn subject(&self, organization: Organization<'_>) -> Vec<u8> {
        use std::slice::from_ref;
        let attributes = [
            (rfc4519::C, organization.country),
            (rfc4519::ST, organization.province),
            (rfc4519::L, organization.locality),
            (rfc4519::STREET, organization.street_address),
            (rfc4519::POSTAL_CODE, organization.postal_code),
            (rfc4519::O, organization.organization),
            (rfc4519::OU, organization.ou),
            (rfc4519::CN, from_ref(&self.common_name)),
            (rfc4519::SERIAL_NUMBER, from_ref(&self.serial_number)),
        ];
        let user_ids = self.user_ids.iter().map(|id| (rfc4519::UID, from_ref(id)));
        let sets: Vec<_> = attributes
            .into_iter()
            .chain(user_ids)
            .filter_map(|(id, values)| attribute_set(&id, values))
            .collect();
        element(SEQUENCE, &sets)
    }
}

/// Encodes the values of one attribute as a relative distinguished name, unless there are none.
fn attribute_set(id: &ObjectIdentifier, values: &[String]) -> Option<Vec<u8>> {
    let attributes = values
        .iter()
        .filter(|value| !value.is_empty())
        .map(|value| {
            let is_printable = |c: char| c.is_ascii_alphanumeric() || " '()+,-./:=?".contains(c);
            let tag = if value.chars().all(is_printable) {
                PRINTABLE_STRING
            } else {
                UTF8_STRING
            };
            sequence(&[&asn1::oid(id), &element(tag, &[value])])
        });
    // DER orders a set by the encodings of its members.
    let mut attributes: Vec<_> = attributes.collect();
    attributes.sort_unstable();
    attributes.dedup();
    (!attributes.is_empty()).then(|| element(SET, &attributes))
}
