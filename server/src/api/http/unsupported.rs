//! Fields and query parameters under `sys/` and `auth/token/` that Vault or OpenBao accept and that
//! are not implemented. `docs/reference/compatibility.md` summarizes them.

use tenure_backends::unsupported::Unsupported;

const NO_PLUGINS: &str = "only built-in backends can be mounted";
const USE_NAMESPACE_HEADER: &str = "select the namespace with the X-Vault-Namespace header";

const PLUGIN_VERSION: Unsupported =
    Unsupported::rejected(&["plugin_version", "config.plugin_version"], NO_PLUGINS);
const QUOTA_ROLE: Unsupported =
    Unsupported::rejected(&["role"], "quotas apply to a path, not to a login role");

/// Mount settings that have no use here, as a tune request and as a mount's `config` name them.
const UNUSED_SETTINGS: Unsupported = Unsupported::ignored(&[
    "allowed_managed_keys",
    "delegated_auth_accessors",
    "identity_token_key",
    "override_pinned_version",
    "trim_request_trailing_slashes",
    "config.allowed_managed_keys",
    "config.delegated_auth_accessors",
    "config.identity_token_key",
    "config.override_pinned_version",
    "config.trim_request_trailing_slashes",
])
.with_default("false");
/// A read returns the name that is in its path.
const NAME: Unsupported = Unsupported::ignored(&["name"]);

pub const CREATE_TOKEN: &[Unsupported] = &[
    // The CLI's flag has this name. Without `policies`, a token gets all those of its parent.
    Unsupported::always_rejected(&["policy"], "the field is called policies"),
];
/// Vault's clients can send the token that authenticates the request in its body too.
pub const OWN_TOKEN: &[Unsupported] = &[Unsupported::ignored(&["token"])];
pub const TOKEN_ROLE: &[Unsupported] = &[
    NAME,
    Unsupported::rejected(&["token_policies"], "use allowed_policies"),
    Unsupported::rejected(
        &["token_ttl", "token_max_ttl"],
        "use token_explicit_max_ttl",
    )
    .with_default("0"),
    Unsupported::rejected(
        &["alias_metadata"],
        "a token role creates no alias metadata",
    ),
];
pub const MOUNT: &[Unsupported] = &[
    UNUSED_SETTINGS,
    Unsupported::ignored(&[
        "accessor",
        "deprecation_status",
        "running_plugin_version",
        "running_sha256",
        "uuid",
    ]),
    PLUGIN_VERSION,
    Unsupported::rejected(
        &["config.user_lockout_config"],
        "enable the auth method first, then set user_lockout_config at its tune endpoint",
    ),
    Unsupported::rejected(&["case_insensitive_aliases"], "set it inside config")
        .with_default("false"),
    Unsupported::ignored(&["plugin_name", "config.plugin_name", "config.options"]),
    // These fields belong in `config`, and are ignored at the top level.
    Unsupported::ignored(&["force_no_cache", "listing_visibility"]).with_default("false"),
];
pub const TUNE: &[Unsupported] = &[
    // A read returns the members of `user_lockout_config` under these names.
    Unsupported::ignored(&[
        "user_lockout_counter_reset_duration",
        "user_lockout_disable",
        "user_lockout_duration",
        "user_lockout_threshold",
    ]),
    UNUSED_SETTINGS,
    PLUGIN_VERSION,
    // Vault's clients send `force_no_cache` with every tune request, and Vault ignores it there
    // too.
    Unsupported::ignored(&["force_no_cache", "plugin_name"]).with_default("false"),
];
pub const TUNE_TOKENS: &[Unsupported] = &[
    UNUSED_SETTINGS,
    PLUGIN_VERSION,
    Unsupported::rejected(&["token_type"], "set token_type on a token role instead")
        .with_default("default-service"),
    Unsupported::ignored(&[
        "allowed_response_headers",
        "audit_non_hmac_request_keys",
        "audit_non_hmac_response_keys",
        "description",
        "external_entropy_access",
        "force_no_cache",
        "listing_visibility",
        "local",
        "options",
        "passthrough_request_headers",
        "plugin_name",
        "seal_wrap",
        "user_lockout_config",
    ])
    .with_default("false"),
];
pub const POLICY: &[Unsupported] = &[
    NAME,
    Unsupported::rejected(&["ttl"], "policies do not expire").with_default("0"),
    Unsupported::rejected(&["expiration"], "policies do not expire"),
    Unsupported::rejected(&["cas"], "policies have no versions to check"),
    Unsupported::rejected(&["cas_required"], "policies have no versions to check")
        .with_default("false"),
];
pub const CAPABILITIES: &[Unsupported] =
    &[Unsupported::rejected(&["namespace"], USE_NAMESPACE_HEADER).with_default("root")];
pub const LEASE_BY_ID: &[Unsupported] = &[Unsupported::rejected(
    &["url_lease_id"],
    "put the lease ID in the path, or use lease_id",
)];
pub const LIST_LEASES: &[Unsupported] = &[Unsupported::rejected(
    &["prefix"],
    "put the prefix in the path",
)];
pub const RATE_LIMIT: &[Unsupported] = &[
    QUOTA_ROLE,
    Unsupported::rejected(&["group_by"], "requests are counted per client address")
        .with_default("ip"),
    Unsupported::rejected(
        &["secondary_rate"],
        "requests are counted per client address",
    )
    .with_default("0"),
];
pub const LEASE_COUNT_QUOTA: &[Unsupported] =
    &[QUOTA_ROLE, Unsupported::ignored(&["counter", "counting"])];
pub const QUOTA_CONFIG: &[Unsupported] = &[
    Unsupported::rejected(
        &["enable_rate_limit_audit_logging"],
        "rate-limited requests are not audited",
    )
    .with_default("false"),
    Unsupported::rejected(
        &["absolute_rate_limit_exempt_paths"],
        "use rate_limit_exempt_paths",
    ),
];
pub const LIST_SECRETS: &[Unsupported] = &[Unsupported::rejected(
    &["exclude_deleted"],
    "a list includes secrets whose latest version is deleted",
)
.with_default("false")];
pub const CHANGE_PEER: &[Unsupported] = &[Unsupported::ignored(&["dr_operation_token"])];
pub const START_REKEY: &[Unsupported] = &[Unsupported::ignored(&["nonce"])];
pub const JOIN: &[Unsupported] = &[
    Unsupported::rejected(
        &["auto_join", "auto_join_scheme"],
        "cloud discovery is not implemented; set leader_api_addr",
    ),
    // Peers authenticate each other by their keys, not by certificates.
    Unsupported::ignored(&[
        "leader_ca_cert",
        "leader_client_cert",
        "leader_client_key",
        "leader_tls_servername",
    ]),
    Unsupported::ignored(&["auto_join_port"]).with_default("0"),
    Unsupported::ignored(&["retry"]).with_default("false"),
];
