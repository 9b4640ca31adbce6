//! A claim in a ConfigMap. The first write adds one entry and makes the ConfigMap immutable, so
//! that a deployment tool cannot reset it. The details are in annotations, which stay writable.

use serde_json::{Value, json};

use super::{Claim, StoredClaim};
use crate::effects::{kubernetes_api, service_account};

const STATE: &str = "tenure/state";
const FOUNDER: &str = "tenure/founder";
const FOUNDER_KEY: &str = "tenure/founder-key";
const CLUSTER_ID: &str = "tenure/cluster-id";
const RECOVERY_KEYS: &str = "tenure/recovery-keys";
pub(super) const ALLOW_MANUAL_INIT: &str = "tenure/allow-manual-init";

pub(super) async fn read(namespace: Option<&str>, name: &str) -> Result<StoredClaim, String> {
    let (status, body) = kubernetes_api::send(&path(namespace, name).await?, None).await?;
    if status != 200 {
        return Err(describe(status));
    }

    let object: Value = serde_json::from_slice(&body).unwrap_or_default();
    let version = object["metadata"]["resourceVersion"].as_str();
    // Without a version, a write would be unconditional.
    let version = version.filter(|version| !version.is_empty());
    let version = version.ok_or("the Kubernetes API returned an object without a version")?;

    let annotations = &object["metadata"]["annotations"];
    let text = |key: &str| annotations[key].as_str().unwrap_or_default().to_owned();
    let has_entries = |key: &str| object[key].as_object().is_some_and(|map| !map.is_empty());
    let is_consumed =
        has_entries("data") || has_entries("binaryData") || !annotations[STATE].is_null();

    Ok(StoredClaim {
        claim: is_consumed.then(|| Claim {
            state: serde_json::from_value(annotations[STATE].clone()).unwrap_or_default(),
            founder: text(FOUNDER),
            founder_key: text(FOUNDER_KEY),
            cluster_id: text(CLUSTER_ID),
            recovery_keys: serde_json::from_str(&text(RECOVERY_KEYS)).unwrap_or_default(),
        }),
        allows_manual_init: annotations[ALLOW_MANUAL_INIT] == "true",
        version: version.to_owned(),
    })
}

pub(super) async fn replace(
    namespace: Option<&str>,
    name: &str,
    old: &StoredClaim,
    new: &Claim,
) -> Result<bool, String> {
    let mut patch = json!({ "metadata": {
        "resourceVersion": old.version,
        "annotations": {
            STATE: new.state,
            ALLOW_MANUAL_INIT: null,
            FOUNDER: new.founder,
            FOUNDER_KEY: new.founder_key,
            CLUSTER_ID: new.cluster_id,
            RECOVERY_KEYS: json!(new.recovery_keys).to_string(),
        },
    }});
    if old.claim.is_none() {
        patch["data"] = json!({ "consumed": "true" });
        patch["immutable"] = true.into();
    }

    match kubernetes_api::send(&path(namespace, name).await?, Some(&patch)).await? {
        (200, _) => Ok(true),
        (409, _) => Ok(false),
        (status, _) => Err(describe(status)),
    }
}

async fn path(namespace: Option<&str>, name: &str) -> Result<String, String> {
    let namespace = match namespace {
        Some(namespace) => Some(namespace.to_owned()),
        None => service_account::namespace().await,
    };
    let namespace = namespace.ok_or("the pod has no service account token mounted")?;
    Ok(format!("namespaces/{namespace}/configmaps/{name}"))
}

fn describe(status: u16) -> String {
    let hint = match status {
        401 => "; the service account token is not valid",
        403 => "; allow the service account to get and patch this ConfigMap",
        404 => "; for a new cluster, create a ConfigMap without data",
        _ => "",
    };
    format!("the Kubernetes API responded {status}{hint}")
}
