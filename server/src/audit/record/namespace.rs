//! The namespaces in an audit record: the request's, and that of the caller's token.

use std::borrow::Cow;

use serde::Serialize;
use tenure_core::types::{Namespace, NamespaceId};

use super::hashes::DeviceHasher;

/// A namespace to record. The default is the root.
#[derive(Clone, Copy)]
pub struct AuditedNamespace<'a> {
    /// `None` if the namespace does not exist or was not looked up.
    id: Option<NamespaceId>,
    path: &'a str,
}

#[derive(Serialize)]
pub(super) struct NamespacePart<'a> {
    id: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    path: Cow<'a, str>,
}

impl<'a> AuditedNamespace<'a> {
    /// The namespace of a request with a malformed header.
    pub const MALFORMED: Self = Self { id: None, path: "" };

    /// Describes a namespace of which only the requested path is known.
    pub fn unresolved(path: &'a str) -> Self {
        Self {
            id: path.is_empty().then_some(NamespaceId::ROOT),
            path,
        }
    }

    pub(super) fn to_part(self) -> NamespacePart<'a> {
        match self.id {
            Some(id) => NamespacePart {
                id: id.to_string(),
                path: self.path.into(),
            },
            // A client may have sent its token in the wrong header.
            None => NamespacePart {
                id: String::new(),
                path: DeviceHasher::redact_tokens(None, self.path),
            },
        }
    }

    /// Returns the part for a token's namespace. The root's is omitted.
    pub(super) fn to_auth_part(self) -> Option<NamespacePart<'a>> {
        (!self.path.is_empty()).then(|| self.to_part())
    }
}

impl Default for AuditedNamespace<'_> {
    fn default() -> Self {
        Self::unresolved("")
    }
}

impl<'a> From<&'a Namespace> for AuditedNamespace<'a> {
    fn from(namespace: &'a Namespace) -> Self {
        Self {
            id: Some(namespace.id()),
            path: namespace.path(),
        }
    }
}
