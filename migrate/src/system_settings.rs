//! Reports the source's settings under `sys/` that are not copied, if they differ from their defaults
//! and from Tenure's.

use serde_json::{Value, json};

use crate::{
    compare::{Fields, is_equivalent},
    error::Result,
    leftovers::optional,
    migration::Migration,
};

const WRITE_AGAIN: &str = "Write the same settings to that path in Tenure.";
const ALL_HASHED: &str = "Tenure cannot tune this mount, so its audit log hashes these fields.";
/// The paths that Vault and OpenBao exempt from rate limits by default.
const EXEMPT_PATHS: [&str; 7] = [
    "sys/generate-recovery-token/attempt",
    "sys/generate-recovery-token/update",
    "sys/generate-root/attempt",
    "sys/generate-root/update",
    "sys/health",
    "sys/seal-status",
    "sys/unseal",
];

/// Returns each path with its remedy, and the fields to check with Vault's defaults.
fn settings() -> [(&'static str, &'static str, Value); 7] {
    let audit_keys = json!({"audit_non_hmac_request_keys": [], "audit_non_hmac_response_keys": []});

    [
        (
            "sys/rotate/config",
            WRITE_AGAIN,
            json!({"enabled": true, "interval": 0, "max_operations": 3_865_470_566_u64}),
        ),
        (
            "sys/quotas/config",
            WRITE_AGAIN,
            json!({
                "absolute_rate_limit_exempt_paths": [],
                "enable_rate_limit_audit_logging": false,
                "enable_rate_limit_response_headers": false,
                "rate_limit_exempt_paths": EXEMPT_PATHS,
            }),
        ),
        (
            "sys/storage/raft/autopilot/configuration",
            "Tenure's autopilot has no settings. Remove dead nodes with `tenure operator raft remove-peer`.",
            json!({
                "cleanup_dead_servers": false,
                "dead_server_last_contact_threshold": "24h",
                "last_contact_threshold": "10s",
                "max_trailing_logs": 1000,
                "min_quorum": 0,
                "server_stabilization_time": "10s",
            }),
        ),
        (
            "sys/config/control-group",
            "Tenure has no control groups, and denies the rules that name one.",
            json!({"max_ttl": 0}),
        ),
        ("sys/mounts/sys/tune", ALL_HASHED, audit_keys.clone()),
        ("sys/mounts/identity/tune", ALL_HASHED, audit_keys.clone()),
        ("sys/mounts/cubbyhole/tune", ALL_HASHED, audit_keys),
    ]
}

pub(crate) async fn report(migration: &Migration) {
    for (path, remedy, defaults) in settings() {
        if !migration.is_top() && !path.starts_with("sys/mounts/") {
            continue;
        }

        migration
            .step(path, report_one(migration, path, remedy, &defaults))
            .await;
    }
}

async fn report_one(
    migration: &Migration,
    path: &str,
    remedy: &str,
    defaults: &Value,
) -> Result<()> {
    let Some(source) = optional(migration, path, migration.source.read(path).await)? else {
        return Ok(());
    };
    let source: Fields = source.parse()?;
    let target = migration.target.read_in_root(path).await?;
    let target = target.map(|data| data.parse::<Value>()).transpose()?;
    let changed = changed_fields(&source, &target.unwrap_or_default(), defaults);
    if !changed.is_empty() {
        let problem = format!("These settings are not copied: {}.", changed.join(", "));
        migration.not_copied(path, &problem, remedy);
    }
    Ok(())
}

/// Returns `name=value` for each of the source's fields that has neither its default nor Tenure's value.
fn changed_fields(source: &Fields, target: &Value, defaults: &Value) -> Vec<String> {
    let changed = source.iter().filter(|(name, value)| {
        let default = defaults.get(name.as_str());
        default.is_some_and(|default| !is_equivalent(default, value))
            && !is_equivalent(value, &target[name.as_str()])
    });
    changed
        .map(|(name, value)| format!("{name}={value}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_in_vaults_spelling_are_not_reported() {
        let [_, _, (_, _, defaults), ..] = settings();
        let source = json!({
            "cleanup_dead_servers": true,
            "dead_server_last_contact_threshold": "24h0m0s",
            "disable_upgrade_migration": true,
            "last_contact_threshold": "3s",
        });
        let target = json!({"last_contact_threshold": "3s"});
        let changed = changed_fields(source.as_object().unwrap(), &target, &defaults);
        assert_eq!(changed, ["cleanup_dead_servers=true"]);
    }
}
