//! An ACL's bound: a second ACL that every request must also pass.
//!
//! Some policies restrict a token but grant it nothing, such as those of a confined token's entity.
//! Keeping only their `deny` rules would not be enough, because narrower rules, parameter constraints
//! and wrapping requirements also restrict. The bound therefore has all policies, and the ACL itself
//! has only those that grant.

use std::{borrow::Cow, sync::Arc};

use super::Acl;

impl Acl {
    /// Returns the ACL that allows only what both allow. Neither may have a bound already. The root
    /// policy cannot be bounded.
    #[must_use]
    pub fn bounded_by(mut self, bound: Self) -> Self {
        self.bound = (!self.root).then(|| Arc::new(bound));
        self
    }

    /// Returns the ACL of only the granting policies. It can allow more than this one.
    pub fn unbounded(&self) -> Cow<'_, Self> {
        let mut acl = Cow::Borrowed(self);
        if self.bound.is_some() {
            acl.to_mut().bound = None;
        }
        acl
    }

    /// Returns the ACLs that a request must pass, starting with the granting one. None has a bound.
    pub(crate) fn layers(&self) -> impl Iterator<Item = Cow<'_, Self>> {
        let bound = self.bound.as_deref().map(Cow::Borrowed);
        [self.unbounded()].into_iter().chain(bound)
    }

    /// Returns this ACL and its bound, for the methods that ignore a bound.
    pub(super) fn with_bound(&self) -> impl Iterator<Item = &Self> {
        [self].into_iter().chain(self.bound.as_deref())
    }
}
