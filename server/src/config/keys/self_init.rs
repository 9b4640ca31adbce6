//! The keys of the `self_init` stanza, and of OpenBao's `initialize` stanza.

use tenure_edge::config::keys::{
    KeyTable, PATH, TEXT, ValueType, default_false, key, no_default, required,
};

const LIST: ValueType = ValueType::Text("list of strings");
const BOOLEAN_OR_SOURCE: ValueType = ValueType::Text("boolean, or a source");
const STRING_OR_SOURCE: ValueType = ValueType::Text("string, or a source");
const MAP_OR_SOURCE: ValueType = ValueType::Text("map, or a source");

/// `self_init`.
pub const SELF_INIT: KeyTable = KeyTable {
    stanza: "self_init",
    about: "Makes a new cluster \
         [initialize and configure itself](../operations/self-initialization.md). It requires \
         auto-unseal. Give all nodes the same stanza.",
    keys: &[
        key(
            "founder",
            TEXT,
            required,
            "`node_id` of the only node that may initialize the cluster.",
        ),
        key(
            "peers",
            LIST,
            || "the addresses of `retry_join`".into(),
            "Peer address of each node, as host and port. All of them must confirm that they are \
             uninitialized. The list may include this node.",
        ),
        key(
            "claim",
            ValueType::Stanza,
            || "`TENURE_K8S_CLAIM`".into(),
            "Location of the one-time claim that initialization consumes. One is required.",
        ),
        key(
            "recovery_pgp_keys",
            LIST,
            no_default,
            "Files with one OpenPGP public key each. Each key receives one recovery share.",
        ),
        key(
            "recovery_threshold",
            ValueType::Number(1, 255),
            no_default,
            "Number of recovery shares that form a quorum. Required with `recovery_pgp_keys`.",
        ),
        key(
            "waive_recovery_keys",
            ValueType::Flag,
            default_false,
            "Discard the recovery key. No root token can then ever be generated, and the seal \
             can never be migrated.",
        ),
        key(
            "directory",
            PATH,
            no_default,
            "Directory of files to apply, in the format of `tenure apply`.",
        ),
        key(
            "allow_files",
            LIST,
            no_default,
            "Directories in which the files' secret references may be resolved.",
        ),
        key(
            "allow_env",
            LIST,
            no_default,
            "Environment variables that the files may refer to. A final `*` matches any suffix.",
        ),
        key(
            "allow_kv",
            LIST,
            no_default,
            "Paths of the kv secrets that the files may refer to.",
        ),
    ],
    unsupported: &[],
};

/// `claim "kubernetes"` in `self_init`.
pub const CLAIM_KUBERNETES: KeyTable = KeyTable {
    stanza: "self_init: claim \"kubernetes\"",
    about: "A claim in a ConfigMap, which must exist and have no data. The pod's service account \
         needs `get` and `patch` on it.",
    keys: &[
        key("name", TEXT, required, "Name of the ConfigMap."),
        key(
            "namespace",
            TEXT,
            || "the pod's namespace".into(),
            "Namespace of the ConfigMap.",
        ),
    ],
    unsupported: &[],
};

/// `claim "file"` in `self_init`.
pub const CLAIM_FILE: KeyTable = KeyTable {
    stanza: "self_init: claim \"file\"",
    about: "A claim in a file, which must exist and be empty.",
    keys: &[key(
        "path",
        PATH,
        required,
        "Path of the file, on storage that outlives the data directories.",
    )],
    unsupported: &[],
};

/// `initialize "name"`.
pub const INITIALIZE: KeyTable = KeyTable {
    stanza: "initialize \"name\"",
    about: "OpenBao's list of requests for a new cluster. It requires a `self_init` stanza. The \
         requests run in order, before the files are applied.",
    keys: &[
        key(
            "request",
            ValueType::Stanza,
            no_default,
            "A request; use one stanza for each.",
        ),
        key(
            "when",
            BOOLEAN_OR_SOURCE,
            || "true".into(),
            "Whether to send the requests.",
        ),
    ],
    unsupported: &[],
};

/// `request "name"` in `initialize`.
pub const INITIALIZE_REQUEST: KeyTable = KeyTable {
    stanza: "initialize \"name\": request \"name\"",
    about: "One API request. A source is a map with `eval_type`, and an `eval_source` of `env`, \
         `file`, `request` or `response`.",
    keys: &[
        key(
            "operation",
            STRING_OR_SOURCE,
            required,
            "`create`, `update`, `patch`, `read`, `list`, `scan` or `delete`.",
        ),
        key(
            "path",
            STRING_OR_SOURCE,
            required,
            "API path, without `/v1/`.",
        ),
        key("data", MAP_OR_SOURCE, no_default, "Request parameters."),
        key("headers", MAP_OR_SOURCE, no_default, "Request headers."),
        key(
            "token",
            STRING_OR_SOURCE,
            || "the root token".into(),
            "Token to send. An empty string sends none.",
        ),
        key(
            "allow_failure",
            BOOLEAN_OR_SOURCE,
            default_false,
            "Continue if the request fails.",
        ),
        key(
            "when",
            BOOLEAN_OR_SOURCE,
            || "true".into(),
            "Whether to send the request.",
        ),
    ],
    unsupported: &[],
};
