//! Adapts the configuration of an LDAP auth method.

use serde_json::{Value, json};

use super::{
    compare::{Fields, is_equivalent, is_set, text},
    error::Result,
    fields,
    migration::Migration,
    record::Record,
};

const CASE_SENSITIVE: &str = "case_sensitive_names";
const USER_FILTER: &str = "({{.UserAttr}}={{.Username}})";

/// Returns the defaults that are not zero values. Both servers return them before the first write.
fn defaults() -> Value {
    json!({
        "connection_timeout": 30,
        "deny_null_bind": true,
        "dereference_aliases": "never",
        "groupattr": "cn",
        "groupfilter": "(|(memberUid={{.Username}})(member={{.UserDN}})(uniqueMember={{.UserDN}}))",
        "request_timeout": 90,
        "tls_max_version": "tls12",
        "tls_min_version": "tls12",
        "token_type": "default",
        "url": "ldap://127.0.0.1",
        "userattr": "cn",
        "userfilter": USER_FILTER,
    })
}

/// Returns whether a configuration can find users.
fn is_configured(config: &Fields) -> bool {
    let names = ["userdn", "binddn", "discoverdn"];
    names.into_iter().any(|name| is_set(config, name))
}

/// Gives a mount that has no configuration yet the source's `case_sensitive_names`, which determines
/// the names that mappings are stored under. Nobody can log in until the rest is copied.
pub(super) async fn prepare(migration: &Migration, path: &str) -> Result<()> {
    if migration.options.dry_run || !is_set(&migration.source.fields(path).await?, CASE_SENSITIVE) {
        return Ok(());
    }
    let current = migration.target.read(path).await?;
    let current: Option<Fields> = current.map(|data| data.parse()).transpose()?;
    if !current.as_ref().is_some_and(is_configured) {
        let body = json!({ CASE_SENSITIVE: true });
        migration.target.write(path, &body).await?;
    }
    Ok(())
}

pub(super) fn config(migration: &Migration, record: &mut Record) -> Result<bool> {
    fields::drop_root_rotation(migration, record);
    let (defaults, name, config) = (defaults(), &record.name, &mut record.fields);
    // These only affect the rotation of bindpass.
    for unused in [
        "disable_automated_rotation",
        "password_policy",
        "rotation_url",
        "schema",
    ] {
        config.remove(unused);
    }
    // An empty string selects the default on both servers, but only Tenure then returns it.
    for (field, value) in config.iter_mut() {
        if *value == "" && defaults[field].is_string() {
            value.clone_from(&defaults[field]);
        }
    }
    if is_set(config, "binddn") {
        migration.not_copied(
            name,
            "bindpass cannot be read, so LDAP logins do not work yet.",
            "Write bindpass, or clear binddn if it has no password.",
        );
    }
    let uses_tls = is_set(config, "starttls") || text(config, "url").contains("ldaps://");
    if uses_tls {
        migration.not_copied(
            name,
            "client_tls_cert and client_tls_key cannot be read.",
            "Write both if the directory requires a client certificate.",
        );
    }
    if uses_tls && is_set(config, "insecure_tls") {
        config.insert("insecure_tls".into(), false.into());
        migration.differs(
            name,
            "insecure_tls is turned off, because Tenure always verifies the directory.",
            "Write the directory's CA to certificate, unless the system trusts it.",
        );
    }
    let has_user_filter = (config.get("userfilter"))
        .is_some_and(|filter| !is_equivalent(filter, &json!(USER_FILTER)));
    if has_user_filter && !is_set(config, "binddn") && !is_set(config, "discoverdn") {
        migration.differs(
            name,
            "The source ignores userfilter without binddn or discoverdn, but Tenure enforces it.",
            "Check that every user who needs access matches it.",
        );
    }
    record.defaults = Some(defaults);
    fields::role(migration, record)
}
