//! Copies entities, groups and their aliases. Tenure assigns new IDs, so objects are matched by
//! name.

use std::{cell::RefCell, collections::HashSet};

use serde_json::Value;

use super::{
    compare::{Fields, select, strings, text},
    error::{Error, Result},
    migration::Migration,
    mounts::Mount,
    record::Record,
    report::{Kind, Outcome},
};

/// The start of the names of the state's entries for IDs. Their `target` is the new ID.
const ID_ENTRY: &str = "ID ";

pub(super) async fn copy(migration: &Migration, mounts: &[Mount]) {
    // Policies and groups keep referring to a copy even if this run skips it or fails to read it.
    for (name, entry) in migration.state.under(ID_ENTRY) {
        let old_id = name.trim_start_matches(ID_ENTRY);
        migration
            .ids
            .borrow_mut()
            .insert(old_id, Some(&entry.target));
    }
    let entities = read_all(migration, "entity").await;
    let copy_entity = async |entity: &Fields| {
        let fields = select(entity.clone(), &["metadata", "policies", "disabled"]);
        copy_owner(migration, mounts, "entity", entity, fields).await;
    };
    migration
        .for_each("identity/entity", &entities, copy_entity)
        .await;

    // A group is written with the IDs of its member groups, so those are copied first.
    let mut groups = read_all(migration, "group").await;
    while !groups.is_empty() {
        let waiting: HashSet<_> = groups
            .iter()
            .map(|group| text(group, "id").to_owned())
            .collect();
        let is_ready =
            |group: &Fields| !strings(group, "member_group_ids").any(|id| waiting.contains(id));
        let (mut ready, mut rest): (Vec<_>, Vec<_>) = groups.into_iter().partition(is_ready);
        // Groups that were read during a change can form a cycle. They are copied with a warning.
        if ready.is_empty() {
            ready = std::mem::take(&mut rest);
        }
        let copy_group = async |group: &Fields| {
            copy_owner(
                migration,
                mounts,
                "group",
                group,
                group_fields(migration, group),
            )
            .await;
        };
        migration
            .for_each("identity/group", &ready, copy_group)
            .await;
        groups = rest;
    }
}

/// Reads every `entity` or `group` of the source.
async fn read_all(migration: &Migration, owner: &str) -> Vec<Fields> {
    let directory = format!("identity/{owner}/id/");
    let objects = RefCell::new(Vec::new());
    let read = async |id: &String| {
        if !migration.ids.borrow().contains(id) {
            migration.ids.borrow_mut().insert(id, None);
        }
        let path = format!("{directory}{id}");
        let fields = migration.step(&path, migration.source.fields(&path)).await;
        objects.borrow_mut().extend(fields);
    };
    let ids = migration.walk(&directory, &directory).await;
    migration
        .for_each(&format!("Reading identity/{owner}"), &ids, read)
        .await;
    objects.into_inner()
}

fn group_fields(migration: &Migration, group: &Fields) -> Fields {
    let mut fields = select(group.clone(), &["metadata", "policies", "type"]);
    if text(group, "type") == "external" {
        // Logins maintain the members.
        return fields;
    }
    for list in ["member_entity_ids", "member_group_ids"] {
        let ids = migration.ids.borrow();
        // Vault can list a member that has been deleted.
        let members = strings(group, list).filter(|id| ids.contains(id));
        let members: Vec<_> = members.map(|id| ids.get(id)).collect();
        if members.contains(&None) {
            migration.differs(
                &format!("identity/group/name/{}", text(group, "name")),
                "Some members of the group are missing, because they were not copied.",
                "Copy those entities and groups, and run the migration again.",
            );
        }
        let mut members: Vec<_> = members.into_iter().flatten().collect();
        members.sort_unstable();
        fields.insert(list.to_owned(), members.into());
    }
    fields
}

/// Copies an `entity` or `group`, and then its aliases.
async fn copy_owner(
    migration: &Migration,
    mounts: &[Mount],
    owner: &str,
    object: &Fields,
    fields: Fields,
) {
    let kind = if owner == "group" {
        Kind::Groups
    } else {
        Kind::Entities
    };
    let old_id = text(object, "id");
    let path = format!("identity/{owner}/name/{}", text(object, "name"));
    let copy = async {
        let (outcome, id) = Record::at(&path, fields).copy(migration).await?;
        // In a dry run, the old ID stands in for the one that Tenure would assign.
        let planned = (outcome == Outcome::Created).then_some(old_id);
        migration
            .ids
            .borrow_mut()
            .insert(old_id, id.as_deref().or(planned));
        let name = format!("{ID_ENTRY}{old_id}");
        match id {
            Some(id) => migration.remember(&name, "", &id, None)?,
            None => migration.state.set(&name, None)?,
        }
        Ok(outcome)
    };
    if migration.copy(kind, &path, copy).await.is_none() {
        return;
    }
    let Some(new_id) = migration.ids.borrow().get(old_id) else {
        return;
    };
    for alias in aliases(object) {
        // The alias's name is not reported, because it can be a role ID.
        let name = format!("identity/{owner}-alias/id/{}", text(alias, "id"));
        let mount = mounts
            .iter()
            .find(|mount| mount.accessor == text(alias, "mount_accessor"));
        let Some(mount) = mount.filter(|mount| mount.is_ready) else {
            migration.not_copied(
                &path,
                "It has an alias in an auth method that was not copied.",
                "Add an alias in the auth method that replaces it.",
            );
            continue;
        };
        if mount.backend == "aws" {
            migration.differs(
                &mount.path,
                "Tenure names AWS aliases by the principal's unique ID, so logins may not find \
                 the copied aliases.",
                "Rename each alias to the unique ID of its IAM user or role.",
            );
        }
        let copy = copy_alias(migration, owner, &name, alias, &new_id);
        migration.copy(Kind::Aliases, &name, copy).await;
    }
}

/// Returns an entity's aliases, or a group's alias.
fn aliases(object: &Fields) -> impl Iterator<Item = &Fields> {
    let list = object.get("aliases").and_then(Value::as_array);
    let aliases = list.into_iter().flatten().chain(object.get("alias"));
    aliases
        .filter_map(Value::as_object)
        .filter(|alias| !text(alias, "id").is_empty())
}

async fn copy_alias(
    migration: &Migration,
    owner: &str,
    name: &str,
    alias: &Fields,
    owner_id: &str,
) -> Result<Outcome> {
    let old_accessor = text(alias, "mount_accessor");
    let accessor = migration
        .ids
        .borrow()
        .get(old_accessor)
        .ok_or_else(Error::source_changed)?;
    // In a dry run, the auth method may not exist yet.
    let found = match migration.options.dry_run && accessor == old_accessor {
        true => None,
        false => {
            migration
                .target
                .lookup(owner, &accessor, text(alias, "name"))
                .await?
        }
    };
    let found: Fields = found
        .map(|data| data.parse())
        .transpose()?
        .unwrap_or_default();
    let found = aliases(&found).find(|alias| text(alias, "mount_accessor") == accessor);
    let directory = format!("identity/{owner}-alias");
    let mut path = found.map(|found| format!("{directory}/id/{}", text(found, "id")));
    let last = migration.state.get(name);
    match last.as_ref().and_then(|last| last.paths.as_ref()) {
        // The alias may have been renamed on the source.
        Some((_, copy)) if path.is_none() && migration.target.read(copy).await?.is_some() => {
            path = Some(copy.clone());
        }
        _ => {}
    }
    let mut fields = select(alias.clone(), &["name", "custom_metadata"]);
    fields.insert("canonical_id".into(), owner_id.into());
    fields.insert("mount_accessor".into(), accessor.into());
    let mut record = Record {
        write_path: path.clone().unwrap_or(directory),
        read_path: path,
        normalize: lowercase_name,
        ..Record::at(name, fields)
    };
    // Tenure stores the names of case-insensitive auth methods in lower case.
    record.on_write = select(record.fields.clone(), &["name"]);
    lowercase_name(&mut record.fields);
    Ok(record.copy(migration).await?.0)
}

fn lowercase_name(fields: &mut Fields) {
    let name = text(fields, "name").to_lowercase();
    fields.insert("name".into(), name.into());
}
