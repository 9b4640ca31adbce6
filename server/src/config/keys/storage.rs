//! The keys of the storage stanzas.

use tenure_edge::config::keys::Foreign::{Ignored, Refused, RefusedUnlessFalse};
use tenure_edge::config::keys::{
    ForeignKeys, PATH, TEXT, Table, Takes, URL, key, needed, no, none,
};
use tenure_raft::options::{ENTRIES_KEPT, SNAPSHOT_LOG_BYTES};

use crate::config::defaults;

const TIMING: Takes = Takes::Number(*defaults::TIMING_MS.start(), *defaults::TIMING_MS.end());
const RAFT_TUNING: &str = "Tenure's store has other knobs: see the performance stanza";
const AUTOPILOT: &str = "learners become voters when they have caught up";
const PINNED: &str = "nodes know each other by pinned keys";
const AT_THE_TOP: &str = "write it at the top of the file";

/// `storage "raft"`.
pub const RAFT: Table = Table {
    stanza: "storage \"raft\"",
    about: "The replicated store of this node.",
    keys: &[
        key(
            "path",
            PATH,
            needed,
            "The data folder. It must exist, or its parent must.",
        ),
        key(
            "node_id",
            TEXT,
            || "the host name".into(),
            "The stable name of this node.",
        ),
        key(
            "retry_join",
            Takes::Stanza,
            none,
            "A node to join; one stanza for each. They are asked until one lets this node in.",
        ),
        key(
            "performance",
            Takes::Stanza,
            none,
            "The clockwork of elections.",
        ),
        key(
            "snapshot_threshold_bytes",
            Takes::Number(
                *defaults::SNAPSHOT_THRESHOLD_BYTES_RANGE.start(),
                *defaults::SNAPSHOT_THRESHOLD_BYTES_RANGE.end(),
            ),
            || SNAPSHOT_LOG_BYTES.to_string(),
            "Bytes of log between two snapshots.",
        ),
        key(
            "join_token_required",
            Takes::Flag,
            no,
            "New nodes need a join token: what opens the seal by itself isn't enough.",
        ),
        key(
            "trailing_logs",
            Takes::Number(
                *defaults::TRAILING_LOGS_RANGE.start(),
                *defaults::TRAILING_LOGS_RANGE.end(),
            ),
            || ENTRIES_KEPT.to_string(),
            "Log entries to keep behind a snapshot. Fewer are kept once the log exceeds 128 MiB.",
        ),
    ],
    foreign: STORAGE_OF_OTHERS,
};

/// `performance`.
pub const PERFORMANCE: Table = Table {
    stanza: "performance",
    about: "In `storage \"raft\"`: Raft's timing. Use the same values on all nodes.",
    keys: &[
        key(
            "heartbeat_ms",
            TIMING,
            || defaults::HEARTBEAT_MS.to_string(),
            "Interval between the leader's heartbeats.",
        ),
        key(
            "election_min_ms",
            TIMING,
            || defaults::ELECTION_MIN_MS.to_string(),
            "Shortest election timeout: at least three heartbeats. Defaults to 3/4 of `election_max_ms`.",
        ),
        key(
            "election_max_ms",
            TIMING,
            || defaults::ELECTION_MAX_MS.to_string(),
            "Longest election timeout, and the leader's lease. Raise it for slower disks or links; failover takes about this long.",
        ),
    ],
    foreign: &[],
};

/// `retry_join`.
pub const RETRY_JOIN: Table = Table {
    stanza: "retry_join",
    about: "In `storage \"raft\"`: a node to join. One of the two addresses is needed.",
    keys: &[
        key("leader_api_addr", URL, none, "Its client port."),
        key(
            "leader_peer_addr",
            Takes::Text("host and port"),
            || "the host of `leader_api_addr`, one port up".into(),
            "Its peer port.",
        ),
        key(
            "join_token_file",
            PATH,
            none,
            "A file with a join token. Without one the key shares prove this node.",
        ),
    ],
    foreign: RETRY_JOIN_OF_OTHERS,
};

/// `storage "inmem"`.
pub const INMEM: Table = Table {
    stanza: "storage \"inmem\"",
    about: "A temporary folder, gone when the server ends.",
    keys: &[],
    foreign: &[],
};

/// What Vault and OpenBao know there, and Tenure has no use for.
const STORAGE_OF_OTHERS: ForeignKeys = &[
    ("performance_multiplier", Ignored(RAFT_TUNING)),
    (
        "snapshot_threshold",
        Ignored("entries are not counted: set snapshot_threshold_bytes"),
    ),
    ("snapshot_interval", Ignored(RAFT_TUNING)),
    ("snapshot_delay", Ignored(RAFT_TUNING)),
    ("apply_delay", Ignored(RAFT_TUNING)),
    ("raft_log_batch_size", Ignored(RAFT_TUNING)),
    ("max_entry_size", Ignored("the size of an entry is fixed")),
    (
        "max_transaction_size",
        Ignored("the size of a transaction is fixed"),
    ),
    (
        "max_mount_and_namespace_table_entry_size",
        Ignored("the size of an entry is fixed"),
    ),
    ("max_parallel", Ignored(RAFT_TUNING)),
    ("autopilot_reconcile_interval", Ignored(AUTOPILOT)),
    ("autopilot_update_interval", Ignored(AUTOPILOT)),
    ("autopilot_upgrade_version", Ignored(AUTOPILOT)),
    ("last_contact_threshold", Ignored(AUTOPILOT)),
    ("dead_server_last_contact_threshold", Ignored(AUTOPILOT)),
    ("server_stabilization_time", Ignored(AUTOPILOT)),
    (
        "autopilot_redundancy_zone",
        Refused("there are no redundancy zones"),
    ),
    (
        "retry_join_as_non_voter",
        RefusedUnlessFalse("a node that joins becomes a voter"),
    ),
    (
        "non_voter",
        RefusedUnlessFalse("a node that joins becomes a voter"),
    ),
    ("raft_wal", Ignored("the log is kept in RocksDB")),
    ("wal_log_backend", Ignored("the log is kept in RocksDB")),
    (
        "raft_log_verifier_enabled",
        Ignored("the log is verified always"),
    ),
    (
        "raft_log_verification_interval",
        Ignored("the log is verified always"),
    ),
    (
        "ha_enabled",
        Ignored("storage \"raft\" is highly available by itself"),
    ),
    (
        "redirect_addr",
        Refused("write api_addr at the top of the file"),
    ),
    (
        "advertise_addr",
        Refused("write api_addr at the top of the file"),
    ),
    ("cluster_addr", Refused(AT_THE_TOP)),
    (
        "disable_clustering",
        RefusedUnlessFalse("every node is part of a cluster; one node is a cluster of one"),
    ),
];

/// What Vault and OpenBao know there, and Tenure has no use for.
const RETRY_JOIN_OF_OTHERS: ForeignKeys = &[
    (
        "auto_join",
        Refused("write one retry_join for each node; a headless service's names do"),
    ),
    ("auto_join_scheme", Ignored("it is for auto_join")),
    ("auto_join_port", Ignored("it is for auto_join")),
    ("leader_tls_servername", Ignored(PINNED)),
    ("leader_ca_cert", Ignored(PINNED)),
    ("leader_ca_cert_file", Ignored(PINNED)),
    ("leader_client_cert", Ignored(PINNED)),
    ("leader_client_cert_file", Ignored(PINNED)),
    ("leader_client_key", Ignored(PINNED)),
    ("leader_client_key_file", Ignored(PINNED)),
];
