//! Adapts the configuration and the aliases of an LDAP auth method.

use serde_json::{Value, json};
use tenure_backends::ldap::dn;

use crate::{
    compare::{Fields, is_equivalent, is_set, text},
    error::Result,
    fields,
    migration::Migration,
    record::Record,
    source::Source,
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
pub(crate) fn is_configured(config: &Fields) -> bool {
    let names = ["userdn", "binddn", "discoverdn"];
    names.into_iter().any(|name| is_set(config, name))
}

/// Returns whether the source is OpenBao or a Vault before 1.16, which share an LDAP client.
fn has_old_client(source: &Source, config: &Fields) -> bool {
    match source.version {
        _ if source.is_tenure => false,
        Some((1, minor)) => minor < 16,
        // Both projects have a version 2, but only Vault's has this setting.
        _ => !config.contains_key("enable_samaccountname_login"),
    }
}

/// Returns whether the source names aliases after the username, as Vault always did before 1.9.
fn names_aliases_by_username(config: &Fields) -> bool {
    is_set(config, "username_as_alias") || !config.contains_key("userfilter")
}

/// Returns whether the source names aliases after the DN or principal name that it binds as, unless
/// it has a service account.
fn names_aliases_by_bind(source: &Source, config: &Fields) -> bool {
    has_old_client(source, config)
        && is_configured(config)
        && !names_aliases_by_username(config)
        && !is_set(config, "discoverdn")
}

/// The form of aliases that are named `userattr=USERNAME,userdn`.
pub(crate) struct BindDnAliases {
    userattr: String,
    userdn: String,
}

impl BindDnAliases {
    /// Returns the username in an alias of this form.
    pub fn translate(&self, name: &str) -> Option<String> {
        let [(attribute, username)] =
            <[_; 1]>::try_from(dn::relative_to(name, &self.userdn)?).ok()?;
        attribute
            .eq_ignore_ascii_case(&self.userattr)
            .then_some(username)
    }
}

/// Returns the form of a mount's aliases, if they are bind DNs. `path` is that of its configuration.
pub(crate) async fn bind_dn_aliases(
    migration: &Migration,
    path: &str,
) -> Result<Option<BindDnAliases>> {
    let Some(data) = migration.source.read(path).await? else {
        return Ok(None);
    };
    let config: Fields = data.parse()?;
    let has_dn_aliases = names_aliases_by_bind(&migration.source, &config)
        && !is_set(&config, "binddn")
        && !is_set(&config, "upndomain");
    Ok(has_dn_aliases.then(|| BindDnAliases {
        userattr: text(&config, "userattr").to_owned(),
        userdn: text(&config, "userdn").to_owned(),
    }))
}

/// Rewrites the settings that the old client interprets differently.
fn adapt_old_client(migration: &Migration, name: &str, config: &mut Fields) {
    if text(config, "groupfilter").is_empty() && is_set(config, "groupdn") {
        config.insert("groupdn".into(), "".into());
        migration.differs(
            name,
            "groupdn is cleared, because an empty groupfilter turns the source's group search off.",
            "Write groupdn and groupfilter if users should get their groups.",
        );
    }

    // No entry has this attribute, so a group is named after its DN, as on the source.
    if text(config, "groupattr").is_empty() {
        config.insert("groupattr".into(), "dn".into());
    }
    if names_aliases_by_username(config) {
        config.insert("username_as_alias".into(), true.into());
    }

    if !names_aliases_by_bind(&migration.source, config) {
        return;
    }

    let (problem, remedy) = if is_set(config, "binddn") {
        (
            "If binddn has no password, the source names aliases after each user's bind DN or \
             principal name. Logins to Tenure then get new entities, even if theirs are disabled.",
            "In that case, clear binddn on the source, and run the migration again.",
        )
    } else if is_set(config, "upndomain") {
        config.insert("userattr".into(), "userprincipalname".into());
        (
            "userattr is set to userPrincipalName, because the source names aliases after it.",
            "Keep that setting, or rename the aliases.",
        )
    } else {
        (
            "The source names aliases after the bind DN. They are renamed to the value of userattr, \
             which logins to Tenure use.",
            "Check the policies, roles and secret paths that depend on these aliases' names.",
        )
    };
    migration.differs(name, problem, remedy);
}

/// Gives a mount that has no configuration yet the source's `case_sensitive_names`, which determines
/// the names that mappings are stored under. Nobody can log in until the rest is copied.
pub(crate) async fn prepare(migration: &Migration, path: &str) -> Result<()> {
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

pub(crate) fn config(migration: &Migration, record: &mut Record) -> Result<bool> {
    fields::drop_root_rotation(migration, record);
    let defaults = defaults();
    let name = &record.name;
    let config = &mut record.fields;

    // These only affect the rotation of bindpass.
    for unused in [
        "disable_automated_rotation",
        "password_policy",
        "rotation_url",
        "schema",
    ] {
        config.remove(unused);
    }

    drop_certificate_marker(config);
    if has_old_client(&migration.source, config) {
        adapt_old_client(migration, name, config);
    }

    if !migration.source.is_tenure && is_configured(config) {
        migration.differs(
            name,
            "A renewal searches for the user instead of binding with a stored password, so it \
             detects only the account changes that it can read.",
            "Set token_max_ttl, or token_explicit_max_ttl for periodic tokens.",
        );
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

    let has_plain_url = text(config, "url").to_lowercase().contains("ldap://");
    if has_plain_url && is_set(config, "certificate") && !is_set(config, "starttls") {
        config.insert("starttls".into(), true.into());
        migration.differs(
            name,
            "starttls is turned on, because the source ignores certificate for ldap:// URLs and \
             sends passwords unencrypted.",
            "If the directory has no TLS, clear certificate on the source.",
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

    let has_user_filter = config
        .get("userfilter")
        .is_some_and(|filter| !is_equivalent(filter, &json!(USER_FILTER)));
    if has_user_filter && !is_set(config, "binddn") && !is_set(config, "discoverdn") {
        migration.differs(
            name,
            "The source ignores userfilter without binddn or discoverdn, but Tenure enforces it.",
            "Check that every user who needs access matches it.",
        );
    }

    record.defaults = Some(defaults);
    record.normalize = drop_certificate_marker;
    fields::role(migration, record)
}

/// Removes the field with which Tenure reports that it has a client certificate.
fn drop_certificate_marker(config: &mut Fields) {
    config.remove("client_tls_cert_set");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bind_dn_has_a_username() {
        let aliases = BindDnAliases {
            userattr: "uid".to_owned(),
            userdn: "ou=People, dc=a".to_owned(),
        };
        for (name, expected) in [
            ("UID=Ann,ou=people,dc=a", Some("Ann")),
            (r"uid=a\,b,ou=People, dc=a", Some("a,b")),
            ("uid=ann,ou=x,ou=people,dc=a", None),
            ("uid=ann,ou=other,dc=a", None),
            ("cn=ann,ou=people,dc=a", None),
            ("ann", None),
        ] {
            assert_eq!(aliases.translate(name).as_deref(), expected, "{name}");
        }
    }
}
