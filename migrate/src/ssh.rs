//! Adapts the roles of an ssh engine, and reports its CA key.

use serde_json::Value;
use tenure_backends::secrets::ssh::NO_CA;

use crate::{
    compare::{Fields, is_set, text},
    error::Result,
    fields::rewrite_template,
    migration::Migration,
    mounts::Mount,
    record::Record,
};

const ALLOW_COMMAS: &str = "allow_commas_in_identity_templates";
/// The errors of Vault and of OpenBao for a mount without a CA key.
const NO_CA_ERRORS: [&str; 2] = [NO_CA, "no default issuer currently configured"];

pub(crate) fn role(migration: &Migration, record: &mut Record) -> Result<bool> {
    let name = &record.name;
    let fields = &mut record.fields;
    if text(fields, "key_type") != "ca" {
        migration.not_copied(
            name,
            "Tenure has no one-time SSH passwords.",
            "Create a role with key_type=ca, and have the hosts trust the CA.",
        );
        return Ok(false);
    }

    if text(fields, "algorithm_signer") == "ssh-rsa" {
        fields.insert("algorithm_signer".into(), "rsa-sha2-256".into());
        migration.differs(
            name,
            "Tenure does not sign with SHA-1, so algorithm_signer is rsa-sha2-256.",
            "Upgrade any host whose OpenSSH is older than 7.2.",
        );
    }

    let has_unlisted_defaults =
        is_set(fields, "default_critical_options") && !is_set(fields, "allowed_critical_options");
    if has_unlisted_defaults && !migration.source.is_tenure {
        migration.differs(
            name,
            "A request cannot drop or replace default_critical_options. The source allows that \
             while allowed_critical_options is empty.",
            "If callers must replace an option, list it in allowed_critical_options.",
        );
    }

    let has_templates =
        is_set(fields, "allowed_users_template") || is_set(fields, "allowed_domains_template");
    if has_templates && !fields.contains_key(ALLOW_COMMAS) {
        migration.differs(
            name,
            "A template value that contains a comma is rejected. Vault reads it as several names.",
            "If your values are lists, write the role with allow_commas_in_identity_templates=true.",
        );
    }

    if text(fields, "issuer_ref") == "default" {
        fields.remove("issuer_ref");
    }
    for value in fields.values_mut() {
        match value {
            Value::Object(options) => options
                .values_mut()
                .for_each(|value| rewrite_template(migration, name, value)),
            value => rewrite_template(migration, name, value),
        }
    }

    Ok(true)
}

/// Reports the CA key, unless the source has none or it was imported into Tenure.
pub(crate) async fn report_ca(migration: &Migration, mount: &Mount) {
    let path = format!("{}config/ca", mount.path);
    let read = async {
        match migration.source.fields(&path).await {
            Err(error) if NO_CA_ERRORS.iter().any(|text| error.problem.contains(text)) => Ok(None),
            result => result.map(Some),
        }
    };
    let Some(Some(source)) = migration.step(&path, read).await else {
        return;
    };

    let target = migration.target.read(&path).await.ok().flatten();
    let target: Option<Fields> = target.and_then(|data| data.parse().ok());
    // A comment can follow the key's type and value.
    let key = |fields: &Fields| {
        let words = text(fields, "public_key").split_whitespace().take(2);
        words.collect::<String>()
    };
    if target.as_ref().map(key) != Some(key(&source)) {
        migration.not_copied(
            &path,
            "The private key of an SSH CA cannot be read.",
            "Import the key if you have it. Otherwise generate one in Tenure, and have hosts and \
             clients trust both public keys until the old certificates expire.",
        );
    }
}
