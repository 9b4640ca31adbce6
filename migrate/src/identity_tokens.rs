//! Copies the issuer, keys and roles of identity tokens. Tenure generates its own key material.

use serde_json::json;
use tenure_backends::identity::DEFAULT_KEY;

use crate::{
    compare::{is_set, text},
    dependencies,
    error::Result,
    fields::{self, Adapt, rewrite_template},
    migration::Migration,
    record::Record,
    report::{Kind, Outcome},
    withdrawal::Withdrawal,
};

const CONFIG: &str = "identity/oidc/config";
const KEYS: &str = "identity/oidc/key/";
const ROLES: &str = "identity/oidc/role/";

pub(crate) async fn copy(migration: &Migration) {
    copy_one(migration, Kind::Settings, CONFIG, config).await;

    let directories: [(Kind, &str, Adapt); 2] =
        [(Kind::Settings, KEYS, key), (Kind::Roles, ROLES, role)];
    for (kind, directory, adapt) in directories {
        let names = migration.walk(directory, directory).await;
        let copy = async |name: &String| {
            copy_one(migration, kind, &format!("{directory}{name}"), adapt).await;
        };
        migration.for_each(directory, &names, copy).await;
    }
}

/// Copies an object, unless `adapt` finds that it has the values that every server starts with.
async fn copy_one(migration: &Migration, kind: Kind, path: &str, adapt: Adapt) {
    let read = async {
        let mut record = Record::at(path, migration.source.fields(path).await?);
        Ok(adapt(migration, &mut record)?.then_some(record))
    };
    if let Some(Some(mut record)) = migration.step(path, read).await {
        let copy = async { Ok::<Outcome, _>(record.copy(migration).await?.0) };
        migration.copy(kind, path, copy).await;
    }
}

fn config(migration: &Migration, record: &mut Record) -> Result<bool> {
    record.defaults = Some(json!({}));
    if is_set(&record.fields, "issuer") {
        migration.differs(
            CONFIG,
            "Verifiers fetch keys from the issuer's address, so they accept only the tokens of the \
             server that it leads to.",
            "Point that address at Tenure when you move the clients, or write another issuer.",
        );
    }
    fields::if_any_is_set(migration, record)
}

fn key(migration: &Migration, record: &mut Record) -> Result<bool> {
    record.withdrawal = Withdrawal::Disable(json!({ "allowed_client_ids": [] }));
    if record.name.strip_prefix(KEYS) != Some(DEFAULT_KEY) {
        return Ok(true);
    }
    let defaults = json!({
        "algorithm": "RS256",
        "allowed_client_ids": ["*"],
        "rotation_period": 86_400,
        "verification_ttl": 86_400,
    });
    let is_changed = defaults.as_object() != Some(&record.fields);
    record.defaults = Some(defaults);
    Ok(is_changed || migration.state.get(&record.name).is_some())
}

fn role(migration: &Migration, record: &mut Record) -> Result<bool> {
    let key = format!("{KEYS}{}", text(&record.fields, "key"));
    // The key's `allowed_client_ids` restricts the role.
    record.blocker =
        dependencies::on(migration, &key).or_else(|| dependencies::on(migration, KEYS));
    record.withdrawal = Withdrawal::Delete;
    if let Some(template) = record.fields.get_mut("template") {
        rewrite_template(migration, &record.name, template);
    }
    migration.not_copied(
        &record.name,
        "The private key that signs its tokens cannot be read, so Tenure generates another. The \
         tokens also have another subject, because entities get new IDs.",
        "Have verifiers trust Tenure's issuer and keys, and update any entity ID that they match.",
    );
    Ok(true)
}
