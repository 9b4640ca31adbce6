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
    tokens: BTreeMap<String, Named>,
    watches: Vec<Share>,
}

/// The tokens assigned to one watch.
#[derive(Default)]
struct Share {
    accessors: BTreeSet<String>,
    /// Number of tokens ever added, used to detect additions.
    added: u64,
}

struct Named {
    token: Secret,
    watch: usize,
    /// Whether a running watch covers it.
    is_watched: bool,
}

impl Roster {
    pub(super) fn add(&self, accessor: &str, token: Secret) {
        let mut state = self.state();
        let room = |share: &Share| share.accessors.len() < WATCH_TOKENS_MAX;
        let watch = match state.watches.iter().position(room) {
            Some(watch) => watch,
            None => {
                state.watches.push(Share::default());
                state.watches.len() - 1
            }
        };
        if let Some(share) = state.watches.get_mut(watch) {
            share.accessors.insert(accessor.to_owned());
            share.added += 1;
        }
        let named = Named {
            token,
            watch,
            is_watched: false,
        };
        state.tokens.insert(accessor.to_owned(), named);
        drop(state);
        self.changes.send_modify(|changes| *changes += 1);
    }

    /// Removes a token. Its watch need not restart, because watching an extra token is harmless.
    pub(super) fn remove(&self, accessor: &str) {
        let mut state = self.state();
        if let Some(named) = state.tokens.remove(accessor)
            && let Some(share) = state.watches.get_mut(named.watch)
        {
            share.accessors.remove(accessor);
        }
    }

    pub(super) fn holds(&self, accessor: &str) -> bool {
        self.state().tokens.contains_key(accessor)
    }

    pub(super) fn is_watched(&self, accessor: &str) -> bool {
        let state = self.state();
        let named = state.tokens.get(accessor);
        named.is_some_and(|named| named.is_watched)
    }

    /// Sets whether these tokens are watched, and returns those whose status changed.
    pub(super) fn mark<'a>(
        &self,
        accessors: impl Iterator<Item = &'a str>,
        is_watched: bool,
    ) -> Vec<&'a str> {
        let mut state = self.state();
        let mut changed = Vec::new();
        for accessor in accessors {
            if let Some(named) = state.tokens.get_mut(accessor)
                && std::mem::replace(&mut named.is_watched, is_watched) != is_watched
            {
                changed.push(accessor);
            }
        }
        changed
    }

    /// Returns the number of watches needed.
    pub(super) fn watches(&self) -> usize {
        self.state().watches.len()
    }

    /// Returns a watch's tokens, and the number ever added to it.
    pub(super) fn of_watch(&self, watch: usize) -> (Vec<(String, Secret)>, u64) {
        let state = self.state();
        let Some(share) = state.watches.get(watch) else {
            return (Vec::new(), 0);
        };
        let named = |name: &String| Some((name.clone(), state.tokens.get(name)?.token.clone()));
        (
            share.accessors.iter().filter_map(named).collect(),
            share.added,
        )
    }

    /// Returns whether tokens were added to a watch since its count was `added`.
    pub(super) fn has_others(&self, watch: usize, added: u64) -> bool {
        let state = self.state();
        let share = state.watches.get(watch);
        share.is_some_and(|share| share.added != added)
    }

    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
