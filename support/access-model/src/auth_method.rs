//! Auth methods, and how their logins find an alias.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::Profile;

/// An auth method's key, and an alias's name as that method compares it.
pub type AliasKey = (String, String);

/// The key of each alias's entity or group.
pub type AliasOwners = BTreeMap<AliasKey, String>;

/// A mounted auth method.
pub struct AuthMethod {
    /// The mount's accessor.
    pub accessor: String,
    /// The type as an enforcement matches it, for which `jwt` and `oidc` differ.
    pub exact_type: String,
    /// Whether a login finds its entity alias in any case.
    pub ignores_case: bool,
}

impl AuthMethod {
    /// Converts an entry of `sys/auth`.
    pub fn from_response(entry: &Value) -> Self {
        Self {
            accessor: entry["accessor"].as_str().unwrap_or_default().to_owned(),
            exact_type: entry["type"].as_str().unwrap_or_default().to_owned(),
            ignores_case: entry["config"]["case_insensitive_aliases"] == true,
        }
    }

    /// Returns the key under which a login finds the alias with this name.
    pub fn alias_key(&self, name: &str) -> AliasKey {
        alias_key(&self.accessor, name, self.ignores_case)
    }
}

/// Returns the key under which a login at `method` finds an entity alias.
pub fn alias_key(method: &str, name: &str, ignores_case: bool) -> AliasKey {
    if ignores_case {
        (method.to_owned(), name.to_lowercase())
    } else {
        (method.to_owned(), name.to_owned())
    }
}

/// Returns the key of a group alias, which every auth method matches in any case.
pub fn group_alias_key(method: &str, name: &str) -> AliasKey {
    alias_key(method, name, true)
}

/// Returns the ID of the owner of each alias at `methods`.
pub fn alias_owners<'a>(
    methods: impl IntoIterator<Item = &'a AuthMethod>,
    owners: impl IntoIterator<Item = &'a Profile>,
) -> AliasOwners {
    let methods: BTreeMap<&String, &AuthMethod> = methods
        .into_iter()
        .map(|method| (&method.accessor, method))
        .collect();

    let mut index = AliasOwners::new();
    for owner in owners {
        for alias in &owner.aliases {
            if let Some(method) = methods.get(&alias.accessor) {
                index.insert(method.alias_key(alias.name()), owner.id.clone());
            }
        }
    }

    index
}
