//! The path of a quota, which covers itself and everything below it by whole segments.

use std::fmt;

use crate::types::Path;

/// A quota's path, both as written and normalized.
#[derive(Clone, PartialEq, Eq)]
pub struct QuotaPath {
    original: String,
    path: Option<Path>,
}

impl QuotaPath {
    /// Parses a quota path. `a/b`, `a/b/` and `a/b/*` are equivalent. The empty string and `*`
    /// cover everything.
    ///
    /// # Errors
    /// Returns a message that describes why the path is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let normalized = text.strip_suffix('*').unwrap_or(text);
        if normalized.contains(['*', '+']) {
            return Err("the only supported wildcard is a trailing /*".to_owned());
        }
        // `ab*` would match part of a segment.
        if normalized.len() < text.len() && !normalized.is_empty() && !normalized.ends_with('/') {
            return Err(
                "a quota applies to whole path segments; write a/* to cover everything under a"
                    .to_owned(),
            );
        }

        let normalized = normalized.strip_suffix('/').unwrap_or(normalized);
        let path = match normalized {
            "" => None,
            normalized => Some(Path::parse(normalized).map_err(|error| error.to_string())?),
        };
        Ok(Self {
            original: text.to_owned(),
            path,
        })
    }

    /// Returns the path as written.
    pub fn as_str(&self) -> &str {
        &self.original
    }

    /// Iterates over the segments. A global quota has none.
    pub fn segments(&self) -> impl Iterator<Item = &str> {
        self.path.iter().flat_map(Path::segments)
    }

    /// Returns the path without a trailing slash or wildcard. It is empty for a global quota.
    pub fn normalized(&self) -> &str {
        self.path.as_ref().map_or("", Path::as_str)
    }

    /// Returns whether the path is the root namespace. Only such a quota is inheritable by default.
    pub fn is_global(&self) -> bool {
        self.path.is_none()
    }

    /// Returns `inheritable`, unless it is the default for this path.
    pub fn unless_default(&self, inheritable: bool) -> Option<bool> {
        (inheritable != self.is_global()).then_some(inheritable)
    }

    /// Returns whether the quota applies to `path`.
    pub fn covers(&self, path: &str) -> bool {
        is_within(path, self.normalized())
    }

    /// Returns whether both normalize to the same path.
    pub fn is_same(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

/// Returns whether `path` is `prefix` or is below it. Every path is below the empty prefix.
pub(super) fn is_within(path: &str, prefix: &str) -> bool {
    let rest = path.strip_prefix(prefix);
    rest.is_some_and(|rest| prefix.is_empty() || rest.is_empty() || rest.starts_with('/'))
}

impl fmt::Debug for QuotaPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("QuotaPath(..)")
    }
}
