//! How an action declares the access that it needs: a logical path and an operation. A path means
//! the same over every protocol.

use std::borrow::Cow;

use crate::policy::Operation;

/// The access that an action requires from the caller's policies.
pub struct RequiredAccess<'a> {
    /// The operation to perform.
    pub operation: Operation,
    /// The logical path, without a leading slash.
    pub path: Cow<'a, str>,
    /// Whether `sudo` on the path is also required.
    pub root_protected: bool,
    /// A path prefix. If set, the action is also allowed if the caller has any capability on any
    /// path under this prefix.
    pub fallback_prefix: Option<&'a str>,
    /// An alternative path. If set, the action is also allowed, without `sudo`, if the caller may
    /// perform the same operation on this path, unless `path` is explicitly denied.
    pub fallback_path: Option<&'a str>,
    /// Whether any valid token is allowed. The action must then limit its response to the data that
    /// the token may see.
    pub any_token: bool,
}

impl<'a> RequiredAccess<'a> {
    /// Requires `operation` on `path`.
    pub fn new(operation: Operation, path: impl Into<Cow<'a, str>>) -> Self {
        Self {
            operation,
            path: path.into(),
            root_protected: false,
            fallback_prefix: None,
            fallback_path: None,
            any_token: false,
        }
    }

    /// Also accepts the same operation on another path.
    pub fn with_fallback_path(self, path: &'a str) -> Self {
        Self {
            fallback_path: Some(path),
            ..self
        }
    }

    /// Allows any valid token.
    pub fn allow_any_token(self) -> Self {
        Self {
            any_token: true,
            ..self
        }
    }

    /// Also requires `sudo`.
    pub fn root_protected(self) -> Self {
        Self {
            root_protected: true,
            ..self
        }
    }
}

/// An action that a caller requests and that policies must authorize.
pub trait Action {
    /// Returns the access that the action requires.
    fn required_access(&self) -> RequiredAccess<'_>;
}

impl<A: Action> Action for &A {
    fn required_access(&self) -> RequiredAccess<'_> {
        A::required_access(self)
    }
}
