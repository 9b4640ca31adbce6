//! The ACME settings of a pki mount, which let clients get certificates without a token.

use std::cmp::Ordering;

use super::{
    address::{Address, join},
    value::{Values, names},
};

/// The path of the settings within their mount.
pub(crate) const CONFIG: &str = "config/acme";
/// The path of the settings that have the mount's URL, unless `base_url` is set.
pub(crate) const CLUSTER_CONFIG: &str = "config/cluster";

/// The label of the clients in a report.
pub(crate) const CLIENTS: &str = "any ACME client (no token)";

/// The values of `eab_policy`, strictest first, each with what it requires of a client.
const BINDINGS: [(&str, &str); 3] = [
    ("always-required", "with a binding"),
    (
        "new-account-required",
        "with a binding or an existing account",
    ),
    ("not-required", "without a binding"),
];

pub(crate) fn is_config(address: &Address) -> bool {
    address.r#type.resource.path == CONFIG
}

/// Returns the key of the settings that can expose an object, if it is a pki role.
pub(crate) fn config_key(role: &Address) -> Option<String> {
    let is_pki = role.r#type.backend.is_some_and(|one| one.name == "pki");
    (is_pki && role.r#type.resource.parent() == Some("roles")).then(|| join(&role.mount, CONFIG))
}

/// What ACME clients can get from a mount. The default is nothing.
#[derive(Default)]
pub(crate) struct Exposure<'a> {
    /// The names of the roles, or `*` for all.
    pub roles: Vec<&'a str>,
    pub default_role: Option<&'a str>,
    /// The index in [`BINDINGS`].
    laxness: usize,
}

impl<'a> Exposure<'a> {
    pub fn new(settings: &'a Values) -> Self {
        if !settings.contains_key("enabled") {
            return Self::default();
        }

        let default_role =
            names(settings, "default_directory_policy").find_map(|one| one.strip_prefix("role:"));
        let mut roles = Vec::from_iter(names(settings, "allowed_roles"));
        roles.extend(default_role.filter(|_| roles.is_empty()));
        let is_chosen = |name: &str| names(settings, "eab_policy").any(|one| one == name);
        let laxness = BINDINGS.iter().position(|(name, _)| is_chosen(name));
        Self {
            roles,
            default_role,
            laxness: laxness.unwrap_or_default(),
        }
    }

    pub fn allows(&self, role: &str) -> bool {
        self.roles.contains(&"*") || self.roles.contains(&role)
    }

    /// Returns `Greater` if this admits more clients to a role than `other` does.
    pub fn compare(&self, other: &Self, role: &str) -> Ordering {
        let rank = |one: &Self| one.allows(role).then_some(one.laxness);
        rank(self).cmp(&rank(other))
    }

    /// Returns whether this admits more clients to any role than `other` does.
    pub fn exceeds(&self, other: &Self) -> bool {
        let mut roles = self.roles.iter();
        roles.any(|role| self.compare(other, role).is_gt())
    }

    pub fn binding(&self) -> &'static str {
        BINDINGS[self.laxness].1
    }
}
