//! Hashes values with one device's HMAC key.

use std::borrow::Cow;

use tenure_backends::{AuditVisibility, AuditedFields, Content};
use tenure_core::{barrier::AuditKey, types::TokenId};
use tenure_json::Verbatim;

use crate::audit::hashed::hash_json;

/// A device's HMAC key and hashing options.
pub(super) struct DeviceHasher {
    pub(super) key: AuditKey,
    pub(super) hmac_accessor: bool,
}

impl DeviceHasher {
    pub(super) fn hash_accessor(&self, accessor: &str) -> String {
        if self.hmac_accessor && !accessor.is_empty() {
            self.key.hash(accessor)
        } else {
            accessor.to_owned()
        }
    }

    /// Replaces the tokens in a path or message with their HMACs, or with a placeholder if there is
    /// no key.
    pub(super) fn redact_tokens<'t>(hasher: Option<&Self>, text: &'t str) -> Cow<'t, str> {
        TokenId::redact(text, |token| {
            hasher.map_or_else(|| "(a token)".to_owned(), |hasher| hasher.key.hash(token))
        })
    }

    /// Hashes the values in a JSON object, except in fields that the mount exempts from hashing.
    /// Those are hashed only if they contain a private key or a password.
    pub(super) fn hash_data(
        &self,
        (text, is_response): (&str, bool),
        fields: Option<AuditedFields>,
        non_hmac_keys: &[String],
    ) -> Option<Verbatim> {
        let visibility = |name: &str| match fields
            .map_or(AuditVisibility::AllHashed, |fields| fields.visibility(name))
        {
            AuditVisibility::StringsHashed | AuditVisibility::AllHashed
                if non_hmac_keys.iter().any(|key| key == name) =>
            {
                AuditVisibility::Screened(Content::Plain)
            }
            declared => declared,
        };

        Verbatim::new(hash_json(text, (&self.key, is_response), visibility)?)
    }
}
