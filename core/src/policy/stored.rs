//! Reads stored and built-in policies.

use super::{DEFAULT_POLICY_TEXT, Policy, RESPONSE_WRAPPING_POLICY_TEXT, parse};
use crate::{
    barrier::{Barrier, NameHash},
    state::{Policies, PolicyRecord, ReadError, Table, View},
    types::PolicyName,
};

/// Returns the storage key of a policy.
pub fn policy_key(barrier: &Barrier, name: &PolicyName) -> NameHash {
    // Path segments cannot contain control characters, so a policy never hashes like a path with
    // the same name.
    let policies = barrier.name_hash(&NameHash::ROOT, "\0policy");
    barrier.name_hash(&policies, name.as_str())
}

/// Returns a stored or built-in policy, or `None` if it does not exist.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn record(view: &View<'_>, name: &PolicyName) -> Result<Option<PolicyRecord>, ReadError> {
    let built_in = |text: &str| Some(PolicyRecord::new(name.clone(), text.to_owned()));
    if *name == PolicyName::response_wrapping() {
        return Ok(built_in(RESPONSE_WRAPPING_POLICY_TEXT));
    }
    let row = view.get::<Policies>(&policy_key(view.barrier(), name))?;
    Ok(match row {
        Some(row) => Some(row.value),
        None if *name == PolicyName::default_policy() => built_in(DEFAULT_POLICY_TEXT),
        None => None,
    })
}

/// Parses a stored policy, under its name and with its template options.
pub(super) fn parse_stored(record: &PolicyRecord) -> Result<Policy, ReadError> {
    let policy = parse(&record.text).map_err(|_| ReadError::Malformed {
        table: Policies::NAME,
    })?;
    let policy = policy.with_template_options(record.templates);
    Ok(policy.named(record.name.clone()))
}

/// Returns whether `name` is the `root` policy, which exists only in the root namespace.
pub(super) fn is_root_policy(view: &View<'_>, name: &PolicyName) -> bool {
    name.is_root() && view.namespace().is_root()
}

/// Returns whether the policy exists.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn exists(view: &View<'_>, name: &PolicyName) -> Result<bool, ReadError> {
    if is_root_policy(view, name) || *name == PolicyName::default_policy() {
        return Ok(true);
    }
    let row = view.mod_revision::<Policies>(&policy_key(view.barrier(), name))?;
    Ok(row.is_some())
}
