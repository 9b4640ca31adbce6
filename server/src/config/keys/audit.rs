//! The keys of the audit stanzas.

use tenure_edge::config::keys::Foreign::{Ignored, Refused, RefusedUnless, RefusedUnlessFalse};
use tenure_edge::config::keys::{PATH, TEXT, Table, Takes, key, none};

/// `audit "file" "name"`, `audit "stdout" "name"`.
pub const AUDIT: Table = Table {
    stanza: "audit \"file\" \"name\"",
    about: "An audit device on this node. Every request is recorded, or else rejected \
         (`docs/audit.md`). `audit \"stdout\" \"name\"` writes to standard output. Configure \
         the same devices on all nodes, because a device's name determines its HMAC key. \
         SIGHUP reloads the devices and reopens their files.",
    keys: &[
        key("description", TEXT, none, "Human-readable description of the device."),
        key(
            "path",
            TEXT,
            || "the stanza's name, or else its type".into(),
            "Name of the device, if it is not given as a label after the type.",
        ),
        key(
            "options",
            Takes::Stanza,
            none,
            "Options of the device.",
        ),
    ],
    foreign: &[(
        "local",
        Ignored("each node loads its own audit devices from its configuration"),
    )],
};

/// `options` of an audit device.
pub const AUDIT_OPTIONS: Table = Table {
    stanza: "audit \"file\" \"name\": options",
    about: "Options of an audit device.",
    keys: &[
        key(
            "file_path",
            PATH,
            none,
            "Absolute path of the log file, in an existing directory. Required for type \
             `file`. The file is created with mode 0600 and appended to. `stdout` selects \
             standard output.",
        ),
        key(
            "hmac_accessor",
            Takes::Flag,
            || "true".into(),
            "Hash token accessors too.",
        ),
        key(
            "prefix",
            TEXT,
            none,
            "Prefix for each line. Requires `allow_audit_log_prefixing`.",
        ),
    ],
    foreign: &[
        (
            "log_raw",
            RefusedUnlessFalse("secrets are never logged in plain text"),
        ),
        (
            "mode",
            RefusedUnless("0600", "only the server's user may access the audit log"),
        ),
        (
            "format",
            RefusedUnless("json", "records are always JSON, one per line"),
        ),
        ("elide_list_responses", Ignored("long lists are always truncated")),
        (
            "address",
            Refused("write to a file or to standard output, and use a log collector"),
        ),
    ],
};
