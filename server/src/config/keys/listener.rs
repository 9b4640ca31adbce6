//! The server-only listener keys, appended to the keys that the server and the agent share.

use tenure_edge::config::keys::UnsupportedKey::{Ignored, RejectedUnless, RejectedUnlessFalse};
use tenure_edge::config::keys::{
    self, ADDRESS, ConfigKey, KeyTable, UnsupportedKey, UnsupportedKeys, ValueType, concat_slices,
    key,
};

/// `listener "tcp"`.
pub const LISTENER: KeyTable = KeyTable {
    keys: &concat_slices::<ConfigKey, { keys::LISTENER.keys.len() + TCP.len() }>(
        keys::LISTENER.keys,
        TCP,
    ),
    unsupported: &concat_slices::<
        (&str, UnsupportedKey),
        { keys::LISTENER.unsupported.len() + AGENT_KEYS.len() },
    >(keys::LISTENER.unsupported, AGENT_KEYS),
    ..keys::LISTENER
};

/// `listener "unix"`.
pub const SOCKET: KeyTable = KeyTable {
    keys: &concat_slices::<ConfigKey, { keys::SOCKET.keys.len() + UNIX.len() }>(
        keys::SOCKET.keys,
        UNIX,
    ),
    unsupported: &concat_slices::<
        (&str, UnsupportedKey),
        { keys::SOCKET.unsupported.len() + AGENT_KEYS.len() },
    >(keys::SOCKET.unsupported, AGENT_KEYS),
    ..keys::SOCKET
};

/// Keys that apply only to an agent's listeners.
const AGENT_KEYS: UnsupportedKeys = &[
    (
        "require_request_header",
        RejectedUnlessFalse("the server does not require the X-Vault-Request header"),
    ),
    (
        "role",
        RejectedUnless("default", "server listeners serve only the client API"),
    ),
    ("agent_api", Ignored("it applies only to an agent")),
];

const TCP: &[ConfigKey] = &[
    key(
        "cluster_address",
        ADDRESS,
        || "`address`, with the next port".into(),
        "Address to listen on for other nodes. Only the first `listener \"tcp\"`'s value is used.",
    ),
    REKEY,
    GENERATE_ROOT,
];

const UNIX: &[ConfigKey] = &[
    key(
        "cluster_address",
        ADDRESS,
        || "required without a `listener \"tcp\"`".into(),
        "Address to listen on for other nodes. Used only if there is no `listener \"tcp\"`.",
    ),
    REKEY,
    GENERATE_ROOT,
];

const REKEY: ConfigKey = key(
    "disable_unauthed_rekey_endpoints",
    ValueType::Flag,
    || "true".into(),
    "If `false`, anyone who can reach this listener can start a rekey without a token.",
);

const GENERATE_ROOT: ConfigKey = key(
    "disable_unauthed_generate_root_endpoints",
    ValueType::Flag,
    || "true".into(),
    "If `false`, anyone who can reach this listener can start root token generation without \
     a token.",
);
