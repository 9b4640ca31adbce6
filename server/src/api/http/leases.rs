//! HTTP routes of `LeaseService`: `sys/leases/…`, and the legacy `sys/renew` and `sys/revoke…`.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use tenure_backends::{
    Comparison,
    fields::{
        Field,
        FieldKind::{Bool, Choice, Duration, Text},
    },
    unsupported::Unsupported,
};
use tenure_core::types::{LeaseId, TokenId, limits::PAGE_ROWS_MAX, text::decode_base64};
use tenure_proto::v1;
use tonic::Code;

use super::{
    HttpCall,
    body::Input,
    fields::invalid,
    reply::Reply,
    route::{Route, list, read, write},
    seconds, time,
    token_fields::INCREMENT,
    unsupported,
};
use crate::{error::Error, operations::direct_child};

const FORCE: &str = "/v1/sys/leases/revoke-force/{prefix...}";
const LEGACY_FORCE: &str = "/v1/sys/revoke-force/{prefix...}";
const FORCE_HELP: &str =
    "Revokes the leases under a prefix, even if their credentials cannot be revoked.";
const LEASES_PATH: &str = "/v1/sys/leases";

const LEASE_ID: Field = Field::new(
    "lease_id",
    Text,
    "The lease ID. It can be omitted if the path contains it.",
)
.compared_as(Comparison::TRIMMED);
const PAYLOAD: Field = Field::new(
    "payload",
    Text,
    "Base64-encoded data to store with the lease, at most 64 KiB.",
)
.base64()
.secret();
const TTL: Field = Field::new(
    "ttl",
    Duration,
    "Initial TTL. Defaults to the system default.",
)
.ignored_if_empty();
const RENEWABLE: Field = Field::new("renewable", Bool, "Whether the lease can be renewed.")
    .default("true")
    .ignored_if_empty();
const SYNC: Field = Field::new("sync", Bool, "Wait until the revocation is complete.")
    .default("true")
    .ignored_if_empty();
const OWN_LEASES_ONLY: Field = Field::new(
    "own_leases_only",
    Bool,
    "Revoke only the caller's own leases, which needs no `sudo`.",
);
/// Clients repeat the prefix in the body.
const REPEATED_PREFIX: Field =
    Field::new("prefix", Text, "Ignored: the prefix in the path applies.");
const PREFIX: Field = Field::new("prefix", Text, "Count only the leases under this path.");
const TYPE: Field = Field::new(
    "type",
    Choice(&["irrevocable"]),
    "Include only the leases whose revocation has repeatedly failed.",
);
const CHILD_NAMESPACES: Field = Field::new(
    "include_child_namespaces",
    Bool,
    "Include the irrevocable leases of the descendant namespaces in which the caller may make this request.",
);
const BY: Field = Field::new(
    "by",
    Choice(&["token", "path", "role"]),
    "Group the counts by this property.",
);
const READABLE: Field = Field::new(
    "readable",
    Bool,
    "List the leases whose payloads the caller can read, instead of the caller's own.",
);

/// Returns the route whose errors a legacy lease route shares. Any other pattern is unchanged.
pub(super) fn current_pattern(pattern: &str) -> &str {
    match pattern {
        _ if pattern.starts_with("/v1/sys/renew") => "/v1/sys/leases/renew",
        _ if pattern.starts_with("/v1/sys/revoke") => "/v1/sys/leases/revoke",
        _ => pattern,
    }
}

impl HttpCall for v1::GrantLeaseRequest {
    /// Lets a client lease a resource of its own. Vault has no such route.
    const ROUTES: &'static [Route] = &[write("/v1/sys/leases/grant/{path...}")];
    const FIELDS: &'static [Field] = &[PAYLOAD, TTL, RENEWABLE];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let path = input.capture().unwrap_or_default().to_owned();
        let payload = decode_base64(&input.fields.text(&PAYLOAD)?);
        Ok(Self {
            path,
            payload: payload.ok_or_else(|| invalid(&PAYLOAD, "must be valid base64"))?,
            ttl: input.fields.duration(&TTL)?,
            renewable: input.fields.optional_flag(&RENEWABLE)?,
            request_id: std::mem::take(&mut input.request_id),
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let duration = seconds(response.lease_duration.as_ref());
        Reply::lease(
            response.lease_id,
            duration,
            response.renewable,
            response.warnings,
        )
    }
}

impl HttpCall for v1::LookupLeaseRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/leases/lookup")];
    const FIELDS: &'static [Field] = &[LEASE_ID.required()];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let lease_id = input.fields.identifier(&LEASE_ID)?;
        Ok(Self { lease_id })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        lease_reply(response.lease)
    }
}

fn lease_reply(lease: Option<v1::LeaseInfo>) -> Reply {
    let lease = lease.unwrap_or_default();
    let path = lease.lease_id.rsplit_once('/').map(|(path, _)| path);
    let mut data = json!({
        "id": lease.lease_id,
        "path": path,
        "issue_time": time(lease.issue_time.as_ref()),
        "expire_time": time(lease.expire_time.as_ref()),
        "last_renewal": time(lease.last_renewal_time.as_ref()),
        "renewable": lease.renewable,
        "ttl": seconds(lease.ttl.as_ref()),
    });
    if let Some(payload) = lease.payload {
        data["payload"] = Value::String(STANDARD.encode(payload));
    }
    Reply::data(data)
}

impl HttpCall for v1::ReadLeasePayloadRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/leases/payload/{lease_id...}")];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let lease_id = input.capture().unwrap_or_default().to_owned();
        Ok(Self { lease_id })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        lease_reply(response.lease)
    }
}

impl HttpCall for v1::RenewLeaseRequest {
    const ROUTES: &'static [Route] = &[
        write("/v1/sys/leases/renew"),
        write("/v1/sys/leases/renew/{lease_id...}"),
        write("/v1/sys/renew"),
        write("/v1/sys/renew/{lease_id...}"),
    ];
    const FIELDS: &'static [Field] = &[LEASE_ID, INCREMENT];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::LEASE_BY_ID;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            lease_id: input.capture_or_field(&LEASE_ID)?,
            increment: input.fields.duration(&INCREMENT)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let duration = seconds(response.lease_duration.as_ref());
        Reply::lease(
            response.lease_id,
            duration,
            response.renewable,
            response.warnings,
        )
    }
}

impl HttpCall for v1::RevokeLeaseRequest {
    const ROUTES: &'static [Route] = &[
        write("/v1/sys/leases/revoke"),
        write("/v1/sys/leases/revoke/{lease_id...}"),
        write("/v1/sys/revoke"),
        write("/v1/sys/revoke/{lease_id...}"),
    ];
    const FIELDS: &'static [Field] = &[LEASE_ID, SYNC];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::LEASE_BY_ID;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.is_async = input.fields.optional_flag(&SYNC)? == Some(false);
        let lease_id = input.capture_or_field(&LEASE_ID)?;
        if names_nothing(&lease_id) {
            return Err(Error::new(
                Code::NotFound,
                "LEASE_NOT_FOUND",
                "no such lease",
            ));
        }
        Ok(Self {
            lease_id,
            no_wait: input.is_async,
        })
    }

    fn to_reply(_response: Self::Answer, input: &Input) -> Reply {
        revocation_reply(input)
    }
}

/// Returns whether `text` is malformed and matches no lease, which Vault treats as already revoked. A
/// token, or an ID with quotes or a damaged namespace suffix, may name something valid instead, so
/// the call rejects it.
fn names_nothing(text: &str) -> bool {
    let unquoted = text.trim_matches(['"', '\'']);
    let without_suffix = unquoted.rsplit_once('.').map_or(unquoted, |(id, _)| id);
    let is_lease_id = [unquoted, without_suffix]
        .map(LeaseId::parse)
        .iter()
        .any(Result::is_ok);

    !text.is_empty() && !is_lease_id && !TokenId::looks_like_token(unquoted)
}

impl HttpCall for v1::RevokePrefixRequest {
    const ROUTES: &'static [Route] = &[
        write("/v1/sys/leases/revoke-prefix/{prefix...}"),
        write(FORCE).with_help(FORCE_HELP),
        write("/v1/sys/revoke-prefix/{prefix...}"),
        write(LEGACY_FORCE).with_help(FORCE_HELP),
    ];
    const FIELDS: &'static [Field] = &[SYNC, OWN_LEASES_ONLY, REPEATED_PREFIX];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.is_async = input.fields.optional_flag(&SYNC)? == Some(false);
        input.fields.text(&REPEATED_PREFIX)?;
        Ok(Self {
            prefix: input.capture().unwrap_or_default().to_owned(),
            force: matches!(input.pattern, FORCE | LEGACY_FORCE),
            no_wait: input.is_async,
            own_leases_only: input.fields.flag(&OWN_LEASES_ONLY)?,
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        revocation_reply(input).with_revocation_warnings(response.warnings)
    }
}

/// Returns 202 if the client asked not to wait, and otherwise 204.
fn revocation_reply(input: &Input) -> Reply {
    if input.is_async {
        Reply::accepted(Vec::new())
    } else {
        Reply::no_content()
    }
}

impl HttpCall for v1::ListLeasesRequest {
    const ROUTES: &'static [Route] = &[
        list("/v1/sys/leases/lookup"),
        list("/v1/sys/leases/lookup/{prefix...}"),
        read(LEASES_PATH)
            .with_fields(&[TYPE.required()])
            .with_help("Lists the irrevocable leases."),
    ];
    const FIELDS: &'static [Field] = &[READABLE, CHILD_NAMESPACES];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::LIST_LEASES;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        if input.pattern != LEASES_PATH {
            input.window = input.query.window()?;
        }

        let irrevocable = match (input.pattern, input.query.get(&TYPE)) {
            (LEASES_PATH, Some("irrevocable")) => true,
            // As in Vault and OpenBao, this route lists only irrevocable leases.
            (LEASES_PATH, None) => {
                return Err(Error::new(Code::NotFound, "NO_ROUTE", ""));
            }
            (LEASES_PATH, Some(_)) => {
                return Err(Error::invalid_argument("type: must be irrevocable"));
            }
            _ => false,
        };

        Ok(Self {
            prefix: input.capture().unwrap_or_default().to_owned(),
            page_size: u32::try_from(PAGE_ROWS_MAX).unwrap_or(u32::MAX),
            page_token: String::new(),
            irrevocable,
            include_child_namespaces: input.query.is_true(CHILD_NAMESPACES.name),
            readable: input.query.is_true(READABLE.name),
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        if input.pattern == LEASES_PATH {
            let leases: Vec<_> = response
                .leases
                .iter()
                .map(|lease| {
                    json!({
                        "lease_id": lease.lease_id,
                        "namespace_path": lease.namespace_path,
                        "error": lease.problem,
                    })
                })
                .collect();
            return Reply::data(json!({ "lease_count": leases.len(), "leases": leases }))
                .with_warnings(response.warnings);
        }
        let prefix = input.capture().unwrap_or_default();
        let children = response
            .leases
            .iter()
            .map(|lease| lease.lease_id.as_str())
            .filter_map(|id| direct_child(prefix, id));
        Reply::list(children, &input.window, response.warnings)
    }
}

impl HttpCall for v1::CountLeasesRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/leases/count")];
    const FIELDS: &'static [Field] = &[PREFIX, TYPE, BY, CHILD_NAMESPACES];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let irrevocable = match input.query.get(&TYPE) {
            None => false,
            Some("irrevocable") => true,
            Some(_) => return Err(Error::invalid_argument("type: must be irrevocable")),
        };
        let group_by = match input.query.get(&BY) {
            None => v1::CountLeasesBy::Unspecified,
            Some("token") => v1::CountLeasesBy::Token,
            Some("path") => v1::CountLeasesBy::Path,
            Some("role") => v1::CountLeasesBy::Role,
            Some(_) => return Err(Error::invalid_argument("by: must be token, path or role")),
        };
        Ok(Self {
            prefix: input.query.get(&PREFIX).unwrap_or_default().to_owned(),
            page_token: String::new(),
            by: group_by.into(),
            irrevocable,
            include_child_namespaces: input.query.is_true(CHILD_NAMESPACES.name),
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let counts: Map<String, Value> = response
            .groups
            .into_iter()
            .map(|group| (group.key, group.count.into()))
            .collect();
        Reply::data(json!({ "lease_count": response.count, "counts": counts }))
            .with_warnings(response.warnings)
    }
}
