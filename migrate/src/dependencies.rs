//! Finds the failures that keep an object from being copied.
//!
//! A policy can restrict other policies even without `deny`, because only the most specific rule
//! applies. So a role or entity that lacks any one of its policies or groups may allow more than on
//! the source, and is withheld. An excluded object is not a failure, and withholds nothing.

use std::collections::BTreeSet;

use tenure_access_model::{policy_name, role_policies};

use crate::{compare::Fields, error::Error, migration::Migration, mounts::Mount, policies::ACL};

/// Returns the error for an object that depends on the step `name`, if that step has failed.
pub(crate) fn on(migration: &Migration, name: &str) -> Option<Error> {
    // A rehearsal validates every object, because its dependency may already exist in Tenure.
    let failure = migration
        .failure(name)
        .filter(|_| !migration.is_rehearsal)?;
    let name = migration.full_name(name);

    Some(Error {
        is_rejection: failure.is_rejection,
        ..Error::new(
            format!("It is withheld, because it could allow more without {name}, which failed."),
            "Fix that failure or skip that path with -exclude, and run the migration again.",
        )
    })
}

/// Returns one of the errors. A rejection takes precedence, because it also withdraws a copy.
pub(crate) fn worst(errors: impl IntoIterator<Item = Error>) -> Option<Error> {
    errors.into_iter().min_by_key(|error| !error.is_rejection)
}

/// Returns the error for an object with these policies, if one of them has failed.
pub(crate) fn on_policies<'a>(
    migration: &Migration,
    names: impl IntoIterator<Item = &'a str>,
) -> Option<Error> {
    let paths = names
        .into_iter()
        .map(|name| format!("{ACL}{}", policy_name(name)));
    // The step `ACL` lists the policies.
    worst(paths.filter_map(|path| on(migration, &path).or_else(|| on(migration, ACL))))
}

/// Withholds all roles of a mount, if there is an error.
pub(crate) fn block_mount(migration: &Migration, mount: &Mount, error: Option<Error>) {
    let mut blocked = migration.blocked_mounts.borrow_mut();
    if let Some(error) = worst(blocked.remove(&mount.path).into_iter().chain(error)) {
        blocked.insert(mount.path.clone(), error);
    }
}

/// Returns the error for a role whose mount is blocked, or one of whose policies has failed.
pub(crate) fn for_role(migration: &Migration, mount: &Mount, role: &Fields) -> Option<Error> {
    let blocked = migration.blocked_mounts.borrow().get(&mount.path).cloned();
    let policies = if mount.is_auth() {
        role_policies(role)
    } else {
        BTreeSet::new()
    };
    let policy = on_policies(migration, policies.iter().map(String::as_str));
    worst(blocked.into_iter().chain(policy))
}
