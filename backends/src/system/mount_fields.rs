//! The fields that enable and tune a mount. In a tune request, omitted fields keep their values.

#![expect(missing_docs, reason = "each field has its help text")]

use super::token_role_fields::{TOKEN_TYPE_NAME, TOKEN_TYPES};
use crate::{
    Comparison,
    fields::{
        Field,
        FieldKind::{Bool, Choice, Duration, Map, Number, StringList, Text},
    },
};

/// The value of a TTL that selects the system's.
pub const SYSTEM_TTL: &str = "system";

/// Declares a list of field or header names. Terraform sends `[""]` for an empty list.
const fn names(name: &'static str, help: &'static str) -> Field {
    Field::new(name, StringList, help)
        .split_entries()
        .cleared_by_null()
}

/// Declares one of Vault's flags that Tenure only stores.
const fn stored_flag(name: &'static str) -> Field {
    Field::new(
        name,
        Bool,
        "Stored and returned for compatibility with Vault. It has no effect.",
    )
    .ignored_if_empty()
}

pub const TYPE: Field = Field::new(
    "type",
    Text,
    "Backend type, such as `kv` or `userpass`. `kv-v1` and `kv-v2` select a version of kv.",
)
.required();
pub const DESCRIPTION: Field = Field::new(
    "description",
    Text,
    "Human-readable description, at most 512 bytes.",
)
.cleared_by_null();
pub const CONFIG_DESCRIPTION: Field = Field::new(
    "description",
    Text,
    "Description of the mount, unless the top-level field sets one.",
);
pub const OPTIONS: Field = Field::new(
    "options",
    Map,
    "Mount options. For kv, `version` is 1 (the default) or 2.",
);
pub const DEFAULT_LEASE_TTL: Field = Field::new(
    "default_lease_ttl",
    Duration,
    "Default TTL of leases and tokens. 0 or `system` means the system default.",
)
.compared_as(Comparison::ZeroNamed(SYSTEM_TTL))
.ignored_if_empty();
pub const MAX_LEASE_TTL: Field = Field::new(
    "max_lease_ttl",
    Duration,
    "Maximum TTL of leases and tokens. 0 or `system` means the system maximum.",
)
.compared_as(Comparison::ZeroNamed(SYSTEM_TTL))
.ignored_if_empty()
.restricts();
pub const TOKEN_TYPE: Field = Field::new(
    "token_type",
    Choice(TOKEN_TYPES),
    "Type of token that an auth method issues. Defaults to `default-service`.",
)
.compared_as(TOKEN_TYPE_NAME)
.cleared_by_null();
pub const LISTING_VISIBILITY: Field = Field::new(
    "listing_visibility",
    Text,
    "`hidden` or `unauth`. With `unauth`, the mount is listed without a token, and the console offers an auth method on its sign-in page.",
)
.cleared_by_null();
pub const CASE_INSENSITIVE_ALIASES: Field = Field::new(
    "case_insensitive_aliases",
    Bool,
    "Match an auth method's entity aliases in any case. New ldap mounts do so by default.",
)
.ignored_if_empty();
pub const AUDIT_REQUEST_KEYS: Field = names(
    "audit_non_hmac_request_keys",
    "Request fields whose values are not hashed in audit records.",
);
pub const AUDIT_RESPONSE_KEYS: Field = names(
    "audit_non_hmac_response_keys",
    "Response fields whose values are not hashed in audit records.",
);
pub const REQUEST_HEADERS: Field = names(
    "passthrough_request_headers",
    "Header names. They have no effect: no backend reads request headers.",
);
pub const RESPONSE_HEADERS: Field = names(
    "allowed_response_headers",
    "Header names. They have no effect: no backend sets response headers.",
);
pub const SEAL_WRAP: Field = stored_flag("seal_wrap");
pub const LOCAL: Field = stored_flag("local");
pub const EXTERNAL_ENTROPY_ACCESS: Field = stored_flag("external_entropy_access");
pub const FORCE_NO_CACHE: Field = stored_flag("force_no_cache");

pub const LOCKOUT_THRESHOLD: Field = Field::new(
    "lockout_threshold",
    Number,
    "Number of consecutive failed logins that locks a user. 0 means the default.",
)
.default("5")
.ignored_if_empty()
.restricts();
pub const LOCKOUT_DURATION: Field = Field::new(
    "lockout_duration",
    Duration,
    "Length of the lock after the last failure. 0 means the default.",
)
.default("900")
.ignored_if_empty()
.restricts();
pub const LOCKOUT_RESET: Field = Field::new(
    "lockout_counter_reset_duration",
    Duration,
    "Time after the last failure at which the count resets. 0 means the default.",
)
.default("900")
.ignored_if_empty()
.restricts();
pub const LOCKOUT_DISABLE: Field = Field::new("lockout_disable", Bool, "Disable user lockout.")
    .ignored_if_empty()
    .restricts();
pub const LOCKOUT: Field = Field::nested(
    "user_lockout_config",
    &[
        LOCKOUT_THRESHOLD,
        LOCKOUT_DURATION,
        LOCKOUT_RESET,
        LOCKOUT_DISABLE,
    ],
    "User lockout settings of an auth method. A read returns each with the prefix `user_`.",
);

pub const CONFIG: Field = Field::nested(
    "config",
    &[
        CONFIG_DESCRIPTION,
        DEFAULT_LEASE_TTL,
        MAX_LEASE_TTL,
        TOKEN_TYPE,
        AUDIT_REQUEST_KEYS,
        AUDIT_RESPONSE_KEYS,
        FORCE_NO_CACHE,
        CASE_INSENSITIVE_ALIASES,
        LISTING_VISIBILITY,
        REQUEST_HEADERS,
        RESPONSE_HEADERS,
    ],
    "Settings of the mount.",
);

/// The fields that enable a mount.
pub const ENABLE: &[Field] = &[
    TYPE,
    DESCRIPTION,
    OPTIONS,
    CONFIG,
    SEAL_WRAP,
    LOCAL,
    EXTERNAL_ENTROPY_ACCESS,
];

/// The fields that tune a mount.
pub const TUNING: &[Field] = &[
    DESCRIPTION,
    OPTIONS,
    DEFAULT_LEASE_TTL,
    MAX_LEASE_TTL,
    TOKEN_TYPE,
    LOCKOUT,
    AUDIT_REQUEST_KEYS,
    AUDIT_RESPONSE_KEYS,
    CASE_INSENSITIVE_ALIASES,
    LISTING_VISIBILITY,
    REQUEST_HEADERS,
    RESPONSE_HEADERS,
    SEAL_WRAP,
    LOCAL,
    EXTERNAL_ENTROPY_ACCESS,
];
