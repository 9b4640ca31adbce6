//! The types of objects that the server or the identity store holds, rather than a mount. A test
//! compares them with the server's OpenAPI document.

use std::{collections::BTreeMap, sync::LazyLock};

use serde_json::{Value, json};
use tenure_backends::{
    Comparison, MountKind, check_mount,
    fields::{
        Field,
        FieldKind::{self, Bool, Choice, Duration, Map, Networks, Number, StringList, Text},
    },
    resource::{self, Resource},
};
use tenure_core::{
    policy,
    quota::QuotaPath,
    types::{
        Meta, PolicySet,
        limits::{MOUNT_DESCRIPTION_BYTES_MAX, RATE_INTERVAL_SECONDS_MAX},
    },
};

use super::{
    address::Address,
    mfa,
    names::with_sample_ids,
    schema::{self, Kind, Type, backend_name},
    value::{Values, names, text},
};

pub(super) const fn field(name: &'static str, kind: FieldKind) -> Field {
    Field::new(name, kind, "")
}

/// A list of case-insensitive names.
pub(super) const fn name_list(name: &'static str) -> Field {
    field(name, StringList).compared_as(Comparison::PolicyName)
}

pub(super) fn new_type(kind: Kind, resource: Resource, fields: &[&[Field]]) -> Type {
    Type {
        kind,
        resource,
        fields: fields.concat(),
        unsupported: &[],
        backend: None,
        can_delete: resource.parent().is_some() && kind != Kind::Secret,
    }
}

const TOKEN_TYPE: Field = field(
    "token_type",
    Choice(&["service", "batch", "default-service", "default-batch"]),
)
.default(r#""default-service""#);
const TTLS: &[Field] = &[
    field("default_lease_ttl", Duration),
    field("max_lease_ttl", Duration),
];
/// The fields of a new mount that are not part of its `config`.
pub(crate) const MOUNT_ATTRIBUTES: &[Field] = &[
    field("type", Text),
    field("description", Text),
    field("options", Map),
    field("seal_wrap", Bool),
    field("local", Bool),
    field("external_entropy_access", Bool),
];
const MOUNT_CONFIG: &[Field] = &[
    field("audit_non_hmac_request_keys", StringList),
    field("audit_non_hmac_response_keys", StringList),
    field("force_no_cache", Bool),
    field("listing_visibility", Choice(&["hidden", "unauth"])),
    field("passthrough_request_headers", StringList),
    field("allowed_response_headers", StringList),
];
/// The members of `user_lockout_config`.
pub(crate) const LOCKOUT: &[Field] = &[
    field("lockout_threshold", Number),
    field("lockout_duration", Duration),
    field("lockout_counter_reset_duration", Duration),
    field("lockout_disable", Bool),
];

const fn mount(path: &'static str) -> Resource {
    Resource {
        fixed: &["type", "force_no_cache"],
        normalize: flatten_mount,
        ..Resource::new(path)
    }
}

fn flatten_mount(mut data: Value) -> Option<Value> {
    let mut config = data["config"].take();
    for field in LOCKOUT {
        data[field.name] = config["user_lockout_config"][format!("user_{}", field.name)].clone();
    }
    data.as_object_mut()?.append(config.as_object_mut()?);
    if data["options"] == json!({ "version": "1" }) {
        data["options"].take();
    }
    Some(data)
}

pub(crate) static SECRETS_MOUNT: LazyLock<Type> = LazyLock::new(|| {
    let fields = [MOUNT_ATTRIBUTES, TTLS, MOUNT_CONFIG];
    let kind = Kind::Mount(MountKind::Secrets);
    new_type(kind, mount("sys/mounts/{path}"), &fields)
});

/// The setting of an auth method whose default depends on the method's type.
pub(crate) const ALIAS_CASE: &str = "case_insensitive_aliases";

/// Returns whether an object is a mount that gets [`ALIAS_CASE`] unless it is turned off.
pub(crate) fn ignores_alias_case_by_default(address: &Address, values: &Values) -> bool {
    schema::backend(address, values).is_some_and(|backend| backend.has_case_insensitive_aliases)
}

pub(crate) static AUTH_MOUNT: LazyLock<Type> = LazyLock::new(|| {
    let own: &[Field] = &[TOKEN_TYPE, field(ALIAS_CASE, Bool)];
    let fields = [MOUNT_ATTRIBUTES, TTLS, MOUNT_CONFIG, own, LOCKOUT];
    let kind = Kind::Mount(MountKind::Auth);
    new_type(kind, mount("sys/auth/{path}"), &fields)
});

pub(crate) static TOKEN_MOUNT: LazyLock<Type> = LazyLock::new(|| {
    let kind = Kind::Mount(MountKind::Auth);
    new_type(kind, mount("sys/auth/token"), &[TTLS])
});

pub(crate) static POLICY: LazyLock<Type> = LazyLock::new(|| {
    let fields = [
        field("policy", Text).legacy(&["rules"]).required(),
        field("allow_slashes_in_identity_templates", Bool),
        field("allow_wildcards_in_identity_templates", Bool),
    ];
    new_type(Kind::Policy, resource::POLICY, &[&fields])
});

const ENTITY_PATH: Resource = Resource::case_insensitive("identity/entity/name/{name}");
const GROUP_PATH: Resource = Resource::case_insensitive("identity/group/name/{name}");
const IDENTITY: &[Field] = &[field("policies", StringList), field("metadata", Map)];
const ALIAS_NAME: Field = field("name", Text).required();
pub(crate) const MEMBER_ENTITIES: &str = "member_entities";
pub(crate) const MEMBER_GROUPS: &str = "member_groups";

pub(crate) static ENTITY: LazyLock<Type> = LazyLock::new(|| {
    let fields = [IDENTITY, &[field("disabled", Bool)]];
    new_type(Kind::Entity, ENTITY_PATH, &fields)
});

pub(crate) static GROUP: LazyLock<Type> = LazyLock::new(|| {
    let own = [
        field("type", Choice(&["internal", "external"])).default(r#""internal""#),
        name_list(MEMBER_ENTITIES),
        name_list(MEMBER_GROUPS),
    ];
    let resource = Resource {
        fixed: &["type"],
        ..GROUP_PATH
    };
    new_type(Kind::Group, resource, &[IDENTITY, &own])
});

pub(crate) static ENTITY_ALIAS: LazyLock<Type> = LazyLock::new(|| {
    let fields = [ALIAS_NAME, field("custom_metadata", Map)];
    new_type(Kind::EntityAlias, ENTITY_PATH, &[&fields])
});

/// A group has at most one alias, so the label of its block is the field `auth`.
pub(crate) static GROUP_ALIAS: LazyLock<Type> = LazyLock::new(|| {
    let fields = [ALIAS_NAME, field("auth", Text)];
    new_type(Kind::GroupAlias, GROUP_PATH, &[&fields])
});

pub(crate) static SECRET: LazyLock<Type> =
    LazyLock::new(|| new_type(Kind::Secret, Resource::new("{path}"), &[]));

/// The types that `resource` blocks declare.
pub(crate) static RESOURCES: LazyLock<Vec<Type>> = LazyLock::new(|| {
    let plain = |path, fields: &[Field]| new_type(Kind::Plain, Resource::new(path), &[fields]);
    let token_role = [
        name_list("allowed_policies"),
        name_list("disallowed_policies"),
        name_list("allowed_policies_glob"),
        name_list("disallowed_policies_glob"),
        name_list("allowed_entity_aliases"),
        field("orphan", Bool),
        field("renewable", Bool).default("true"),
        field("path_suffix", Text),
        field("token_period", Duration).legacy(&["period"]),
        field("token_explicit_max_ttl", Duration).legacy(&["explicit_max_ttl"]),
        field("token_num_uses", Number),
        field("token_bound_cidrs", Networks).legacy(&["bound_cidrs"]),
        TOKEN_TYPE,
        field("token_no_default_policy", Bool),
    ];
    let rate_limit = [
        field("path", Text),
        field("rate", Number).required(),
        field("interval", Duration).default("1"),
        field("block_interval", Duration),
        field(INHERITABLE, Bool),
    ];
    let lease_count = [
        field("path", Text),
        field("max_leases", Number).required(),
        field(INHERITABLE, Bool),
    ];
    let quotas = [
        field("rate_limit_exempt_paths", StringList),
        field("enable_rate_limit_response_headers", Bool),
    ];
    let rotation = [
        field("enabled", Bool).default("true"),
        field("max_operations", Number).default("3865470566"),
        field("interval", Duration),
    ];
    let header = Resource {
        normalize: |data| data.as_object()?.values().next().cloned(),
        ..Resource::case_insensitive("sys/config/auditing/request-headers/{name}")
    };
    let role = Resource {
        policies_field: "allowed_policies",
        ..Resource::new("auth/token/roles/{role}")
    };
    vec![
        new_type(Kind::Plain, role, &[&token_role]),
        new_type(Kind::Header, header, &[&[field("hmac", Bool)]]),
        new_type(
            Kind::Plain,
            quota(resource::RATE_LIMIT_QUOTA),
            &[&rate_limit],
        ),
        new_type(
            Kind::Plain,
            quota(resource::LEASE_COUNT_QUOTA),
            &[&lease_count],
        ),
        plain("sys/quotas/config", &quotas),
        plain("sys/rotate/config", &rotation),
    ]
});

pub(crate) const INHERITABLE: &str = "inheritable";

/// Describes a quota. The server keeps an omitted `inheritable`, whose default depends on the path.
fn quota(resource: Resource) -> Resource {
    Resource {
        is_replaced: false,
        computed: &[INHERITABLE],
        normalize: |mut data| {
            let default = is_inheritable_by_default(text(&data["path"]));
            data.as_object_mut()?
                .entry(INHERITABLE)
                .or_insert(default.into());
            Some(data)
        },
        ..resource
    }
}

/// A global quota's path can be empty, `/` or `*`.
fn is_inheritable_by_default(path: &str) -> bool {
    QuotaPath::parse(path).is_ok_and(|path| path.is_global())
}

/// Returns whether a quota's `inheritable` differs from the default for its path.
pub(crate) fn overrides_inheritance(values: &Values) -> bool {
    let is_inheritable = values.get(INHERITABLE).is_some_and(|value| value == true);
    is_inheritable != is_inheritable_by_default(values.get("path").map_or("", text))
}

/// Returns why the server would reject an object of these types, as `field: problem`.
pub(crate) fn check(address: &Address, values: &Values) -> Result<(), String> {
    let number = |name| values.get(name).and_then(Value::as_u64).unwrap_or(0);
    let string = |name| values.get(name).map_or("", text);
    let require = |holds: bool, problem: &str| holds.then_some(()).ok_or(problem.to_owned());

    for field in &address.r#type.fields {
        let invalid = |problem: &dyn std::fmt::Display| format!("{}: {problem}", field.name);
        let Some(value) = values.get(field.name) else {
            require(!field.required, &invalid(&"must not be empty or zero"))?;
            continue;
        };
        require(value != -1, &invalid(&"must not be negative"))?;

        if field.name.ends_with("policies") {
            let policies = PolicySet::parse(names(values, field.name));
            let is_root = policies.map_err(|error| invalid(&error))?.is_root();
            require(
                field.name != "policies" || !is_root,
                &invalid(&"must not include root"),
            )?;
        }

        if ["path", "rate_limit_exempt_paths"].contains(&field.name) {
            for path in names(values, field.name) {
                QuotaPath::parse(path).map_err(|error| invalid(&error))?;
            }
        }

        if field.name.ends_with("metadata") {
            Meta::new(string_map(value)).map_err(|error| invalid(&error))?;
        }
    }

    match (address.kind(), address.r#type.resource.path) {
        (Kind::Mount(kind), _) => {
            if address.r#type.can_delete {
                let options = values.get("options").map(string_map).unwrap_or_default();
                check_mount(kind, backend_name(string("type")), &options)
                    .map_err(|error| error.to_string())?;
            }

            let max = number("max_lease_ttl");
            let fits = max == 0 || number("default_lease_ttl") <= max;
            require(fits, "default_lease_ttl: must not exceed max_lease_ttl")?;
            let fits = string("description").len() <= MOUNT_DESCRIPTION_BYTES_MAX;
            require(fits, "description: is too long")
        }
        (Kind::Policy, _) => {
            let parsed = policy::parse(&with_sample_ids(string("policy")));
            parsed
                .and_then(|policy| policy.check_restrictions_apply())
                .map_err(|error| format!("policy: {error}"))
        }
        (Kind::MfaEnforcement, _) => mfa::check_enforcement(&address.name, values),
        (Kind::Group, _) => {
            let has_members =
                [MEMBER_ENTITIES, MEMBER_GROUPS].map(|name| values.contains_key(name));
            let holds = string("type") != "external" || has_members == [false; 2];
            require(
                holds,
                "type: an external group gets its members from logins",
            )
        }
        (_, "sys/quotas/rate-limit/{name}") => {
            let fits = |name| number(name) <= RATE_INTERVAL_SECONDS_MAX;
            require(fits("interval"), "interval: must be at most 24h")?;
            require(
                fits("block_interval"),
                "block_interval: must be at most 24h",
            )
        }
        (_, "sys/rotate/config") => {
            let fits = !(1..24 * 3600).contains(&number("interval"));
            require(fits, "interval: must be 0 or at least 24h")?;
            let fits = matches!(number("max_operations"), 0 | 1_000_000..=3_865_470_566);
            require(fits, "max_operations: must be 1000000 to 3865470566")
        }
        (_, "auth/token/roles/{role}") if string("token_type").ends_with("batch") => {
            let limits = ["token_period", "token_explicit_max_ttl", "token_num_uses"];
            let holds = limits.map(number) == [0; 3];
            let problem = "token_type: batch tokens have no period, explicit max TTL or use limit";
            require(holds, problem)
        }
        _ => Ok(()),
    }
}

/// Converts a JSON object of strings.
pub(crate) fn string_map(value: &Value) -> BTreeMap<String, String> {
    value
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, value)| (key.clone(), text(value).to_owned()))
        .collect()
}
