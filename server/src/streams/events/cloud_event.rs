//! Formats an event as Vault does: in a CloudEvents 1.0 envelope, on one line.

use std::collections::BTreeMap;

use serde_json::json;
use tenure_backends::Notification;
use tenure_core::types::{Namespace, UnixMillis};

use crate::operations::timestamp;

/// Returns the event's JSON, with a final newline, which Vault's CLI does not add.
pub(super) fn format(
    id: &str,
    at: UnixMillis,
    namespace: &Namespace,
    notification: Notification,
) -> String {
    let Notification {
        event_type,
        mount,
        metadata,
    } = notification;
    let metadata = BTreeMap::from_iter(metadata);
    let mut event = json!({
        "id": id,
        "source": "tenure",
        "specversion": "1.0",
        "type": "*",
        "datacontentype": "application/cloudevents",
        "time": timestamp(at).to_string(),
        "data": {
            "event": { "id": id, "metadata": metadata },
            "event_type": event_type,
            "plugin_info": {
                "mount_class": "secret",
                "mount_accessor": mount.accessor,
                "mount_path": format!("{}/", mount.path.as_str()),
                "plugin": "kv",
            },
        },
    });
    if !namespace.is_root() {
        event["data"]["namespace"] = namespace.path().into();
    }

    format!("{event}\n")
}
