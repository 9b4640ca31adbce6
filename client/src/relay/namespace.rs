//! Reads the namespace of a relayed request. The relaying client's own is never used.

use http::Request;
use tonic::Status;

use crate::namespace::{NAMESPACE_HEADER, NamespacePath, needs_support_check};

/// Returns the namespace to check before the request is sent, or the root if it needs no check.
pub(super) fn namespace_to_check<B>(request: &Request<B>) -> Result<NamespacePath, Status> {
    if !needs_support_check(request) {
        return Ok(NamespacePath::default());
    }

    let mut selected: Option<NamespacePath> = None;
    for value in request.headers().get_all(NAMESPACE_HEADER) {
        let path = NamespacePath::parse(&String::from_utf8_lossy(value.as_bytes()))
            .map_err(|error| Status::invalid_argument(error.message()))?;

        if selected.is_some_and(|earlier| earlier != path) {
            return Err(Status::invalid_argument(
                "the X-Vault-Namespace header is repeated with different values",
            ));
        }
        selected = Some(path);
    }

    Ok(selected.unwrap_or_default())
}
