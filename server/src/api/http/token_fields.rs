//! The fields of the routes under `auth/token/`.

use tenure_backends::Comparison;
use tenure_backends::fields::{
    Field,
    FieldKind::{Bool, Choice, Duration, Map, Number, Statements, Text},
};

pub const TOKEN: Field = Field::new("token", Text, "The token.")
    .compared_as(Comparison::TRIMMED)
    .secret();
pub const ACCESSOR: Field = Field::new("accessor", Text, "The token's accessor.")
    .compared_as(Comparison::TRIMMED)
    .required();
pub const INCREMENT: Field = Field::new(
    "increment",
    Duration,
    "Requested TTL, counted from now. Defaults to the last increment, or the TTL at creation.",
)
.ignored_if_empty();
pub const ENTITY: Field = Field::new(
    "entity",
    Text,
    "The entity's ID or name, or an alias that only one entity has.",
)
.required();
pub const DRY_RUN: Field = Field::new(
    "dry_run",
    Bool,
    "Revoke nothing, and list a page of the service tokens that would be revoked.",
);
pub const CHILD_NAMESPACES: Field = Field::new(
    "include_child_namespaces",
    Bool,
    "Include the descendant namespaces in which the caller may make this request.",
);
pub const PAGE_TOKEN: Field = Field::new(
    "page_token",
    Text,
    "The `next_page_token` of the previous page.",
);

/// The fields of a new token.
pub mod create {
    use super::*;

    pub const ID: Field = Field::new(
        "id",
        Text,
        "Custom token value. Requires `sudo`. By default, the server generates the value.",
    )
    .secret();
    pub const POLICIES: Field = Field::new(
        "policies",
        Statements,
        "Policy names. Defaults to the parent's policies. Without `sudo`, they must be a subset of \
     the caller's.",
    )
    .restricts()
    .compared_as(Comparison::PolicyName);
    pub const META: Field = Field::new("meta", Map, "Metadata that lookups return.");
    pub const DISPLAY_NAME: Field = Field::new(
        "display_name",
        Text,
        "Human-readable name. It is stored with the prefix `token-`.",
    )
    .compared_as(Comparison::Converted(|name| {
        // As in `DisplayName::for_token`, except that a rule keeps its wildcards.
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '*', "-");
        name.strip_suffix('-').unwrap_or(&name).to_owned()
    }));
    pub const NUM_USES: Field = Field::new(
        "num_uses",
        Number,
        "Maximum number of uses. 0 means unlimited.",
    )
    .restricts();
    pub const NO_PARENT: Field = Field::new(
        "no_parent",
        Bool,
        "Create an orphan, which outlives the caller's token. Requires `sudo`.",
    );
    pub const NO_DEFAULT_POLICY: Field =
        Field::new("no_default_policy", Bool, "Omit the `default` policy.").restricts();
    pub const RENEWABLE: Field = Field::new("renewable", Bool, "Whether the token can be renewed.")
        .default("true")
        .restricts();
    pub const TTL: Field = Field::new(
        "ttl",
        Duration,
        "Initial TTL. Defaults to the system default, or to no expiry for a root token.",
    )
    .legacy(&["lease"])
    .ignored_if_empty()
    .restricts();
    pub const EXPLICIT_MAX_TTL: Field = Field::new(
        "explicit_max_ttl",
        Duration,
        "Maximum lifetime, including renewals.",
    )
    .ignored_if_empty()
    .restricts();
    pub const PERIOD: Field = Field::new(
        "period",
        Duration,
        "Create a periodic token, whose TTL is reset to this value at each renewal. Requires \
     `sudo`.",
    )
    .ignored_if_empty();
    pub const TYPE: Field = Field::new(
        "type",
        Choice(&["service", "batch"]),
        "Token type. Defaults to the role's type, or otherwise to `service`.",
    );
    pub const BOUND_CIDRS: Field = Field::new(
        "bound_cidrs",
        Statements,
        "CIDR blocks or addresses from which the token can be used. They must be within the role's \
     or, without `sudo`, the parent's, which are inherited by default.",
    )
    .restricts()
    .compared_as(Comparison::Network);
    pub const ENTITY_ALIAS: Field = Field::new(
        "entity_alias",
        Text,
        "Attach the token to the entity with this alias at `auth/token`. Requires a role that \
     allows the alias.",
    )
    .compared_as(Comparison::ANY_CASE);

    pub const ALL: &[Field] = &[
        ID,
        POLICIES,
        META,
        DISPLAY_NAME,
        NUM_USES,
        NO_PARENT,
        NO_DEFAULT_POLICY,
        RENEWABLE,
        TTL,
        EXPLICIT_MAX_TTL,
        PERIOD,
        TYPE,
        BOUND_CIDRS,
        ENTITY_ALIAS,
    ];
}
