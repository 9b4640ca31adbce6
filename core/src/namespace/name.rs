//! Validates the names and paths of namespaces.

use crate::{
    mount,
    request_error::RequestError,
    types::{
        limits::{NAMESPACE_DEPTH_MAX, NAMESPACE_NAME_BYTES_MAX},
        namespace::is_root,
    },
};

const ROOT: &str = "root";
/// The segment under `sys/namespaces` at which OpenBao and Vault lock a namespace.
const API_LOCK: &str = "api-lock";

/// The valid name of a namespace: one segment of its path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name(String);

impl Name {
    /// Parses a name, which may be followed by a slash.
    ///
    /// # Errors
    /// The name is malformed or reserved.
    pub fn parse(text: &str) -> Result<Self, RequestError> {
        let name = text.strip_suffix('/').unwrap_or(text);

        match name.split_once('/') {
            None => check(name).map(|()| Self(name.to_owned())),
            Some((API_LOCK, _)) => Err(RequestError::invalid(
                "locking a namespace is not supported",
            )),
            Some((_, "seal" | "unseal" | "seal-status" | "delete-sealed")) => {
                Err(RequestError::invalid(
                    "sealing a namespace is not supported: all namespaces share the cluster's seal",
                ))
            }
            Some(_) => Err(RequestError::invalid(
                "a namespace name must not contain a slash; send the request in the parent namespace",
            )),
        }
    }

    /// Returns the name, without a slash.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Parses a path from the root, as a header has it. Returns it with a trailing slash, or an empty string
/// for the root.
///
/// # Errors
/// The path is too deep, or has a malformed or reserved name.
pub fn parse_path(text: &str) -> Result<String, RequestError> {
    if is_root(text) {
        return Ok(String::new());
    }

    let path = text.strip_prefix('/').unwrap_or(text);
    let path = path.strip_suffix('/').unwrap_or(path);
    path.split('/').try_for_each(check)?;
    if path.split('/').count() > NAMESPACE_DEPTH_MAX {
        return Err(too_deep());
    }

    Ok([path, "/"].concat())
}

pub(super) fn too_deep() -> RequestError {
    RequestError::invalid(format!(
        "namespaces can be nested at most {NAMESPACE_DEPTH_MAX} levels deep"
    ))
}

/// Returns whether a namespace can have this name.
pub(super) fn is_valid(name: &str) -> bool {
    !is_reserved(name) && is_well_formed(name)
}

fn check(name: &str) -> Result<(), RequestError> {
    if !is_well_formed(name) {
        return Err(RequestError::invalid(format!(
            "a namespace name must be 1 to {NAMESPACE_NAME_BYTES_MAX} letters, digits, hyphens, \
             underscores and dots, and must not start or end with a dot"
        )));
    }

    if is_reserved(name) {
        return Err(RequestError::invalid(format!(
            "{name:?} is reserved and cannot be a namespace name"
        )));
    }

    Ok(())
}

fn is_well_formed(name: &str) -> bool {
    (1..=NAMESPACE_NAME_BYTES_MAX).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && !name.starts_with('.')
        && !name.ends_with('.')
}

fn is_reserved(name: &str) -> bool {
    mount::RESERVED
        .iter()
        .chain(&[ROOT, API_LOCK])
        .any(|reserved| reserved.eq_ignore_ascii_case(name))
}
