//! The namespace header of proxied requests. The cache and the cluster must read the same namespace
//! from it, so a header that cannot be parsed is never treated as the root.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request};
use prost::Message;
use tenure_client::{NAMESPACE_HEADER, Relayed, proto};
use tenure_edge::listen::{Applied, Protocol, error_status};
use tonic::{Code, Status};

use super::{Proxy, errors, grpc};
use crate::config::namespace::parse;
use crate::limits::NAMESPACE_CHECK_MS_MAX;

/// Returns the namespace in a request's header, such as `shop/eu/`. The root's path is empty.
pub(super) fn from_headers(headers: &HeaderMap) -> Result<String, Status> {
    let mut namespace = None;

    for value in headers.get_all(NAMESPACE_HEADER) {
        let path = parse(&String::from_utf8_lossy(value.as_bytes())).map_err(invalid_header)?;
        if namespace.as_ref().is_some_and(|first| *first != path) {
            return Err(invalid_header(
                "the header is repeated with different values",
            ));
        }
        namespace = Some(path);
    }

    Ok(namespace.unwrap_or_default())
}

/// Puts `base` before the namespace in a request's header, and returns the result.
pub(super) fn prepend(base: &str, headers: &mut HeaderMap) -> Result<String, Status> {
    let namespace = [base, &from_headers(headers)?].concat();

    if !base.is_empty() {
        let value = HeaderValue::from_str(&namespace).map_err(invalid_header)?;
        headers.insert(NAMESPACE_HEADER, value);
    }

    Ok(namespace)
}

/// Inserts a namespace into a `/v1/…` path. Returns other paths unchanged.
pub(super) fn full_path(namespace: &str, path: &str) -> String {
    match path.strip_prefix("/v1/") {
        Some(rest) => format!("/v1/{namespace}{rest}"),
        None => path.to_owned(),
    }
}

fn invalid_header(problem: impl std::fmt::Display) -> Status {
    let message = format!("invalid X-Vault-Namespace header: {problem}");
    error_status(
        Code::InvalidArgument,
        "INVALID_ARGUMENT",
        &message,
        Applied::No,
    )
}

impl Proxy {
    /// Returns the agent's configured namespace.
    pub(crate) fn namespace(&self) -> &str {
        &self.0.namespace
    }

    /// Returns the namespace that a client's namespace is relative to.
    pub(super) fn base_namespace(&self) -> &str {
        self.0.default_mode.base_namespace(&self.0.namespace)
    }

    /// Forwards a client's `CheckNamespaceSupport` unchanged.
    ///
    /// During an outage the agent responds itself, so that new clients still reach the cache. That is
    /// safe, because the agent checks each server before it relays a namespaced call there.
    pub(super) async fn check_namespace_support(&self, request: &Request<Bytes>) -> Relayed {
        let namespace_path = match from_headers(request.headers()) {
            Ok(path) => path,
            Err(status) => return errors::from_status(Protocol::Grpc, &status),
        };

        let client = self.0.clients.borrow().clone();
        let deadline = Duration::from_millis(NAMESPACE_CHECK_MS_MAX);

        match client.relay(request, true, deadline).await {
            Ok(response) if !is_outage(&response) => response,
            Ok(_) | Err(_) => {
                let response = proto::CheckNamespaceSupportResponse { namespace_path };
                grpc::success(&response.encode_to_vec())
            }
        }
    }
}

fn is_outage(response: &Relayed) -> bool {
    grpc::response_status(response)
        .is_none_or(|status| matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(values: &[&str]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(NAMESPACE_HEADER, value.parse().unwrap());
        }
        headers
    }

    #[test]
    fn no_spelling_leaves_the_base_namespace() {
        for (values, expected) in [
            (&[][..], "shop/"),
            (&["root"], "shop/"),
            (&["/"], "shop/"),
            (&["/eu", "eu/"], "shop/eu/"),
        ] {
            let mut sent = headers(values);

            assert_eq!(prepend("shop/", &mut sent).unwrap(), expected);
            assert_eq!(sent, headers(&[expected]));
        }
    }

    /// A header such as `auth/token` would hide a part of the path from the proxy's rules.
    #[test]
    fn malformed_and_conflicting_headers_are_rejected() {
        for values in [
            &["../a"][..],
            &["auth/token"],
            &["root/a"],
            &["a", "b"],
            &["", "a"],
        ] {
            assert!(from_headers(&headers(values)).is_err(), "{values:?}");
        }
    }
}
