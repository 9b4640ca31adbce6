//! Coalesces identical concurrent requests into one cluster call. Later requests wait, then find
//! the response in the cache. Paths whose responses have no lease are remembered, so that requests
//! for them do not wait again.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;

use super::Key;
use crate::limits::{SHARED_CALLS_MAX, UNLEASED_PATHS_MAX};

/// The outcome of a shared call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlightOutcome {
    /// The response was cached.
    Cached,
    /// The response is not cacheable.
    Uncacheable,
    /// The call failed.
    Failed,
}

/// A cacheable request's role in a shared call.
pub enum FlightRole {
    /// Make the call, and notify the waiters.
    First(FlightGuard),
    /// Wait for the call that is in progress.
    Wait(watch::Receiver<Option<FlightOutcome>>),
    /// Make the call without sharing it.
    Unshared,
}

/// The shared calls in progress.
#[derive(Clone, Default)]
pub struct SingleFlight(Arc<Calls>);

#[derive(Default)]
struct Calls {
    running: Mutex<HashMap<Key, watch::Receiver<Option<FlightOutcome>>>>,
    uncacheable: Mutex<HashSet<Key>>,
}

/// The guard of a shared call. Dropping it without `done` reports a failure.
pub struct FlightGuard {
    calls: Arc<Calls>,
    key: Key,
    path: Key,
    sender: watch::Sender<Option<FlightOutcome>>,
}

impl SingleFlight {
    /// Returns a request's role. `path` is the key of only its method and path.
    pub fn join(&self, key: Key, path: Key) -> FlightRole {
        let uncacheable = self
            .0
            .uncacheable
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if uncacheable.contains(&path) {
            return FlightRole::Unshared;
        }
        drop(uncacheable);

        let mut running = self
            .0
            .running
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(call) = running.get(&key) {
            return FlightRole::Wait(call.clone());
        }
        if running.len() >= SHARED_CALLS_MAX {
            return FlightRole::Unshared;
        }

        let (sender, receiver) = watch::channel(None);
        running.insert(key, receiver);
        FlightRole::First(FlightGuard {
            calls: Arc::clone(&self.0),
            key,
            path,
            sender,
        })
    }
}

impl FlightGuard {
    /// Notifies the waiters.
    pub fn done(self, outcome: FlightOutcome) {
        if outcome == FlightOutcome::Uncacheable {
            let mut uncacheable = self
                .calls
                .uncacheable
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            if uncacheable.len() >= UNLEASED_PATHS_MAX {
                uncacheable.clear();
            }
            uncacheable.insert(self.path);
        }
        self.sender.send_replace(Some(outcome));
    }
}

impl Drop for FlightGuard {
    fn drop(&mut self) {
        let mut running = self
            .calls
            .running
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        running.remove(&self.key);
    }
}

/// Waits for the outcome of another request's call.
pub async fn wait_for_outcome(mut call: watch::Receiver<Option<FlightOutcome>>) -> FlightOutcome {
    match call.wait_for(Option::is_some).await {
        Ok(outcome) => outcome.unwrap_or(FlightOutcome::Failed),
        Err(_) => FlightOutcome::Failed,
    }
}
