//! Decides which undeclared objects are deleted. It never selects the caller's own access, an entity
//! that a login created, or an object that a declared one refers to.

use std::collections::BTreeSet;

use serde_json::Value;
use tenure_backends::Verb;

use super::{
    access::{Engine, RestrictionFinder},
    caller::Caller,
    diff::Change,
    options::Options,
    order::{self, Dependencies},
    rehearse::Rehearser,
    reset::{self, KeptRestrictions, Reset},
};
use crate::{
    error::{Error, Result},
    model::{
        acme,
        address::{Address, join},
        issuer,
        object::Objects,
        schema::{self, Kind},
        stored::Stored,
        system::{MEMBER_ENTITIES, MEMBER_GROUPS},
        value::{Values, names, strings},
    },
    reading::{api::Api, snapshot::Snapshot},
};

/// The undeclared objects of a cluster.
#[derive(Default)]
pub(crate) struct Undeclared {
    /// The updates that take access away from spared objects, and then the deletions, in order.
    pub changes: Vec<Change>,
    /// The objects that are spared, each with the reason.
    pub kept: Vec<String>,
    /// The objects that may or may not be the caller's, or that cannot be reset safely.
    pub undecided: Error,
}

pub(crate) fn undeclared(
    declared: &Objects,
    declared_changes: &[Change],
    dependencies: &Dependencies<'_>,
    snapshot: &Snapshot,
    caller: &Caller,
    options: &Options,
) -> Result<Undeclared> {
    let referenced = dependencies
        .values()
        .flatten()
        .map(|(_, address)| address.key());
    let referenced = BTreeSet::from_iter(referenced);

    let mut found = Undeclared::default();
    let mut candidates = Vec::new();
    let mut resets = Vec::new();
    for (key, stored) in snapshot
        .objects
        .iter()
        .filter(|(key, _)| !declared.contains_key(*key))
    {
        let address = &stored.address;
        let is_default = matches!(address.kind(), Kind::Policy | Kind::Issuer)
            && address.name == issuer::DEFAULT;
        let owner = address
            .owner()
            .map(|owner| owner.key())
            .filter(|owner| !declared.contains_key(owner));
        let holder = owner
            .as_ref()
            .and_then(|owner| snapshot.objects.get(owner))
            .unwrap_or(stored);
        let mut keep = |reason| {
            found
                .kept
                .push(format!("{address} is not pruned: {reason}"))
        };

        let mut values = stored.values.clone();
        if holder.is_login_entity() && !caller.own.contains(key) {
            // Pruning must not let a disabled entity log in again.
            values.retain(|field, _| ["name", "disabled"].contains(field));
            if values.contains_key("disabled") {
                keep("it stays disabled until a file declares it");
            }
        } else if acme::is_config(address) {
            // The settings cannot be deleted, but their defaults disable ACME.
            values.clear();
        } else if !address.r#type.can_delete
            || is_default
            || address.is_default_identity_key()
            || owner.is_some()
            || (stored.is_login_entity() && values.is_empty())
        {
            continue;
        } else if caller.own.contains(key) {
            keep("the caller's own access depends on it");
            keep_own_members(&mut values, caller);
        } else if referenced.contains(key) {
            keep("a declared object refers to it");
        } else if caller.possible.contains(key) && !options.allows_deleting(address) {
            found.undecided.add(Error::new(format!(
                "-prune cannot tell whether the caller's own access depends on {address}; to delete it, add -delete={}",
                address.flag_name()
            )));
        } else {
            candidates.push(stored);
        }

        if values != stored.values {
            resets.push(Reset { stored, values });
        }
    }

    let deletions = deletions(candidates);
    if options.prune && !resets.is_empty() {
        found.add_keeping_restrictions(
            resets,
            deletions,
            &Engine::new(snapshot, declared_changes),
        )?;
    } else {
        // Without `-prune`, the changes are only counted.
        found.changes = reset::updates(&resets, &Rehearser::new()?)?;
        found.changes.extend(deletions);
    }

    Ok(found)
}

impl Undeclared {
    /// Adds the resets and deletions, apart from those that would lift a spared object's restriction.
    fn add_keeping_restrictions(
        &mut self,
        resets: Vec<Reset<'_>>,
        deletions: Vec<Change>,
        engine: &Engine<'_>,
    ) -> Result<()> {
        let rehearser = Rehearser::new()?;
        let mut kept = KeptRestrictions::default();
        let (groups, mut entities): (Vec<_>, Vec<_>) = resets
            .into_iter()
            .partition(|reset| reset.stored.address.kind() == Kind::Group);

        // Groups come first, because what restricts an entity depends on its remaining groups.
        let group_updates = reset::updates(&groups, &rehearser)?;
        let group_updates = kept.filter_groups(group_updates, engine, &deletions);

        let finder = RestrictionFinder::new(engine, group_updates.iter().chain(&deletions));
        kept.add_entities(&mut entities, &finder);
        self.changes = reset::updates(&entities, &rehearser)?;
        self.changes.extend(group_updates);

        self.kept.extend(kept.warnings);
        self.undecided.add(kept.errors);
        for deletion in deletions {
            let address = &deletion.address;
            if address.kind() == Kind::Policy && kept.policies.contains(&address.name) {
                self.kept.push(format!(
                    "{address} is not pruned: it restricts the entity of a login"
                ));
            } else {
                self.changes.push(deletion);
            }
        }

        Ok(())
    }
}

/// Returns the deletions of these objects, in order.
fn deletions(mut candidates: Vec<&Stored>) -> Vec<Change> {
    let mounts: BTreeSet<_> = candidates
        .iter()
        .filter(|one| matches!(one.address.kind(), Kind::Mount(_)))
        .map(|one| one.address.mount.clone())
        .collect();
    // A mount takes its contents with it.
    candidates
        .retain(|one| one.address.r#type.backend.is_none() || !mounts.contains(&one.address.mount));
    // Within a stage, an object is deleted before those that it can refer to.
    candidates.sort_by_key(|one| {
        let refers = !one.address.r#type.resource.references.is_empty();
        std::cmp::Reverse((order::stage(&one.address), refers))
    });

    candidates.into_iter().map(Change::deletion).collect()
}

/// Removes from a group the members that are not the caller's entity or groups.
fn keep_own_members(group: &mut Values, caller: &Caller) {
    type ToAddress = fn(&str) -> Address;
    for (field, member) in [
        (MEMBER_ENTITIES, Address::entity as ToAddress),
        (MEMBER_GROUPS, Address::group),
    ] {
        let own: Vec<_> = names(group, field)
            .filter(|name| caller.own.contains(&member(name).key()))
            .map(Value::from)
            .collect();
        group.remove(field);
        group.extend((!own.is_empty()).then(|| (field, own.into())));
    }
}

/// Returns whether deleting an object destroys data or key material, so that `-delete` must name it.
pub(crate) async fn holds_data(api: Api<'_>, stored: &Stored) -> Result<bool> {
    let address = &stored.address;
    if !matches!(address.kind(), Kind::Mount(_)) {
        return Ok(address.r#type.resource.holds_key);
    }
    let Some(backend) = schema::backend(address, &stored.values) else {
        return Ok(true);
    };

    for endpoint in backend.endpoints {
        let (path, variable) = endpoint
            .path
            .split_once('{')
            .unwrap_or((endpoint.path, "...}"));
        if endpoint.verb == Verb::List && variable.ends_with("...}") {
            let listing = api
                .list(&join(&address.mount, path.trim_end_matches('/')))
                .await?;
            if strings(&listing["keys"]).next().is_some() {
                return Ok(true);
            }
        }
    }

    // The only copy of a rotated root credential is in the mount's configuration.
    let secrets: Vec<_> = backend
        .resources()
        .filter(|one| one.parent().is_none() && one.secrets.is_some())
        .collect();
    for resource in secrets {
        match api.get(&join(&address.mount, resource.path)).await {
            Ok(Value::Null) => {}
            Err(error) if error.reports_absence(&resource) => {}
            result => return result.map(|_| true),
        }
    }

    Ok(false)
}
