//! The namespace that a request names, before it is looked up.

use std::sync::OnceLock;

use http::{Extensions, HeaderMap, HeaderName, HeaderValue};
use tenure_core::{namespace::parse_path, types::NamespaceId};
use tenure_proto::internal::ForwardNamespace;
use tonic::Request;

use crate::error::Error;

static HEADER: HeaderName = HeaderName::from_static("x-vault-namespace");

/// The namespaces that were split off a request's path, such as `shop/eu/`. A request extension.
#[derive(Clone)]
pub(super) struct PathPrefix(pub String);

/// The namespace that a request names. It may not exist. The default is the root.
#[derive(Clone, Default)]
pub struct RequestedNamespace {
    path: String,
    /// The length of the part of `path` that came from the header.
    header_bytes: usize,
    /// The first namespace that was found at `path`.
    id: OnceLock<NamespaceId>,
}

impl RequestedNamespace {
    /// Reads the namespace of a request.
    ///
    /// # Errors
    /// The header is malformed, or is repeated with another namespace.
    pub fn from_request<T>(request: &Request<T>) -> Result<Self, Error> {
        Self::from_parts(request.metadata().as_ref(), request.extensions())
    }

    /// Like [`Self::from_request`], for the parts of a request.
    ///
    /// # Errors
    /// As [`Self::from_request`].
    pub fn from_parts(headers: &HeaderMap, extensions: &Extensions) -> Result<Self, Error> {
        let mut requested = Self::from_headers(headers)?;
        if let Some(PathPrefix(prefix)) = extensions.get() {
            requested.path.push_str(prefix);
        }

        Ok(requested)
    }

    /// Reads only the header.
    ///
    /// # Errors
    /// As [`Self::from_request`].
    pub fn from_headers(headers: &HeaderMap) -> Result<Self, Error> {
        let mut paths = headers.get_all(&HEADER).iter().map(parse_header);
        let path = paths.next().transpose()?.unwrap_or_default();

        for other in paths {
            if other? != path {
                return Err(invalid_header(
                    "the header is repeated with different values",
                ));
            }
        }

        Ok(Self {
            header_bytes: path.len(),
            path,
            id: OnceLock::new(),
        })
    }

    /// Returns the path from the root, such as `shop/eu/`. The root's is empty.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns whether the request names no namespace other than the root.
    pub fn is_root(&self) -> bool {
        self.path.is_empty()
    }

    /// Checks a request that acts on the node without going through the pipeline.
    ///
    /// # Errors
    /// The request names another namespace than the root, whether or not it exists.
    pub fn require_root(&self) -> Result<(), Error> {
        if self.is_root() {
            Ok(())
        } else {
            Err(Error::root_namespace_only())
        }
    }

    /// Returns the parts of the path that came from the header and from the request's path.
    pub(super) fn header_and_prefix(&self) -> (&str, &str) {
        self.path.split_at(self.header_bytes)
    }

    /// Binds the request to the namespace that was found at its path. Returns false if it is bound to
    /// another one, which has been deleted since.
    pub(super) fn bind(&self, id: NamespaceId) -> bool {
        *self.id.get_or_init(|| id) == id
    }

    /// Returns whether an earlier attempt has found the namespace.
    pub(super) fn is_bound(&self) -> bool {
        self.id.get().is_some()
    }

    /// Returns the form for forwarding. The root has none.
    pub fn to_forwarded(&self) -> Option<ForwardNamespace> {
        let (header, prefix) = self.header_and_prefix();

        (!self.is_root()).then(|| ForwardNamespace {
            header: header.to_owned(),
            path_prefix: prefix.to_owned(),
            id: self.id.get().map(ToString::to_string),
        })
    }

    /// Reverses [`Self::to_forwarded`].
    ///
    /// # Errors
    /// The ID is malformed.
    pub fn from_forwarded(forwarded: ForwardNamespace) -> Result<Self, Error> {
        let id = match forwarded.id.as_deref().map(NamespaceId::parse) {
            None => OnceLock::new(),
            Some(Some(id)) => id.into(),
            Some(None) => return Err(Error::internal("the forwarded namespace ID is malformed")),
        };

        Ok(Self {
            header_bytes: forwarded.header.len(),
            path: forwarded.header + forwarded.path_prefix.as_str(),
            id,
        })
    }
}

fn parse_header(value: &HeaderValue) -> Result<String, Error> {
    parse_path(&String::from_utf8_lossy(value.as_bytes()))
        .map_err(|error| invalid_header(&Error::from(error).message))
}

fn invalid_header(problem: &str) -> Error {
    Error::invalid_argument(format!("invalid X-Vault-Namespace header: {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(values: &[&str]) -> Result<RequestedNamespace, Error> {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(&HEADER, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }

        RequestedNamespace::from_headers(&headers)
    }

    #[test]
    fn repeated_headers_must_agree() {
        assert_eq!(parse(&["a/b", "/a/b/"]).unwrap().path(), "a/b/");
        assert!(parse(&["", "root"]).unwrap().is_root());

        for values in [["", "a"], ["a", "root"], ["a", "b"]] {
            assert!(parse(&values).is_err(), "{values:?}");
        }
    }

    #[test]
    fn a_malformed_header_is_not_the_root() {
        for value in [
            "root/a",
            "a/..",
            "a//b",
            "é",
            "a, b",
            "sys",
            "a/b/c/d/e/f/g/h/i",
        ] {
            let error = parse(&[value]).err().unwrap();

            assert!(error.message.contains("X-Vault-Namespace"), "{value}");
        }
    }

    #[test]
    fn a_forwarded_request_stays_bound_to_its_namespace() {
        let [first, recreated] = [1, 2].map(|byte| NamespaceId::from_slice(&[byte; 16]).unwrap());
        let requested = parse(&["shop"]).unwrap();
        assert!(requested.bind(first));

        let received =
            RequestedNamespace::from_forwarded(requested.to_forwarded().unwrap()).unwrap();

        assert_eq!(received.header_and_prefix(), ("shop/", ""));
        assert!(!received.bind(recreated));
        assert!(received.bind(first));
    }
}
