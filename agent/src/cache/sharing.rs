//! Coalesces identical concurrent requests into one cluster call. Later requests wait, then find
//! the response in the cache. Paths whose responses have no lease are remembered, so that requests
//! for them do not wait again.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;

use super::Key;
use crate::limits::{PLAIN_PATHS_MAX, SHARED_CALLS_MAX};

/// The outcome of a shared call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The response was cached.
    Kept,
    /// The response is not cacheable.
    Plain,
    /// The call failed.
    Failed,
}

/// A cacheable request's role in a shared call.
pub enum Turn {
    /// Make the call, and notify the waiters.
    First(Lead),
    /// Wait for the call that is in progress.
    Wait(watch::Receiver<Option<Outcome>>),
    /// Make the call without sharing it.
    Alone,
}

/// The shared calls in progress.
#[derive(Clone, Default)]
pub struct Sharing(Arc<Calls>);

#[derive(Default)]
struct Calls {
    running: Mutex<HashMap<Key, watch::Receiver<Option<Outcome>>>>,
    plain: Mutex<HashSet<Key>>,
}

/// The guard of a shared call. Dropping it without `done` reports a failure.
pub struct Lead {
    calls: Arc<Calls>,
    key: Key,
    path: Key,
    tell: watch::Sender<Option<Outcome>>,
}

impl Sharing {
    /// Returns a request's role. `path` is the key of only its method and path.
    pub fn turn(&self, key: Key, path: Key) -> Turn {
        let plain = self.0.plain.lock().unwrap_or_else(PoisonError::into_inner);
        if plain.contains(&path) {
            return Turn::Alone;
        }
        drop(plain);
        let mut running = self
            .0
            .running
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(call) = running.get(&key) {
            return Turn::Wait(call.clone());
        }
        if running.len() >= SHARED_CALLS_MAX {
            return Turn::Alone;
        }
        let (tell, told) = watch::channel(None);
        running.insert(key, told);
        Turn::First(Lead {
            calls: Arc::clone(&self.0),
            key,
            path,
            tell,
        })
    }
}

impl Lead {
    /// Notifies the waiters.
    pub fn done(self, outcome: Outcome) {
        if outcome == Outcome::Plain {
            let mut plain = self
                .calls
                .plain
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            if plain.len() >= PLAIN_PATHS_MAX {
                plain.clear();
            }
            plain.insert(self.path);
        }
        self.tell.send_replace(Some(outcome));
    }
}

impl Drop for Lead {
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
pub async fn outcome_of(mut call: watch::Receiver<Option<Outcome>>) -> Outcome {
    match call.wait_for(Option::is_some).await {
        Ok(outcome) => outcome.unwrap_or(Outcome::Failed),
        Err(_) => Outcome::Failed,
    }
}
