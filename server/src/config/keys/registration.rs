//! The keys of the `service_registration` stanza.

use tenure_edge::config::keys::{KeyTable, TEXT, key};

/// `service_registration "kubernetes"`.
pub const SERVICE_REGISTRATION: KeyTable = KeyTable {
    stanza: "service_registration \"kubernetes\"",
    about: "Labels this node's pod with its state, so that a Service can select the active node \
         or the standbys. See [Service registration](kubernetes.md#service-registration). Other \
         types are ignored with a warning.",
    keys: &[
        key(
            "namespace",
            TEXT,
            || "`TENURE_K8S_NAMESPACE`".into(),
            "Namespace of this node's pod.",
        ),
        key(
            "pod_name",
            TEXT,
            || "`TENURE_K8S_POD_NAME`".into(),
            "Name of this node's pod.",
        ),
    ],
    unsupported: &[],
};
