//! The mutating admission webhook that injects an agent into pods. Kubernetes sends it each new
//! pod, and it responds with a JSON patch. Pods configure it with the annotations of Vault's
//! injector.
//!
//! [`review`] is a pure function of the request and the defaults; `server` exposes it over HTTPS.
//!
//! ```text
//!   AdmissionReview → values (annotations) → secrets, account → config, container → pod → patch
//! ```

mod account;
pub mod annotation;
mod ca_file;
mod config;
mod container;
mod pod;
mod secrets;
mod server;
mod spec;
mod spiffe;
pub mod table;
pub mod values;

#[cfg(test)]
mod tests;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use self::values::{AnnotationError, Annotations, Defaults};
use crate::limits::{WARNING_CHARS_MAX, WARNINGS_MAX};

pub use server::{InjectorError, InjectorOptions, serve};

/// The supported `AdmissionReview` version.
const API_VERSION: &str = "admission.k8s.io/v1";
/// Kubernetes system namespaces. The whole cluster depends on their pods, so they never get an
/// agent.
const SYSTEM_NAMESPACES: [&str; 2] = ["kube-system", "kube-public"];

/// The fields of an `AdmissionReview` that the webhook uses.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Review {
    api_version: String,
    request: Request,
}

#[derive(Debug, Deserialize)]
struct Request {
    uid: String,
    kind: Kind,
    operation: String,
    #[serde(default)]
    namespace: String,
    #[serde(default)]
    object: Value,
}

#[derive(Debug, Deserialize)]
struct Kind {
    #[serde(default)]
    group: String,
    kind: String,
}

/// Handles an `AdmissionReview`. A pod with invalid annotations is denied in the response.
///
/// # Errors
/// The body is not a supported `AdmissionReview`.
pub fn review(body: &[u8], defaults: &Defaults) -> Result<Value, String> {
    let review: Review = serde_json::from_slice(body)
        .map_err(|error| format!("invalid AdmissionReview: {error}"))?;
    if review.api_version != API_VERSION {
        let version = review.api_version;
        return Err(format!(
            "unsupported apiVersion {version:?}; expected {API_VERSION}"
        ));
    }

    let request = review.request;
    let mut warnings = Vec::new();
    let mut response = json!({ "uid": request.uid, "allowed": true });
    match patch(&request, defaults, &mut warnings) {
        Ok(None) => {}
        Ok(Some(patch)) => {
            tracing::info!(
                namespace = request.namespace.as_str(),
                pod = name(&request.object),
                "injecting an agent into a pod"
            );

            response["patchType"] = "JSONPatch".into();
            response["patch"] = STANDARD.encode(patch).into();
        }
        Err(refusal) => {
            // The refusal quotes annotations. As a string value, it is escaped in the log.
            tracing::warn!(
                namespace = request.namespace.as_str(),
                pod = name(&request.object),
                refusal = refusal.to_string(),
                "rejected a pod"
            );

            response["allowed"] = false.into();
            response["status"] = json!({
                "status": "Failure",
                "reason": "BadRequest",
                "code": 400,
                "message": refusal.to_string(),
            });
        }
    }

    if !warnings.is_empty() {
        let truncate = |text: String| text.chars().take(WARNING_CHARS_MAX).collect::<String>();
        let warnings = warnings.into_iter().take(WARNINGS_MAX).map(truncate);
        response["warnings"] = warnings.collect();
    }

    Ok(json!({ "apiVersion": API_VERSION, "kind": "AdmissionReview", "response": response }))
}

/// Returns the JSON patch, or `None` if the pod does not request an agent or already has one.
fn patch(
    request: &Request,
    defaults: &Defaults,
    warnings: &mut Vec<String>,
) -> Result<Option<String>, AnnotationError> {
    let is_pod = request.kind.group.is_empty() && request.kind.kind == "Pod";
    // The containers of an existing pod are immutable.
    if !is_pod || request.operation != "CREATE" {
        return Ok(None);
    }

    let pod = &request.object;
    let no_annotations = Map::new();
    let annotations = pod["metadata"]["annotations"]
        .as_object()
        .unwrap_or(&no_annotations);
    if !values::requests_injection(annotations)? {
        return Ok(None);
    }

    let annotations = Annotations::read(annotations, defaults, warnings)?;
    if SYSTEM_NAMESPACES.contains(&request.namespace.as_str()) {
        let problem = format!(
            "injection is not allowed in namespace {}",
            request.namespace
        );
        return Err(annotations.error(&table::INJECT, None, problem));
    }

    let changed = pod::inject(pod, &annotations, warnings)?;
    Ok(Some(json_patch::diff(pod, &changed).to_string()))
}

/// Returns the pod's name, or its `generateName` if a controller created it and it has no name yet.
fn name(pod: &Value) -> &str {
    let meta = &pod["metadata"];
    let name = meta["name"].as_str().filter(|name| !name.is_empty());
    name.or_else(|| meta["generateName"].as_str())
        .unwrap_or_default()
}
