//! Interprets directory entries: the state of a user's account, and the names of its groups.

use std::collections::BTreeSet;

use tenure_core::types::UnixMillis;

use super::config::Config;
use crate::ldap::{LdapAccount, LdapEntry, dn};

/// The flags of Active Directory for a disabled account, a locked one, and an expired password.
const UNUSABLE_FLAGS: u64 = 0x2 | 0x10 | 0x80_0000;
/// The Unix epoch in milliseconds since 1601, from which Active Directory counts.
const UNIX_EPOCH_MS: u64 = 11_644_473_600_000;

/// Returns whether the directory would reject the user's password, as far as its entries show that.
/// A malformed time counts against the user.
pub(super) fn is_disabled(account: &LdapAccount, now: UnixMillis) -> bool {
    let user = &account.user;
    let flags = ["userAccountControl", "msDS-User-Account-Control-Computed"];
    let flags = flags.map(|name| number(user, name));
    // The unit is 100 ns, and 0 means never.
    let expiry = number(user, "accountExpires").filter(|ticks| *ticks > 0);
    let has_passed = |name| times(user, name).any(|time| time.is_none_or(|time| time <= now));
    flags
        .iter()
        .flatten()
        .any(|flags| flags & UNUSABLE_FLAGS != 0)
        || expiry.is_some_and(|ticks| ticks / 10_000 <= UNIX_EPOCH_MS + now.get())
        || user.spelling("nsAccountLock", "true").is_some()
        || has_passed("pwdEndTime")
        || has_passed("krbPrincipalExpiration")
        || times(user, "pwdStartTime").any(|time| time.is_none_or(|time| now < time))
        || is_locked(account, now)
        || has_expired_password(account, now)
}

/// The lock's time stays in the entry after the lock has expired, until the next bind. So the account
/// counts as locked unless the lock has expired under each policy that can lock it.
fn is_locked(account: &LdapAccount, now: UnixMillis) -> bool {
    let policies = account
        .password_policies
        .iter()
        .filter(|policy| policy.spelling("pwdLockout", "true").is_some());
    let policies = Vec::from_iter(policies);
    times(&account.user, "pwdAccountLockedTime").any(|time| {
        // An administrator locks an account permanently with a time in the year 0.
        let time = time.filter(|time| time.get() > 0);
        let has_expired =
            |policy: &&LdapEntry| has_elapsed(policy, "pwdLockoutDuration", time, now);
        policies.is_empty() || !policies.iter().all(has_expired)
    })
}

/// Returns whether the password has expired under each policy, and none allows grace logins.
fn has_expired_password(account: &LdapAccount, now: UnixMillis) -> bool {
    let changed = times(&account.user, "pwdChangedTime").next().flatten();
    let rejects = |policy: &LdapEntry| {
        has_elapsed(policy, "pwdMaxAge", changed, now)
            && number(policy, "pwdGraceAuthNLimit").unwrap_or(0) == 0
    };
    !account.password_policies.is_empty() && account.password_policies.iter().all(rejects)
}

/// Returns whether a policy's duration has passed since `start`. In a policy, 0 means forever.
fn has_elapsed(policy: &LdapEntry, name: &str, start: Option<UnixMillis>, now: UnixMillis) -> bool {
    let seconds = number(policy, name).filter(|seconds| *seconds > 0);
    start.zip(seconds).is_some_and(|(start, seconds)| {
        start.saturating_add_ms(seconds.saturating_mul(1000)) <= now
    })
}

fn number(entry: &LdapEntry, name: &str) -> Option<u64> {
    entry.texts(name).find_map(|text| text.parse().ok())
}

/// Returns the times in an attribute, with `None` for a malformed one.
fn times<'a>(
    entry: &'a LdapEntry,
    name: &str,
) -> impl Iterator<Item = Option<UnixMillis>> + use<'a> {
    entry
        .values(name)
        .iter()
        .map(|value| generalized_time(str::from_utf8(value).ok()?))
}

/// Parses a Generalized Time (RFC 4517, section 3.3.13), and drops its fraction.
fn generalized_time(text: &str) -> Option<UnixMillis> {
    let (local, zone) = text.split_at(text.find(['Z', '+', '-'])?);
    let digits = local.split(['.', ',']).next()?;
    if !text.is_ascii() || ![10, 12, 14].contains(&digits.len()) {
        return None;
    }
    let zone = match zone.len() {
        3 => format!("{zone}:00"),
        5 => format!("{}:{}", zone.get(..3)?, zone.get(3..)?),
        _ => zone.to_owned(),
    };
    let digits = format!("{digits:0<14}");
    let [month, day, hour, minute, second] = [4, 6, 8, 10, 12].map(|at| digits.get(at..at + 2));
    let date = format!("{}-{}-{}", digits.get(..4)?, month?, day?);
    UnixMillis::from_rfc3339(&format!("{date}T{}:{}:{}{zone}", hour?, minute?, second?))
}

/// Returns the names of the groups that a search found: the values of `groupattr`, or the entry's
/// DN if it has none and is not the user's own. A DN is reduced to its first CN.
pub(super) fn group_names(config: &Config, account: &LdapAccount) -> BTreeSet<String> {
    let is_common_name = |name: &str| {
        if config.use_pre111_group_cn_behavior {
            name == "CN"
        } else {
            name.eq_ignore_ascii_case("CN")
        }
    };
    let group_name = |text: &str| {
        let mut components = dn::components(text).into_iter().flatten();
        components
            .find(|(name, _)| is_common_name(name))
            .map_or_else(|| text.to_owned(), |(_, value)| value)
    };

    let mut names = BTreeSet::new();
    for entry in &account.groups {
        // Vault matches the attribute's case. Ignoring it could select other groups.
        let mut attributes = entry.attributes.iter();
        if attributes.any(|(name, values)| *name == config.groupattr && !values.is_empty()) {
            names.extend(entry.texts(&config.groupattr).map(group_name));
        } else if !entry.dn.eq_ignore_ascii_case(&account.user.dn) {
            names.insert(group_name(&entry.dn));
        }
    }

    names.remove("");
    names
}
