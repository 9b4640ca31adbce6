//! The options of the audit devices that send records to a collector.

use std::time::Duration;

use tenure_edge::config::keys::UnsupportedKey::RejectedUnlessFalse;
use tenure_edge::config::keys::{
    ConfigKey, KeyTable, PATH, SECRET, TEXT, UnsupportedKeys, ValueType, concat_slices,
    default_false, format_duration, key, no_default, required,
};

use super::audit::{FORMAT, HMAC_ACCESSOR, LOG_RAW, PREFIX, SKIP_TEST};
use crate::config::audit::{
    DATAGRAM_BYTES_MAX, HTTP_MESSAGE_BYTES, SYSLOG_MESSAGE_BYTES, WRITE_TIMEOUT,
};
use crate::limits::AUDIT_MESSAGE_BYTES_MIN;

const COMMON: &[ConfigKey] = &[
    key(
        "tls_ca_cert",
        PATH,
        || "the system's".into(),
        "CA certificates that verify the collector.",
    ),
    key(
        "tls_client_cert",
        PATH,
        no_default,
        "Client certificate to present to the collector.",
    ),
    key(
        "tls_client_key",
        PATH,
        no_default,
        "Private key of `tls_client_cert`.",
    ),
    key(
        "tls_server_name",
        TEXT,
        || "the host".into(),
        "Name to verify in the collector's certificate.",
    ),
    key(
        "write_timeout",
        ValueType::Duration(Duration::from_millis(100), Duration::from_secs(60)),
        || format_duration(WRITE_TIMEOUT),
        "Time limit of a write, including name resolution and connecting.",
    ),
    HMAC_ACCESSOR,
    PREFIX,
];

const UNSUPPORTED: UnsupportedKeys = &[
    LOG_RAW,
    FORMAT,
    SKIP_TEST,
    (
        "elide_list_responses",
        RejectedUnlessFalse(
            "remove it from socket, syslog and http devices; long lists are always truncated",
        ),
    ),
];

const TLS: ConfigKey = key(
    "tls",
    ValueType::Flag,
    default_false,
    "Use TLS. Requires TCP.",
);
const ADDRESS: &str = "`host:port`, or the absolute path of a Unix socket.";
const SOCKET_TYPE: &str =
    "`tcp`, `udp`, `unix` or `unixgram`. `tcp4`, `tcp6`, `udp4` and `udp6` select an IP version.";

const fn max_message_size(default: fn() -> String) -> ConfigKey {
    key(
        "max_message_size",
        ValueType::Number(AUDIT_MESSAGE_BYTES_MIN as u64, 16 << 20),
        default,
        "Size limit of a message in bytes. A larger record is shortened, and remains valid JSON.",
    )
}

const SOCKET_KEYS: [ConfigKey; 4 + COMMON.len()] = concat_slices(
    &[
        key("address", TEXT, required, ADDRESS),
        key("socket_type", TEXT, || "tcp".into(), SOCKET_TYPE),
        max_message_size(|| format!("{DATAGRAM_BYTES_MAX} for datagrams, or else unlimited")),
        TLS,
    ],
    COMMON,
);

const SYSLOG_KEYS: [ConfigKey; 7 + COMMON.len()] = concat_slices(
    &[
        key(
            "facility",
            TEXT,
            || "AUTH".into(),
            "Syslog facility, such as `AUTHPRIV` or `LOCAL0`.",
        ),
        key(
            "tag",
            TEXT,
            || "tenure".into(),
            "Application name in each message.",
        ),
        key("address", TEXT, || "/dev/log".into(), ADDRESS),
        key(
            "socket_type",
            TEXT,
            || "unixgram for a path, or else tcp".into(),
            SOCKET_TYPE,
        ),
        key(
            "framing",
            TEXT,
            || "octet-counted with TLS, or else newline".into(),
            "`newline` ends each message with a newline. `octet-counted` starts it with its length \
             (RFC 6587), and requires `tcp` or `unix`.",
        ),
        max_message_size(|| SYSLOG_MESSAGE_BYTES.to_string()),
        TLS,
    ],
    COMMON,
);

const HTTP_KEYS: [ConfigKey; 4 + COMMON.len()] = concat_slices(
    &[
        key("uri", SECRET, required, "URL to which records are posted."),
        key(
            "headers",
            TEXT,
            no_default,
            "Request headers as JSON, such as `{\"Authorization\": [\"env://AUDIT_TOKEN\"]}`. Each \
             value is a string, `file://…` or `env://…`.",
        ),
        key(
            "batch",
            ValueType::Flag,
            default_false,
            "Post all waiting records in one request, one per line.",
        ),
        max_message_size(|| HTTP_MESSAGE_BYTES.to_string()),
    ],
    COMMON,
);

/// `options` of a `socket` device.
pub const AUDIT_SOCKET_OPTIONS: KeyTable = KeyTable {
    stanza: "audit \"socket\" \"name\": options",
    about: "Sends each record as a line to a TCP, UDP or Unix socket.",
    keys: &SOCKET_KEYS,
    unsupported: UNSUPPORTED,
};

/// `options` of a `syslog` device.
pub const AUDIT_SYSLOG_OPTIONS: KeyTable = KeyTable {
    stanza: "audit \"syslog\" \"name\": options",
    about: "Sends each record as a message to a local or remote syslog daemon.",
    keys: &SYSLOG_KEYS,
    unsupported: UNSUPPORTED,
};

/// `options` of an `http` device.
pub const AUDIT_HTTP_OPTIONS: KeyTable = KeyTable {
    stanza: "audit \"http\" \"name\": options",
    about: "Posts records to an HTTP or HTTPS endpoint, which must respond with a 2xx status.",
    keys: &HTTP_KEYS,
    unsupported: UNSUPPORTED,
};
