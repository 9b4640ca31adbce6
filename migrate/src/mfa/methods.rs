//! Copies TOTP methods. A copy is updated in place and never deleted, which keeps its enrollments.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{METHODS, hold};
use crate::{
    compare::{Fields, is_set, select, text},
    error::Result,
    leftovers::optional,
    migration::Migration,
    namespaces,
    record::Record,
    report::{Kind, Outcome},
};

/// The start of the names of the state's entries for method IDs. Their `target` is the new ID.
pub(crate) const ID_ENTRY: &str = "MFA method ";
/// Like [`ID_ENTRY`], for a descendant's second copy of a method.
const SECOND_ID_ENTRY: &str = "Inherited MFA method ";
const ATTEMPTS: &str = "max_validation_attempts";
const DEFAULT_ATTEMPTS: u64 = 5;
const SETTINGS: [&str; 8] = [
    "algorithm",
    "digits",
    "issuer",
    "key_size",
    ATTEMPTS,
    "period",
    "qr_size",
    "skew",
];

/// A method to copy.
struct Listed {
    id: String,
    /// Whether an ancestor has the main copy. Tenure's enforcements cannot use that one.
    is_second_copy: bool,
    /// Whether it is an ancestor's, and another method has its name.
    is_shadowed: bool,
}

/// Copies a namespace's methods, and the inherited ones among `used`. The selected namespace gets
/// all that it inherits.
pub(super) async fn copy(migration: &Migration, used: &BTreeSet<String>) {
    // Enforcements keep referring to a copy even if this run skips it.
    for prefix in [ID_ENTRY, SECOND_ID_ENTRY] {
        for (name, entry) in migration.state.under(prefix) {
            let old_id = name.trim_start_matches(prefix);
            migration
                .methods
                .borrow_mut()
                .insert(old_id, Some(&entry.target));
        }
    }

    // If an enforcement needs a method that cannot be listed, its logins are withheld.
    let listing = async { optional(migration, METHODS, list(migration, used).await) };
    let mut methods = migration.step(METHODS, listing).await.unwrap_or_default();

    // Earlier copies go first, because a new method may have taken the name of one.
    methods.sort_by_key(|method| !migration.methods.borrow().contains(&method.id));

    for method in methods {
        let path = format!("{METHODS}{}", method.id);
        migration
            .copy(Kind::Settings, &path, copy_one(migration, &path, &method))
            .await;
    }
}

/// Returns the ID of each copied method on the source and in Tenure.
pub(crate) fn method_ids(migration: &Migration) -> impl Iterator<Item = (String, String)> {
    let entries = migration.state.under(ID_ENTRY).into_iter();
    entries.map(|(name, entry)| (name.trim_start_matches(ID_ENTRY).to_owned(), entry.target))
}

async fn list(migration: &Migration, used: &BTreeSet<String>) -> Result<Vec<Listed>> {
    let source = &migration.source;
    let mut ids = source.list(METHODS).await?;
    let mut details = Fields::new();
    let mut inherited = Vec::new();

    // A namespace also lists its ancestors' methods.
    if let Some(parent) = namespaces::parent(&source.namespace).filter(|_| !ids.is_empty()) {
        details = source.key_info(METHODS).await?;
        inherited = match source.in_namespace(parent)?.list(METHODS).await {
            Err(error) if error.status == Some(403) && migration.is_top() => details
                .iter()
                .filter(|(_, method)| method["namespace_path"] != source.namespace)
                .map(|(id, _)| id.clone())
                .collect(),
            listing => listing?,
        };
    }

    ids.retain(|id| migration.is_top() || !inherited.contains(id) || used.contains(id));
    details.retain(|id, _| ids.contains(id));

    let methods = ids.into_iter().map(|id| {
        let name = details.get(&id).map(|method| &method["name"]);
        let namesakes = details
            .values()
            .filter(|other| Some(&other["name"]) == name);

        Listed {
            is_second_copy: inherited.contains(&id) && !migration.is_top(),
            is_shadowed: inherited.contains(&id) && namesakes.count() > 1,
            id,
        }
    });
    Ok(methods.collect())
}

/// Returns the ID of Tenure's method with this name, unless it is an ancestor's.
pub(super) async fn find(migration: &Migration, name: &str) -> Result<Option<String>> {
    let methods = migration.target.key_info(METHODS).await?;
    let found = methods
        .into_iter()
        .filter(|(_, method)| {
            method["namespace_path"].as_str().unwrap_or_default() == migration.target.namespace
        })
        .find(|(_, method)| method["name"] == name);

    Ok(found.map(|(id, _)| id))
}

/// Returns the ID of a method's earlier copy, or else of the method with its name.
async fn find_copy(migration: &Migration, old_id: &str, name: &str) -> Result<Option<String>> {
    let known = migration.methods.borrow().get(old_id);
    if let Some(id) = known
        && migration
            .target
            .read(&format!("{METHODS}{id}"))
            .await?
            .is_some()
    {
        return Ok(Some(id));
    }

    find(migration, name).await
}

async fn copy_one(migration: &Migration, path: &str, method: &Listed) -> Result<Outcome> {
    let old_id = method.id.as_str();
    let mut original = migration.source.fields(path).await?;
    if method.is_shadowed {
        original.remove("name");
    }

    let fields = adapt(migration, path, old_id, original);
    let name = text(&fields, "method_name");
    if name == hold::NAME {
        return Ok(hold::skip_reserved(migration, path));
    }

    let found = find_copy(migration, old_id, name).await?;
    let read_path = found.map(|id| format!("{METHODS}{id}"));
    let collection = METHODS.trim_end_matches('/');
    let mut record = Record {
        write_path: read_path.as_deref().unwrap_or(collection).to_owned(),
        read_path,
        normalize: |fields| {
            let name: Value = fields.remove("name").unwrap_or_default();
            fields.insert("method_name".into(), name);
        },
        ..Record::at(path, fields)
    };
    let (outcome, id) = record.copy(migration).await?;

    // In a dry run, the source ID is a placeholder for the ID that Tenure would assign.
    let new_id = id.as_deref().or(outcome.is_write().then_some(old_id));
    migration.methods.borrow_mut().insert(old_id, new_id);

    let id_entry = if method.is_second_copy {
        migration
            .run
            .split_methods
            .borrow_mut()
            .insert(old_id.to_owned());
        migration.differs(
            path,
            "It is a separate copy of an ancestor's method, because an enforcement can use only \
             the methods of its own namespace.",
            "Enroll the users in each copy that their logins require.",
        );
        format!("{SECOND_ID_ENTRY}{old_id}")
    } else {
        migration.ids.borrow_mut().insert(old_id, new_id);
        format!("{ID_ENTRY}{old_id}")
    };

    match id {
        Some(id) => migration.remember(&id_entry, "", &id, None)?,
        None => migration.state.set(&id_entry, None)?,
    }

    Ok(outcome)
}

/// Returns the fields with which one of the source's methods is written.
fn adapt(migration: &Migration, path: &str, id: &str, method: Fields) -> Fields {
    if is_set(&method, "enable_self_enrollment") {
        migration.differs(
            path,
            "enable_self_enrollment is turned off, because Tenure enrolls nobody during a login.",
            "Enroll each user with admin-generate.",
        );
    }

    // A name makes the write idempotent, and identifies the copy without the state file.
    let name = match text(&method, "name") {
        "" => format!("migrated-{id}"),
        name => name.to_owned(),
    };
    migration.differs(
        path,
        &format!("The method has another ID in Tenure, where its name is {name}."),
        "Have clients that send the old ID in X-Vault-MFA send the name.",
    );

    let mut fields = select(method, &SETTINGS);
    fields.insert("method_name".into(), name.into());
    if !is_set(&fields, ATTEMPTS) {
        fields.insert(ATTEMPTS.into(), DEFAULT_ATTEMPTS.into());
    }

    fields
}
