//! Decides which calls of a liveness run must succeed.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use tokio_util::task::{TaskTracker, task_tracker::TaskTrackerToken};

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
    pending_calls: RefCell<TaskTracker>,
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

    /// Counts a call to a working node as pending until the result is dropped.
    pub fn track(&self, call: Target) -> Option<TaskTrackerToken> {
        (!self.excludes(call.node)).then(|| self.pending_calls.borrow().token())
    }

    /// Waits for the calls that are pending now, but not for later ones.
    pub(super) async fn wait_for_pending_calls(&self) {
        let calls = self.pending_calls.take();
        calls.close();
        calls.wait().await;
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
