//! Hashes values with one device's HMAC key.

use std::borrow::Cow;

use serde_json::value::RawValue;
use tenure_backends::{AuditedFields, Shown};
use tenure_core::{barrier::AuditKey, types::TokenId};

use crate::audit::hashed::hashed;

/// A device's HMAC key and hashing options.
pub(super) struct Hashes {
    pub(super) key: AuditKey,
    pub(super) of_accessors: bool,
}

impl Hashes {
    pub(super) fn accessor(&self, accessor: &str) -> String {
        match self.of_accessors && !accessor.is_empty() {
            true => self.key.hash(accessor),
            false => accessor.to_owned(),
        }
    }

    /// Replaces the tokens in a path or message with their HMACs, or with a placeholder if there is
    /// no key.
    pub(super) fn text<'t>(hashes: Option<&Self>, text: &'t str) -> Cow<'t, str> {
        TokenId::hidden_in(text, |token| {
            hashes.map_or_else(|| "(a token)".to_owned(), |hashes| hashes.key.hash(token))
        })
    }

    /// Hashes the values in a JSON object, except in fields that the mount exempts from hashing.
    pub(super) fn data(
        &self,
        (text, is_answer): (&str, bool),
        fields: Option<AuditedFields>,
        in_clear: &[String],
    ) -> Option<Box<RawValue>> {
        let shown = |name: &str| match in_clear.iter().any(|clear| clear == name) {
            true => Shown::InClear,
            false => fields.map_or(Shown::AllHashed, |fields| fields.shown(name)),
        };
        RawValue::from_string(hashed(text, (&self.key, is_answer), shown)?).ok()
    }
}
