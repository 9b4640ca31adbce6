//! Decides whether a role admits a Kubernetes namespace, by its name or by its current labels.

use serde_json::{Map, Value};
use tenure_core::request_error::RequestError;

use super::{api::ApiServer, config::Config, role::Role, selector::Selector};
use crate::{
    external_call::{HttpMode, OutboundCall},
    request::Request,
};

/// Whether a role admits a namespace.
pub(super) enum Admission {
    Admitted,
    Denied,
    /// The labels could not be read, for this reason.
    Unknown(&'static str),
}

/// Checks a namespace. Its labels are read only if the role does not list its name.
pub(super) fn admit(
    request: &Request<'_>,
    config: &Config,
    role: &Role,
    namespace: &str,
) -> Result<Admission, RequestError> {
    if role.lists_namespace(namespace) {
        return Ok(Admission::Admitted);
    }

    // The name becomes part of a URL.
    let is_valid_name = namespace
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || c == '-');
    if role.namespace_selector.is_empty() || !is_valid_name {
        return Ok(Admission::Denied);
    }

    let Ok(selector) = Selector::parse(&role.namespace_selector) else {
        return Ok(Admission::Unknown(
            "the role's namespace selector is not valid",
        ));
    };

    let api = ApiServer::new(request, config)?;
    let Some(token) = api.reviewer_token.filter(|_| !config.host.is_empty()) else {
        return Ok(Admission::Unknown(
            "a namespace selector needs kubernetes_host, and token_reviewer_jwt unless Tenure \
             uses the token of its own pod",
        ));
    };

    let response = request.call_http(OutboundCall {
        request: api.get(&format!("/api/v1/namespaces/{namespace}"), token),
        mode: HttpMode::Repeatable,
    })?;
    let Ok(response) = response else {
        return Ok(Admission::Unknown(
            "failed to read the namespace: Kubernetes is unreachable",
        ));
    };

    Ok(match (response.status, labels(&response.body, namespace)) {
        (200, Some(labels)) if selector.matches(&labels) => Admission::Admitted,
        (200, Some(_)) | (404, _) => Admission::Denied,
        (401 | 403, _) => Admission::Unknown(
            "failed to read the namespace: grant get on namespaces to the token reviewer \
             (server.authDelegator.readNamespaces in the Helm chart)",
        ),
        _ => Admission::Unknown("failed to read the namespace: the response is not valid"),
    })
}

/// Returns the labels in a response, or `None` if it does not describe this namespace.
fn labels(body: &[u8], namespace: &str) -> Option<Map<String, Value>> {
    let object: Value = serde_json::from_slice(body).ok()?;
    let metadata = &object["metadata"];
    if metadata["name"] != namespace {
        return None;
    }

    match &metadata["labels"] {
        Value::Null => Some(Map::new()),
        Value::Object(labels) if labels.values().all(Value::is_string) => Some(labels.clone()),
        _ => None,
    }
}
