//! The time of each query's next fetch, indexed so that no operation on one query scans the others.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::language::Query;

/// The queries that wait for a fetch. One that is being fetched is absent.
#[derive(Default)]
pub(super) struct FetchQueue {
    by_query: BTreeMap<Query, Instant>,
    by_time: BTreeSet<(Instant, Query)>,
}

impl FetchQueue {
    pub fn due_time(&self, query: &Query) -> Option<Instant> {
        self.by_query.get(query).copied()
    }

    pub fn first_due_time(&self) -> Option<Instant> {
        self.by_time.first().map(|(due, _)| *due)
    }

    /// Adds a query, or changes its time.
    pub fn set(&mut self, query: &Query, due: Instant) {
        if let Some(old) = self.by_query.insert(query.clone(), due) {
            self.by_time.remove(&(old, query.clone()));
        }
        self.by_time.insert((due, query.clone()));
    }

    /// Removes the query that has been due for the longest time.
    pub fn pop_due(&mut self, now: Instant) -> Option<Query> {
        if self.first_due_time()? > now {
            return None;
        }

        let (_, query) = self.by_time.pop_first()?;
        self.by_query.remove(&query);
        Some(query)
    }

    pub fn retain(&mut self, is_wanted: impl Fn(&Query) -> bool) {
        self.by_query.retain(|query, _| is_wanted(query));
        self.by_time.retain(|(_, query)| is_wanted(query));
    }
}
