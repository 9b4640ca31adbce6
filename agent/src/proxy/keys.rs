//! The keys of the `listener`, `cache` and `api_proxy` stanzas.

use tenure_edge::config::keys::UnsupportedKey::{Ignored, RejectedUnlessFalse};
use tenure_edge::config::keys::{self, ConfigKey, KeyTable, ValueType, joined, key, no, none};

/// This module's tables, for the documentation.
pub const TABLES: &[&KeyTable] = &[&LISTENER, &SOCKET, &AGENT_API, &CACHE, &API_PROXY];

/// `listener "tcp"`.
pub const LISTENER: KeyTable = KeyTable {
    about: "Serves HTTP and gRPC requests. A loopback listener uses plaintext unless it has a \
         certificate.",
    keys: &joined::<ConfigKey, { keys::LISTENER.keys.len() + AGENT_LISTENER_KEYS.len() }>(
        keys::LISTENER.keys,
        AGENT_LISTENER_KEYS,
    ),
    ..keys::LISTENER
};

/// `listener "unix"`.
pub const SOCKET: KeyTable = KeyTable {
    about: "Serves requests on a Unix socket. Any process with write permission on the socket \
         can use it.",
    keys: &joined::<ConfigKey, { keys::SOCKET.keys.len() + AGENT_LISTENER_KEYS.len() }>(
        keys::SOCKET.keys,
        AGENT_LISTENER_KEYS,
    ),
    ..keys::SOCKET
};

const AGENT_LISTENER_KEYS: &[ConfigKey] = &[
    key(
        "require_request_header",
        ValueType::Flag,
        no,
        "Reject requests without the `X-Vault-Request: true` header. Web pages and \
         redirects cannot set it, so this protects against SSRF.",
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
        none,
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
        no,
        "Allow `POST /agent/v1/quit` to stop the agent.",
    )],
    unsupported: &[],
};

const MEMORY: &str = "the cache is in memory only, so secrets are fetched again after a restart";
const CONSISTENT: &str = "reads are always consistent, on every server";
const STATIC: &str =
    "secrets without a lease are not cached, because the agent is not notified of changes";

const USE_AUTO_AUTH_TOKEN: ConfigKey = key(
    "use_auto_auth_token",
    ValueType::Text("true, false or `force`"),
    no,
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
        ("persist", Ignored(MEMORY)),
        ("enforce_consistency", Ignored(CONSISTENT)),
        ("when_inconsistent", Ignored(CONSISTENT)),
        ("cache_static_secrets", RejectedUnlessFalse(STATIC)),
        (
            "static_secret_token_capability_refresh_interval",
            Ignored(STATIC),
        ),
        (
            "static_secret_token_capability_refresh_behavior",
            Ignored(STATIC),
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
    about: "Selects the token used for forwarded requests. The same key in `cache` is an older \
         alias.",
    keys: &[USE_AUTO_AUTH_TOKEN],
    unsupported: &[
        ("enforce_consistency", Ignored(CONSISTENT)),
        ("when_inconsistent", Ignored(CONSISTENT)),
        (
            "prepend_configured_namespace",
            RejectedUnlessFalse("namespaces are not supported"),
        ),
    ],
};
