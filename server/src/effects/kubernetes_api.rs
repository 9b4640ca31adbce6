//! Reads and patches objects in the Kubernetes API, as the service account of this node's pod.

use std::{env, time::Duration};

use serde_json::Value;
use tenure_backends::{NodeAccess, external_call::HttpsRequest};
use tenure_outbound::https::{Delivery, EgressPolicy, StatusAndBody, request};
use zeroize::Zeroizing;

use super::service_account;

/// The timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the object at `path`, such as `namespaces/a/pods/b`, or applies a JSON merge patch to it.
///
/// # Errors
/// The node is not in a pod, or the API does not respond.
pub async fn send(path: &str, patch: Option<&Value>) -> Result<StatusAndBody, String> {
    let api = api_url()?;
    let account = service_account::read().await;
    let account = account.ok_or("the pod has no service account token mounted")?;
    let header = |name: &str, value: String| (name.to_owned(), Zeroizing::new(value));
    let bearer = format!("Bearer {}", account.token.as_str());
    let mut headers = vec![header("authorization", bearer)];
    headers.extend(patch.map(|_| header("content-type", "application/merge-patch+json".into())));
    let outgoing = HttpsRequest {
        method: if patch.is_some() { "PATCH" } else { "GET" },
        url: format!("{api}/api/v1/{path}"),
        headers,
        body: Zeroizing::new(patch.map(Value::to_string).unwrap_or_default().into_bytes()),
        ca_certs: account.ca_certificates,
    };
    let policy = EgressPolicy::HttpsOnly;
    let delivery = Delivery::Repeatable;
    request(&outgoing, policy, delivery, REQUEST_TIMEOUT)
        .await
        .map_err(|error| error.problem)
}

/// Returns the URL of the Kubernetes API, for a backend instead of the node itself.
///
/// # Errors
/// The node is not in a pod.
pub fn api_url_for_mount(_: NodeAccess) -> Result<String, String> {
    api_url()
}

/// Returns the URL of the Kubernetes API, from the variables that every container has.
fn api_url() -> Result<String, String> {
    let variable = |name| env::var(name).map_err(|_| format!("{name} is not set"));
    let host = variable("KUBERNETES_SERVICE_HOST")?;
    let port = variable("KUBERNETES_SERVICE_PORT")?;
    if host.contains(':') {
        Ok(format!("https://[{host}]:{port}"))
    } else {
        Ok(format!("https://{host}:{port}"))
    }
}
