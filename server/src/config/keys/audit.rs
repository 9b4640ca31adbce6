//! The keys of the audit stanzas.

use tenure_edge::config::keys::UnsupportedKey::{
    Ignored, Rejected, RejectedUnless, RejectedUnlessFalse,
};
use tenure_edge::config::keys::{
    ConfigKey, KeyTable, PATH, TEXT, UnsupportedKey, ValueType, key, no_default,
};

pub(super) const HMAC_ACCESSOR: ConfigKey = key(
    "hmac_accessor",
    ValueType::Flag,
    || "true".into(),
    "Hash token accessors too.",
);
pub(super) const PREFIX: ConfigKey = key(
    "prefix",
    TEXT,
    no_default,
    "Prefix for each line. Requires `allow_audit_log_prefixing`.",
);
pub(super) const LOG_RAW: (&str, UnsupportedKey) = (
    "log_raw",
    RejectedUnlessFalse("secrets are never logged in plain text"),
);
pub(super) const SKIP_TEST: (&str, UnsupportedKey) = (
    "skip_test",
    Ignored("a failed test record never stops the server from starting"),
);
pub(super) const FORMAT: (&str, UnsupportedKey) = (
    "format",
    RejectedUnless("json", "records are always JSON, one per line"),
);

/// An `audit` stanza of any type.
pub const AUDIT: KeyTable = KeyTable {
    stanza: "audit \"file\" \"name\"",
    about: "An [audit device](../operations/audit.md) on this node. Every request is recorded, or \
         else rejected. The other types are `stdout`, and the [collectors](audit.md#collectors) \
         `socket`, `syslog` and `http`. Configure \
         the same devices on all nodes, because a device's name determines its HMAC key. \
         SIGHUP reloads the devices and reopens their files and connections.",
    keys: &[
        key(
            "description",
            TEXT,
            no_default,
            "Human-readable description of the device.",
        ),
        key(
            "path",
            TEXT,
            || "the stanza's name, or else its type".into(),
            "Name of the device, if it is not given as a label after the type.",
        ),
        key(
            "options",
            ValueType::Stanza,
            no_default,
            "Options of the device.",
        ),
    ],
    unsupported: &[(
        "local",
        Ignored("each node loads its own audit devices from its configuration"),
    )],
};

/// `options` of a `file` or `stdout` device.
pub const AUDIT_OPTIONS: KeyTable = KeyTable {
    stanza: "audit \"file\" \"name\": options",
    about: "Options of a `file` or `stdout` device.",
    keys: &[
        key(
            "file_path",
            PATH,
            no_default,
            "Absolute path of the log file, in an existing directory. Required for type \
             `file`. The file is created with mode 0600 and appended to. `stdout` selects \
             standard output.",
        ),
        HMAC_ACCESSOR,
        PREFIX,
    ],
    unsupported: &[
        LOG_RAW,
        (
            "mode",
            RejectedUnless("0600", "only the server's user may access the audit log"),
        ),
        FORMAT,
        SKIP_TEST,
        (
            "elide_list_responses",
            Ignored("long lists are always truncated"),
        ),
        ("address", Rejected("use a device of type socket or syslog")),
    ],
};
