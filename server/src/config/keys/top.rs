//! The top-level keys and the environment variables.

use tenure_edge::config::defaults::SECOND;
use tenure_edge::config::keys::UnsupportedKey::{Ignored, Rejected, RejectedUnlessFalse};
use tenure_edge::config::keys::{
    KeyTable, LOG_FORMAT, LOG_LEVEL, REQUEST_DURATION, TEXT, URL, UnsupportedKeys, ValueType,
    default_false, format_duration, key, no_default, required,
};
use tenure_edge::limits::EdgeLimits;

use super::Variable;
use crate::config::defaults::{self, CENTURY};

const NO_CACHE: &str = "Tenure has no configurable read cache";
const NO_PLUGINS: &str = "Tenure does not support plugins";
const STDERR_LOGS: &str = "logs go to standard error; collect them with the service manager";
const ENTERPRISE: &str = "it applies only to a Vault Enterprise feature";

/// The top-level keys.
pub const TOP: KeyTable = KeyTable {
    stanza: "",
    about: "Top-level keys, outside of any stanza.",
    keys: &[
        key(
            "listener",
            ValueType::Stanza,
            required,
            "A listener for clients; use one stanza for each address.",
        ),
        key(
            "storage",
            ValueType::Stanza,
            required,
            "The node's storage: `raft`, `file` or `inmem`. `backend` is an older name for this stanza.",
        ),
        key(
            "seal",
            ValueType::Stanza,
            || "key shares".into(),
            "Auto-unseal provider, which unseals the node at startup.",
        ),
        key(
            "telemetry",
            ValueType::Stanza,
            no_default,
            "Metrics and tracing settings.",
        ),
        key(
            "audit",
            ValueType::Stanza,
            no_default,
            "An audit device; use one stanza for each. Without any, requests are not audited.",
        ),
        key(
            "snapshot_auto",
            ValueType::Stanza,
            no_default,
            "A schedule for saving snapshots; use one stanza for each.",
        ),
        key(
            "service_registration",
            ValueType::Stanza,
            no_default,
            "Labels this node's Kubernetes pod with its state.",
        ),
        key(
            "self_init",
            ValueType::Stanza,
            no_default,
            "Makes a new cluster initialize and configure itself.",
        ),
        key(
            "initialize",
            ValueType::Stanza,
            no_default,
            "Requests that configure a new cluster, as in OpenBao. Requires `self_init`.",
        ),
        key(
            "unsafe_allow_api_audit_creation",
            ValueType::Flag,
            default_false,
            "Allow creating audit devices through `sys/audit`. A caller with that \
             permission can make the server write to files.",
        ),
        key(
            "allow_audit_log_prefixing",
            ValueType::Flag,
            default_false,
            "Allow audit devices to prefix each line. A prefix can turn the log into an \
             executable script.",
        ),
        key(
            "api_addr",
            URL,
            || {
                "the first listener's address, or the host of `cluster_addr` if that is a \
                 wildcard; none with `storage \"file\"`"
                    .into()
            },
            "URL at which clients reach this node. It is advertised to other nodes and \
             shown in status.",
        ),
        key(
            "cluster_addr",
            ValueType::Text("host and port"),
            || "the host of `api_addr`, and the port of `cluster_address`".into(),
            "Address at which other nodes reach this node. A URL scheme is ignored, because \
             nodes always use mutual TLS.",
        ),
        key(
            "disable_clustering",
            ValueType::Flag,
            default_false,
            "Open no peer port. `storage \"file\"` never opens one, and `storage \"raft\"` rejects `true`.",
        ),
        key(
            "cluster_name",
            TEXT,
            || "tenure".into(),
            "Display name of the cluster. Use the same value on all nodes.",
        ),
        key(
            "ui",
            ValueType::Flag,
            default_false,
            "Serve the web console at `/ui/` on every listener. Dev mode serves it by default.",
        ),
        key(
            "default_lease_ttl",
            ValueType::Duration(SECOND, CENTURY),
            || format_duration(defaults::DEFAULT_LEASE_TTL),
            "Default TTL of tokens and leases.",
        ),
        key(
            "max_lease_ttl",
            ValueType::Duration(SECOND, CENTURY),
            || format_duration(defaults::MAX_LEASE_TTL),
            "Maximum TTL of tokens and leases.",
        ),
        key(
            "default_max_request_duration",
            REQUEST_DURATION,
            || format_duration(EdgeLimits::default().request_duration_max),
            "Default `max_request_duration` for listeners that do not set it.",
        ),
        LOG_LEVEL,
        LOG_FORMAT,
    ],
    unsupported: UNSUPPORTED_TOP_KEYS,
};

/// Top-level keys of Vault and OpenBao that Tenure ignores or rejects.
const UNSUPPORTED_TOP_KEYS: UnsupportedKeys = &[
    (
        "disable_mlock",
        Ignored(
            "keys are locked in memory if the system allows it, and the server starts even \
             if it does not",
        ),
    ),
    ("disable_cache", Ignored(NO_CACHE)),
    ("cache_size", Ignored(NO_CACHE)),
    (
        "disable_printable_check",
        Ignored("names are always validated when a request arrives"),
    ),
    (
        "disable_performance_standby",
        Ignored("every unsealed standby serves reads"),
    ),
    (
        "disable_standby_reads",
        Ignored("standby reads are linearizable"),
    ),
    (
        "disable_sealwrap",
        Ignored("all stored data is already encrypted"),
    ),
    (
        "disable_indexing",
        Ignored("Tenure has no index to disable"),
    ),
    ("disable_sentinel_trace", Ignored(ENTERPRISE)),
    (
        "cluster_cipher_suites",
        Ignored("nodes always use TLS 1.3 with each other"),
    ),
    (
        "enable_response_header_hostname",
        Ignored("responses never include the host name"),
    ),
    (
        "enable_response_header_raft_node_id",
        Ignored("responses never include the node ID"),
    ),
    (
        "log_requests_level",
        Ignored("requests are logged at the debug level"),
    ),
    ("log_file", Ignored(STDERR_LOGS)),
    ("log_rotate_bytes", Ignored(STDERR_LOGS)),
    ("log_rotate_duration", Ignored(STDERR_LOGS)),
    ("log_rotate_max_files", Ignored(STDERR_LOGS)),
    (
        "pid_file",
        Ignored("let the service manager track the process"),
    ),
    (
        "detect_deadlocks",
        Ignored("it is a Vault debugging option"),
    ),
    (
        "enable_post_unseal_trace",
        Ignored("it is a Vault debugging option"),
    ),
    (
        "post_unseal_trace_directory",
        Ignored("it is a Vault debugging option"),
    ),
    (
        "introspection_endpoint",
        Ignored("Tenure has no introspection endpoint"),
    ),
    (
        "raw_storage_endpoint",
        Ignored("raw storage is never exposed"),
    ),
    (
        "enable_raw_endpoint",
        Ignored("raw storage is never exposed"),
    ),
    (
        "allow_unauthenticated_workflows",
        Ignored("Tenure has no workflows"),
    ),
    (
        "unsafe_cross_namespace_identity",
        Ignored("groups cannot have members from other namespaces"),
    ),
    (
        "unsafe_relative_paths",
        Ignored("paths with . or .. segments are always rejected"),
    ),
    (
        "imprecise_lease_role_tracking",
        Ignored("leases are counted exactly"),
    ),
    ("license_path", Ignored("Tenure needs no license key")),
    ("reporting", Ignored("Tenure sends no usage reports")),
    ("experiments", Ignored("Tenure has no experiments")),
    ("feature_flags", Ignored("Tenure has no feature flags")),
    (
        "enable_multiseal",
        RejectedUnlessFalse("only one seal is supported"),
    ),
    (
        "adaptive_overload_protection",
        Ignored("set max_inflight_requests in the listener"),
    ),
    (
        "request_limiter",
        Ignored("set max_inflight_requests in the listener"),
    ),
    (
        "user_lockout",
        Ignored("tune `user_lockout_config` on each auth method instead"),
    ),
    ("plugin_directory", Ignored(NO_PLUGINS)),
    ("plugin_tmpdir", Ignored(NO_PLUGINS)),
    ("plugin_file_uid", Ignored(NO_PLUGINS)),
    ("plugin_file_permissions", Ignored(NO_PLUGINS)),
    ("plugin_auto_download", Ignored(NO_PLUGINS)),
    ("plugin_auto_register", Ignored(NO_PLUGINS)),
    ("plugin_download_behavior", Ignored(NO_PLUGINS)),
    ("plugin_download_max_size", Ignored(NO_PLUGINS)),
    ("plugins", Ignored(NO_PLUGINS)),
    ("plugin_oci_auth", Ignored(NO_PLUGINS)),
    ("plugin", Ignored(NO_PLUGINS)),
    (
        "kms_library",
        Rejected("seal \"static\" and seal \"transit\" need no library"),
    ),
    ("kms", Rejected("use seal \"static\" or seal \"transit\"")),
    ("hsm", Rejected("use seal \"static\" or seal \"transit\"")),
    (
        "entropy",
        Rejected("randomness always comes from the operating system"),
    ),
    (
        "ha_storage",
        Rejected("storage \"raft\" is always highly available; remove this stanza"),
    ),
    (
        "ha_backend",
        Rejected("storage \"raft\" is always highly available; remove this stanza"),
    ),
    (
        "administrative_namespace_path",
        Rejected("only the root namespace can administer the cluster"),
    ),
    ("sentinel", Rejected(ENTERPRISE)),
    ("secret_sync", Rejected("Tenure has no secret sync")),
];

/// The supported environment variables.
pub const VARIABLES: &[Variable] = &[
    Variable {
        name: "API_ADDR",
        key: "api_addr",
    },
    Variable {
        name: "CLUSTER_ADDR",
        key: "cluster_addr",
    },
    Variable {
        name: "LOG_LEVEL",
        key: "log_level",
    },
    Variable {
        name: "LOG_FORMAT",
        key: "log_format",
    },
    Variable {
        name: "RAFT_NODE_ID",
        key: "storage \"raft\": node_id",
    },
    Variable {
        name: "RAFT_PATH",
        key: "storage \"raft\": path",
    },
    Variable {
        name: "RAFT_RETRY_JOIN_AS_NON_VOTER",
        key: "storage \"raft\": retry_join_as_non_voter",
    },
    Variable {
        name: "SEAL_TYPE",
        key: "seal",
    },
    Variable {
        name: "K8S_NAMESPACE",
        key: "service_registration \"kubernetes\": namespace",
    },
    Variable {
        name: "K8S_POD_NAME",
        key: "service_registration \"kubernetes\": pod_name",
    },
    Variable {
        name: "K8S_CLAIM",
        key: "self_init: claim \"kubernetes\": name",
    },
];
