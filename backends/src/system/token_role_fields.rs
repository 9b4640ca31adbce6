//! The fields of a token role. Omitted fields keep their values.

#![expect(missing_docs, reason = "each field has its help text")]

use crate::{
    Comparison,
    fields::{
        Field,
        FieldKind::{Bool, Choice, Duration, Networks, Number, StringList, Text},
    },
};

/// The values of `token_type` in a role or a mount. `default` means `default-service`.
pub const TOKEN_TYPES: &[&str] = &[
    "service",
    "batch",
    "default",
    "default-service",
    "default-batch",
];

/// How policies compare [`TOKEN_TYPES`].
pub const TOKEN_TYPE_NAME: Comparison = Comparison::Converted(|name| match name {
    "default" => "default-service".to_owned(),
    name => name.to_owned(),
});

const fn names(name: &'static str, help: &'static str) -> Field {
    Field::new(name, StringList, help)
        .split_entries()
        .cleared_by_null()
        .restricts()
}

const fn policies(name: &'static str, help: &'static str) -> Field {
    names(name, help)
        .restricts_unless_empty()
        .compared_as(Comparison::PolicyName)
}

pub const ALLOWED_POLICIES: Field = policies(
    "allowed_policies",
    "Policies that tokens can have, even if the caller lacks them.",
);
pub const DISALLOWED_POLICIES: Field =
    policies("disallowed_policies", "Policies that tokens cannot have.");
pub const ALLOWED_POLICIES_GLOB: Field = policies(
    "allowed_policies_glob",
    "Like `allowed_policies`, with `*` as a wildcard.",
);
pub const DISALLOWED_POLICIES_GLOB: Field = policies(
    "disallowed_policies_glob",
    "Like `disallowed_policies`, with `*` as a wildcard.",
);
pub const ALLOWED_ENTITY_ALIASES: Field = names(
    "allowed_entity_aliases",
    "Values that a token's `entity_alias` can have, with `*` as a wildcard.",
)
.compared_as(Comparison::ANY_CASE);
pub const ORPHAN: Field = Field::new("orphan", Bool, "Create tokens without a parent.");
pub const RENEWABLE: Field = Field::new("renewable", Bool, "Whether tokens can be renewed.")
    .default("true")
    .restricts();
pub const PATH_SUFFIX: Field = Field::new(
    "path_suffix",
    Text,
    "Suffix of the tokens' source path, by which they can be revoked together.",
)
.cleared_by_null();
pub const PERIOD: Field = Field::new(
    "token_period",
    Duration,
    "Create periodic tokens, whose TTL is reset to this value at each renewal. 0 means not \
     periodic.",
)
.legacy(&["period"]);
pub const EXPLICIT_MAX_TTL: Field = Field::new(
    "token_explicit_max_ttl",
    Duration,
    "Maximum lifetime of a token, including renewals. 0 means no limit of the role's own.",
)
.legacy(&["explicit_max_ttl"])
.restricts();
pub const NUM_USES: Field = Field::new(
    "token_num_uses",
    Number,
    "Maximum number of uses of a token. 0 means unlimited.",
)
.restricts();
pub const BOUND_CIDRS: Field = Field::new(
    "token_bound_cidrs",
    Networks,
    "CIDR blocks or addresses from which tokens can be used.",
)
.legacy(&["bound_cidrs"])
.split_entries()
.cleared_by_null()
.restricts()
.compared_as(Comparison::Network);
pub const TOKEN_TYPE: Field = Field::new(
    "token_type",
    Choice(TOKEN_TYPES),
    "Token type. With `default-service` or `default-batch`, the caller can choose the other \
     type.",
)
.compared_as(TOKEN_TYPE_NAME)
.default(r#""default-service""#);
pub const NO_DEFAULT_POLICY: Field = Field::new(
    "token_no_default_policy",
    Bool,
    "Omit the `default` policy.",
)
.restricts();

pub const ALL: &[Field] = &[
    ALLOWED_POLICIES,
    DISALLOWED_POLICIES,
    ALLOWED_POLICIES_GLOB,
    DISALLOWED_POLICIES_GLOB,
    ALLOWED_ENTITY_ALIASES,
    ORPHAN,
    RENEWABLE,
    PATH_SUFFIX,
    PERIOD,
    EXPLICIT_MAX_TTL,
    NUM_USES,
    BOUND_CIDRS,
    TOKEN_TYPE,
    NO_DEFAULT_POLICY,
];
