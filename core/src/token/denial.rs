//! Details of a policy denial: the requested access and the deciding policy rule. Logs get all of
//! it, and the caller gets the parts that it may know.

use std::{borrow::Cow, fmt};

use super::Context;
use super::RequiredAccess;
use crate::{
    policy::{Acl, DecidingRule, DenyReason, Operation},
    state::ReadError,
    types::{Accessor, PolicyName, TokenId, limits::DENIAL_PART_BYTES_MAX},
};

/// Explains how to generate a root token. Appended to errors that may mean that none is available.
pub(super) const GENERATE_ROOT_HINT: &str = "if no root token is available, the key share holders can generate one with tenure \
     operator generate-root -init (this needs no token on a listener with \
     disable_unauthed_generate_root_endpoints = false)";

/// An action that the caller's policies do not allow.
///
/// `Display` is for the caller. It shows the path and the capability, and the deciding rule if the
/// caller may read the policies that contain it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The requested logical path, relative to the namespace of the caller's token.
    pub path: String,
    /// The requested operation.
    pub operation: Operation,
    /// Accessor of the caller's token; a batch token has none.
    pub accessor: Option<Accessor>,
    /// The reason for the denial.
    pub reason: DenyReason,
    /// The deciding rule.
    pub rule: DecidingRule,
    /// The rejected parameter, if the rule names it.
    pub parameter: Option<String>,
    /// Whether the caller may see the rule, because it can read the rule's policies or the rule
    /// grants it `sudo`.
    pub shows_rule: bool,
    /// Whether the request was for the root namespace.
    is_in_root: bool,
}

impl Denial {
    /// `layer` is the layer of the caller's `acl` that denies.
    pub(super) fn new(
        context: Context<'_>,
        acl: &Acl,
        layer: &Acl,
        access: &RequiredAccess<'_>,
        accessor: Option<Accessor>,
        reason: DenyReason,
        sudo: bool,
    ) -> Result<Self, ReadError> {
        let normalized = layer.normalize(context, &access.path)?;
        let rule = normalized
            .acl
            .rule_for_operation(&normalized.path, access.operation);

        // The request's namespace can have other policies with the same names.
        let own = acl.for_own_namespace();
        let can_read = |name: &PolicyName| {
            let path = format!("sys/policies/acl/{name}");
            own.allows(context, &path, Operation::Read)
        };

        Ok(Self {
            shows_rule: sudo || rule.policies.iter().all(can_read),
            parameter: match reason {
                DenyReason::Parameters => {
                    let parameters = context.parameters.parameters();
                    normalized.acl.rejected_parameter(
                        &normalized.path,
                        access.operation,
                        &parameters,
                    )
                }
                _ => None,
            },
            path: [acl.descendant_path(), &*access.path].concat(),
            is_in_root: context.namespace().is_root(),
            operation: access.operation,
            accessor,
            reason,
            rule,
        })
    }

    /// Returns the denial that is the source of an error, if any.
    pub fn from_error<'e>(error: &'e (dyn std::error::Error + 'static)) -> Option<&'e Self> {
        let source = error.source()?;
        source
            .downcast_ref::<Box<Self>>()
            .map(AsRef::as_ref)
            .or_else(|| source.downcast_ref::<Self>())
    }

    /// Returns the path with token IDs redacted, in case a client sent a token in place of a path.
    pub fn path_for_logs(&self) -> Cow<'_, str> {
        TokenId::redact(&self.path, |_| "(a token)".to_owned())
    }

    /// Returns the explanation for the caller, if the caller may see it.
    pub(super) fn visible_explanation(&self) -> Option<String> {
        self.shows_rule
            .then(|| truncated(&self.explanation()).to_owned())
    }

    /// Describes the deciding rule and, if relevant, the failed constraint.
    pub fn explanation(&self) -> String {
        match (self.reason, &self.parameter) {
            (DenyReason::Parameters, Some(parameter)) => format!("{}: {parameter}", self.rule),
            (DenyReason::Wrapping, _) => format!("{}, but requires response wrapping", self.rule),
            _ => self.rule.to_string(),
        }
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let capability = self.operation.required_capability().as_str();
        let path = truncated(&self.path);
        write!(f, "permission denied: {capability} on {path}")?;
        if self.reason == DenyReason::Sudo {
            f.write_str(" also requires sudo")?;
        }
        if let Some(explanation) = self.visible_explanation() {
            write!(f, " ({explanation})")?;
        }
        match self.reason {
            DenyReason::Sudo if self.is_in_root => write!(f, "; {GENERATE_ROOT_HINT}"),
            _ => Ok(()),
        }
    }
}

impl std::error::Error for Denial {}

/// Truncates a message part, because errors are sent in headers of limited size.
fn truncated(text: &str) -> &str {
    let end = text.floor_char_boundary(DENIAL_PART_BYTES_MAX);
    text.get(..end).unwrap_or_default()
}
