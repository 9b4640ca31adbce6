//! The keys of `listener "unix"`.

use super::UnsupportedKey::{Ignored, Rejected, RejectedUnless, RejectedUnlessFalse};
use super::listener::{COMMON, COMMON_UNSUPPORTED, HEALTH_ADDRESS};
use super::{
    ConfigKey, KeyTable, PATH, TEXT, UnsupportedKey, UnsupportedKeys, ValueType, concat_slices,
    key, required,
};

const NO_TLS: &str = "a Unix socket is local and never uses TLS";
const NO_PROXIES: &str = "clients of a Unix socket have no IP address";

/// `listener "unix"`.
pub const SOCKET: KeyTable = KeyTable {
    stanza: "listener \"unix\"",
    about: "A Unix socket for local clients, which serves gRPC and HTTP without TLS. Limits \
         treat all of its connections as one client. They have no IP address, so tokens with \
         bound CIDRs are rejected.",
    keys: &concat_slices::<ConfigKey, { UNIX.len() + COMMON.len() }>(UNIX, COMMON),
    unsupported: &concat_slices::<
        (&str, UnsupportedKey),
        { UNIX_UNSUPPORTED.len() + COMMON_UNSUPPORTED.len() },
    >(UNIX_UNSUPPORTED, COMMON_UNSUPPORTED),
};

const UNIX: &[ConfigKey] = &[
    key(
        "address",
        PATH,
        required,
        "Path of the socket. A stale socket at this path is replaced, but one that is in \
         use is not.",
    ),
    key(
        "socket_mode",
        ValueType::Text("octal digits, such as `0660`"),
        || "0600; 0660 with a `socket_group`".into(),
        "File mode of the socket. Any user with write permission can connect.",
    ),
    key(
        "socket_user",
        TEXT,
        || "the process's user".into(),
        "Owner of the socket, as a name or numeric ID.",
    ),
    key(
        "socket_group",
        TEXT,
        || "the process's group".into(),
        "Group of the socket, as a name or numeric ID.",
    ),
    HEALTH_ADDRESS,
    key(
        "tls_disable",
        ValueType::Flag,
        || "true".into(),
        "Has no effect: a Unix socket never uses TLS.",
    ),
];

/// Keys that apply only to TCP listeners.
const UNIX_UNSUPPORTED: UnsupportedKeys = &[
    ("tls_cert_file", Ignored(NO_TLS)),
    ("tls_key_file", Ignored(NO_TLS)),
    ("tls_min_version", Ignored(NO_TLS)),
    ("tls_max_version", Ignored(NO_TLS)),
    ("tls_cipher_suites", Ignored(NO_TLS)),
    ("tls_client_ca_file", Rejected(NO_TLS)),
    (
        "tls_require_and_verify_client_cert",
        RejectedUnlessFalse(NO_TLS),
    ),
    ("tls_disable_client_certs", Ignored(NO_TLS)),
    ("x_forwarded_for_authorized_addrs", Rejected(NO_PROXIES)),
    ("x_forwarded_for_hop_skips", RejectedUnless("0", NO_PROXIES)),
    (
        "x_forwarded_for_reject_not_present",
        RejectedUnlessFalse(NO_PROXIES),
    ),
    (
        "x_forwarded_for_reject_not_authorized",
        RejectedUnlessFalse(NO_PROXIES),
    ),
    ("proxy_protocol_behavior", Rejected(NO_PROXIES)),
    ("proxy_protocol_authorized_addrs", Rejected(NO_PROXIES)),
];
