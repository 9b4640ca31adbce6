//! The keys of the `listener`, `cache` and `api_proxy` stanzas.

use tenure_edge::config::keys::UnsupportedKey::{Ignored, RejectedUnlessFalse};
use tenure_edge::config::keys::{
    self, ConfigKey, KeyTable, ValueType, concat_slices, default_false, key, no_default,
};

/// This module's tables, for the documentation.
pub const TABLES: &[&KeyTable] = &[&LISTENER, &SOCKET, &AGENT_API, &CACHE, &API_PROXY];

/// `listener "tcp"`.
pub const LISTENER: KeyTable = KeyTable {
    about: "Serves HTTP and gRPC requests. A loopback listener uses plaintext unless it has a \
         certificate.",
    keys: &concat_slices::<ConfigKey, { keys::LISTENER.keys.len() + AGENT_LISTENER_KEYS.len() }>(
        keys::LISTENER.keys,
        AGENT_LISTENER_KEYS,
    ),
    ..keys::LISTENER
};

/// `listener "unix"`.
pub const SOCKET: KeyTable = KeyTable {
    about: "Serves requests on a Unix socket. Any process with write permission on the socket \
         can use it.",
    keys: &concat_slices::<ConfigKey, { keys::SOCKET.keys.len() + AGENT_LISTENER_KEYS.len() }>(
        keys::SOCKET.keys,
        AGENT_LISTENER_KEYS,
    ),
    ..keys::SOCKET
};

const AGENT_LISTENER_KEYS: &[ConfigKey] = &[
    key(
        "require_request_header",
        ValueType::Flag,
        default_false,
        "Reject requests without the `X-Vault-Request: true` header. A redirect \
         cannot set it, so this protects against SSRF. Metrics need no header.",
    ),
    key(
        "role",
        ValueType::Text("`default` or `metrics_only`"),
        || "default".into(),
        "With `metrics_only`, the listener serves only `/agent/v1/metrics`.",
    ),
    key(
        "agent_api",
        ValueType::Stanza,
        no_default,
        "Settings of the agent's own API.",
    ),
];

/// `listener { agent_api { … } }`.
pub const AGENT_API: KeyTable = KeyTable {
    stanza: "listener: agent_api",
    about: "Settings of the agent's own API.",
    keys: &[key(
        "enable_quit",
        ValueType::Flag,
        default_false,
        "Allow `POST /agent/v1/quit` to stop the agent.",
    )],
    unsupported: &[],
};

const IN_MEMORY_REASON: &str =
    "the cache is in memory only, so secrets are fetched again after a restart";
const CONSISTENCY_REASON: &str = "reads are always consistent, on every server";
const STATIC_SECRETS_REASON: &str =
    "secrets without a lease are not cached, so that a response is never stale";

const USE_AUTO_AUTH_TOKEN: ConfigKey = key(
    "use_auto_auth_token",
    ValueType::Text("true, false or `force`"),
    default_false,
    "Use the auto-auth token for requests that have no token. `force` uses it for all requests.",
);

/// `cache`.
pub const CACHE: KeyTable = KeyTable {
    stanza: "cache",
    about: "Caches and renews the tokens and leases that services obtain through the agent. An \
         identical request gets the same response. Without this stanza, requests are only \
         forwarded.",
    keys: &[USE_AUTO_AUTH_TOKEN],
    unsupported: &[
        ("persist", Ignored(IN_MEMORY_REASON)),
        ("enforce_consistency", Ignored(CONSISTENCY_REASON)),
        ("when_inconsistent", Ignored(CONSISTENCY_REASON)),
        (
            "cache_static_secrets",
            RejectedUnlessFalse(STATIC_SECRETS_REASON),
        ),
        (
            "static_secret_token_capability_refresh_interval",
            Ignored(STATIC_SECRETS_REASON),
        ),
        (
            "static_secret_token_capability_refresh_behavior",
            Ignored(STATIC_SECRETS_REASON),
        ),
        (
            "disable_caching_dynamic_secrets",
            RejectedUnlessFalse("omit the cache stanza instead"),
        ),
    ],
};

/// `api_proxy`.
pub const API_PROXY: KeyTable = KeyTable {
    stanza: "api_proxy",
    about: "Selects the token and namespace of forwarded requests. `use_auto_auth_token` in `cache` \
         is an older alias.",
    keys: &[
        USE_AUTO_AUTH_TOKEN,
        key(
            "prepend_configured_namespace",
            ValueType::Flag,
            default_false,
            "Make each request's namespace relative to the agent's namespace instead of the root.",
        ),
    ],
    unsupported: &[
        ("enforce_consistency", Ignored(CONSISTENCY_REASON)),
        ("when_inconsistent", Ignored(CONSISTENCY_REASON)),
    ],
};
