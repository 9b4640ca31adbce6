//! Interprets directory entries: the state of a user's account, and the names of its groups.

use std::collections::BTreeSet;

use tenure_core::types::UnixMillis;

use super::config::Config;
use crate::ldap::{LdapEntry, dn};

/// The flags of Active Directory for a disabled account, a locked one, and an expired password.
const UNUSABLE_FLAGS: u64 = 0x2 | 0x10 | 0x80_0000;
/// The Unix epoch in milliseconds since 1601, from which Active Directory counts.
const UNIX_EPOCH_MS: u64 = 11_644_473_600_000;

/// Returns whether the entry shows that the directory would reject the user's password.
pub(super) fn is_disabled(user: &LdapEntry, now: UnixMillis) -> bool {
    let number = |name| user.texts(name).find_map(|text| text.parse::<u64>().ok());
    let flags = ["userAccountControl", "msDS-User-Account-Control-Computed"].map(number);
    // The unit is 100 ns, and 0 means never.
    let expiry = number("accountExpires").filter(|ticks| *ticks > 0);
    (flags.iter().flatten()).any(|flags| flags & UNUSABLE_FLAGS != 0)
        || expiry.is_some_and(|ticks| ticks / 10_000 <= UNIX_EPOCH_MS + now.get())
        || user.spelling("nsAccountLock", "true").is_some()
        || !user.values("pwdAccountLockedTime").is_empty()
}

/// Returns the names of the groups that a search found: the values of `groupattr`, or the entry's
/// DN if it has none. A DN is reduced to its first CN.
pub(super) fn group_names(config: &Config, entries: &[LdapEntry]) -> BTreeSet<String> {
    let is_common_name = |name: &str| match config.use_pre111_group_cn_behavior {
        true => name == "CN",
        false => name.eq_ignore_ascii_case("CN"),
    };
    let group_name = |text: &str| {
        let mut components = dn::components(text).into_iter().flatten();
        let found = components.find(|(name, _)| is_common_name(name));
        found.map_or_else(|| text.to_owned(), |(_, value)| value)
    };
    let mut names = BTreeSet::new();
    for entry in entries {
        // Vault matches the attribute's case. Ignoring it could select other groups.
        let mut attributes = entry.attributes.iter();
        match attributes.any(|(name, values)| *name == config.groupattr && !values.is_empty()) {
            true => names.extend(entry.texts(&config.groupattr).map(group_name)),
            false => names.extend([group_name(&entry.dn)]),
        }
    }
    names.remove("");
    names
}
