//! The canonical form in which policies compare a field's value. It comes from the parser that
//! handlers use, and applies equally to requests and to the values in rules.

use tenure_core::{
    policy::{EntryKind, decode_base64},
    types::{Cidrs, text},
};

use super::{
    coercion::EMPTY,
    fields::{EmptyValues, Field, FieldKind},
};
use crate::json;

/// What policies must know about a field besides its type. Declare one whenever a handler treats two
/// different values alike.
#[derive(Clone, Copy, Debug)]
pub enum Comparison {
    /// The handler reads the string as this type.
    Kind(FieldKind),
    /// The handler converts the value, or each entry, in this way.
    Converted(fn(&str) -> String),
    /// The handler expands the value, or each entry, into several.
    Expanded(fn(&str) -> Vec<String>),
    /// The value is kept as it is, but its users may convert it in this way. Only denials follow.
    DeniedAs(fn(&str) -> String),
    /// The entries are policy names.
    PolicyName,
    /// The entries are IP addresses or CIDR blocks.
    Network,
    /// The value is case-insensitive if the name in the path is.
    LikeNameInPath,
    /// The field sets the same setting as the field of this name.
    AliasOf(&'static str),
    /// The field has these names at other endpoints. Rules on them restrict it, but never admit it.
    AlsoNamed(&'static [&'static str]),
    /// The handler reads this word as 0.
    ZeroNamed(&'static str),
    /// The value can also be given in this variable of the path.
    InPath(&'static str),
}

impl Comparison {
    /// A case-insensitive value.
    pub const ANY_CASE: Self = Self::Converted(str::to_lowercase);
    /// A value whose surrounding whitespace is removed.
    pub const TRIMMED: Self = Self::Converted(|value| text::trim(value).to_owned());
    /// Base64, in which whitespace is ignored.
    pub const BASE64: Self = Self::Converted(|value| text::join_lines(value).to_string());
    /// A string of comma-separated entries.
    pub const COMMA_LIST: Self = Self::Kind(FieldKind::StringList);
    /// A string that holds an integer.
    pub const INTEGER: Self = Self::Kind(FieldKind::SignedNumber);
    /// An OID in dotted form.
    pub const OID: Self = Self::Converted(crate::x509::asn1::canonical_oid);
    /// A path, whose leading and trailing slashes are ignored.
    pub const PATH: Self = Self::Converted(|path| path.trim_matches('/').to_owned());
    /// A document that may be base64-encoded.
    pub const DOCUMENT: Self =
        Self::Converted(|text| decode_base64(text).unwrap_or_else(|_| text.to_owned()));
}

impl Field {
    /// Returns the canonical entries of a JSON value, or `None` if it is invalid or is stored verbatim.
    /// A scalar has one entry, a map has `name=value` entries, and an empty string has none unless
    /// it selects a default.
    pub(super) fn canonical(&self, value: &str) -> Option<Vec<String>> {
        let kind = match self.compared_as {
            Some(Comparison::Kind(kind)) => kind,
            _ => self.kind,
        };
        let value = match (value, kind, self.compared_as) {
            ("null" | EMPTY, FieldKind::Text | FieldKind::Choice(_), _) => {
                self.default.unwrap_or(EMPTY)
            }
            ("null", ..) => EMPTY,
            (.., Some(Comparison::ZeroNamed(word)))
                if json::scalar(value).is_some_and(|text| text == word) =>
            {
                "0"
            }
            _ => value,
        };

        let typed = Self { kind, ..*self };
        let mut entries = match kind {
            FieldKind::Text | FieldKind::Choice(_) => vec![json::scalar(value)?.into_owned()],
            FieldKind::Number | FieldKind::SignedNumber | FieldKind::Bool | FieldKind::Duration => {
                vec![typed.parse(value).ok()?.to_string()]
            }
            FieldKind::Numbers => typed
                .numbers(value)
                .ok()?
                .iter()
                .map(u64::to_string)
                .collect(),
            FieldKind::StringList | FieldKind::Networks => typed.string_list(value).ok()?,
            FieldKind::Statements => typed.statements(value).ok()?,
            FieldKind::Map => typed
                .entries(value)
                .ok()?
                .into_iter()
                .map(|(name, value)| format!("{name}={}", value.unwrap_or_default()))
                .collect(),
            FieldKind::Object | FieldKind::Objects | FieldKind::Others => return None,
        };

        let by_type = match kind {
            FieldKind::Networks => Some(Comparison::Network),
            _ => self.has_policy_names().then_some(Comparison::PolicyName),
        };
        for comparison in by_type.into_iter().chain(self.compared_as) {
            let texts = entries.iter().map(String::as_str);
            entries = match comparison {
                Comparison::Converted(convert) => texts.map(convert).collect(),
                Comparison::Expanded(expand) => texts.flat_map(expand).collect(),
                Comparison::Network => texts
                    .map(|text| {
                        Cidrs::parse([text])
                            .map_or_else(|_| text.to_owned(), |block| block.to_string())
                    })
                    .collect(),
                Comparison::PolicyName => texts.map(|name| name.trim().to_lowercase()).collect(),
                _ => continue,
            };
        }

        entries.retain(|entry| !entry.is_empty());
        Some(entries)
    }

    /// Returns whether the entries are policy names, which are case-insensitive.
    pub fn has_policy_names(&self) -> bool {
        matches!(self.compared_as, Some(Comparison::PolicyName))
            || (self.kind == FieldKind::StringList && self.name.ends_with("policies"))
    }

    pub(super) fn entry_kind(&self) -> EntryKind {
        match (self.kind, self.compared_as) {
            (FieldKind::Networks, _) | (_, Some(Comparison::Network)) => EntryKind::Network,
            (FieldKind::Statements, _) if self.name.ends_with("statements") => EntryKind::Statement,
            _ if self.empty_values == EmptyValues::GrantNothing => EntryKind::Grant,
            (_, Some(Comparison::Expanded(_))) => EntryKind::Extracted,
            _ => EntryKind::Plain,
        }
    }

    /// Returns the names that rules can use for this field of `declared`, the current name first.
    pub(super) fn names_in_rules(&self, declared: &[Field]) -> Vec<&'static str> {
        let setting = |field: &Field| match field.compared_as {
            Some(Comparison::AliasOf(name)) => name,
            _ => field.name,
        };
        let spellings = declared
            .iter()
            .filter(|field| setting(field) == setting(self))
            .chain([self])
            .flat_map(Field::spellings);
        let mut names = vec![setting(self)];
        names.extend(spellings.map(|field| field.name));
        names.dedup();
        names
    }
}
