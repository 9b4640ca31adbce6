//! Applies a token's policies in a descendant of its namespace. Queries take paths that are local to
//! the descendant, such as `kv/app`, and rules name them as `shop/kv/app`.

use std::{borrow::Cow, sync::Arc};

use super::Acl;

/// A path as an ACL's rules name it. Rules are matched only against this type, so no query can omit
/// the namespace.
pub(super) struct RulePath<'p>(Cow<'p, str>);

impl RulePath<'_> {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Acl {
    /// Returns an ACL without rules.
    pub fn deny_all() -> Self {
        Self::from_sets(Vec::new(), false)
    }

    /// Returns the ACL for requests in the descendant at `relative_path`, which is empty or ends in a
    /// slash. All of its queries take paths that are local to that namespace.
    #[must_use]
    pub fn for_descendant(mut self, relative_path: &str) -> Self {
        if !relative_path.is_empty() {
            self.set_descendant(Some(
                [self.descendant_path(), relative_path].concat().into(),
            ));
        }
        self
    }

    /// Returns the ACL for requests in the namespace that has its policies.
    pub(crate) fn for_own_namespace(&self) -> Self {
        let mut own = self.clone();
        own.set_descendant(None);
        own
    }

    fn set_descendant(&mut self, path: Option<Arc<str>>) {
        if let Some(bound) = &mut self.bound {
            Arc::make_mut(bound).descendant.clone_from(&path);
        }
        self.descendant = path;
    }

    /// Returns the path from the namespace of the policies to that of the requests.
    pub(crate) fn descendant_path(&self) -> &str {
        self.descendant.as_deref().unwrap_or_default()
    }

    pub(super) fn rule_path<'p>(&self, local: &'p str) -> RulePath<'p> {
        RulePath(match self.descendant.as_deref() {
            Some(prefix) => Cow::Owned([prefix, local].concat()),
            None => Cow::Borrowed(local),
        })
    }
}
