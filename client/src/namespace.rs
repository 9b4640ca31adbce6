//! Selects the namespace of a client's calls. A malformed path never selects the root.

use http::Request;
use tenure_proto::{Rpc, v1};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

use crate::{call::Client, error::Error, transport::is_grpc};

/// The request header, or gRPC metadata, that selects a namespace.
pub const NAMESPACE_HEADER: &str = "x-vault-namespace";

/// The error reason for a namespace that is being deleted. Its leases are already revoked.
pub(crate) const NAMESPACE_CLOSING: &str = "NAMESPACE_CLOSING";

/// The calls that concern only a node, which serves them while it is sealed.
const NODE_METHODS: [&str; 4] = [
    v1::GetSealStatusRequest::METHOD,
    v1::InitRequest::METHOD,
    v1::JoinRequest::METHOD,
    v1::UnsealRequest::METHOD,
];

/// The length of the namespace ID at the end of a lease ID.
const ID_HEX_DIGITS: usize = 32;

/// A well-formed path from the root namespace. The default is the root.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct NamespacePath(Option<AsciiMetadataValue>);

impl NamespacePath {
    /// Checks the syntax of a path. Reserved names and length limits are left to the server.
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        if is_root(text) {
            return Ok(Self::default());
        }

        let path = text.strip_prefix('/').unwrap_or(text);
        let path = path.strip_suffix('/').unwrap_or(path);

        match AsciiMetadataValue::try_from(format!("{path}/")) {
            Ok(value) if path.split('/').all(is_name) => Ok(Self(Some(value))),
            _ => Err(Error::config(format!(
                "invalid namespace {text:?}: use a path such as shop/eu, whose names consist of \
                 letters, digits, hyphens, underscores and inner dots"
            ))),
        }
    }

    /// Returns the path with a trailing slash, or an empty string for the root.
    pub(crate) fn as_str(&self) -> &str {
        let path = self.0.as_ref().and_then(|value| value.to_str().ok());
        path.unwrap_or_default()
    }

    pub(crate) fn is_root(&self) -> bool {
        self.0.is_none()
    }

    /// Returns whether `other` is this namespace or one of its descendants.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        other.as_str().starts_with(self.as_str())
    }

    pub(crate) fn add_metadata(&self, metadata: &mut MetadataMap) {
        if let Some(value) = &self.0 {
            metadata.insert(NAMESPACE_HEADER, value.clone());
        }
    }

    /// Returns the namespace of a lease that was requested here from `mount`. The mount's path may
    /// start with descendants, whereas the lease ID starts with its local path.
    pub(crate) fn locate_lease(&self, mount: &str, lease_id: &str) -> Self {
        let mount = format!("{}/", mount.trim_matches('/'));
        if !has_namespace_suffix(lease_id) || lease_id.starts_with(&mount) {
            return self.clone();
        }

        mount
            .match_indices('/')
            .map(|(slash, _)| mount.split_at(slash + 1))
            .find(|(_, local)| !local.is_empty() && lease_id.starts_with(*local))
            .and_then(|(prefix, _)| Self::parse(&[self.as_str(), prefix].concat()).ok())
            .unwrap_or_else(|| self.clone())
    }
}

impl Client {
    /// Returns a copy of the client that works in another namespace, over the same connections.
    /// `path` starts at the root, not at this client's namespace. See
    /// [`Builder::namespace`](crate::Builder::namespace).
    ///
    /// # Errors
    /// Fails if the path is malformed.
    pub fn with_namespace(&self, path: &str) -> Result<Client, Error> {
        Ok(self.in_namespace(&NamespacePath::parse(path)?))
    }

    /// Returns a copy of the client that works in the root namespace.
    pub fn in_root_namespace(&self) -> Client {
        self.in_namespace(&NamespacePath::default())
    }

    /// Returns the client's namespace, such as `shop/eu/`, or an empty string for the root.
    pub fn namespace(&self) -> &str {
        self.settings.namespace.as_str()
    }

    pub(crate) fn in_namespace(&self, namespace: &NamespacePath) -> Client {
        let mut client = self.clone();
        client.settings.namespace = namespace.clone();
        client
    }
}

/// Returns whether a gRPC method belongs to no namespace. That includes health checks and reflection.
pub(crate) fn is_node_method(method: &str) -> bool {
    method.starts_with("/grpc.") || NODE_METHODS.contains(&method)
}

/// Returns whether a request is a gRPC call in a namespace other than the root, and so needs the check.
pub(crate) fn needs_support_check<B>(request: &Request<B>) -> bool {
    let method = request.uri().path();
    let mut values = request.headers().get_all(NAMESPACE_HEADER).iter();

    values.any(|value| !value.to_str().is_ok_and(is_root))
        && (is_grpc(request.headers()) || method.starts_with("/tenure."))
        && !is_node_method(method)
        && method != v1::CheckNamespaceSupportRequest::METHOD
}

/// Returns whether a lease ID ends with the ID of a namespace other than the root.
pub(crate) fn has_namespace_suffix(id: &str) -> bool {
    id.rsplit_once('.').is_some_and(|(_, suffix)| {
        suffix.len() == ID_HEX_DIGITS && suffix.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

fn is_root(path: &str) -> bool {
    matches!(path.trim_ascii().trim_matches(['/', ' ']), "" | "root")
}

fn is_name(name: &str) -> bool {
    let mut characters = name.chars();

    !name.is_empty()
        && name.trim_matches('.') == name
        && characters.all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> NamespacePath {
        NamespacePath::parse(text).unwrap()
    }

    #[test]
    fn paths_are_normalized() {
        for text in ["", "/", " ", "root", "/root/"] {
            assert!(path(text).is_root(), "{text:?}");
        }

        for text in ["Shop/e.u", "/Shop/e.u", "Shop/e.u/"] {
            assert_eq!(path(text).as_str(), "Shop/e.u/");
        }
    }

    #[test]
    fn malformed_paths_are_rejected() {
        for text in [".", "a/..", "a//b", "//a", "a b", "a\n", "a,b", "é", "a."] {
            assert!(NamespacePath::parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn ancestry_compares_whole_names() {
        assert!(path("").contains(&path("shop")));
        assert!(path("shop").contains(&path("shop/eu")));
        assert!(!path("shop").contains(&path("shopping")));
        assert!(!path("shop").contains(&path("")));
    }

    #[test]
    fn a_lease_is_located_by_the_prefix_of_its_mount() {
        for (mount, local, expected) in [
            ("", "database", "shop/"),
            ("eu/db", "eu/db", "shop/"),
            ("eu/db", "db", "shop/eu/"),
            ("db/db", "db", "shop/db/"),
            ("eu/de/sql/db/", "sql/db", "shop/eu/de/"),
        ] {
            let id = format!("{local}/creds/app/x.{}", "0a".repeat(16));

            assert_eq!(path("shop").locate_lease(mount, &id).as_str(), expected);
        }
    }
}
