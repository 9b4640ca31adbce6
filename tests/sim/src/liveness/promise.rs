//! Decides which calls of a liveness run must succeed.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use super::Traffic;
use crate::{failure::Target, world::world};

/// The methods that start with these words must succeed however many other writes there are.
const PROTECTED_METHODS: &[&str] = &["Revoke", "Renew", "Lookup", "Get"];

/// The calls that must succeed within [`super::CALL_TIME_MAX`].
#[derive(Default)]
pub struct Promise {
    /// The time from which calls are covered. `None` outside a liveness run, and during a failover.
    pub(super) since: Cell<Option<Duration>>,
    pub(super) disabled_nodes: RefCell<Vec<usize>>,
}

impl Promise {
    /// Returns whether calls that start now can be covered.
    pub fn is_active(&self) -> bool {
        self.since.get().is_some()
    }

    /// Returns whether the node has been disabled.
    pub fn excludes(&self, node: usize) -> bool {
        self.disabled_nodes.borrow().contains(&node)
    }

    /// Returns whether the call must not fail for a transient reason.
    pub fn covers(&self, call: Target) -> bool {
        let is_protected = PROTECTED_METHODS
            .iter()
            .any(|word| call.method.starts_with(word));
        let is_overloaded = matches!(world().plan.traffic(), Some(Traffic::Heavy(_)));

        self.since.get().is_some_and(|since| call.started >= since)
            && !self.excludes(call.node)
            && (!is_overloaded || is_protected)
    }
}
