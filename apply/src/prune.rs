//! Decides which undeclared objects are deleted. It never selects the caller's own access, an entity
//! that a login created, or an object that a declared one refers to.

use std::collections::BTreeSet;

use serde_json::Value;
use tenure_backends::Verb;

use crate::{
    address::{Address, join},
    api::Api,
    config::Objects,
    diff::Change,
    error::Result,
    issuer,
    names::named_in_templates,
    order::{self, Dependencies},
    schema::{self, Kind},
    snapshot::{Snapshot, Stored},
    value::{strings, text},
};

/// Returns the keys of the objects that the caller needs in order to log in again with the same
/// access. `token` is the data of `auth/token/lookup-self`.
pub(crate) fn callers_objects(token: &Value, snapshot: &Snapshot) -> BTreeSet<String> {
    let policies = strings(&token["policies"]).chain(strings(&token["identity_policies"]));
    let mut own: Vec<_> = policies.map(Address::policy).collect();
    let stored = || snapshot.objects.values();
    if let Some(entity) =
        stored().find(|one| one.address.kind() == Kind::Entity && token["entity_id"] == one.id)
    {
        let groups = strings(&entity.data["group_ids"]);
        own.extend(groups.map(|id| Address::group(snapshot.names.name(id))));
        own.push(entity.address.clone());
    }
    let path = text(&token["path"]);
    if let Some(role) = path.strip_prefix("auth/token/create/") {
        let role = role.split('/').next().unwrap_or_default();
        own.extend(
            snapshot
                .mounts
                .resource(&join("auth/token/roles", role))
                .ok()
                .flatten(),
        );
    }
    let owners: BTreeSet<_> = own.iter().map(Address::key).collect();
    let aliases = stored().filter(|one| {
        one.address
            .owner()
            .is_some_and(|owner| owners.contains(&owner.key()))
    });
    let aliases: Vec<_> = aliases.collect();
    let mut mounts: Vec<_> = aliases
        .iter()
        .map(|alias| text(&alias.data["mount_path"]).trim_end_matches('/'))
        .collect();
    own.extend(aliases.iter().map(|alias| alias.address.clone()));
    own.extend(mounts.iter().map(|mount| Address::for_mount(mount)));
    // A child token does not name the login that it descends from, so any alias could be that.
    if let Some((mount, ..)) = snapshot.mounts.route(path) {
        mounts = vec![mount];
    }
    for mount in mounts {
        let meta = &token["meta"];
        let names = ["role", "role_name", "username", "cert_name"].map(|key| text(&meta[key]));
        let issues_tokens = |one: &Stored| {
            one.address.r#type.field("token_policies").is_some() && !one.address.name.is_empty()
        };
        let is_callers = |one: &Stored| {
            issues_tokens(one)
                && names
                    .iter()
                    .any(|name| name.eq_ignore_ascii_case(&one.address.name))
        };
        let in_mount =
            || stored().filter(|one| one.address.mount == mount && one.address.owner().is_none());
        // If the token does not name its role, it could be any of them.
        let knows_role = in_mount().any(is_callers);
        let needed = in_mount().filter(|one| !knows_role || !issues_tokens(one) || is_callers(one));
        own.extend(needed.map(|one| one.address.clone()));
    }
    let mut keys: BTreeSet<_> = own.iter().map(Address::key).collect();
    let values = stored()
        .filter(|one| keys.contains(&one.address.key()))
        .flat_map(|one| one.values.values());
    let needed: Vec<_> = values.flat_map(named_in_templates).collect();
    keys.extend(needed.iter().map(Address::key));
    keys
}

/// The undeclared objects of a cluster.
#[derive(Default)]
pub(crate) struct Undeclared {
    /// The deletions, in order.
    pub deletions: Vec<Change>,
    /// The objects that are spared, each with the reason.
    pub kept: Vec<String>,
}

pub(crate) fn undeclared(
    declared: &Objects,
    dependencies: &Dependencies<'_>,
    snapshot: &Snapshot,
    callers: &BTreeSet<String>,
) -> Undeclared {
    let referenced = dependencies
        .values()
        .flatten()
        .map(|(_, address)| address.key());
    let referenced: BTreeSet<_> = referenced.collect();
    let (mut found, mut candidates) = (Undeclared::default(), Vec::new());
    for (key, stored) in &snapshot.objects {
        let address = &stored.address;
        let is_default = matches!(address.kind(), Kind::Policy | Kind::Issuer)
            && address.name == issuer::DEFAULT;
        let has_undeclared_owner = address
            .owner()
            .is_some_and(|owner| !declared.contains_key(&owner.key()));
        if declared.contains_key(key)
            || !address.r#type.can_delete
            || is_default
            || address.is_default_identity_key()
            || has_undeclared_owner
            || stored.is_login_entity()
        {
            continue;
        }
        if callers.contains(key) {
            (found.kept).push(format!(
                "{address} is not pruned: the caller's own access depends on it"
            ));
        } else if referenced.contains(key) {
            (found.kept).push(format!(
                "{address} is not pruned: a declared object refers to it"
            ));
        } else {
            candidates.push(stored);
        }
    }
    let mounts = candidates
        .iter()
        .filter(|one| matches!(one.address.kind(), Kind::Mount(_)));
    let mounts: BTreeSet<_> = mounts.map(|one| one.address.mount.clone()).collect();
    // A mount takes its contents with it.
    candidates
        .retain(|one| one.address.r#type.backend.is_none() || !mounts.contains(&one.address.mount));
    // Within a stage, an object is deleted before those that it can refer to.
    candidates.sort_by_key(|one| {
        let refers = !one.address.r#type.resource.references.is_empty();
        std::cmp::Reverse((order::stage(&one.address), refers))
    });
    found.deletions = candidates.into_iter().map(Change::deletion).collect();
    for deletion in &mut found.deletions {
        deletion.volatile.push(crate::system::MEMBER_GROUPS);
    }
    found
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
