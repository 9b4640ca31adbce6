//! The names and extensions that a role requires of a client certificate.

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, token::matches_glob};

use super::certificate::{Certificate, ORGANIZATION, ORGANIZATIONAL_UNIT, extension_text};
use crate::{
    fields::{Field, FieldKind},
    request::Request,
    x509::asn1,
};

const fn list(name: &'static str, help: &'static str) -> Field {
    Field::new(name, FieldKind::StringList, help).restricts_unless_empty()
}

pub(super) const NAMES: Field = list(
    "allowed_names",
    "Deprecated. Patterns, one of which must match the common name, a DNS name or an email \
     address.",
);
pub(super) const COMMON_NAMES: Field = list(
    "allowed_common_names",
    "Patterns, one of which must match the common name. In all patterns, * is a wildcard, and an \
     empty list allows any certificate.",
);
pub(super) const DNS_NAMES: Field = list(
    "allowed_dns_sans",
    "Patterns, one of which must match a DNS name among the subject alternative names.",
);
pub(super) const EMAILS: Field = list(
    "allowed_email_sans",
    "Patterns, one of which must match an email address among the subject alternative names.",
);
pub(super) const URIS: Field = list(
    "allowed_uri_sans",
    "Patterns, one of which must match a URI among the subject alternative names.",
);
pub(super) const UNITS: Field = list(
    "allowed_organizational_units",
    "Patterns, one of which must match an organizational unit of the subject.",
);
pub(super) const ORGANIZATIONS: Field = list(
    "allowed_organizations",
    "Patterns, one of which must match an organization of the subject.",
);
pub(super) const EXTENSIONS: Field = list(
    "required_extensions",
    "Extensions that the certificate must all have: <oid>:<pattern> for an ASN.1 string, or \
     hex:<oid>:<pattern> for the DER value in hexadecimal.",
)
.each_entry_restricts();

/// A role's constraints, as lists of patterns.
#[derive(prost::Message)]
pub(super) struct Constraints {
    #[prost(string, repeated, tag = "1")]
    names: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    common_names: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    dns_names: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    emails: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    uris: Vec<String>,
    #[prost(string, repeated, tag = "6")]
    units: Vec<String>,
    #[prost(string, repeated, tag = "7")]
    organizations: Vec<String>,
    #[prost(string, repeated, tag = "8")]
    extensions: Vec<String>,
}

impl Constraints {
    fn lists(&mut self) -> [(Field, &mut Vec<String>); 8] {
        [
            (NAMES, &mut self.names),
            (COMMON_NAMES, &mut self.common_names),
            (DNS_NAMES, &mut self.dns_names),
            (EMAILS, &mut self.emails),
            (URIS, &mut self.uris),
            (UNITS, &mut self.units),
            (ORGANIZATIONS, &mut self.organizations),
            (EXTENSIONS, &mut self.extensions),
        ]
    }

    /// Updates the fields that the request contains.
    pub fn update(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        for (field, stored) in self.lists() {
            if let Some(patterns) = request.string_list(&field)? {
                *stored = patterns;
            }
        }
        match self
            .extensions
            .iter()
            .all(|text| RequiredExtension::parse(text).is_some())
        {
            true => Ok(()),
            false => Err(RequestError::argument(
                EXTENSIONS.name,
                "each entry must be <oid>:<pattern> or hex:<oid>:<pattern>",
            )),
        }
    }

    /// Adds the fields to a read response.
    pub fn add_to(mut self, data: &mut Value) {
        for (field, patterns) in self.lists() {
            data[field.name] = json!(patterns);
        }
    }

    /// Returns the name of the first field that does not allow this certificate.
    pub fn first_violation(&self, leaf: &Certificate<'_>) -> Option<&'static str> {
        let common_name = [leaf.common_name()];
        let any_name = [&common_name[..], &leaf.dns_names, &leaf.emails].concat();
        let [units, organizations] = [ORGANIZATIONAL_UNIT, ORGANIZATION]
            .map(|id| Vec::from_iter(leaf.subject_values(id).into_iter().flatten()));
        let checks: [(Field, &[String], &[String]); 7] = [
            (NAMES, &self.names, &any_name),
            (COMMON_NAMES, &self.common_names, &common_name),
            (DNS_NAMES, &self.dns_names, &leaf.dns_names),
            (EMAILS, &self.emails, &leaf.emails),
            (URIS, &self.uris, &leaf.uris),
            (UNITS, &self.units, &units),
            (ORGANIZATIONS, &self.organizations, &organizations),
        ];
        for (field, patterns, values) in checks {
            // A blank entry matches nothing, not even a missing common name.
            let matches = |pattern: &String| {
                !pattern.trim().is_empty()
                    && values.iter().any(|value| matches_glob(pattern, value))
            };
            if !patterns.is_empty() && !patterns.iter().any(matches) {
                return Some(field.name);
            }
        }
        let is_met =
            |text: &String| RequiredExtension::parse(text).is_some_and(|it| it.is_met(leaf));
        (!self.extensions.iter().all(is_met)).then_some(EXTENSIONS.name)
    }
}

/// An entry of `required_extensions`.
struct RequiredExtension<'a> {
    oid: &'a str,
    pattern: &'a str,
    is_hex: bool,
}

impl<'a> RequiredExtension<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let hex = text.strip_prefix("hex:");
        let (oid, pattern) = hex.unwrap_or(text).split_once(':')?;
        is_oid(oid).then_some(Self {
            oid,
            pattern,
            is_hex: hex.is_some(),
        })
    }

    fn is_met(&self, leaf: &Certificate<'_>) -> bool {
        let Some(value) = leaf.extension(self.oid) else {
            return false;
        };
        match (self.is_hex, extension_text(value)) {
            (true, _) => matches_glob(&self.pattern.to_ascii_lowercase(), &hex::encode(value)),
            (false, Some(text)) => matches_glob(self.pattern, &text),
            (false, None) => self.pattern == "*",
        }
    }
}

/// Returns whether `text` is an OID in dotted form.
pub(super) fn is_oid(text: &str) -> bool {
    asn1::parse_oid(text).is_some()
}
