//! The keys of the `listener`, `cache` and `api_proxy` stanzas.

use tenure_edge::config::keys::Foreign::{Ignored, RefusedUnlessFalse};
use tenure_edge::config::keys::{self, Key, Table, Takes, joined, key, no, none};

/// This module's tables, for the documentation.
pub const TABLES: &[&Table] = &[&LISTENER, &SOCKET, &AGENT_API, &CACHE, &API_PROXY];

/// `listener "tcp"`.
pub const LISTENER: Table = Table {
    about: "Serves HTTP and gRPC requests. A loopback listener uses plaintext unless it has a \
         certificate.",
    keys: &joined::<Key, { keys::LISTENER.keys.len() + OWN.len() }>(keys::LISTENER.keys, OWN),
    ..keys::LISTENER
};

/// `listener "unix"`.
pub const SOCKET: Table = Table {
    about: "Serves requests on a Unix socket. Any process with write permission on the socket \
         can use it.",
    keys: &joined::<Key, { keys::SOCKET.keys.len() + OWN.len() }>(keys::SOCKET.keys, OWN),
    ..keys::SOCKET
};

const OWN: &[Key] = &[
    key(
        "require_request_header",
        Takes::Flag,
        no,
        "Reject requests without the `X-Vault-Request: true` header. Web pages and \
         redirects cannot set it, so this protects against SSRF.",
    ),
    key(
        "role",
        Takes::Text("`default` or `metrics_only`"),
        || "default".into(),
        "With `metrics_only`, the listener serves only `/agent/v1/metrics`.",
    ),
    key(
        "agent_api",
        Takes::Stanza,
        none,
        "Settings of the agent's own API.",
    ),
];

/// `listener { agent_api { … } }`.
pub const AGENT_API: Table = Table {
    stanza: "listener: agent_api",
    about: "Settings of the agent's own API.",
    keys: &[key(
        "enable_quit",
        Takes::Flag,
        no,
        "Allow `POST /agent/v1/quit` to stop the agent.",
    )],
    foreign: &[],
};

const MEMORY: &str = "the cache is in memory only, so secrets are fetched again after a restart";
const CONSISTENT: &str = "reads are always consistent, on every server";
const STATIC: &str =
    "secrets without a lease are not cached, because the agent is not notified of changes";

const USE_AUTO_AUTH_TOKEN: Key = key(
    "use_auto_auth_token",
    Takes::Text("true, false or `force`"),
    no,
    "Use the auto-auth token for requests that have no token. `force` uses it for all requests.",
);

/// `cache`.
pub const CACHE: Table = Table {
    stanza: "cache",
    about: "Caches and renews the tokens and leases that services obtain through the agent. An \
         identical request gets the same response. Without this stanza, requests are only \
         forwarded.",
    keys: &[USE_AUTO_AUTH_TOKEN],
    foreign: &[
        ("persist", Ignored(MEMORY)),
        ("enforce_consistency", Ignored(CONSISTENT)),
        ("when_inconsistent", Ignored(CONSISTENT)),
        ("cache_static_secrets", RefusedUnlessFalse(STATIC)),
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
            RefusedUnlessFalse("omit the cache stanza instead"),
        ),
    ],
};

/// `api_proxy`.
pub const API_PROXY: Table = Table {
    stanza: "api_proxy",
    about: "Selects the token used for forwarded requests. The same key in `cache` is an older \
         alias.",
    keys: &[USE_AUTO_AUTH_TOKEN],
    foreign: &[
        ("enforce_consistency", Ignored(CONSISTENT)),
        ("when_inconsistent", Ignored(CONSISTENT)),
        (
            "prepend_configured_namespace",
            RefusedUnlessFalse("namespaces are not supported"),
        ),
    ],
};
