//! The orderings that keep logins behind their MFA enforcements while a plan is applied.

use std::collections::BTreeSet;

use tenure_backends::MountKind;

use super::{access::MfaStep, diff::Change};
use crate::model::{
    mfa::{AUTH_TYPES, METHODS, MOUNTS},
    schema::Kind,
    value::{Values, names, text},
};

/// Adds to `edges` the indexes of the changes that must precede each change.
pub(super) fn add(changes: &[Change], steps: &[Option<MfaStep>], edges: &mut [BTreeSet<usize>]) {
    let enforcements = changes
        .iter()
        .enumerate()
        .filter(|(_, change)| change.address.kind() == Kind::MfaEnforcement);

    for (own, enforcement) in enforcements {
        let adds_requirement = steps[own] != Some(MfaStep::Loosens);

        for (other, change) in changes.iter().enumerate() {
            let is_new_login = steps[other] == Some(MfaStep::AdmitsClients);

            if (adds_requirement && is_new_login) || deletes_method(change, enforcement) {
                edges[other].insert(own);
            } else if deletes_target_mount(change, enforcement) {
                edges[own].insert(other);
                // An alias cannot be read once its auth method is deleted.
                edges[other].extend(alias_changes(changes, &change.address.mount));
            }
        }
    }
}

/// Returns whether `change` deletes a method that the enforcement has until its own change.
fn deletes_method(change: &Change, enforcement: &Change) -> bool {
    change.address.kind() == Kind::MfaMethod
        && change.object.is_none()
        && drops_entry(enforcement, METHODS.field, &change.address.name)
}

/// Returns whether `change` deletes an auth method that the enforcement stops targeting.
fn deletes_target_mount(change: &Change, enforcement: &Change) -> bool {
    let (Some(mount), None) = (&change.before, &change.object) else {
        return false;
    };

    change.address.kind() == Kind::Mount(MountKind::Auth)
        && (drops_entry(enforcement, MOUNTS.field, &change.address.name)
            || drops_entry(enforcement, AUTH_TYPES, text(&mount.data["type"])))
}

fn drops_entry(enforcement: &Change, field: &str, entry: &str) -> bool {
    let has_entry = |values: &Values| names(values, field).any(|name| name == entry);
    let before = enforcement.before.as_ref();

    before.is_some_and(|old| has_entry(&old.values)) && !has_entry(&enforcement.after)
}

/// Returns the indexes of the changes to the existing aliases of an auth method.
fn alias_changes(changes: &[Change], mount: &str) -> impl Iterator<Item = usize> {
    changes
        .iter()
        .enumerate()
        .filter_map(move |(index, change)| {
            let path = text(&change.before.as_ref()?.data["mount_path"]);
            (path.strip_suffix('/') == Some(mount)).then_some(index)
        })
}
