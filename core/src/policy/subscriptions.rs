//! The `subscribe` capability and `subscribe_event_types`. An event is allowed only if the deciding
//! rule of its path has both the capability and a pattern that matches the event's type.

use std::{borrow::Cow, collections::BTreeSet};

use super::{Acl, Capability, Policy, PolicyError, PolicyErrorKind, rule::Grant};
use crate::token::matches_glob;
use crate::types::{is_canonical_path, limits::EVENT_PATTERN_BYTES_MAX};

impl Policy {
    /// Checks the size of the event patterns in a policy that is about to be stored.
    pub(super) fn check_event_patterns(&self) -> Result<(), PolicyError> {
        let mut patterns = self.rules.iter().flat_map(|rule| &rule.grant.event_types);
        if patterns.any(|pattern| pattern.len() > EVENT_PATTERN_BYTES_MAX) {
            return Err(PolicyErrorKind::EventPatternTooLong.into());
        }
        Ok(())
    }
}

impl Grant {
    /// Returns the patterns of the event types that the grant allows.
    pub(super) fn subscribed_types(&self) -> impl Iterator<Item = &String> {
        let is_granted =
            self.capabilities.contains(Capability::Subscribe) && !self.requirements.needs_approval;
        self.event_types.iter().filter(move |_| is_granted)
    }

    /// Returns a warning if a rule has only one of the two settings that allow events.
    pub(super) fn subscription_warning(&self) -> Option<&'static str> {
        let has = |capability| self.capabilities.contains(capability);
        match (has(Capability::Subscribe), self.event_types.is_empty()) {
            (true, true) => Some("subscribe allows no events without subscribe_event_types"),
            (false, false) if !has(Capability::Deny) => {
                Some("subscribe_event_types allows no events without the subscribe capability")
            }
            _ => None,
        }
    }
}

impl Acl {
    /// Returns whether an event of this type about `path` may be received.
    pub fn allows_event(&self, path: &str, event_type: &str) -> bool {
        let matches = |pattern: &String| matches_glob(pattern, event_type);
        is_canonical_path(path)
            && (self.root
                || self.with_bound().all(|acl| {
                    acl.grant(path, false)
                        .is_some_and(|grant| grant.subscribed_types().any(matches))
                }))
    }

    /// Returns everything that is granted on `path`, for comparing two ACLs: the
    /// [capabilities](Self::capabilities) except `deny`, and `subscribe(<pattern>)` for each
    /// pattern of event types.
    pub fn privileges(&self, path: &str) -> BTreeSet<String> {
        let mut privileges: BTreeSet<_> = self
            .capabilities(path)
            .into_iter()
            .filter(|name| *name != Capability::Deny.as_str())
            .map(str::to_owned)
            .collect();
        if privileges.contains(Capability::Subscribe.as_str()) {
            let grant = self
                .with_bound()
                .filter_map(|acl| acl.grant(path, false))
                .reduce(|grant, limit| Cow::Owned(grant.limited_to(&limit)));
            let patterns = grant.iter().flat_map(|grant| grant.subscribed_types());
            privileges.extend(patterns.map(|pattern| format!("subscribe({pattern})")));
        }
        privileges
    }
}
