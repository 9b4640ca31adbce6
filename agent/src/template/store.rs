//! The secrets that templates use. Each is fetched once for all templates, and refreshed on
//! schedule.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use gotmpl::Value;
use tokio::time::Instant;

use super::config::Settings;
use super::fetch::{Fetched, Fetcher, Lasts, Upstream, is_same, lease_of};
use super::language::{Known, Query};
use crate::limits::{
    TEMPLATE_FILE_MS, TEMPLATE_LEASE_MS_MIN, TEMPLATE_RETRY_MS, TEMPLATE_RETRY_MS_MAX,
};
use crate::wait::{Backoff, part};

type Fetching = Pin<Box<dyn Future<Output = (Query, Result<Fetched, String>)> + Send>>;

/// The result of a fetch.
#[derive(Debug)]
pub(super) enum News {
    /// The value changed.
    Changed(Query),
    /// The value is unchanged.
    Same,
    /// The fetch failed. Includes the number of consecutive failures.
    Failed(Query, u32, String),
}

struct Entry {
    /// When it is next fetched, or `None` during a fetch.
    due: Option<Instant>,
    /// When it was last fetched.
    fetched: Option<Instant>,
    failures: u32,
    backoff: Backoff,
    meanwhile: Meanwhile,
}

/// Events during a fetch, which may make its result stale.
#[derive(Default)]
struct Meanwhile {
    refreshed: bool,
    ended: Vec<Arc<str>>,
}

pub(super) struct Store<U> {
    fetcher: Fetcher<U>,
    pub settings: Settings,
    entries: BTreeMap<Query, Entry>,
    known: Arc<Known>,
    running: FuturesUnordered<Fetching>,
}

impl<U: Upstream> Store<U> {
    pub fn new(upstream: U, settings: Settings) -> Self {
        Self {
            fetcher: Fetcher::new(upstream),
            settings,
            entries: BTreeMap::new(),
            known: Arc::default(),
            running: FuturesUnordered::new(),
        }
    }

    pub fn known(&self) -> Arc<Known> {
        Arc::clone(&self.known)
    }

    pub fn has(&self, query: &Query) -> bool {
        self.known.contains_key(query)
    }

    /// Sets the queries to track, and drops all others.
    pub fn want(&mut self, wanted: &BTreeSet<Query>, now: Instant) {
        self.entries.retain(|query, _| wanted.contains(query));
        if self.known.keys().any(|query| !wanted.contains(query)) {
            Arc::make_mut(&mut self.known).retain(|query, _| wanted.contains(query));
        }
        for query in wanted {
            if !self.entries.contains_key(query) {
                let entry = Entry {
                    due: Some(now),
                    fetched: None,
                    failures: 0,
                    backoff: backoff(),
                    meanwhile: Meanwhile::default(),
                };
                self.entries.insert(query.clone(), entry);
            }
        }
    }

    /// Schedules leased and failed queries for an immediate fetch. Used after a new login, whose
    /// permissions may differ.
    pub fn refresh(&mut self, now: Instant) {
        for (query, entry) in &mut self.entries {
            let leased = self
                .known
                .get(query)
                .is_some_and(|value| lease_of(value).is_some());
            if entry.due.is_none() {
                entry.meanwhile.refreshed = true;
            } else if leased || entry.failures > 0 {
                entry.due = Some(now);
            }
        }
    }

    /// Schedules a refetch of the secret with this lease. A minimum interval applies, so that
    /// leases that are revoked immediately do not create a database user every few milliseconds.
    pub fn lease_ended(&mut self, lease: &Arc<str>, now: Instant) {
        for (query, entry) in &mut self.entries {
            let known = self.known.get(query).and_then(lease_of);
            if entry.due.is_none() {
                entry.meanwhile.ended.push(Arc::clone(lease));
            } else if known == Some(lease) {
                let pause = Duration::from_millis(TEMPLATE_LEASE_MS_MIN);
                let earliest = entry.fetched.and_then(|fetched| fetched.checked_add(pause));
                entry.due = Some(earliest.map_or(now, |earliest| earliest.max(now)));
            }
        }
    }

    /// Starts the fetches that are due, and returns when the next one is.
    pub fn start(&mut self, now: Instant) -> Option<Instant> {
        let mut next: Option<Instant> = None;
        for (query, entry) in &mut self.entries {
            let Some(due) = entry.due else {
                continue;
            };
            if due > now {
                next = Some(next.map_or(due, |next| next.min(due)));
            } else if self.running.len() < self.settings.connections {
                entry.due = None;
                let (fetcher, query) = (self.fetcher.clone(), query.clone());
                self.running.push(Box::pin(async move {
                    let fetched = fetcher.fetch(&query).await;
                    (query, fetched)
                }));
            }
        }
        next
    }

    /// Waits for the next fetch to finish. Cancel safe.
    pub async fn news(&mut self) -> News {
        let Some((query, fetched)) = self.running.next().await else {
            return std::future::pending().await;
        };
        let Some(entry) = self.entries.get_mut(&query) else {
            return News::Same;
        };
        let meanwhile = std::mem::take(&mut entry.meanwhile);
        match fetched {
            Ok(Fetched { value, lasts }) => {
                let now = Instant::now();
                (entry.failures, entry.backoff) = (0, backoff());
                entry.fetched = Some(now);
                let is_in_doubt = lease_of(&value).is_some_and(|lease| {
                    meanwhile.refreshed || meanwhile.ended.iter().any(|ended| **ended == *lease)
                });
                entry.due = Some(match is_in_doubt {
                    true => now + Duration::from_millis(TEMPLATE_LEASE_MS_MIN),
                    false => now + wait(lasts, &self.settings),
                });
                self.keep(query, value)
            }
            Err(problem) => {
                entry.failures = entry.failures.saturating_add(1);
                let failures = entry.failures;
                entry.due = Some(Instant::now() + entry.backoff.next());
                News::Failed(query, failures, problem)
            }
        }
    }

    fn keep(&mut self, query: Query, value: Value) -> News {
        if self
            .known
            .get(&query)
            .is_some_and(|old| is_same(old, &value))
        {
            return News::Same;
        }
        Arc::make_mut(&mut self.known).insert(query.clone(), value);
        News::Changed(query)
    }
}

/// Returns the delay until the next fetch, with jitter to spread out agents that started together.
fn wait(lasts: Lasts, settings: &Settings) -> Duration {
    let about = |time: Duration| time - part(time / 10);
    let wait = match lasts {
        Lasts::Open => about(settings.interval),
        Lasts::Leased(time) => about(time.mul_f64(settings.threshold)),
        // Give the server time to complete the rotation.
        Lasts::Until(time) => time + Duration::from_secs(1),
        Lasts::File => Duration::from_millis(TEMPLATE_FILE_MS),
    };
    wait.max(Duration::from_secs(1))
}

/// Returns the backoff for failed secret reads and file writes.
pub(super) fn backoff() -> Backoff {
    Backoff::new(
        Duration::from_millis(TEMPLATE_RETRY_MS),
        Duration::from_millis(TEMPLATE_RETRY_MS_MAX),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_fit_what_was_fetched() {
        let settings = Settings::default();
        let seconds = |lasts| wait(lasts, &settings).as_secs_f64();
        for _ in 0..50 {
            assert!((270.0..=300.0).contains(&seconds(Lasts::Open)));
            let leased = seconds(Lasts::Leased(Duration::from_secs(1_000)));
            assert!((810.0..=900.0).contains(&leased), "{leased}");
        }
        assert_eq!(seconds(Lasts::Until(Duration::from_secs(30))), 31.0);
        assert_eq!(seconds(Lasts::Leased(Duration::ZERO)), 1.0);
    }
}
