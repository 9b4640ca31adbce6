//! The names and extensions that a role requires of a client certificate.

use tenure_core::{request_error::RequestError, token::matches_glob};

use super::certificate::{Certificate, ORGANIZATION, ORGANIZATIONAL_UNIT, extension_text};
use crate::{Comparison, declare::record, fields::Field, request::Request, x509::asn1};

record! {
    /// A role's constraints, as lists of patterns.
    pub(super) struct Constraints {
        /// Patterns, one of which must match the common name. In all patterns, * is a wildcard, and
        /// an empty list allows any certificate.
        #[prost(string, repeated, tag = 2)]
        allowed_common_names: Vec<String> = StringList.restricts_unless_empty();
        /// Patterns, one of which must match a DNS name among the subject alternative names.
        #[prost(string, repeated, tag = 3)]
        allowed_dns_sans: Vec<String> = StringList.restricts_unless_empty();
        /// Patterns, one of which must match an email address among the subject alternative names.
        #[prost(string, repeated, tag = 4)]
        allowed_email_sans: Vec<String> = StringList.restricts_unless_empty();
        /// Patterns, one of which must match a URI among the subject alternative names.
        #[prost(string, repeated, tag = 5)]
        allowed_uri_sans: Vec<String> = StringList.restricts_unless_empty();
        /// Patterns, one of which must match an organizational unit of the subject.
        #[prost(string, repeated, tag = 6)]
        allowed_organizational_units: Vec<String> = StringList.restricts_unless_empty();
        /// Patterns, one of which must match an organization of the subject.
        #[prost(string, repeated, tag = 7)]
        allowed_organizations: Vec<String> = StringList.restricts_unless_empty();
        /// Deprecated. Patterns, one of which must match the common name, a DNS name or an email
        /// address.
        #[prost(string, repeated, tag = 1)]
        allowed_names: Vec<String> = StringList.restricts_unless_empty();
        /// Extensions that the certificate must all have: <oid>:<pattern> for an ASN.1 string, or
        /// hex:<oid>:<pattern> for the DER value in hexadecimal.
        #[prost(string, repeated, tag = 8)]
        required_extensions: Vec<String> =
            StringList.compared_as(Comparison::Converted(canonical_extension)).each_entry_restricts();
    }
    check = Self::check;
}

impl Constraints {
    fn check(&self, _: &Request<'_>) -> Result<(), RequestError> {
        let is_valid = |text: &String| RequiredExtension::parse(text).is_some();
        if !self.required_extensions.iter().all(is_valid) {
            let problem = "each entry must be <oid>:<pattern> or hex:<oid>:<pattern>";
            return Err(RequestError::argument(
                Self::FIELD.required_extensions.name,
                problem,
            ));
        }
        Ok(())
    }

    /// Returns the name of the first field that does not allow this certificate.
    pub fn first_violation(&self, leaf: &Certificate<'_>) -> Option<&'static str> {
        let common_name = [leaf.common_name()];
        let any_name = [&common_name[..], &leaf.dns_names, &leaf.emails].concat();
        let [units, organizations] = [ORGANIZATIONAL_UNIT, ORGANIZATION]
            .map(|id| Vec::from_iter(leaf.subject_values(id).into_iter().flatten()));

        let fields = Self::FIELD;
        let checks: [(Field, &[String], &[String]); 7] = [
            (fields.allowed_names, &self.allowed_names, &any_name),
            (
                fields.allowed_common_names,
                &self.allowed_common_names,
                &common_name,
            ),
            (
                fields.allowed_dns_sans,
                &self.allowed_dns_sans,
                &leaf.dns_names,
            ),
            (
                fields.allowed_email_sans,
                &self.allowed_email_sans,
                &leaf.emails,
            ),
            (fields.allowed_uri_sans, &self.allowed_uri_sans, &leaf.uris),
            (
                fields.allowed_organizational_units,
                &self.allowed_organizational_units,
                &units,
            ),
            (
                fields.allowed_organizations,
                &self.allowed_organizations,
                &organizations,
            ),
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
        (!self.required_extensions.iter().all(is_met)).then_some(fields.required_extensions.name)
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

/// Returns an entry of `required_extensions` without leading zeros in its OID.
fn canonical_extension(text: &str) -> String {
    match RequiredExtension::parse(text) {
        Some(entry) => text.replacen(entry.oid, &asn1::canonical_oid(entry.oid), 1),
        None => text.to_owned(),
    }
}

/// Returns whether `text` is an OID in dotted form.
pub(super) fn is_oid(text: &str) -> bool {
    asn1::parse_oid(text).is_some()
}
