//! Copies the aliases of entities and groups.

use serde_json::json;
use tenure_access_model::response::aliases;

use crate::{
    compare::{Fields, select, text},
    error::{Error, Result},
    identity::name_of,
    migration::Migration,
    mounts::Mount,
    record::Record,
    report::{Kind, Outcome},
};

/// Returns the report's name for an alias. Its own name is not reported, since it can be a role ID.
pub(crate) fn alias_name(owner: &str, alias: &Fields) -> String {
    alias_path(owner, text(alias, "id"))
}

/// Like [`alias_name`], for the alias with this ID.
pub(crate) fn alias_path(owner: &str, id: &str) -> String {
    format!("identity/{owner}-alias/id/{id}")
}

/// Returns the auth method of an alias, if it was copied.
pub(crate) fn mount_of<'a>(mounts: &'a [Mount], alias: &Fields) -> Option<&'a Mount> {
    let mut mounts = mounts.iter().filter(|mount| mount.is_ready);
    mounts.find(|mount| mount.accessor == text(alias, "mount_accessor"))
}

/// Copies the aliases of an `entity` or `group` that has a copy.
pub(crate) async fn copy_aliases(
    migration: &Migration,
    mounts: &[Mount],
    owner: &str,
    object: &Fields,
) {
    let path = name_of(owner, object);
    let new_id = migration.ids.borrow().get(text(object, "id"));
    let Some(new_id) = new_id.filter(|_| !migration.skips(&path)) else {
        return;
    };

    for alias in aliases(object) {
        let name = alias_name(owner, alias);
        let Some(mount) = mount_of(mounts, alias) else {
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

        let mut alias = alias.clone();
        if owner == "entity" {
            let Some(new_name) = mount.entity_alias_name(text(&alias, "name")) else {
                migration.not_copied(
                    &path,
                    "It has an LDAP alias that is not a bind DN, which no login on the source finds.",
                    "Add the alias in Tenure if that user should get this entity.",
                );
                continue;
            };
            alias.insert("name".into(), new_name.into());
        }

        let copy = copy_alias(migration, owner, &name, &alias, &new_id);
        migration.copy(Kind::Aliases, &name, copy).await;
    }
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
    let found = if migration.options.dry_run && accessor == old_accessor {
        None
    } else {
        let criteria = json!({ "alias_name": alias.get("name"), "alias_mount_accessor": accessor });
        migration.target.lookup(owner, criteria).await?
    };
    let found = found.unwrap_or_default();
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
        blocker: migration.mfa_blocker.borrow().clone(),
        ..Record::at(name, fields)
    };
    let (outcome, new_id) = record.copy(migration).await?;

    // A dry run assigns no ID, so it uses the old one as a placeholder.
    let old_id = text(alias, "id");
    let new_id = new_id
        .as_deref()
        .or(migration.options.dry_run.then_some(old_id));
    migration.ids.borrow_mut().insert(old_id, new_id);

    Ok(outcome)
}
