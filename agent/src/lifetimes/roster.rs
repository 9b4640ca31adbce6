//! Assigns tokens to watches. Each watch covers up to the server's limit, and a new token goes to
//! the first watch that has capacity.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
};

use tenure_client::Secret;
use tokio::sync::watch;

use crate::limits::WATCH_TOKENS_MAX;

#[derive(Default)]
pub(super) struct Roster {
    state: Mutex<State>,
    /// Incremented whenever a token is added.
    changes: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    tokens: BTreeMap<String, TrackedToken>,
    watches: Vec<WatchGroup>,
}

/// The tokens assigned to one watch.
#[derive(Default)]
struct WatchGroup {
    accessors: BTreeSet<String>,
    /// Number of tokens ever added, used to detect additions.
    added_count: u64,
}

struct TrackedToken {
    token: Secret,
    watch_index: usize,
    /// Whether a running watch covers it.
    is_watched: bool,
}

impl Roster {
    pub(super) fn add(&self, accessor: &str, token: Secret) {
        let mut state = self.state();
        let has_capacity = |group: &WatchGroup| group.accessors.len() < WATCH_TOKENS_MAX;
        let watch = match state.watches.iter().position(has_capacity) {
            Some(watch) => watch,
            None => {
                state.watches.push(WatchGroup::default());
                state.watches.len() - 1
            }
        };
        if let Some(group) = state.watches.get_mut(watch) {
            group.accessors.insert(accessor.to_owned());
            group.added_count += 1;
        }

        let tracked = TrackedToken {
            token,
            watch_index: watch,
            is_watched: false,
        };
        state.tokens.insert(accessor.to_owned(), tracked);
        drop(state);

        self.changes.send_modify(|changes| *changes += 1);
    }

    /// Removes a token. Its watch need not restart, because watching an extra token is harmless.
    pub(super) fn remove(&self, accessor: &str) {
        let mut state = self.state();
        if let Some(tracked) = state.tokens.remove(accessor)
            && let Some(group) = state.watches.get_mut(tracked.watch_index)
        {
            group.accessors.remove(accessor);
        }
    }

    pub(super) fn contains(&self, accessor: &str) -> bool {
        self.state().tokens.contains_key(accessor)
    }

    pub(super) fn is_watched(&self, accessor: &str) -> bool {
        let state = self.state();
        let tracked = state.tokens.get(accessor);
        tracked.is_some_and(|tracked| tracked.is_watched)
    }

    /// Sets whether these tokens are watched, and returns those whose status changed.
    pub(super) fn set_watched<'a>(
        &self,
        accessors: impl Iterator<Item = &'a str>,
        is_watched: bool,
    ) -> Vec<&'a str> {
        let mut state = self.state();
        let mut changed = Vec::new();
        for accessor in accessors {
            if let Some(tracked) = state.tokens.get_mut(accessor)
                && std::mem::replace(&mut tracked.is_watched, is_watched) != is_watched
            {
                changed.push(accessor);
            }
        }
        changed
    }

    /// Returns the number of watches needed.
    pub(super) fn watch_count(&self) -> usize {
        self.state().watches.len()
    }

    /// Returns a watch's tokens, and the number ever added to it.
    pub(super) fn tokens_for_watch(&self, watch: usize) -> (Vec<(String, Secret)>, u64) {
        let state = self.state();
        let Some(group) = state.watches.get(watch) else {
            return (Vec::new(), 0);
        };
        let tracked = |name: &String| Some((name.clone(), state.tokens.get(name)?.token.clone()));
        (
            group.accessors.iter().filter_map(tracked).collect(),
            group.added_count,
        )
    }

    /// Returns whether tokens were added to a watch since its count was `added`.
    pub(super) fn has_new_tokens(&self, watch: usize, added: u64) -> bool {
        let state = self.state();
        let group = state.watches.get(watch);
        group.is_some_and(|group| group.added_count != added)
    }

    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
