//! The keys of the storage stanzas.

use std::time::Duration;

use tenure_edge::config::keys::UnsupportedKey::{Ignored, Rejected, RejectedUnlessFalse};
use tenure_edge::config::keys::{
    ConfigKey, KeyTable, PATH, TEXT, URL, UnsupportedKeys, ValueType, default_false,
    format_duration, key, no_default, required,
};
use tenure_raft::options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES};
use tenure_raft::state_check::CheckSettings;

use crate::config::defaults;

const TIMING: ValueType =
    ValueType::Number(*defaults::TIMING_MS.start(), *defaults::TIMING_MS.end());
const RAFT_TUNING: &str =
    "Tenure's Raft storage has different settings; see the performance stanza";
const AUTOPILOT: &str = "Tenure has no autopilot; learners become voters once they catch up";
const PINNED: &str = "nodes authenticate each other with pinned keys";
const SINGLE_NODE: &str = "storage \"file\" runs a single node; use storage \"raft\" for a cluster";
const USE_API_ADDR: &str = "set api_addr at the top level of the file";
const TOP_LEVEL_ONLY: &str = "set it at the top level of the file";

const DATA_PATH: ConfigKey = key(
    "path",
    PATH,
    required,
    "Data directory. It or its parent must exist.",
);
const NODE_ID: ConfigKey = key(
    "node_id",
    TEXT,
    || "the host name".into(),
    "Stable name of this node.",
);
const TIMING_STANZA: ConfigKey = key(
    "performance",
    ValueType::Stanza,
    no_default,
    "Raft heartbeat and election timing.",
);
const STATE_CHECK: ConfigKey = key(
    "state_check",
    TEXT,
    || "enforce".into(),
    "With `enforce`, this node stops serving if a state check finds that it differs from the \
     majority. With `report`, it only raises a problem. With `off`, it also skips automatic \
     checks. SIGHUP applies a change.",
);
const STATE_CHECK_INTERVAL: ConfigKey = key(
    "state_check_interval",
    ValueType::Duration(Duration::from_secs(1), Duration::from_secs(365 * 24 * 3600)),
    || format_duration(CheckSettings::default().interval),
    "Time between automatic state checks while this node is active. SIGHUP applies a change.",
);
const CACHE_SIZE: ConfigKey = key(
    "cache_size_bytes",
    ValueType::Number(
        *defaults::CACHE_SIZE_BYTES_RANGE.start(),
        *defaults::CACHE_SIZE_BYTES_RANGE.end(),
    ),
    || defaults::CACHE_SIZE_BYTES.to_string(),
    "Memory for caching stored data, which stays encrypted in the cache.",
);

/// `storage "raft"`.
pub const RAFT: KeyTable = KeyTable {
    stanza: "storage \"raft\"",
    about: "The node's Raft storage.",
    keys: &[
        DATA_PATH,
        NODE_ID,
        key(
            "retry_join",
            ValueType::Stanza,
            no_default,
            "A node to contact in order to join the cluster; use one stanza for each. They \
             are tried until one admits this node.",
        ),
        key(
            "retry_join_as_non_voter",
            ValueType::Flag,
            default_false,
            "Join the cluster as a non-voter (a read replica). It does not change the role of a \
             node that is already a member.",
        ),
        key(
            "non_voter",
            ValueType::Flag,
            default_false,
            "Another name for `retry_join_as_non_voter`.",
        ),
        TIMING_STANZA,
        key(
            "read_confirmation",
            TEXT,
            || "quorum".into(),
            "How the active node confirms that it still leads before a read: `quorum` or `lease`. \
             `lease` saves a round trip, but a node whose clock a hypervisor has stopped can then accept \
             revoked tokens.",
        ),
        STATE_CHECK,
        STATE_CHECK_INTERVAL,
        key(
            "snapshot_threshold_bytes",
            ValueType::Number(
                *defaults::SNAPSHOT_THRESHOLD_BYTES_RANGE.start(),
                *defaults::SNAPSHOT_THRESHOLD_BYTES_RANGE.end(),
            ),
            || SNAPSHOT_LOG_BYTES.to_string(),
            "Bytes of Raft log between snapshots.",
        ),
        key(
            "join_token_required",
            ValueType::Flag,
            default_false,
            "Require a join token from new nodes. The ability to unseal is then not enough \
             to join.",
        ),
        key(
            "trailing_logs",
            ValueType::Number(
                *defaults::TRAILING_LOGS_RANGE.start(),
                *defaults::TRAILING_LOGS_RANGE.end(),
            ),
            || TRAILING_ENTRIES.to_string(),
            "Number of log entries to retain after a snapshot. Fewer are retained once the \
             log exceeds 144 MiB.",
        ),
        CACHE_SIZE,
    ],
    unsupported: UNSUPPORTED_STORAGE_KEYS,
};

/// `performance`.
pub const PERFORMANCE: KeyTable = KeyTable {
    stanza: "performance",
    about: "In `storage`: Raft's timing. Use the same values on all nodes.",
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
    unsupported: &[],
};

/// `retry_join`.
pub const RETRY_JOIN: KeyTable = KeyTable {
    stanza: "retry_join",
    about: "In `storage \"raft\"`: a node to contact in order to join the cluster. One of the \
         two addresses is required.",
    keys: &[
        key(
            "leader_api_addr",
            URL,
            no_default,
            "API address of the node.",
        ),
        key(
            "leader_peer_addr",
            ValueType::Text("host and port"),
            || "what the node at `leader_api_addr` reports, or else its next port".into(),
            "Peer address of the node.",
        ),
        key(
            "join_token_file",
            PATH,
            no_default,
            "File that contains a join token. Without one, this node authenticates by being \
             unsealed.",
        ),
    ],
    unsupported: UNSUPPORTED_RETRY_JOIN_KEYS,
};

/// `storage "file"`.
pub const FILE: KeyTable = KeyTable {
    stanza: "storage \"file\"",
    about: "A [single node](../operations/single-node.md) without a peer port. Its data has the same \
         format as with `storage \"raft\"`, not Vault's.",
    keys: &[
        DATA_PATH,
        NODE_ID,
        TIMING_STANZA,
        STATE_CHECK,
        STATE_CHECK_INTERVAL,
        CACHE_SIZE,
    ],
    unsupported: &[
        ("retry_join", Rejected(SINGLE_NODE)),
        ("ha_enabled", RejectedUnlessFalse(SINGLE_NODE)),
        ("cluster_addr", Ignored(SINGLE_NODE)),
        ("disable_clustering", Ignored(SINGLE_NODE)),
        ("redirect_addr", Rejected(USE_API_ADDR)),
        ("advertise_addr", Rejected(USE_API_ADDR)),
    ],
};

/// `storage "inmem"`.
pub const INMEM: KeyTable = KeyTable {
    stanza: "storage \"inmem\"",
    about: "Stores data in a temporary directory that is deleted when the server exits. Without an \
         address to advertise, it runs a single node like `storage \"file\"`.",
    keys: &[],
    unsupported: &[],
};

/// Storage keys of Vault and OpenBao that Tenure ignores or rejects.
const UNSUPPORTED_STORAGE_KEYS: UnsupportedKeys = &[
    ("performance_multiplier", Ignored(RAFT_TUNING)),
    (
        "snapshot_threshold",
        Ignored("snapshots are triggered by log size; use snapshot_threshold_bytes instead"),
    ),
    ("snapshot_interval", Ignored(RAFT_TUNING)),
    ("snapshot_delay", Ignored(RAFT_TUNING)),
    ("apply_delay", Ignored(RAFT_TUNING)),
    ("raft_log_batch_size", Ignored(RAFT_TUNING)),
    (
        "max_entry_size",
        Ignored("the maximum entry size is not configurable"),
    ),
    (
        "max_transaction_size",
        Ignored("the maximum transaction size is not configurable"),
    ),
    (
        "max_mount_and_namespace_table_entry_size",
        Ignored("the maximum entry size is not configurable"),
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
        Rejected("Tenure has no redundancy zones"),
    ),
    (
        "raft_wal",
        Ignored("the Raft log is always stored in RocksDB"),
    ),
    (
        "wal_log_backend",
        Ignored("the Raft log is always stored in RocksDB"),
    ),
    (
        "raft_log_verifier_enabled",
        Ignored("the Raft log is always verified"),
    ),
    (
        "raft_log_verification_interval",
        Ignored("the Raft log is always verified"),
    ),
    (
        "ha_enabled",
        Ignored("storage \"raft\" is always highly available"),
    ),
    ("redirect_addr", Rejected(USE_API_ADDR)),
    ("advertise_addr", Rejected(USE_API_ADDR)),
    ("cluster_addr", Rejected(TOP_LEVEL_ONLY)),
    (
        "disable_clustering",
        RejectedUnlessFalse("clustering is always enabled; a single node is a cluster of one"),
    ),
];

/// `retry_join` keys of Vault and OpenBao that Tenure ignores or rejects.
const UNSUPPORTED_RETRY_JOIN_KEYS: UnsupportedKeys = &[
    (
        "auto_join",
        Rejected("add one retry_join stanza for each node; a headless service's DNS names work"),
    ),
    ("auto_join_scheme", Ignored("it applies only to auto_join")),
    ("auto_join_port", Ignored("it applies only to auto_join")),
    ("leader_tls_servername", Ignored(PINNED)),
    ("leader_ca_cert", Ignored(PINNED)),
    ("leader_ca_cert_file", Ignored(PINNED)),
    ("leader_client_cert", Ignored(PINNED)),
    ("leader_client_cert_file", Ignored(PINNED)),
    ("leader_client_key", Ignored(PINNED)),
    ("leader_client_key_file", Ignored(PINNED)),
];
