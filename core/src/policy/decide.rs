//! Evaluates one request against an ACL and produces a [`Permit`]. Anything that no rule allows is
//! denied.

use std::borrow::Cow;
use std::fmt;

use super::acl::Acl;
use super::capability::{Capability, Operation};
use super::parameters::Parameters;
use super::wrapping::WrappingBounds;
use crate::types::is_canonical_path;

/// Proof that one operation on one path is allowed. Only [`Acl::decide`] creates one, and it cannot
/// be copied, so code that requires a permit cannot run without authorization.
///
/// The holder must act only on the path that the permit names.
pub struct Permit<'p> {
    operation: Operation,
    path: &'p str,
    sudo: bool,
    wrapping: WrappingBounds,
}

impl<'p> Permit<'p> {
    /// Returns the permitted operation.
    pub const fn operation(&self) -> Operation {
        self.operation
    }

    /// Returns the permitted path, as requested.
    pub const fn path(&self) -> &'p str {
        self.path
    }

    /// Returns whether the permit also covers a root-protected path.
    pub const fn sudo(&self) -> bool {
        self.sudo
    }

    /// Returns the bounds on the response wrapping TTL. The caller must enforce them.
    pub const fn wrapping(&self) -> WrappingBounds {
        self.wrapping
    }
}

impl fmt::Debug for Permit<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permit")
            .field("operation", &self.operation)
            .finish_non_exhaustive()
    }
}

/// The reason why an ACL denied a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DenyReason {
    /// The path is not canonical.
    #[error("the path is not canonical")]
    Path,
    /// No rule matches the path.
    #[error("no rule matches the path")]
    NoRule,
    /// The deciding rule denies the path.
    #[error("the path is denied")]
    Denied,
    /// The deciding rule does not grant the operation.
    #[error("the operation is not granted")]
    Operation,
    /// The deciding rule requires MFA or control group approval, which are not supported.
    #[error("the policy requires MFA or a control group, which are not supported")]
    Approval,
    /// The parameters violate the deciding rule's constraints.
    #[error("the parameters are not allowed")]
    Parameters,
    /// The path is root-protected, and the deciding rule does not grant `sudo`.
    #[error("the path also requires sudo")]
    Sudo,
    /// The deciding rule requires response wrapping.
    #[error("the response must be wrapped")]
    Wrapping,
}

/// The result of evaluating a request against an ACL.
#[derive(Debug)]
#[must_use]
pub struct Decision<'p> {
    outcome: Result<Permit<'p>, DenyReason>,
    sudo: bool,
}

impl<'p> Decision<'p> {
    /// Returns whether the operation is allowed. A root-protected path also requires
    /// [`Self::sudo`].
    pub const fn allowed(&self) -> bool {
        self.outcome.is_ok()
    }

    /// Returns whether the deciding rule grants `sudo`, or the token is root.
    pub const fn sudo(&self) -> bool {
        self.sudo
    }

    /// Returns the reason for a denial.
    pub fn deny_reason(&self) -> Option<DenyReason> {
        self.outcome.as_ref().err().copied()
    }

    /// Returns the permit, or the reason for the denial.
    pub fn into_permit(self) -> Result<Permit<'p>, DenyReason> {
        self.outcome
    }
}

impl Acl {
    /// Evaluates one request.
    ///
    /// `path` must be canonical, without a leading slash. For [`Operation::List`] and
    /// [`Operation::Scan`], a trailing slash is optional. `None` for `parameters` means that the
    /// request has none. Parameter constraints apply only to some operations; see
    /// [`Operation::has_parameters`].
    pub fn decide<'p>(
        &self,
        path: &'p str,
        operation: Operation,
        parameters: Option<&Parameters<'_>>,
    ) -> Decision<'p> {
        let own = self.decide_unbounded(path, operation, parameters);
        let Some(bound) = &self.bound else {
            return own;
        };

        let limit = bound.decide_unbounded(path, operation, parameters);
        let sudo = own.sudo && limit.sudo;
        let outcome = own.outcome.and_then(|permit| {
            Ok(Permit {
                sudo,
                wrapping: permit.wrapping.intersection(limit.outcome?.wrapping),
                ..permit
            })
        });
        Decision { outcome, sudo }
    }

    fn decide_unbounded<'p>(
        &self,
        path: &'p str,
        operation: Operation,
        parameters: Option<&Parameters<'_>>,
    ) -> Decision<'p> {
        let deny = |reason, sudo| Decision {
            outcome: Err(reason),
            sudo,
        };
        let permit = |sudo, wrapping| Decision {
            outcome: Ok(Permit {
                operation,
                path,
                sudo,
                wrapping,
            }),
            sudo,
        };

        if !is_canonical_path(path) {
            return deny(DenyReason::Path, false);
        }
        if self.root {
            return permit(true, WrappingBounds::default());
        }

        // A list path is a directory, with or without its trailing slash.
        let is_list = operation.is_list();
        let lookup_path = if is_list && !path.ends_with('/') {
            Cow::Owned([path, "/"].concat())
        } else {
            Cow::Borrowed(path)
        };
        let Some(grant) = self.grant(&lookup_path, is_list) else {
            return deny(DenyReason::NoRule, false);
        };

        let sudo = grant.capabilities.contains(Capability::Sudo);
        if grant.capabilities.contains(Capability::Deny) {
            return deny(DenyReason::Denied, false);
        }
        if !grant.capabilities.contains(operation.required_capability()) {
            return deny(DenyReason::Operation, sudo);
        }
        if grant.requirements.needs_approval {
            return deny(DenyReason::Approval, sudo);
        }

        if operation.has_parameters() && !grant.constraints.is_empty() {
            let none = Parameters::default();
            if !grant.constraints.allows(parameters.unwrap_or(&none)) {
                return deny(DenyReason::Parameters, sudo);
            }
        }

        permit(sudo, grant.wrapping)
    }
}
