//! HTTP routes for token roles (`auth/token/roles/…`), token tuning (`sys/auth/token/tune`), and
//! the token and lease tidy endpoints.

use prost_types::Duration;
use serde_json::json;
use tenure_backends::unsupported::Unsupported;
use tenure_core::types::limits::PAGE_ROWS_MAX;
use tenure_proto::v1::{self, RoleTokenType as Kind};

use super::{
    HttpCall,
    body::{Fields, Input},
    mounts::object_reply,
    reply::Reply,
    route::{Route, delete, list, read, write},
    seconds, unsupported,
};
use crate::error::Error;

const ROLE: &str = "/v1/auth/token/roles/{role}";
const TUNE: &str = "/v1/sys/auth/token/tune";
/// The path that the Vault and OpenBao CLIs use for [`TUNE`].
const TUNE_AS_MOUNT: &str = "/v1/sys/mounts/auth/token/tune";

fn name(input: &Input) -> String {
    input.capture().unwrap_or_default().to_owned()
}

/// Takes a list of strings, given as an array or a comma-separated string; `None` if the field is
/// absent.
pub(super) fn take_string_list(
    fields: &mut Fields,
    field: &'static str,
) -> Result<Option<v1::Texts>, Error> {
    let mut texts = take_entries(fields, field)?;
    if let Some(texts) = &mut texts {
        texts.values.retain(|text| !text.is_empty());
    }
    Ok(texts)
}

/// Like [`take_string_list`], for CIDR blocks. If all entries are blank, they are kept, so that the
/// call fails instead of allowing every address.
fn take_networks(fields: &mut Fields, field: &'static str) -> Result<Option<v1::Texts>, Error> {
    let mut texts = take_entries(fields, field)?;
    if let Some(texts) = &mut texts
        && !texts.values.iter().all(String::is_empty)
    {
        texts.values.retain(|text| !text.is_empty());
    }
    Ok(texts)
}

fn take_entries(fields: &mut Fields, field: &'static str) -> Result<Option<v1::Texts>, Error> {
    Ok(fields.optional_texts(field)?.map(|texts| {
        let entries = texts.iter().flat_map(|text| text.split(','));
        v1::Texts {
            values: entries.map(|text| text.trim().to_owned()).collect(),
        }
    }))
}

/// Takes a duration from `field`, or else from its legacy name.
fn take_duration(
    fields: &mut Fields,
    field: &'static str,
    legacy_field: &'static str,
) -> Result<Option<Duration>, Error> {
    let (new, old) = (fields.duration(field)?, fields.duration(legacy_field)?);
    Ok(new.or(old))
}

impl HttpCall for v1::WriteTokenRoleRequest {
    const ROUTES: &'static [Route] = &[write(ROLE)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let name = name(input);
        let fields = &mut input.fields;
        let bound = take_networks(fields, "token_bound_cidrs")?;
        let legacy_bound = take_networks(fields, "bound_cidrs")?;
        let suffix = fields.optional_texts("path_suffix")?;
        Ok(Self {
            name,
            allowed_policies: take_string_list(fields, "allowed_policies")?,
            disallowed_policies: take_string_list(fields, "disallowed_policies")?,
            allowed_policies_glob: take_string_list(fields, "allowed_policies_glob")?,
            disallowed_policies_glob: take_string_list(fields, "disallowed_policies_glob")?,
            orphan: fields.flag("orphan")?,
            renewable: fields.flag("renewable")?,
            path_suffix: suffix.map(|texts| texts.concat()),
            period: take_duration(fields, "token_period", "period")?,
            explicit_max_ttl: take_duration(fields, "token_explicit_max_ttl", "explicit_max_ttl")?,
            num_uses: fields.count("token_num_uses")?,
            bound_cidrs: bound.or(legacy_bound),
            token_type: role_token_type(&fields.text("token_type")?)?.into(),
            no_default_policy: fields.flag("token_no_default_policy")?,
            allowed_entity_aliases: take_string_list(fields, "allowed_entity_aliases")?,
        })
    }
}

/// Parses a `token_type` value.
pub(super) fn role_token_type(text: &str) -> Result<Kind, Error> {
    Ok(match text {
        "" => Kind::Unspecified,
        "service" => Kind::Service,
        "batch" => Kind::Batch,
        "default" | "default-service" => Kind::DefaultService,
        "default-batch" => Kind::DefaultBatch,
        _ => {
            let message = "token_type: must be service, batch, default-service or default-batch";
            return Err(Error::invalid_argument(message));
        }
    })
}

/// Formats a `token_type` value.
pub(super) fn token_type(number: i32) -> &'static str {
    match Kind::try_from(number) {
        Ok(Kind::Service) => "service",
        Ok(Kind::Batch) => "batch",
        Ok(Kind::DefaultBatch) => "default-batch",
        _ => "default-service",
    }
}

impl HttpCall for v1::ReadTokenRoleRequest {
    const ROUTES: &'static [Route] = &[read(ROLE)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let role = response.role.unwrap_or_default();
        let mut data = json!({
            "name": role.name,
            "allowed_entity_aliases": role.allowed_entity_aliases,
            "allowed_policies": role.allowed_policies,
            "disallowed_policies": role.disallowed_policies,
            "allowed_policies_glob": role.allowed_policies_glob,
            "disallowed_policies_glob": role.disallowed_policies_glob,
            "orphan": role.orphan,
            "renewable": role.renewable,
            "path_suffix": role.path_suffix,
            "token_period": seconds(role.period.as_ref()),
            "token_explicit_max_ttl": seconds(role.explicit_max_ttl.as_ref()),
            // The legacy field names.
            "period": seconds(role.period.as_ref()),
            "explicit_max_ttl": seconds(role.explicit_max_ttl.as_ref()),
            "token_num_uses": role.num_uses.unwrap_or(0),
            "token_no_default_policy": role.no_default_policy,
            "token_type": token_type(role.token_type),
        });
        if !role.bound_cidrs.is_empty() {
            data["bound_cidrs"] = role.bound_cidrs.clone().into();
            data["token_bound_cidrs"] = role.bound_cidrs.into();
        }
        Reply::data(data)
    }
}

impl HttpCall for v1::DeleteTokenRoleRequest {
    const ROUTES: &'static [Route] = &[delete(ROLE)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }
}

impl HttpCall for v1::ListTokenRolesRequest {
    const ROUTES: &'static [Route] = &[list("/v1/auth/token/roles")];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;
        Ok(Self {
            page_size: u32::try_from(PAGE_ROWS_MAX).unwrap_or(u32::MAX),
            page_token: String::new(),
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        Reply::list(response.names, &input.window, Vec::new())
    }
}

impl HttpCall for v1::TuneTokensRequest {
    const ROUTES: &'static [Route] = &[write(TUNE), write(TUNE_AS_MOUNT)];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::TUNE_TOKENS;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        // In Vault and OpenBao, "system" means 0.
        let mut take_ttl = |field| match input.fields.take_text(field, "system") {
            true => Ok(Some(Duration::default())),
            false => input.fields.duration(field),
        };
        Ok(Self {
            default_lease_ttl: take_ttl("default_lease_ttl")?,
            max_lease_ttl: take_ttl("max_lease_ttl")?,
        })
    }
}

impl HttpCall for v1::GetTokenTuningRequest {
    const ROUTES: &'static [Route] = &[read(TUNE), read(TUNE_AS_MOUNT)];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        object_reply(json!({
            "default_lease_ttl": seconds(response.default_lease_ttl.as_ref()),
            "max_lease_ttl": seconds(response.max_lease_ttl.as_ref()),
            "description": "tokens",
            "force_no_cache": false,
            "token_type": "default-service",
        }))
    }
}

impl HttpCall for v1::TidyTokensRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/tidy")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::accepted(response.warnings)
    }
}

impl HttpCall for v1::TidyLeasesRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/leases/tidy")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::accepted(response.warnings)
    }
}
