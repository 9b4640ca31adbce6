//! Finds the declared objects that collide with others.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use tenure_core::quota::QuotaPath;

use super::{diff::Change, order};
use crate::{
    error::Error,
    model::{
        address::{Address, TOKEN_METHOD},
        issuer, mfa,
        object::Objects,
        schema::{Kind, Mounts},
        system::ALIAS_CASE,
        value::{Values, names, text},
    },
    reading::snapshot::Snapshot,
};

/// Rejects the objects that cannot exist next to others.
pub(crate) fn check(objects: &Objects, backends: &Mounts, snapshot: &Snapshot, errors: &mut Error) {
    let stored = || snapshot.objects.values().map(|stored| &stored.address);
    let all = stored().chain(objects.values().map(|object| &object.address));
    check_mounts(objects, all, errors);

    let mut aliases = BTreeMap::new();
    for (key, object) in objects {
        let address = &object.address;
        let path = &object.address.mount;
        let is_issuer = |path| backends.resource(path).is_ok_and(|found| found.is_some());
        let conflict = match address.kind() {
            _ if snapshot.occupied.contains(key) => {
                Some("holds data that this would overwrite; delete it first".to_owned())
            }
            Kind::Issuer
                if !snapshot.objects.contains_key(key)
                    && issuer::signer(object).is_some_and(|signer| !is_issuer(signer)) =>
            {
                Some("generate: signed_by: is not in a pki mount".to_owned())
            }
            Kind::Namespace => snapshot
                .objects
                .get(key)
                .filter(|stored| stored.data["tainted"] == true)
                .map(|_| "is being deleted; plan again once that is complete".to_owned()),
            Kind::MfaEnforcement => new_id_entry(key, &object.values, snapshot),
            Kind::EntityAlias | Kind::GroupAlias => {
                let other = aliases.insert(
                    login_key(address, &object.values, objects, snapshot),
                    address,
                );
                other.map(|other| format!("name: is also that of {other}"))
            }
            Kind::Issuer
                if address.name == issuer::DEFAULT && !snapshot.objects.contains_key(key) =>
            {
                stored()
                    .find(|other| other.kind() == Kind::Issuer && other.mount == *path)
                    .map(|_| "the mount's issuers have names; use one of them".to_owned())
            }
            _ => None,
        };

        if let Some(problem) = conflict {
            errors.add(object.error(&problem));
        }
    }
}

/// Returns the problem if an enforcement adds an accessor or ID. A file can only keep those.
fn new_id_entry(key: &str, values: &Values, snapshot: &Snapshot) -> Option<String> {
    let stored = snapshot.objects.get(key);
    let (field, entry) = mfa::id_entries(values).find(|(field, entry)| {
        stored.is_none_or(|stored| names(&stored.values, field).all(|old| old != *entry))
    })?;

    Some(format!(
        "{field}: {entry} cannot be added by ID; replace it with a name, or remove it"
    ))
}

/// Rejects the declared mounts whose paths overlap that of a mount among `all`.
pub(crate) fn check_mounts<'a>(
    objects: &Objects,
    all: impl Iterator<Item = &'a Address>,
    errors: &mut Error,
) {
    let is_mount = |address: &Address| matches!(address.kind(), Kind::Mount(_));
    let mounts: Vec<_> = all.filter(|address| is_mount(address)).collect();
    let contains = |outer: &str, inner: &str| {
        inner
            .strip_prefix(outer)
            .is_some_and(|rest| rest.starts_with('/'))
    };
    for object in objects.values().filter(|object| is_mount(&object.address)) {
        let path = &object.address.mount;
        let other = mounts
            .iter()
            .find(|other| contains(path, &other.mount) || contains(&other.mount, path));
        if let Some(other) = other {
            errors.add(object.error(&format!("the path overlaps that of {other}")));
        }
    }
}

/// Returns a string that is equal for two aliases of the same login or external group.
fn alias_key(address: &Address, values: &Values) -> String {
    let name = json!([address.mount, values.get("auth"), values.get("name")]).to_string();
    match address.kind() {
        Kind::GroupAlias => name.to_lowercase(),
        _ => name,
    }
}

/// Like [`alias_key`], but ignores case if the alias's auth method does.
fn login_key(address: &Address, values: &Values, objects: &Objects, snapshot: &Snapshot) -> String {
    let mount = Address::for_mount(&address.mount).key();
    let declared = objects.get(&mount).map(|object| &object.values);
    let settings = declared.or(snapshot.objects.get(&mount).map(|stored| &stored.values));

    let key = alias_key(address, values);
    if address.mount == TOKEN_METHOD
        || settings.is_some_and(|values| values.contains_key(ALIAS_CASE))
    {
        // Mount paths can differ only in case.
        mount + &key.to_lowercase()
    } else {
        key
    }
}

/// Returns a string that is equal for two aliases or quotas that may be unable to exist together.
pub(crate) fn unique_value(address: &Address, values: &Values) -> Option<String> {
    if address.owner().is_some() {
        return Some(alias_key(address, values).to_lowercase());
    }
    address
        .r#type
        .field("path")
        .filter(|_| order::is_quota(address))?;
    let path = QuotaPath::parse(values.get("path").map_or("", text)).ok()?;
    Some(format!(
        "{}\n{}",
        address.r#type.resource.path,
        path.normalized()
    ))
}

/// Rejects the quotas whose path another one of their type has once all changes are made.
pub(crate) fn check_quotas(changes: &[Change], snapshot: &Snapshot, errors: &mut Error) {
    let changes: BTreeMap<_, _> = changes
        .iter()
        .filter(|change| order::is_quota(&change.address))
        .map(|change| (change.address.key(), change))
        .collect();

    let mut taken: BTreeMap<_, _> = snapshot
        .objects
        .iter()
        .filter(|(key, one)| order::is_quota(&one.address) && !changes.contains_key(*key))
        .filter_map(|(_, one)| Some((unique_value(&one.address, &one.values)?, &one.address)))
        .collect();

    for change in changes.values() {
        if let (Some(object), Some(path)) =
            (&change.object, unique_value(&change.address, &change.after))
            && let Some(other) = taken.insert(path, &change.address)
        {
            errors.add(object.error(&format!(
                "path: is also that of {other}; change that quota, or prune it"
            )));
        }
    }
}

/// Records the undeclared aliases that new entity aliases take over. The server rejects any other
/// write of an alias whose name is in use.
pub(crate) fn find_displaced_aliases(
    changes: &mut [Change],
    objects: &Objects,
    snapshot: &Snapshot,
    errors: &mut Error,
) {
    let taken: BTreeMap<_, _> = snapshot
        .objects
        .values()
        .chain(&snapshot.unmanaged)
        .filter(|stored| {
            stored.address.owner().is_some() && !objects.contains_key(&stored.address.key())
        })
        .map(|alias| {
            (
                login_key(&alias.address, &alias.values, objects, snapshot),
                &alias.address,
            )
        })
        .collect();

    for change in changes
        .iter_mut()
        .filter(|change| change.address.owner().is_some())
    {
        let (Some(other), Some(object)) = (
            taken.get(&login_key(
                &change.address,
                &change.after,
                objects,
                snapshot,
            )),
            &change.object,
        ) else {
            continue;
        };

        if change.address.kind() == Kind::EntityAlias && change.before.is_none() {
            change.displaced = Some((*other).clone());
        } else {
            errors.add(object.error(&format!(
                "name: is in use by {other}; delete that alias first"
            )))
        }
    }
}

/// Drops the deletion of each alias that moves away from a remaining entity. The server would
/// otherwise see a new alias, and could not follow the login's earlier tokens.
pub(crate) fn keep_displaced_aliases(changes: &mut Vec<Change>) {
    let deletions = changes.iter().filter(|change| change.object.is_none());
    let deleted: BTreeSet<String> = deletions.map(|change| change.address.key()).collect();

    let moving: BTreeSet<String> = changes
        .iter()
        .filter_map(|change| change.displaced.as_ref())
        .filter(|alias| {
            alias
                .owner()
                .is_some_and(|owner| !deleted.contains(&owner.key()))
        })
        .map(Address::key)
        .collect();

    changes.retain(|change| !moving.contains(&change.address.key()));
}
