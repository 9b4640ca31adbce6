//! Explains which rule decides on a path: the most specific one that matches it. Nothing here
//! affects authorization. Callers must check that the requester may read the policies that an
//! explanation names.

use std::fmt;

use super::{Acl, Capability, Operation, Parameters, acl::MatchedRule, capability::CapabilitySet};
use crate::types::PolicyName;

/// The rule that decides on a path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DecidingRule {
    /// The rule's path, including wildcards. `None` if no rule matches.
    pub path: Option<String>,
    /// The policies that contain the rule or, if no rule matches, all policies that were searched.
    pub policies: Vec<PolicyName>,
    /// The capabilities that the rule grants.
    pub capabilities: CapabilitySet,
    /// The lower-case names in the rule's `allowed_parameters`.
    pub allowed_parameters: Vec<String>,
    /// The lower-case names in the rule's `denied_parameters`.
    pub denied_parameters: Vec<String>,
    /// The rule's `required_parameters`.
    pub required_parameters: Vec<String>,
    /// Whether the rule denies access because the caller's identity cannot fill its template.
    pub is_rejected: bool,
}

impl Acl {
    /// Returns the rule that decides on `path`, which is the bound's if that takes a capability away.
    /// Accepts the same paths as [`Acl::capabilities`].
    pub fn deciding_rule(&self, path: &str) -> DecidingRule {
        let is_list = path.ends_with('/');
        let path = path.trim_start_matches('/');
        let own = self.describe_rule(path, is_list);

        match &self.bound {
            Some(bound)
                if !own.capabilities.grants_nothing()
                    && self.granted(path, is_list) != own.capabilities =>
            {
                bound.describe_rule(path, is_list)
            }
            _ => own,
        }
    }

    /// Returns the rule that decides on `operation` at `path`, in one of the [layers](Self::layers).
    pub(crate) fn rule_for_operation(&self, path: &str, operation: Operation) -> DecidingRule {
        if operation.is_list() && !path.ends_with('/') {
            self.describe_rule(&[path, "/"].concat(), true)
        } else {
            self.describe_rule(path, operation.is_list())
        }
    }

    fn describe_rule(&self, path: &str, is_list: bool) -> DecidingRule {
        let path = &self.rule_path(path);
        let found = self.most_specific(path, is_list).filter(|_| !self.root);
        if let Some((set, rule)) = self
            .rejected_rule(path, is_list, found.as_ref())
            .filter(|_| !self.root)
        {
            return DecidingRule {
                path: Some(rule.pattern.to_string()),
                policies: sorted(set.policies_of(Some(rule))),
                capabilities: rule.grant.capabilities,
                is_rejected: true,
                ..DecidingRule::default()
            };
        }

        let Some(MatchedRule { pattern, grant }) = found else {
            return DecidingRule {
                policies: sorted(self.rule_sets().flat_map(|set| &set.names)),
                ..DecidingRule::default()
            };
        };

        let constraints = &grant.constraints;
        DecidingRule {
            path: Some(pattern.to_string()),
            policies: sorted(self.rule_sets().flat_map(|set| set.sources(pattern))),
            capabilities: grant.capabilities,
            allowed_parameters: constraints.allowed.keys().cloned().collect(),
            denied_parameters: constraints.denied.keys().cloned().collect(),
            required_parameters: constraints.required.clone(),
            is_rejected: false,
        }
    }

    /// Describes the parameter that violates the deciding rule, in one of the layers.
    pub(crate) fn rejected_parameter(
        &self,
        path: &str,
        operation: Operation,
        parameters: &Parameters<'_>,
    ) -> Option<String> {
        let grant = self.grant(path, operation.is_list())?;
        grant.constraints.violation(parameters)
    }
}

fn sorted<'n>(names: impl Iterator<Item = &'n PolicyName>) -> Vec<PolicyName> {
    let mut names: Vec<_> = names.cloned().collect();
    names.sort();
    names.dedup();
    names
}

/// Example: `the deciding rule, path "a/*" in policy ops, grants read`.
impl fmt::Display for DecidingRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.policies.iter().map(PolicyName::as_str).collect();
        let names = names.join(", ");
        let policies = match self.policies.len() {
            1 => format!("policy {names}"),
            _ => format!("policies {names}"),
        };
        let granted: Vec<_> = self.capabilities.iter().map(Capability::as_str).collect();

        match &self.path {
            None if names.is_empty() => f.write_str("none of the token's policies exists"),
            None => write!(f, "no rule in {policies} matches the path"),
            Some(path) if self.is_rejected => write!(
                f,
                "a templated rule in {policies} denies {path:?}, because its variable is unknown, \
                 or its value is not valid in a path, or has a slash and the policy does not set \
                 allow_slashes_in_identity_templates"
            ),
            Some(path) if self.capabilities.contains(Capability::Deny) => {
                write!(
                    f,
                    "the deciding rule, path {path:?} in {policies}, denies access"
                )
            }
            Some(path) if granted.is_empty() => {
                write!(
                    f,
                    "the deciding rule, path {path:?} in {policies}, grants nothing"
                )
            }
            Some(path) => {
                let granted = granted.join(", ");
                write!(
                    f,
                    "the deciding rule, path {path:?} in {policies}, grants {granted}"
                )
            }
        }
    }
}
