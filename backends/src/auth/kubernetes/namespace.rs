//! Decides whether a role admits a Kubernetes namespace, by its name or by its current labels.

use tenure_core::request_error::RequestError;

use super::{config::Config, role::Role};
use crate::{
    external_call::{HttpMode, OutboundCall},
    kubernetes::selector::{Selector, labels},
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

    let api = config.api_server(request)?;
    if api.token.is_empty() || api.host.is_empty() {
        return Ok(Admission::Unknown(
            "a namespace selector needs kubernetes_host, and token_reviewer_jwt unless Tenure \
             uses the token of its own pod",
        ));
    }

    let response = request.call_http(OutboundCall {
        request: api.get(&format!("/api/v1/namespaces/{namespace}")),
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
