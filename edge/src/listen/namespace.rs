//! Checks the namespace of a request to the agent.

use http::{HeaderMap, HeaderName};
use tenure_core::types::namespace;
use tonic::{Code, Status};

use super::status::{Applied, error_status};

static HEADER: HeaderName = HeaderName::from_static("x-vault-namespace");

/// Checks that an HTTP or gRPC request is for the root namespace.
///
/// # Errors
/// Returns the error for the caller if any header names another namespace.
pub fn check_namespace(headers: &HeaderMap) -> Result<(), Status> {
    let mut names = headers.get_all(&HEADER).iter();
    if names.all(|name| name.to_str().is_ok_and(namespace::is_root)) {
        return Ok(());
    }

    let message = "the agent supports only the root namespace; remove the X-Vault-Namespace header";
    Err(error_status(
        Code::NotFound,
        "NO_NAMESPACE",
        message,
        Applied::No,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_header_is_checked() {
        let mut headers = HeaderMap::new();
        assert!(check_namespace(&headers).is_ok());

        headers.append(&HEADER, "root/".parse().unwrap());
        assert!(check_namespace(&headers).is_ok());

        headers.append(&HEADER, "staging".parse().unwrap());
        assert!(check_namespace(&headers).is_err());
    }
}
