//! Finds the MFA login enforcements that apply to a login.

use std::collections::{BTreeMap, BTreeSet};

use super::ResolvedEntity;
use crate::{
    state::{MfaEnforcement, MountRecord, ReadError},
    token::Context,
};

/// The IDs of MFA methods, by the name of their enforcement. A login needs a code of one method
/// from each set.
pub type MfaConstraints = BTreeMap<String, BTreeSet<String>>;

/// Returns the constraints on a login at `mount`. Without an entity, returns those that apply to
/// all of the mount's users.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn mfa_constraints(
    context: Context<'_>,
    mount: &MountRecord,
    entity: Option<&ResolvedEntity>,
) -> Result<MfaConstraints, ReadError> {
    let Some(all) = context.cache.mfa_enforcements.singleton(context.view)? else {
        return Ok(MfaConstraints::new());
    };

    let matching = all.iter().filter(|(_, enforcement)| {
        enforcement.mount_accessors.contains(&mount.accessor)
            || enforcement.mount_types.contains(&mount.backend)
            || entity.is_some_and(|entity| covers(enforcement, entity))
    });

    Ok(matching
        .map(|(name, enforcement)| (name.clone(), enforcement.method_ids.clone()))
        .collect())
}

fn covers(enforcement: &MfaEnforcement, entity: &ResolvedEntity) -> bool {
    let record = entity.record();
    // A merge must not exempt the aliases of the entity that it deletes.
    let mut ids = record.merged_ids.iter().chain([&record.id]);
    let mut groups = entity.groups().iter();

    ids.any(|id| enforcement.entities.contains(id))
        || groups.any(|group| enforcement.groups.contains(&group.id))
}
