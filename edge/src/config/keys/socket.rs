//! The keys of `listener "unix"`.

use super::Foreign::{Ignored, Refused, RefusedUnless, RefusedUnlessFalse};
use super::listener::{COMMON, FOREIGN, HEALTH_ADDRESS};
use super::{Foreign, ForeignKeys, Key, PATH, TEXT, Table, Takes, joined, key, needed};

const PLAIN: &str = "a Unix socket is local and never uses TLS";
const NO_PROXIES: &str = "clients of a Unix socket have no IP address";

/// `listener "unix"`.
pub const SOCKET: Table = Table {
    stanza: "listener \"unix\"",
    about: "A Unix socket for local clients, which serves gRPC and HTTP without TLS. Limits \
         treat all of its connections as one client. They have no IP address, so tokens with \
         bound CIDRs are rejected.",
    keys: &joined::<Key, { UNIX.len() + COMMON.len() }>(UNIX, COMMON),
    foreign: &joined::<(&str, Foreign), { UNIX_FOREIGN.len() + FOREIGN.len() }>(
        UNIX_FOREIGN,
        FOREIGN,
    ),
};

const UNIX: &[Key] = &[
    key(
        "address",
        PATH,
        needed,
        "Path of the socket. A stale socket at this path is replaced, but one that is in \
         use is not.",
    ),
    key(
        "socket_mode",
        Takes::Text("octal digits, such as `0660`"),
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
        Takes::Flag,
        || "true".into(),
        "Has no effect: a Unix socket never uses TLS.",
    ),
];

/// Keys that apply only to TCP listeners.
const UNIX_FOREIGN: ForeignKeys = &[
    ("tls_cert_file", Ignored(PLAIN)),
    ("tls_key_file", Ignored(PLAIN)),
    ("tls_min_version", Ignored(PLAIN)),
    ("tls_max_version", Ignored(PLAIN)),
    ("tls_cipher_suites", Ignored(PLAIN)),
    ("tls_client_ca_file", Refused(PLAIN)),
    (
        "tls_require_and_verify_client_cert",
        RefusedUnlessFalse(PLAIN),
    ),
    ("tls_disable_client_certs", Ignored(PLAIN)),
    ("x_forwarded_for_authorized_addrs", Refused(NO_PROXIES)),
    ("x_forwarded_for_hop_skips", RefusedUnless("0", NO_PROXIES)),
    (
        "x_forwarded_for_reject_not_present",
        RefusedUnlessFalse(NO_PROXIES),
    ),
    (
        "x_forwarded_for_reject_not_authorized",
        RefusedUnlessFalse(NO_PROXIES),
    ),
    ("proxy_protocol_behavior", Refused(NO_PROXIES)),
    ("proxy_protocol_authorized_addrs", Refused(NO_PROXIES)),
];
