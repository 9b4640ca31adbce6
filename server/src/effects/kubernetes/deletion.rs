//! Deletes a lease's objects, and never another object of the same name. It does not depend on
//! Kubernetes' garbage collector.

use serde_json::{Value, json};
use tenure_backends::kubernetes::{ApiResponse, IssuedObjects, OWNER_LABEL, ObjectKind};

use super::Api;

/// Why an object may still exist.
enum Failure {
    /// The cause is specific to the object or its namespace.
    Object(String),
    /// The cause affects every request.
    Outage(String),
    /// The request timed out or failed on its way. A webhook of one namespace can cause that too.
    Unclear(String),
}

impl Failure {
    fn from_response(response: &ApiResponse) -> Self {
        match response.status {
            401 | 429 => Self::Outage(response.problem()),
            408 | 500.. => Self::Unclear(response.problem()),
            _ => Self::Object(response.problem()),
        }
    }
}

/// Returns `None` if all objects are gone, or else why one remains.
///
/// # Errors
/// The API server is unreachable, or does not accept Tenure's token.
pub(super) async fn delete_all(
    api: &dyn Api,
    objects: &IssuedObjects,
) -> Result<Option<String>, String> {
    let mut first_problem = None;

    // A binding that cannot be deleted must not keep its account alive.
    for (kind, uid) in objects.deletion_order() {
        match delete(api, objects, kind, uid).await {
            Ok(()) => {}
            Err(Failure::Outage(problem)) => return Err(problem),
            Err(Failure::Unclear(problem)) if !is_ready(api).await => return Err(problem),
            Err(Failure::Object(problem) | Failure::Unclear(problem)) => {
                let (kind, name) = (kind.name(), &objects.name);
                first_problem
                    .get_or_insert(format!("failed to delete the {kind} {name}: {problem}"));
            }
        }
    }

    Ok(first_problem)
}

async fn is_ready(api: &dyn Api) -> bool {
    let response = api.send("GET", "/readyz", None).await;
    response.is_ok_and(|response| response.status == 200)
}

async fn delete(
    api: &dyn Api,
    objects: &IssuedObjects,
    kind: ObjectKind,
    uid: Option<&str>,
) -> Result<(), Failure> {
    // Tenure never reads a Secret. Its name is always unique.
    if uid.is_some() || kind == ObjectKind::Secret {
        return send_deletion(api, objects, kind, uid).await;
    }

    // The creation was interrupted, so only the label shows whose object this is.
    let response = send(api, "GET", &objects.path(kind), None).await?;
    match response.metadata(&objects.name) {
        Some(metadata) if metadata["labels"][OWNER_LABEL] == objects.owner => {
            send_deletion(api, objects, kind, metadata["uid"].as_str()).await
        }
        Some(_) => Ok(()),
        None if response.is_missing(&objects.name) => Ok(()),
        None if response.status == 403 && objects.has_unique_name => {
            send_deletion(api, objects, kind, None).await
        }
        None => Err(Failure::from_response(&response)),
    }
}

/// Deletes the object, provided that it has this UID.
async fn send_deletion(
    api: &dyn Api,
    objects: &IssuedObjects,
    kind: ObjectKind,
    uid: Option<&str>,
) -> Result<(), Failure> {
    let name = objects.name.as_str();
    let mut options =
        json!({ "apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": "Background" });
    if let Some(uid) = uid {
        options["preconditions"] = json!({ "uid": uid });
    }

    let response = send(api, "DELETE", &objects.path(kind), Some(&options)).await?;

    // Kubernetes returns a deleted account, and any object whose deletion has only begun.
    if let Some(metadata) = response.metadata(name) {
        return match metadata["finalizers"].as_array() {
            Some(finalizers) if !finalizers.is_empty() => Err(Failure::Object(
                "it has a finalizer, which its controller has not removed yet".to_owned(),
            )),
            _ => Ok(()),
        };
    }

    let is_other_object = response.status == 409
        && response
            .message()
            .is_some_and(|message| message.contains("precondition"));
    let is_gone = response.is_success() || response.status == 404 || is_other_object;

    if is_gone && response.is_status_for(name) {
        Ok(())
    } else {
        Err(Failure::from_response(&response))
    }
}

async fn send(
    api: &dyn Api,
    method: &'static str,
    path: &str,
    body: Option<&Value>,
) -> Result<ApiResponse, Failure> {
    let sent = api.send(method, path, body).await;
    sent.map_err(|error| {
        if error.was_sent {
            Failure::Unclear(error.problem)
        } else {
            Failure::Outage(error.problem)
        }
    })
}
