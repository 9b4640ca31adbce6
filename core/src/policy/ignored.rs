//! Paths that a policy's text names but that never match: one with an unknown template variable, and
//! the second path of a rule. Existing policies have both, so they are rejected only where they would have
//! restricted access. Stored policies are not checked again, so that they keep loading; in them, a
//! rule with constraints and an unknown variable denies the paths that it could be meant for.

use super::{Acl, Policy, PolicyError, PolicyErrorKind, rule::Grant, template::PathTemplate};
use crate::{hcl::Word, types::UnixMillis};

/// A path on which a rule never applies.
#[derive(Clone)]
pub(super) struct IgnoredPath {
    pub path: Word,
    /// The rule's grant.
    pub grant: Grant,
    /// Why the path is ignored.
    pub cause: PolicyErrorKind,
}

impl Policy {
    /// Checks that no restriction is lost on an ignored path, as a write of the policy does.
    ///
    /// # Errors
    /// Fails if the rule of an ignored path has constraints, or grants less than the rule of this
    /// policy that applies in its place.
    pub fn check_restrictions_apply(&self) -> Result<(), PolicyError> {
        if self.ignored.is_empty() {
            return Ok(());
        }

        let mut filled = self.clone();
        for rule in &mut filled.rules {
            rule.path = rule.path.with_sample_values();
        }
        let acl = Acl::compile(&[&filled], None, UnixMillis::new(0));

        let restricts = |ignored: &&IgnoredPath| {
            let path = PathTemplate::parse(&ignored.path.text).ok();
            let path = path.map(|path| path.with_sample_values().sample());
            let applied = path
                .and_then(|path| acl.grant(&path, false))
                .filter(|grant| !grant.capabilities.grants_nothing());
            ignored.grant.has_restrictions()
                || applied.is_some_and(|applied| ignored.grant.is_narrower_than(&applied))
        };

        match self.ignored.iter().find(restricts) {
            Some(ignored) => {
                Err(PolicyError::at(ignored.path.at, ignored.cause).in_path(&ignored.path.text))
            }
            None => Ok(()),
        }
    }
}
