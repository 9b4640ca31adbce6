//! The server-only listener keys, appended to the keys that the server and the agent share.

use tenure_edge::config::keys::Foreign::{Ignored, RefusedUnless, RefusedUnlessFalse};
use tenure_edge::config::keys::{
    self, ADDRESS, Foreign, ForeignKeys, Key, Table, Takes, joined, key,
};

/// `listener "tcp"`.
pub const LISTENER: Table = Table {
    keys: &joined::<Key, { keys::LISTENER.keys.len() + TCP.len() }>(keys::LISTENER.keys, TCP),
    foreign: &joined::<(&str, Foreign), { keys::LISTENER.foreign.len() + OF_AGENTS.len() }>(
        keys::LISTENER.foreign,
        OF_AGENTS,
    ),
    ..keys::LISTENER
};

/// `listener "unix"`.
pub const SOCKET: Table = Table {
    keys: &joined::<Key, { keys::SOCKET.keys.len() + UNIX.len() }>(keys::SOCKET.keys, UNIX),
    foreign: &joined::<(&str, Foreign), { keys::SOCKET.foreign.len() + OF_AGENTS.len() }>(
        keys::SOCKET.foreign,
        OF_AGENTS,
    ),
    ..keys::SOCKET
};

/// Keys that apply only to an agent's listeners.
const OF_AGENTS: ForeignKeys = &[
    (
        "require_request_header",
        RefusedUnlessFalse("the server does not require the X-Vault-Request header"),
    ),
    (
        "role",
        RefusedUnless("default", "server listeners serve only the client API"),
    ),
    ("agent_api", Ignored("it applies only to an agent")),
];

const TCP: &[Key] = &[
    key(
        "cluster_address",
        ADDRESS,
        || "`address`, with the next port".into(),
        "Address to listen on for other nodes. Only the first `listener \"tcp\"`'s value is used.",
    ),
    REKEY,
    GENERATE_ROOT,
];

const UNIX: &[Key] = &[
    key(
        "cluster_address",
        ADDRESS,
        || "required without a `listener \"tcp\"`".into(),
        "Address to listen on for other nodes. Used only if there is no `listener \"tcp\"`.",
    ),
    REKEY,
    GENERATE_ROOT,
];

const REKEY: Key = key(
    "disable_unauthed_rekey_endpoints",
    Takes::Flag,
    || "true".into(),
    "If `false`, anyone who can reach this listener can start a rekey without a token.",
);

const GENERATE_ROOT: Key = key(
    "disable_unauthed_generate_root_endpoints",
    Takes::Flag,
    || "true".into(),
    "If `false`, anyone who can reach this listener can start root token generation without \
     a token.",
);
