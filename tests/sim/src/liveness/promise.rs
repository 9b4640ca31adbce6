//! Decides which calls of a liveness run must succeed.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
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
    /// The time after which calls are covered. `None` outside a liveness run, and during a failover.
    pub(super) since: Cell<Option<Duration>>,
    pub(super) disabled_nodes: RefCell<Vec<usize>>,
    /// A node that has rejoined, and the time after which its calls are covered again.
    pub(super) rejoined: Cell<Option<(usize, Duration)>>,
    /// The calls in progress at each node.
    pending_calls: RefCell<BTreeMap<usize, TaskTracker>>,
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

    /// Returns the time after which a node must serve and keep up, if it must.
    pub(super) fn since_for(&self, node: usize) -> Option<Duration> {
        let since = self.since.get().filter(|_| !self.excludes(node))?;

        match self.rejoined.get() {
            Some((rejoined, at)) if rejoined == node => Some(at),
            _ => Some(since),
        }
    }

    /// Counts a call to a node as pending until the result is dropped.
    pub fn track_call(&self, node: usize) -> TaskTrackerToken {
        let mut calls = self.pending_calls.borrow_mut();
        calls.entry(node).or_default().token()
    }

    /// Waits for the calls that are pending at working nodes now, but not for later ones.
    pub(super) async fn wait_for_pending_calls(&self) {
        for (node, calls) in self.pending_calls.take() {
            if !self.excludes(node) {
                calls.close();
                calls.wait().await;
            }
        }
    }

    /// Returns whether the call must not fail for a transient reason.
    pub fn covers(&self, call: Target) -> bool {
        let is_protected = PROTECTED_METHODS
            .iter()
            .any(|word| call.method.starts_with(word));
        let is_overloaded = matches!(world().plan.traffic(), Some(Traffic::Heavy(_)));

        self.since_for(call.node)
            .is_some_and(|since| call.started > since)
            && (!is_overloaded || is_protected)
    }
}
