//! The keys of the audit stanzas.

use tenure_edge::config::keys::UnsupportedKey::{
    Ignored, Rejected, RejectedUnless, RejectedUnlessFalse,
};
use tenure_edge::config::keys::{KeyTable, PATH, TEXT, ValueType, key, no_default};

/// `audit "file" "name"`, `audit "stdout" "name"`.
pub const AUDIT: KeyTable = KeyTable {
    stanza: "audit \"file\" \"name\"",
    about: "An audit device on this node. Every request is recorded, or else rejected \
         (`docs/operations/audit.md`). `audit \"stdout\" \"name\"` writes to standard output. Configure \
         the same devices on all nodes, because a device's name determines its HMAC key. \
         SIGHUP reloads the devices and reopens their files.",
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

/// `options` of an audit device.
pub const AUDIT_OPTIONS: KeyTable = KeyTable {
    stanza: "audit \"file\" \"name\": options",
    about: "Options of an audit device.",
    keys: &[
        key(
            "file_path",
            PATH,
            no_default,
            "Absolute path of the log file, in an existing directory. Required for type \
             `file`. The file is created with mode 0600 and appended to. `stdout` selects \
             standard output.",
        ),
        key(
            "hmac_accessor",
            ValueType::Flag,
            || "true".into(),
            "Hash token accessors too.",
        ),
        key(
            "prefix",
            TEXT,
            no_default,
            "Prefix for each line. Requires `allow_audit_log_prefixing`.",
        ),
    ],
    unsupported: &[
        (
            "log_raw",
            RejectedUnlessFalse("secrets are never logged in plain text"),
        ),
        (
            "mode",
            RejectedUnless("0600", "only the server's user may access the audit log"),
        ),
        (
            "format",
            RejectedUnless("json", "records are always JSON, one per line"),
        ),
        (
            "elide_list_responses",
            Ignored("long lists are always truncated"),
        ),
        (
            "address",
            Rejected("write to a file or to standard output, and use a log collector"),
        ),
    ],
};
