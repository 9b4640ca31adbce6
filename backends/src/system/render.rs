//! Formats mounts and token roles as Vault and OpenBao do.

use serde_json::{Map, Value, json};
use tenure_proto::v1::{self, RoleTokenType as Kind};

use super::{mount_fields as field, token_role_fields as role};
use crate::fields::Field;

/// The types of the mounts that every cluster has.
const BUILT_IN_TYPES: [&str; 4] = ["cubbyhole", "identity", "system", "token"];

/// Returns a duration in seconds, or 0 if it is absent, which means no expiry in Vault and OpenBao.
pub fn seconds(duration: Option<&prost_types::Duration>) -> i64 {
    duration.map_or(0, |duration| duration.seconds)
}

/// Formats a `token_type` value.
pub fn token_type(number: i32) -> &'static str {
    match Kind::try_from(number) {
        Ok(Kind::Service) => "service",
        Ok(Kind::Batch) => "batch",
        Ok(Kind::DefaultBatch) => "default-batch",
        _ => "default-service",
    }
}

/// Formats a token role. A field that has an older name appears under both.
pub fn token_role(stored: &v1::TokenRole) -> Map<String, Value> {
    let mut settings = vec![
        (
            role::ALLOWED_ENTITY_ALIASES,
            json!(stored.allowed_entity_aliases),
        ),
        (role::ALLOWED_POLICIES, json!(stored.allowed_policies)),
        (role::DISALLOWED_POLICIES, json!(stored.disallowed_policies)),
        (
            role::ALLOWED_POLICIES_GLOB,
            json!(stored.allowed_policies_glob),
        ),
        (
            role::DISALLOWED_POLICIES_GLOB,
            json!(stored.disallowed_policies_glob),
        ),
        (role::ORPHAN, json!(stored.orphan)),
        (role::RENEWABLE, json!(stored.renewable)),
        (role::PATH_SUFFIX, json!(stored.path_suffix)),
        (role::PERIOD, json!(seconds(stored.period.as_ref()))),
        (
            role::EXPLICIT_MAX_TTL,
            json!(seconds(stored.explicit_max_ttl.as_ref())),
        ),
        (role::NUM_USES, json!(stored.num_uses.unwrap_or(0))),
        (role::NO_DEFAULT_POLICY, json!(stored.no_default_policy)),
        (role::TOKEN_TYPE, json!(token_type(stored.token_type))),
    ];
    if !stored.bound_cidrs.is_empty() {
        settings.push((role::BOUND_CIDRS, json!(stored.bound_cidrs)));
    }

    let mut data = Map::from_iter([("name".to_owned(), json!(stored.name))]);
    for (setting, value) in settings {
        for spelling in setting.spellings() {
            data.insert(spelling.name.to_owned(), value.clone());
        }
    }

    data
}

/// Returns the settings that a response includes only when they are set.
fn optional_settings(mount: &v1::MountInfo) -> impl Iterator<Item = (&'static str, Value)> {
    let lists = [
        (
            field::AUDIT_REQUEST_KEYS,
            &mount.audit_non_hmac_request_keys,
        ),
        (
            field::AUDIT_RESPONSE_KEYS,
            &mount.audit_non_hmac_response_keys,
        ),
        (field::REQUEST_HEADERS, &mount.passthrough_request_headers),
        (field::RESPONSE_HEADERS, &mount.allowed_response_headers),
    ];
    let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());

    let visibility = Some(&mount.listing_visibility)
        .filter(|text| !text.is_empty())
        .map(|text| (field::LISTING_VISIBILITY, json!(text)));
    let alias_case = mount
        .case_insensitive_aliases
        .then_some((field::CASE_INSENSITIVE_ALIASES, json!(true)));

    lists
        .map(|(list, names)| (list, json!(names)))
        .chain(visibility)
        .chain(alias_case)
        .map(|(setting, value)| (setting.name, value))
}

/// Returns the options without kv's default version, as Vault does: Terraform would report a
/// default as drift.
fn configured_options(mount: &v1::MountInfo) -> Option<Value> {
    let mut options = mount.options.clone();
    if mount.default_version {
        options.remove("version");
    }
    (!options.is_empty()).then(|| json!(options))
}

/// Formats a mount as Vault and OpenBao do. A TTL of 0 means the system default. Each plugin has the
/// server's version, if that is known.
pub fn mount(mount: &v1::MountInfo, server_version: Option<&str>) -> Value {
    let plugin_version = server_version.map(|version| format!("v{version}+builtin.tenure"));
    let config = mount.config.unwrap_or_default();
    let options = configured_options(mount);
    let mut config_json = json!({
        field::DEFAULT_LEASE_TTL.name: seconds(config.default_lease_ttl.as_ref()),
        field::FORCE_NO_CACHE.name: mount.force_no_cache,
        field::MAX_LEASE_TTL.name: seconds(config.max_lease_ttl.as_ref()),
    });

    if mount.path.starts_with("auth/") {
        config_json[field::TOKEN_TYPE.name] = token_type(config.token_type).into();
    }
    if let Some(lockout) = &mount.user_lockout_config {
        config_json[field::LOCKOUT.name] = lockout_json(lockout).into();
    }
    for (name, value) in optional_settings(mount) {
        config_json[name] = value;
    }

    let mut entry = json!({
        "accessor": mount.accessor,
        field::CONFIG.name: config_json,
        field::DESCRIPTION.name: mount.description,
        field::EXTERNAL_ENTROPY_ACCESS.name: mount.external_entropy_access,
        field::LOCAL.name: mount.local,
        field::OPTIONS.name: options,
        field::SEAL_WRAP.name: mount.seal_wrap,
        field::TYPE.name: if mount.type_alias.is_empty() { &mount.r#type } else { &mount.type_alias },
        "uuid": mount.uuid,
        "plugin_version": "",
        "running_plugin_version": plugin_version.unwrap_or_default(),
        "running_sha256": "",
    });
    if !BUILT_IN_TYPES.contains(&mount.r#type.as_str()) {
        entry["deprecation_status"] = "supported".into();
    }

    entry
}

/// Formats the lockout settings. In responses, their names have a prefix.
fn lockout_json(lockout: &v1::UserLockoutConfig) -> Map<String, Value> {
    let reset = seconds(lockout.lockout_counter_reset_duration.as_ref());
    let settings: [(Field, Value); 4] = [
        (field::LOCKOUT_THRESHOLD, lockout.lockout_threshold().into()),
        (
            field::LOCKOUT_DURATION,
            seconds(lockout.lockout_duration.as_ref()).into(),
        ),
        (field::LOCKOUT_RESET, reset.into()),
        (field::LOCKOUT_DISABLE, lockout.lockout_disable().into()),
    ];
    Map::from_iter(settings.map(|(setting, value)| (format!("user_{}", setting.name), value)))
}

/// Formats a mount's tuning, with the effective TTLs.
pub fn tuning(mount: &v1::MountInfo) -> Value {
    let effective = mount.effective.unwrap_or_default();
    let mut tuning = json!({
        field::DEFAULT_LEASE_TTL.name: seconds(effective.default_lease_ttl.as_ref()),
        field::DESCRIPTION.name: mount.description,
        field::FORCE_NO_CACHE.name: mount.force_no_cache,
        field::MAX_LEASE_TTL.name: seconds(effective.max_lease_ttl.as_ref()),
    });

    if mount.path.starts_with("auth/") {
        tuning[field::TOKEN_TYPE.name] = token_type(effective.token_type).into();
    }
    if let (Value::Object(tuning), Some(lockout)) = (&mut tuning, &mount.user_lockout_config) {
        tuning.extend(lockout_json(lockout));
    }
    for (name, value) in optional_settings(mount) {
        tuning[name] = value;
    }
    if mount.external_entropy_access {
        tuning[field::EXTERNAL_ENTROPY_ACCESS.name] = true.into();
    }
    if let Some(options) = configured_options(mount) {
        tuning[field::OPTIONS.name] = options;
    }

    tuning
}
