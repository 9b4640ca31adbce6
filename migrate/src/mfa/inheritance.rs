//! Handles the auth types of an enforcement, which also cover the descendants of its namespace.

use std::collections::BTreeSet;

use tenure_access_model::Enforcement;

use super::{EnforcementPair, LoginMfa};
use crate::{error::Result, migration::Migration, namespaces::NAMESPACES, server::Server};

/// Gives a namespace its parent's enforcements as they now are, so that its logins are checked
/// against them. If the parent's MFA is unknown, so is its own.
pub(super) fn inherit(child: &mut LoginMfa<'_>, parent: Option<&LoginMfa<'_>>) {
    let Some(parent) = parent else {
        return;
    };

    let mut blocker = child.migration.mfa_blocker.borrow_mut();
    if blocker.is_none() {
        blocker.clone_from(&parent.migration.mfa_blocker.borrow());
    }
    if blocker.is_some() {
        child.enforcements.clear();
        return;
    }

    child.enforcements.retain(|one| !one.is_inherited());
    for enforcement in &parent.enforcements {
        let original = only_types(&enforcement.original);

        if original.has_targets() {
            child.enforcements.push(EnforcementPair {
                path: format!("/{}", parent.migration.full_name(&enforcement.path)),
                fields: original.to_request(),
                copy: only_types(&enforcement.copy),
                original,
            });
        }
    }
}

fn only_types(enforcement: &Enforcement) -> Enforcement {
    Enforcement {
        methods: enforcement.methods.clone(),
        types: enforcement.types.clone(),
        ..Enforcement::default()
    }
}

/// Returns those of `types` that cover a descendant's auth method which this run does not check,
/// because only Tenure has it, or because its namespace has failed or is excluded.
pub(super) async fn types_in_use(
    migration: &Migration,
    types: &BTreeSet<String>,
) -> Result<BTreeSet<String>> {
    let mut in_use = BTreeSet::new();
    if types.is_empty() {
        return Ok(in_use);
    }

    let mut pending = vec![migration.target.clone()];
    while let Some(parent) = pending.pop() {
        for (name, info) in parent.key_info(NAMESPACES).await? {
            if info["tainted"] == true {
                continue;
            }

            let child = parent.child(&name)?;
            let methods = Server::Target(&child).read_auth_methods().await?;
            let checked = migration.run.checked_accessors.borrow();
            let unchecked = methods
                .into_values()
                .filter(|method| !checked.contains(&method.accessor));

            in_use.extend(unchecked.map(|method| method.exact_type));
            pending.push(child);
        }
    }

    Ok(&in_use & types)
}
