//! Adapts the objects of each backend from the form that the source returns to the form that Tenure
//! accepts. Unknown fields are passed on, so that Tenure rejects those it must not ignore.

use serde_json::{Value, json};

use crate::{
    compare::{Fields, is_empty, is_set, select, text},
    error::{Error, Result},
    id_map::id_variables,
    kv_plan::VERSIONS_MAX,
    migration::Migration,
    record::Record,
};

/// The field with which Tenure reports that a jwt configuration has a Google service account key.
const GOOGLE_KEY_SET: &str = "gsuite_service_account_set";

/// Adapts a record and reports what differs. Returns whether to copy it.
pub(crate) type Adapt = fn(&Migration, &mut Record) -> Result<bool>;

pub(crate) fn unchanged(_: &Migration, _: &mut Record) -> Result<bool> {
    Ok(true)
}

pub(crate) fn if_any_is_set(migration: &Migration, record: &mut Record) -> Result<bool> {
    Ok(!record.fields.values().all(is_empty) || was_copied(migration, record))
}

pub(crate) fn if_enabled(migration: &Migration, record: &mut Record) -> Result<bool> {
    Ok(is_set(&record.fields, "enabled") || was_copied(migration, record))
}

fn was_copied(migration: &Migration, record: &Record) -> bool {
    migration.state.get(&record.name).is_some()
}

/// Drops the deprecated names of token fields, and rewrites the identifiers in templates.
pub(crate) fn role(migration: &Migration, record: &mut Record) -> Result<bool> {
    let fields = &mut record.fields;
    let deprecated = [
        "bound_cidrs",
        "explicit_max_ttl",
        "max_ttl",
        "num_uses",
        "period",
        "policies",
        "ttl",
    ];
    for name in deprecated {
        if fields.contains_key(&format!("token_{name}")) {
            fields.remove(name);
        }
    }

    let items = fields
        .values_mut()
        .filter_map(Value::as_array_mut)
        .flatten();
    items.for_each(|item| rewrite_template(migration, &record.name, item));
    Ok(true)
}

/// For an object that has no settings.
pub(crate) fn without_fields(_: &Migration, record: &mut Record) -> Result<bool> {
    record.fields.clear();
    Ok(true)
}

pub(crate) fn spiffe_config(migration: &Migration, record: &mut Record) -> Result<bool> {
    migration.differs(
        &record.name,
        "The keys that sign SPIFFE identities cannot be read, so Tenure has its own.",
        "Have verifiers fetch Tenure's bundle, and move services that call each other together.",
    );
    Ok(true)
}

pub(crate) fn spiffe_role(migration: &Migration, record: &mut Record) -> Result<bool> {
    if let Some(template) = record.fields.get_mut("template") {
        rewrite_template(migration, &record.name, template);
    }
    role(migration, record)
}

/// Replaces the source's identifiers in a value of the role `name`, if it is a template.
pub(crate) fn rewrite_template(migration: &Migration, name: &str, value: &mut Value) {
    let Some(template) = value.as_str().filter(|text| text.contains("{{")) else {
        return;
    };

    for variable in id_variables(template) {
        let problem = format!("A template uses {variable}, which has another value in Tenure.");
        migration.differs(
            name,
            &problem,
            "Update the systems that expect the old IDs.",
        );
    }

    let rewritten = migration.ids.borrow().rewrite(template);
    for id in rewritten.missing {
        let problem =
            format!("A template refers to {id}, which was not copied, so it never matches.");
        migration.differs(name, &problem, "Replace the accessor or ID in the role.");
    }
    *value = rewritten.text.into();
}

/// Adds fields that a server omits when they are empty, so that they are compared and cleared.
fn add_missing(fields: &mut Fields, names: &[&str]) {
    for name in names {
        fields.entry(*name).or_insert(Value::Null);
    }
}

/// Applies `normalize` to both servers' fields.
fn normalize_both(record: &mut Record, normalize: fn(&mut Fields)) {
    normalize(&mut record.fields);
    record.normalize = normalize;
}

pub(crate) fn token_role(migration: &Migration, record: &mut Record) -> Result<bool> {
    record.fields.remove("name");
    normalize_both(record, |fields| {
        add_missing(fields, &["token_bound_cidrs", "token_num_uses"])
    });
    role(migration, record)
}

pub(crate) fn approle(migration: &Migration, record: &mut Record) -> Result<bool> {
    record.fields.remove("bound_cidr_list");
    record
        .on_create
        .extend(record.fields.remove_entry("local_secret_ids"));
    if is_set(&record.fields, "bind_secret_id") {
        migration.not_copied(
            &record.name,
            "Secret IDs cannot be read. The role ID is copied.",
            "Issue new secret IDs, or register the old ones with custom-secret-id.",
        );
    }
    role(migration, record)
}

pub(crate) fn user(migration: &Migration, record: &mut Record) -> Result<bool> {
    let mut password = [0; 32];
    aws_lc_rs::rand::fill(&mut password)
        .map_err(|_| Error::fatal("Failed to get random bytes."))?;
    record
        .on_create
        .insert("password".into(), hex::encode(password).into());
    migration.not_copied(
        &record.name,
        "Passwords cannot be read, so each user is created with a random one that nobody knows.",
        "Set a password with `tenure write PATH/password password=-`.",
    );
    role(migration, record)
}

pub(crate) fn kubernetes_config(migration: &Migration, record: &mut Record) -> Result<bool> {
    if record.fields.remove("token_reviewer_jwt_set") == Some(Value::Bool(true)) {
        migration.not_copied(
            &record.name,
            "token_reviewer_jwt cannot be read.",
            "Write the whole configuration again, with that token.",
        );
    }
    Ok(true)
}

pub(crate) fn kubernetes_role(migration: &Migration, record: &mut Record) -> Result<bool> {
    normalize_both(record, |fields| add_missing(fields, &["audience"]));
    role(migration, record)
}

pub(crate) fn github_mapping(_: &Migration, record: &mut Record) -> Result<bool> {
    normalize_both(record, |fields| {
        let policies = text(fields, "value").split(',').map(str::trim);
        let policies: Vec<_> = policies.filter(|name| !name.is_empty()).collect();
        *fields = Fields::from_iter([("value".to_owned(), json!(policies))]);
    });
    Ok(true)
}

pub(crate) fn jwt_config(migration: &Migration, record: &mut Record) -> Result<bool> {
    record.fields.remove("status");

    // A client ID is valid only together with its secret.
    if record
        .fields
        .remove("oidc_client_id")
        .is_some_and(|id| !is_empty(&id))
    {
        migration.not_copied(
            &record.name,
            "oidc_client_secret cannot be read, so OIDC logins do not work yet.",
            "Write the whole configuration again, with oidc_client_id and oidc_client_secret. \
             Add Tenure's redirect URIs to the provider and the roles.",
        );
    }

    // Vault does not report whether it has a key.
    let lacks_key = record.fields.remove(GOOGLE_KEY_SET) == Some(Value::Bool(false));
    let settings = record.fields.get_mut("provider_config");
    let settings = settings.filter(|settings| !lacks_key && is_gsuite(settings));
    if let Some(settings) = settings.and_then(Value::as_object_mut) {
        // This endpoint is valid only together with a key.
        settings.remove("directory_endpoint");
        migration.not_copied(
            &record.name,
            "gsuite_service_account cannot be read. Until it has that key, Tenure uses the Google \
             credentials of its node, and denies the logins whose lookup fails.",
            "If the source has a key, write the whole configuration again with the key file's \
             content. Otherwise give Tenure's nodes the source's Google Cloud permissions.",
        );
    }

    Ok(true)
}

fn is_gsuite(provider_config: &Value) -> bool {
    provider_config["provider"] == "gsuite"
}

pub(crate) fn jwt_role(migration: &Migration, record: &mut Record) -> Result<bool> {
    normalize_both(record, |fields| add_missing(fields, &["poll_interval"]));
    role(migration, record)
}

pub(crate) fn aws_config(migration: &Migration, record: &mut Record) -> Result<bool> {
    drop_root_rotation(migration, record);
    record.update_body = Some(|changed| changed);
    if record
        .fields
        .remove("access_key")
        .is_some_and(|key| !is_empty(&key))
    {
        migration.not_copied(
            &record.name,
            "The AWS secret key cannot be read. Until it has a key, Tenure uses the credentials \
             of its node.",
            "Write access_key and secret_key. Use a new key, so that a rotation on one server \
             does not lock out the other.",
        );
    }
    Ok(true)
}

pub(crate) fn aws_sts(_: &Migration, record: &mut Record) -> Result<bool> {
    normalize_both(record, |fields| add_missing(fields, &["external_id"]));
    Ok(true)
}

pub(crate) fn aws_role(migration: &Migration, record: &mut Record) -> Result<bool> {
    if text(&record.fields, "auth_type") == "ec2" {
        migration.not_copied(
            &record.name,
            "Tenure has no EC2 logins.",
            "Create a role with auth_type=iam.",
        );
        return Ok(false);
    }
    record.fields.remove("role_id");
    // The temporary server must not call AWS with the credentials of the operator's machine.
    if migration.is_rehearsal {
        record
            .fields
            .insert("resolve_aws_unique_ids".into(), false.into());
    }
    role(migration, record)
}

/// Lowers `max_versions` to Tenure's limit.
pub(crate) fn limit_versions(migration: &Migration, name: &str, fields: &mut Fields) {
    if fields.get("max_versions").and_then(Value::as_u64) > Some(VERSIONS_MAX) {
        fields.insert("max_versions".into(), VERSIONS_MAX.into());
        migration.differs(
            name,
            &format!("max_versions is lowered to Tenure's limit of {VERSIONS_MAX}."),
            "Archive older versions elsewhere if you need them.",
        );
    }
}

/// Drops the schedule on which the source rotates its own credential.
pub(crate) fn drop_root_rotation(migration: &Migration, record: &mut Record) {
    let names = [
        "rotation_period",
        "rotation_policy",
        "rotation_schedule",
        "rotation_window",
    ];
    if !select(record.fields.clone(), &names).values().all(is_empty) {
        migration.not_copied(
            &record.name,
            "Tenure does not rotate root credentials automatically.",
            "Call rotate-root on a schedule.",
        );
    }
    record
        .fields
        .retain(|name, _| !names.contains(&name.as_str()));
}
