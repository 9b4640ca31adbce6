//! HTTP routes of `MountService`: `sys/mounts`, `sys/auth`, `sys/remount`,
//! `sys/internal/ui/mounts` and `sys/internal/specs/openapi`.

use http::StatusCode;
use prost_types::Duration;
use serde_json::{Map, Value, json};
use tenure_backends::unsupported::Unsupported;
use tenure_proto::v1;

use super::{
    HttpCall,
    body::{Fields, Input},
    reply::Reply,
    route::{LOGICAL, Route, delete, help, read, write},
    seconds,
    token_roles::{role_token_type, take_string_list, token_type},
    unsupported,
};
use crate::error::Error;

const AUDIT_REQUEST: &str = "audit_non_hmac_request_keys";
const AUDIT_RESPONSE: &str = "audit_non_hmac_response_keys";
const CASE_INSENSITIVE_ALIASES: &str = "case_insensitive_aliases";
const LISTING_VISIBILITY: &str = "listing_visibility";
const REQUEST_HEADERS: &str = "passthrough_request_headers";
const RESPONSE_HEADERS: &str = "allowed_response_headers";
const MOUNTS: &str = "/v1/sys/mounts";
const MOUNT: &str = "/v1/sys/mounts/{path...}";
const TUNE: &str = "/v1/sys/mounts/{path...}/tune";
const AUTHS: &str = "/v1/sys/auth";
const AUTH: &str = "/v1/sys/auth/{path...}";
const AUTH_TUNE: &str = "/v1/sys/auth/{path...}/tune";
const VISIBLE_MOUNTS: &str = "/v1/sys/internal/ui/mounts";
const MOUNT_FOR_PATH: &str = "/v1/sys/internal/ui/mounts/{path...}";
const REMOUNT_STATUS: &str = "/v1/sys/remount/status/{id}";

/// Returns whether a mount path belongs to an auth method.
fn is_auth(path: &str) -> bool {
    path.starts_with("auth/")
}

/// Returns the mount path, adding the `auth/` prefix that the `sys/auth` routes omit.
fn path(input: &Input) -> String {
    let path = input.capture().unwrap_or_default();
    match input.pattern {
        AUTH | AUTH_TUNE => format!("auth/{path}"),
        _ => path.to_owned(),
    }
}

/// Takes a TTL field; `None` if it is absent or empty. As in Vault and OpenBao, "system" means 0.
fn take_ttl(fields: &mut Fields, name: &'static str) -> Result<Option<Duration>, Error> {
    match fields.take_text(name, "system") {
        true => Ok(Some(Duration::default())),
        false => Ok(fields.duration(name)?),
    }
}

/// Takes a list of names; `None` if the field is absent. Terraform sends `[""]` for an empty list.
fn take_names(fields: &mut Fields, field: &'static str) -> Result<Option<Vec<String>>, Error> {
    Ok(take_string_list(fields, field)?.map(|texts| texts.values))
}

/// Takes a list of field names that audit records leave unhashed; `None` if it is absent.
fn take_audit_keys(
    fields: &mut Fields,
    field: &'static str,
) -> Result<Option<v1::AuditKeys>, Error> {
    Ok(take_names(fields, field)?.map(|keys| v1::AuditKeys { keys }))
}

/// Returns the settings that a response includes only when they are set.
fn optional_settings(mount: &v1::MountInfo) -> impl Iterator<Item = (&'static str, Value)> {
    let lists = [
        (AUDIT_REQUEST, &mount.audit_non_hmac_request_keys),
        (AUDIT_RESPONSE, &mount.audit_non_hmac_response_keys),
        (REQUEST_HEADERS, &mount.passthrough_request_headers),
        (RESPONSE_HEADERS, &mount.allowed_response_headers),
    ];
    let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
    let visibility = Some(&mount.listing_visibility).filter(|text| !text.is_empty());
    let visibility = visibility.map(|text| (LISTING_VISIBILITY, json!(text)));
    let alias_case =
        (mount.case_insensitive_aliases).then_some((CASE_INSENSITIVE_ALIASES, json!(true)));
    lists
        .map(|(field, names)| (field, json!(names)))
        .chain(visibility)
        .chain(alias_case)
}

/// Takes an auth method's `user_lockout_config`; `None` if it is absent.
fn take_lockout_config(fields: &mut Fields) -> Result<Option<v1::UserLockoutConfig>, Error> {
    const FIELD: &str = "user_lockout_config";
    let is_set = fields.has(FIELD);
    let mut config = fields.fields(FIELD)?;
    let lockout = v1::UserLockoutConfig {
        lockout_threshold: config.count("lockout_threshold")?,
        lockout_duration: config.duration("lockout_duration")?,
        lockout_counter_reset_duration: config.duration("lockout_counter_reset_duration")?,
        lockout_disable: config.flag("lockout_disable")?,
    };
    fields.restore_unused(FIELD, config);
    Ok(is_set.then_some(lockout))
}

impl HttpCall for v1::MountRequest {
    const ROUTES: &'static [Route] = &[write(MOUNT), write(AUTH)];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::MOUNT;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let path = path(input);
        let fields = &mut input.fields;
        let mut config = fields.fields("config")?;
        let call = Self {
            path,
            r#type: fields.text("type")?,
            description: fields.text("description")?,
            config: Some(v1::MountConfig {
                default_lease_ttl: take_ttl(&mut config, "default_lease_ttl")?,
                max_lease_ttl: take_ttl(&mut config, "max_lease_ttl")?,
                token_type: role_token_type(&config.text("token_type")?)?.into(),
            }),
            options: fields.text_map("options")?.into_iter().collect(),
            request_id: std::mem::take(&mut input.request_id),
            audit_non_hmac_request_keys: take_names(&mut config, AUDIT_REQUEST)?
                .unwrap_or_default(),
            audit_non_hmac_response_keys: take_names(&mut config, AUDIT_RESPONSE)?
                .unwrap_or_default(),
            seal_wrap: fields.flag("seal_wrap")?.unwrap_or(false),
            local: fields.flag("local")?.unwrap_or(false),
            external_entropy_access: fields.flag("external_entropy_access")?.unwrap_or(false),
            force_no_cache: config.flag("force_no_cache")?.unwrap_or(false),
            case_insensitive_aliases: config.flag(CASE_INSENSITIVE_ALIASES)?.unwrap_or(false),
            listing_visibility: config.text(LISTING_VISIBILITY)?,
            passthrough_request_headers: take_names(&mut config, REQUEST_HEADERS)?
                .unwrap_or_default(),
            allowed_response_headers: take_names(&mut config, RESPONSE_HEADERS)?
                .unwrap_or_default(),
        };
        fields.restore_unused("config", config);
        Ok(call)
    }
}

impl HttpCall for v1::UnmountRequest {
    const ROUTES: &'static [Route] = &[delete(MOUNT), delete(AUTH)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { path: path(input) })
    }
}

impl HttpCall for v1::TuneMountRequest {
    const ROUTES: &'static [Route] = &[write(TUNE), write(AUTH_TUNE)];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::TUNE;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let path = path(input);
        let fields = &mut input.fields;
        Ok(Self {
            path,
            description: fields.optional_text("description")?,
            default_lease_ttl: take_ttl(fields, "default_lease_ttl")?,
            max_lease_ttl: take_ttl(fields, "max_lease_ttl")?,
            options: fields.text_map("options")?.into_iter().collect(),
            token_type: role_token_type(&fields.text("token_type")?)?.into(),
            user_lockout_config: take_lockout_config(fields)?,
            audit_non_hmac_request_keys: take_audit_keys(fields, AUDIT_REQUEST)?,
            audit_non_hmac_response_keys: take_audit_keys(fields, AUDIT_RESPONSE)?,
            seal_wrap: fields.flag("seal_wrap")?,
            local: fields.flag("local")?,
            external_entropy_access: fields.flag("external_entropy_access")?,
            case_insensitive_aliases: fields.flag(CASE_INSENSITIVE_ALIASES)?,
            listing_visibility: fields.optional_text(LISTING_VISIBILITY)?,
            passthrough_request_headers: take_string_list(fields, REQUEST_HEADERS)?,
            allowed_response_headers: take_string_list(fields, RESPONSE_HEADERS)?,
        })
    }
}

impl HttpCall for v1::RemountRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/remount")];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            from: input.fields.text("from")?,
            to: input.fields.text("to")?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        // The move is already complete. Clients poll its status by ID, so return the mount's UUID.
        let id = response.mount.unwrap_or_default().uuid;
        Reply::data_and_fields(Map::from_iter([("migration_id".to_owned(), id.into())]))
    }
}

impl HttpCall for v1::ListMountsRequest {
    const ROUTES: &'static [Route] = &[read(MOUNTS), read(AUTHS), read(VISIBLE_MOUNTS)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let listing = match input.pattern {
            AUTHS => v1::MountListing::Auth,
            VISIBLE_MOUNTS => v1::MountListing::Visible,
            _ => v1::MountListing::Unspecified,
        };
        Ok(Self {
            listing: listing.into(),
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let (mut secret, mut auth) = (Map::new(), Map::new());
        for mount in response.mounts {
            let (name, entry) = (mount.path.clone(), mount_json(mount));
            match name.strip_prefix("auth/") {
                Some(method) => auth.insert(method.to_owned(), entry),
                None => secret.insert(name, entry),
            };
        }
        match input.pattern {
            AUTHS => Reply::data_and_fields(auth),
            VISIBLE_MOUNTS => Reply::data(json!({ "secret": secret, "auth": auth })),
            _ => Reply::data_and_fields(secret),
        }
    }
}

impl HttpCall for v1::GetMountRequest {
    const ROUTES: &'static [Route] = &[
        read(MOUNT),
        read(AUTH),
        read(TUNE),
        read(AUTH_TUNE),
        read(MOUNT_FOR_PATH),
        read(REMOUNT_STATUS),
    ];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let view = match input.pattern {
            MOUNT_FOR_PATH => v1::MountLook::Unspecified,
            TUNE | AUTH_TUNE => v1::MountLook::Tuning,
            _ => v1::MountLook::Mount,
        };
        let (path, uuid) = match input.pattern {
            REMOUNT_STATUS => (String::new(), path(input)),
            _ => (path(input), String::new()),
        };
        Ok(Self {
            path,
            look: view.into(),
            uuid,
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let mount = response.mount.unwrap_or_default();
        match input.pattern {
            REMOUNT_STATUS => Reply::data(json!({
                "migration_id": mount.uuid,
                "migration_info": {
                    "source_mount": mount.moved_from,
                    "target_mount": mount.path,
                    "status": "success",
                },
            })),
            MOUNT_FOR_PATH => {
                let path = mount.path.clone();
                // Clients choose how to read secrets by this type, so it is never an alias.
                let mut data = mount_json(v1::MountInfo {
                    type_alias: String::new(),
                    ..mount
                });
                data["path"] = path.into();
                Reply::data(data)
            }
            TUNE | AUTH_TUNE => object_reply(tuning(&mount)),
            _ => object_reply(mount_json(mount)),
        }
    }
}

impl HttpCall for v1::GetPathHelpRequest {
    const ROUTES: &'static [Route] = &[help(LOGICAL)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { path: path(input) })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::bare(StatusCode::OK, json!({ "help": response.text }))
    }
}

impl HttpCall for v1::GetOpenApiDocumentRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/internal/specs/openapi")];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            generic_mount_paths: input.query.is_true("generic_mount_paths"),
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let document = serde_json::from_str(&response.document).unwrap_or_default();
        Reply::bare(StatusCode::OK, document)
    }
}

/// Returns a reply with an object's fields both in `data` and at the top level.
pub(super) fn object_reply(value: Value) -> Reply {
    match value {
        Value::Object(fields) => Reply::data_and_fields(fields),
        other => Reply::data(other),
    }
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

/// Formats a mount as Vault and OpenBao do. A TTL of 0 means the system default.
fn mount_json(mount: v1::MountInfo) -> Value {
    let config = mount.config.unwrap_or_default();
    let options = configured_options(&mount);
    let mut config_json = json!({
        "default_lease_ttl": seconds(config.default_lease_ttl.as_ref()),
        "force_no_cache": mount.force_no_cache,
        "max_lease_ttl": seconds(config.max_lease_ttl.as_ref()),
    });
    if is_auth(&mount.path) {
        config_json["token_type"] = token_type(config.token_type).into();
    }
    if let Some(lockout) = &mount.user_lockout_config {
        config_json["user_lockout_config"] = lockout_json(lockout).into();
    }
    for (name, value) in optional_settings(&mount) {
        config_json[name] = value;
    }
    json!({
        "accessor": mount.accessor,
        "config": config_json,
        "description": mount.description,
        "external_entropy_access": mount.external_entropy_access,
        "local": mount.local,
        "options": options,
        "plugin_version": "",
        "running_plugin_version": concat!("v", env!("CARGO_PKG_VERSION"), "+builtin.tenure"),
        "running_sha256": "",
        "seal_wrap": mount.seal_wrap,
        "type": if mount.type_alias.is_empty() { mount.r#type } else { mount.type_alias },
        "uuid": mount.uuid,
    })
}

/// Formats the lockout settings. Responses use different field names from requests.
fn lockout_json(lockout: &v1::UserLockoutConfig) -> Map<String, Value> {
    let times = [
        ("user_lockout_duration", &lockout.lockout_duration),
        (
            "user_lockout_counter_reset_duration",
            &lockout.lockout_counter_reset_duration,
        ),
    ];
    let times = times.map(|(name, time)| (name, seconds(time.as_ref()).into()));
    let others = [
        ("user_lockout_threshold", lockout.lockout_threshold().into()),
        ("user_lockout_disable", lockout.lockout_disable().into()),
    ];
    let fields = times.into_iter().chain(others);
    fields
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

/// Formats a mount's tuning, with the effective TTLs.
fn tuning(mount: &v1::MountInfo) -> Value {
    let effective = mount.effective.unwrap_or_default();
    let mut tuning = json!({
        "default_lease_ttl": seconds(effective.default_lease_ttl.as_ref()),
        "description": mount.description,
        "force_no_cache": mount.force_no_cache,
        "max_lease_ttl": seconds(effective.max_lease_ttl.as_ref()),
    });
    if is_auth(&mount.path) {
        tuning["token_type"] = token_type(effective.token_type).into();
    }
    if let (Value::Object(tuning), Some(lockout)) = (&mut tuning, &mount.user_lockout_config) {
        tuning.extend(lockout_json(lockout));
    }
    for (name, value) in optional_settings(mount) {
        tuning[name] = value;
    }
    if mount.external_entropy_access {
        tuning["external_entropy_access"] = true.into();
    }
    if let Some(options) = configured_options(mount) {
        tuning["options"] = options;
    }
    tuning
}
