//! HTTP routes of `MountService`: `sys/mounts`, `sys/auth`, `sys/remount`,
//! `sys/internal/ui/mounts` and `sys/internal/specs/openapi`.

use http::StatusCode;
use serde_json::{Map, Value, json};
use tenure_backends::{
    Comparison,
    fields::{
        Field,
        FieldKind::{Bool, Text},
    },
    system::{mount_fields as field, render},
    unsupported::Unsupported,
};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    fields::Fields,
    reply::Reply,
    route::{LOGICAL, Route, delete, help, read, write},
    token_roles::{role_token_type, texts},
    unsupported,
};
use crate::error::Error;

const MOUNTS: &str = "/v1/sys/mounts";
const MOUNT: &str = "/v1/sys/mounts/{path...}";
const TUNE: &str = "/v1/sys/mounts/{path...}/tune";
const AUTHS: &str = "/v1/sys/auth";
const AUTH: &str = "/v1/sys/auth/{path...}";
const AUTH_TUNE: &str = "/v1/sys/auth/{path...}/tune";
const VISIBLE_MOUNTS: &str = "/v1/sys/internal/ui/mounts";
const MOUNT_FOR_PATH: &str = "/v1/sys/internal/ui/mounts/{path...}";
const REMOUNT_STATUS: &str = "/v1/sys/remount/status/{id}";
const READ_TUNING: &str = "Returns a mount's settings, with the TTLs that are in effect.";

const FROM: Field = Field::new("from", Text, "Current path of the mount.")
    .required()
    .compared_as(Comparison::PATH);
const TO: Field = Field::new("to", Text, "New path of the mount.")
    .required()
    .compared_as(Comparison::PATH);
const GENERIC_MOUNT_PATHS: Field = Field::new(
    "generic_mount_paths",
    Bool,
    "Describe each backend once, with its mount path as a parameter.",
);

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

/// Returns the field names that audit records leave unhashed, or `None` if the list is absent.
fn audit_keys(fields: &Fields, list: &Field) -> Result<Option<v1::AuditKeys>, Error> {
    Ok(fields.list(list)?.map(|keys| v1::AuditKeys { keys }))
}

/// Returns a mount's default or maximum TTL. As in Vault and OpenBao, `system` means 0.
pub(super) fn lease_ttl(
    fields: &Fields,
    ttl: &Field,
) -> Result<Option<prost_types::Duration>, Error> {
    if fields.text(ttl).is_ok_and(|text| text == field::SYSTEM_TTL) {
        Ok(Some(prost_types::Duration::default()))
    } else {
        fields.duration(ttl)
    }
}

fn lockout_config(lockout: Fields) -> Result<v1::UserLockoutConfig, Error> {
    Ok(v1::UserLockoutConfig {
        lockout_threshold: lockout.count(&field::LOCKOUT_THRESHOLD)?,
        lockout_duration: lockout.duration(&field::LOCKOUT_DURATION)?,
        lockout_counter_reset_duration: lockout.duration(&field::LOCKOUT_RESET)?,
        lockout_disable: lockout.optional_flag(&field::LOCKOUT_DISABLE)?,
    })
}

impl HttpCall for v1::MountRequest {
    const ROUTES: &'static [Route] = &[write(MOUNT), write(AUTH)];
    const FIELDS: &'static [Field] = field::ENABLE;
    const UNSUPPORTED: &'static [Unsupported] = unsupported::MOUNT;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let fields = &input.fields;
        let config = fields.object(&field::CONFIG)?.unwrap_or_default();
        let names = |list| config.list(list).map(Option::unwrap_or_default);
        let ignores_case = config.optional_flag(&field::CASE_INSENSITIVE_ALIASES)?;

        // Vault's Java driver sends both.
        let description = fields.text(&field::DESCRIPTION)?;
        let nested_description = config.text(&field::CONFIG_DESCRIPTION)?;

        Ok(Self {
            path: path(input),
            r#type: fields.text(&field::TYPE)?,
            description: if description.is_empty() {
                nested_description
            } else {
                description
            },
            config: Some(v1::MountConfig {
                default_lease_ttl: lease_ttl(&config, &field::DEFAULT_LEASE_TTL)?,
                max_lease_ttl: lease_ttl(&config, &field::MAX_LEASE_TTL)?,
                token_type: role_token_type(&config.text(&field::TOKEN_TYPE)?).into(),
            }),
            options: fields.map(&field::OPTIONS)?,
            request_id: std::mem::take(&mut input.request_id),
            audit_non_hmac_request_keys: names(&field::AUDIT_REQUEST_KEYS)?,
            audit_non_hmac_response_keys: names(&field::AUDIT_RESPONSE_KEYS)?,
            seal_wrap: fields.flag(&field::SEAL_WRAP)?,
            local: fields.flag(&field::LOCAL)?,
            external_entropy_access: fields.flag(&field::EXTERNAL_ENTROPY_ACCESS)?,
            force_no_cache: config.flag(&field::FORCE_NO_CACHE)?,
            case_insensitive_aliases: ignores_case == Some(true),
            case_sensitive_aliases: ignores_case == Some(false),
            listing_visibility: config.text(&field::LISTING_VISIBILITY)?,
            passthrough_request_headers: names(&field::REQUEST_HEADERS)?,
            allowed_response_headers: names(&field::RESPONSE_HEADERS)?,
        })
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
    const FIELDS: &'static [Field] = field::TUNING;
    const UNSUPPORTED: &'static [Unsupported] = unsupported::TUNE;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let path = path(input);
        let fields = &input.fields;
        let token_type = match fields.optional_text(&field::TOKEN_TYPE)?.as_deref() {
            Some("") if is_auth(&path) => v1::RoleTokenType::DefaultService,
            text => role_token_type(text.unwrap_or_default()),
        };

        Ok(Self {
            path,
            description: fields.optional_text(&field::DESCRIPTION)?,
            default_lease_ttl: lease_ttl(fields, &field::DEFAULT_LEASE_TTL)?,
            max_lease_ttl: lease_ttl(fields, &field::MAX_LEASE_TTL)?,
            options: fields.map(&field::OPTIONS)?,
            token_type: token_type.into(),
            user_lockout_config: fields
                .object(&field::LOCKOUT)?
                .map(lockout_config)
                .transpose()?,
            audit_non_hmac_request_keys: audit_keys(fields, &field::AUDIT_REQUEST_KEYS)?,
            audit_non_hmac_response_keys: audit_keys(fields, &field::AUDIT_RESPONSE_KEYS)?,
            seal_wrap: fields.optional_flag(&field::SEAL_WRAP)?,
            local: fields.optional_flag(&field::LOCAL)?,
            external_entropy_access: fields.optional_flag(&field::EXTERNAL_ENTROPY_ACCESS)?,
            case_insensitive_aliases: fields.optional_flag(&field::CASE_INSENSITIVE_ALIASES)?,
            listing_visibility: fields.optional_text(&field::LISTING_VISIBILITY)?,
            passthrough_request_headers: texts(fields, &field::REQUEST_HEADERS)?,
            allowed_response_headers: texts(fields, &field::RESPONSE_HEADERS)?,
        })
    }
}

impl HttpCall for v1::RemountRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/remount")];
    const FIELDS: &'static [Field] = &[FROM, TO];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            from: input.fields.text(&FROM)?,
            to: input.fields.text(&TO)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        // The move is already complete. Clients poll its status by ID, so return the mount's UUID.
        let id = response.mount.unwrap_or_default().uuid;
        Reply::data_and_fields(Map::from_iter([("migration_id".to_owned(), id.into())]))
    }
}

impl HttpCall for v1::ListMountsRequest {
    const ROUTES: &'static [Route] = &[
        read(MOUNTS).with_help("Lists the secrets engines."),
        read(AUTHS).with_help("Lists the auth methods."),
        read(VISIBLE_MOUNTS).with_help(
            "Lists the mounts that the caller has access to, and those whose `listing_visibility` \
             is `unauth`. Without a token, it lists only the latter.",
        ),
    ];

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
        let mut secret = Map::new();
        let mut auth = Map::new();
        for mount in response.mounts {
            let name = mount.path.clone();
            // A listing without a token has only a few fields.
            let entry = match mount.config {
                Some(_) => mount_json(mount),
                None => json!({
                    field::DESCRIPTION.name: mount.description,
                    field::OPTIONS.name: mount.options,
                    field::TYPE.name: mount.r#type,
                }),
            };

            match name.strip_prefix("auth/") {
                Some(method) => auth.insert(method.to_owned(), entry),
                None => secret.insert(name, entry),
            };
        }

        match input.pattern {
            AUTHS => Reply::data_and_fields(auth),
            VISIBLE_MOUNTS => Reply::data(json!({ "secret": secret, "auth": auth })),
            // Clients read every entry of `data` as a mount.
            _ if response.has_namespaces => {
                Reply::data_and_fields(secret).with_top_level_field("has_namespaces", true.into())
            }
            _ => Reply::data_and_fields(secret),
        }
    }
}

impl HttpCall for v1::GetMountRequest {
    const ROUTES: &'static [Route] = &[
        read(MOUNT),
        read(AUTH),
        read(TUNE).with_help(READ_TUNING),
        read(AUTH_TUNE).with_help(READ_TUNING),
        read(MOUNT_FOR_PATH).with_help("Returns the mount that serves a path."),
        read(REMOUNT_STATUS).with_help("Returns the result of moving a mount."),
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
            TUNE | AUTH_TUNE => object_reply(render::tuning(&mount)),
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
    const FIELDS: &'static [Field] = &[GENERIC_MOUNT_PATHS];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            generic_mount_paths: input.query.is_true(GENERIC_MOUNT_PATHS.name),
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

fn mount_json(mount: v1::MountInfo) -> Value {
    render::mount(&mount, Some(env!("CARGO_PKG_VERSION")))
}
