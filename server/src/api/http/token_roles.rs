//! HTTP routes for token roles (`auth/token/roles/…`), token tuning (`sys/auth/token/tune`), and
//! the token and lease tidy endpoints.

use serde_json::json;
use tenure_backends::{
    fields::Field,
    system::{
        mount_fields::{DEFAULT_LEASE_TTL, MAX_LEASE_TTL},
        render, token_role_fields as role,
    },
    unsupported::Unsupported,
};
use tenure_core::types::limits::PAGE_ROWS_MAX;
use tenure_proto::v1::{self, RoleTokenType as Kind};

use super::{
    HttpCall,
    body::Input,
    fields::Fields,
    mounts::{lease_ttl, object_reply},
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

/// Returns a list of strings, or `None` if the field is absent.
pub(super) fn texts(fields: &Fields, field: &Field) -> Result<Option<v1::Texts>, Error> {
    Ok(fields.list(field)?.map(|values| v1::Texts { values }))
}

impl HttpCall for v1::WriteTokenRoleRequest {
    const ROUTES: &'static [Route] = &[write(ROLE)];
    const FIELDS: &'static [Field] = role::ALL;
    const UNSUPPORTED: &'static [Unsupported] = unsupported::TOKEN_ROLE;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let fields = &input.fields;
        Ok(Self {
            name: name(input),
            allowed_policies: texts(fields, &role::ALLOWED_POLICIES)?,
            disallowed_policies: texts(fields, &role::DISALLOWED_POLICIES)?,
            allowed_policies_glob: texts(fields, &role::ALLOWED_POLICIES_GLOB)?,
            disallowed_policies_glob: texts(fields, &role::DISALLOWED_POLICIES_GLOB)?,
            orphan: fields.optional_flag(&role::ORPHAN)?,
            renewable: fields.optional_flag(&role::RENEWABLE)?,
            // Unlike other strings, the suffix is also accepted as a list of its parts.
            path_suffix: fields
                .verbatim_list(&role::PATH_SUFFIX)?
                .map(|parts| parts.concat()),
            period: fields.duration(&role::PERIOD)?,
            explicit_max_ttl: fields.duration(&role::EXPLICIT_MAX_TTL)?,
            num_uses: fields.count(&role::NUM_USES)?,
            bound_cidrs: texts(fields, &role::BOUND_CIDRS)?,
            token_type: role_token_type(&fields.text(&role::TOKEN_TYPE)?).into(),
            no_default_policy: fields.optional_flag(&role::NO_DEFAULT_POLICY)?,
            allowed_entity_aliases: texts(fields, &role::ALLOWED_ENTITY_ALIASES)?,
        })
    }
}

/// Converts a valid `token_type` value, which may be empty.
pub(super) fn role_token_type(text: &str) -> Kind {
    match text {
        "service" => Kind::Service,
        "batch" => Kind::Batch,
        "default" | "default-service" => Kind::DefaultService,
        "default-batch" => Kind::DefaultBatch,
        _ => Kind::Unspecified,
    }
}

impl HttpCall for v1::ReadTokenRoleRequest {
    const ROUTES: &'static [Route] = &[read(ROLE)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data(render::token_role(&response.role.unwrap_or_default()).into())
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
    const FIELDS: &'static [Field] = &[DEFAULT_LEASE_TTL, MAX_LEASE_TTL];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::TUNE_TOKENS;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            default_lease_ttl: lease_ttl(&input.fields, &DEFAULT_LEASE_TTL)?,
            max_lease_ttl: lease_ttl(&input.fields, &MAX_LEASE_TTL)?,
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
            DEFAULT_LEASE_TTL.name: seconds(response.default_lease_ttl.as_ref()),
            MAX_LEASE_TTL.name: seconds(response.max_lease_ttl.as_ref()),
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
