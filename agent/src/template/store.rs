//! The secrets that templates use. Each is fetched once for all templates, and refreshed on
//! schedule.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::Instant;

use super::batch::Batch;
use super::certificate;
use super::config::Settings;
use super::delays::{backoff, refresh_delay};
use super::fetch::{Fetcher, Upstream};
use super::fetch_queue::FetchQueue;
use super::language::{FetchedValues, Query, Value};
use super::response::{Fetched, Validity, lease_or_accessor};
use super::watcher::{Watch, WatchTarget, Watcher};
use crate::limits::{
    TEMPLATE_CHANGE_MS_MIN, TEMPLATE_LEASE_MS_MIN, TEMPLATE_OVERDUE_DIVISOR,
    TEMPLATE_OVERDUE_MS_MAX,
};
use crate::wait::Backoff;

type FetchResult = (Result<Fetched, String>, Option<WatchTarget>);
type FetchFuture = Pin<Box<dyn Future<Output = (Query, FetchResult)> + Send>>;

/// The result of a fetch.
#[derive(Debug)]
pub(super) enum FetchEvent {
    /// The templates that use the value must be rendered again.
    Changed {
        query: Query,
        /// Whether the value is a static role that now serves its other user.
        switches_user: bool,
    },
    /// A periodic read found a static secret unchanged. As in Vault Agent, its templates are still
    /// rendered. That updates timestamps, and restores a file that was modified or deleted.
    Polled {
        query: Query,
        /// The time until the next read.
        interval: Duration,
    },
    /// The value is unchanged.
    Unchanged,
    /// The fetch failed. Includes the number of consecutive failures.
    Failed(Query, u32, String),
}

struct Entry {
    /// The time of the last successful fetch.
    last_fetched_at: Option<Instant>,
    failures: u32,
    backoff: Backoff,
    watch: Option<Watch>,
    /// Whether the watch, not the schedule, requested the next or current fetch.
    is_notified: bool,
    /// The time since which reads of a static role have found its rotation due.
    overdue_since: Option<Instant>,
    /// The time at which a certificate is replaced. An earlier fetch only checks its issuer.
    renew_at: Option<Instant>,
}

impl Entry {
    /// Returns the delay until the next fetch, and records a new certificate's time of renewal.
    fn plan_fetch(&mut self, validity: Validity, settings: &Settings, now: Instant) -> Duration {
        let delay = refresh_delay(validity, settings);
        if let Validity::Certificate(_) = validity {
            self.renew_at = Some(now + delay);
        }

        self.renew_at.map_or(delay, |renew_at| {
            refresh_delay(Validity::KeptCertificate, settings).min(renew_at - now)
        })
    }

    /// Returns the validity to schedule the next fetch by. A rotation can keep failing, so the reads
    /// of an overdue static role back off.
    fn back_off_if_overdue(&mut self, validity: Validity, now: Instant) -> Validity {
        if validity != Validity::UntilRotation(Duration::ZERO) {
            self.overdue_since = None;
            return validity;
        }

        let overdue_for = now - *self.overdue_since.get_or_insert(now);
        let longest = Duration::from_millis(TEMPLATE_OVERDUE_MS_MAX);
        Validity::UntilRotation(longest.min(overdue_for / TEMPLATE_OVERDUE_DIVISOR))
    }
}

/// Events during a fetch, which may make its result stale.
#[derive(Default)]
struct DuringFetch {
    refresh_requested: bool,
    changed: bool,
    terminated: Vec<Arc<str>>,
}

pub(super) struct Store<U> {
    fetcher: Fetcher<U>,
    pub settings: Settings,
    /// `None` if the agent exits after the first rendering.
    pub watcher: Option<Watcher>,
    entries: BTreeMap<Query, Entry>,
    queue: FetchQueue,
    /// The tracked queries that are being fetched.
    fetching: BTreeMap<Query, DuringFetch>,
    /// The queries whose values have each lease ID or token accessor.
    leases: BTreeMap<String, BTreeSet<Query>>,
    batch: Batch,
    /// For each certificate without a value, the files in which an earlier run may have left it.
    pub certificate_files: BTreeMap<Query, Vec<PathBuf>>,
    fetched_values: Arc<FetchedValues>,
    in_flight: FuturesUnordered<FetchFuture>,
}

impl<U: Upstream> Store<U> {
    pub fn new(upstream: U, settings: Settings) -> Self {
        Self {
            fetcher: Fetcher::new(upstream),
            settings,
            watcher: None,
            entries: BTreeMap::new(),
            queue: FetchQueue::default(),
            fetching: BTreeMap::new(),
            leases: BTreeMap::new(),
            batch: Batch::default(),
            certificate_files: BTreeMap::new(),
            fetched_values: Arc::default(),
            in_flight: FuturesUnordered::new(),
        }
    }

    pub fn fetched_values(&self) -> Arc<FetchedValues> {
        Arc::clone(&self.fetched_values)
    }

    pub fn has_all_values(&self) -> bool {
        self.fetched_values.len() == self.entries.len()
    }

    /// Records that the values have just been rendered. Call it before tracking new queries.
    pub fn start_batch(&mut self, now: Instant) {
        self.batch = Batch::starting_at(now);
    }

    /// Returns the time for a rendering that is due at `due`. It is later only if the last one was
    /// recent, and more values are about to arrive.
    pub fn after_batch(&self, due: Instant, now: Instant) -> Instant {
        let is_queued = self.queue.first_due_time().is_some_and(|due| due <= now);
        let is_busy = is_queued || !self.fetching.is_empty();

        let end = self.batch.end(self.entries.len()).filter(|_| is_busy);
        end.map_or(due, |end| end.max(due))
    }

    /// Applies reloaded settings.
    pub fn set_settings(&mut self, settings: Settings, now: Instant) {
        let toggles_watches = settings.watch_secrets != self.settings.watch_secrets;
        self.settings = settings;
        if !toggles_watches {
            return;
        }

        // A watch starts or stops after a read, and the next poll may be far away.
        for query in self.entries.keys() {
            let lease = self.fetched_values.get(query).and_then(lease_or_accessor);
            let is_static = matches!(query, Query::Read(_)) && lease.is_none();
            if is_static && !self.fetching.contains_key(query) {
                self.queue.set(query, now);
            }
        }
    }

    /// Sets the queries to track, and drops all others.
    pub fn set_tracked_queries(&mut self, wanted: &BTreeSet<Query>, now: Instant) {
        if self.entries.keys().any(|query| !wanted.contains(query)) {
            self.retain(|query| wanted.contains(query));
        }

        for query in wanted {
            if !self.entries.contains_key(query) {
                let entry = Entry {
                    last_fetched_at: None,
                    failures: 0,
                    backoff: backoff(),
                    watch: None,
                    is_notified: false,
                    overdue_since: None,
                    renew_at: None,
                };
                self.entries.insert(query.clone(), entry);
                self.queue.set(query, now);
                self.batch.record_discovery(query);
            }
        }
    }

    fn retain(&mut self, is_wanted: impl Fn(&Query) -> bool) {
        self.entries.retain(|query, _| is_wanted(query));
        self.queue.retain(&is_wanted);
        self.fetching.retain(|query, _| is_wanted(query));
        self.certificate_files.retain(|query, _| is_wanted(query));
        Arc::make_mut(&mut self.fetched_values).retain(|query, _| is_wanted(query));

        self.leases.retain(|_, queries| {
            queries.retain(&is_wanted);
            !queries.is_empty()
        });
    }

    /// Schedules an immediate fetch of everything that may depend on the token, such as leases and
    /// `auth/token/lookup-self`. Used after a new login. Writes without a lease are not repeated.
    pub fn refresh(&mut self, now: Instant) {
        for (query, entry) in &self.entries {
            let leased = self
                .fetched_values
                .get(query)
                .is_some_and(|value| lease_or_accessor(value).is_some());
            if let Some(during_fetch) = self.fetching.get_mut(query) {
                during_fetch.refresh_requested = true;
            } else if leased || entry.failures > 0 || !query.is_write() {
                self.queue.set(query, now);
            }
        }
    }

    /// Schedules a refetch of the secret with this lease. A minimum interval applies, so that
    /// leases that are revoked immediately do not create a database user every few milliseconds.
    pub fn lease_terminated(&mut self, lease: &Arc<str>, now: Instant) {
        for during_fetch in self.fetching.values_mut() {
            during_fetch.terminated.push(Arc::clone(lease));
        }

        let holders = self.leases.get(&**lease).into_iter().flatten();
        for query in holders.filter(|query| !self.fetching.contains_key(query)) {
            let min_interval = Duration::from_millis(TEMPLATE_LEASE_MS_MIN);
            let earliest = self
                .entries
                .get(query)
                .and_then(|entry| entry.last_fetched_at?.checked_add(min_interval));
            let due = earliest.map_or(now, |earliest| earliest.max(now));
            self.queue.set(query, due);
        }
    }

    /// Schedules a read of a secret that may have changed.
    pub fn secret_changed(&mut self, query: &Query, now: Instant) {
        // The read in flight may have been served before the change.
        if let Some(during_fetch) = self.fetching.get_mut(query) {
            during_fetch.changed = true;
        }

        if let Some(due) = self.queue.due_time(query)
            && let Some(entry) = self.entries.get_mut(query)
        {
            let min_interval = Duration::from_millis(TEMPLATE_CHANGE_MS_MIN);
            let earliest = entry
                .last_fetched_at
                .map_or(now, |fetched| fetched + min_interval);

            entry.is_notified = true;
            self.queue.set(query, earliest.min(due));
        }
    }

    /// Starts the fetches that are due, and returns the time at which the next fetch is due. That
    /// is `None` if the next fetch waits for another to finish.
    pub fn start_due_fetches(&mut self, now: Instant) -> Option<Instant> {
        while self.in_flight.len() < self.settings.max_connections
            && let Some(query) = self.queue.pop_due(now)
        {
            self.start_fetch(query, now);
        }

        self.queue.first_due_time().filter(|due| *due > now)
    }

    fn start_fetch(&mut self, query: Query, now: Instant) {
        self.fetching.insert(query.clone(), DuringFetch::default());

        let fetcher = self.fetcher.clone();
        let files = self.certificate_files.remove(&query).unwrap_or_default();
        let threshold = self.settings.renewal_threshold;
        let renew_at = self.entries.get(&query).and_then(|entry| entry.renew_at);
        let current = (self.fetched_values.get(&query))
            .filter(|_| renew_at.is_some_and(|renew_at| now < renew_at))
            .cloned();

        self.in_flight.push(Box::pin(async move {
            if let Query::Certificate {
                path, parameters, ..
            } = &query
            {
                if let Some(current) = current {
                    let checked = fetcher.check_certificate(path, parameters, current).await;
                    return (query, (Ok(checked), None));
                }

                if let Some(found) = certificate::from_files(&files, parameters, threshold).await
                    && fetcher.may_reuse(path, &found.value).await
                {
                    return (query, (Ok(found), None));
                }
            }

            let fetched = fetcher.fetch(&query).await;
            (query, fetched)
        }));
    }

    /// Waits for a fetch to finish, or for a watch to request one. Cancel safe.
    pub async fn next_event(&mut self) -> FetchEvent {
        let watcher = self.watcher.as_mut();
        tokio::select! {
            Some((query, result)) = self.in_flight.next() => self.finish_fetch(query, result),
            Some(query) = async { watcher?.next_change().await } => {
                self.secret_changed(&query, Instant::now());
                FetchEvent::Unchanged
            }
            else => std::future::pending().await,
        }
    }

    fn finish_fetch(&mut self, query: Query, (fetched, watch_target): FetchResult) -> FetchEvent {
        let Some(entry) = self.entries.get_mut(&query) else {
            return FetchEvent::Unchanged;
        };
        let during_fetch = self.fetching.remove(&query).unwrap_or_default();
        let was_notified = std::mem::take(&mut entry.is_notified);
        self.batch.record_result(&query);

        match (
            self.watcher
                .as_ref()
                .filter(|_| self.settings.watch_secrets),
            watch_target,
        ) {
            (Some(watcher), Some(target)) => {
                if entry
                    .watch
                    .as_ref()
                    .is_none_or(|watch| watch.target != target)
                {
                    entry.watch = Some(watcher.start(query.clone(), target));
                }
            }
            // The mount is unknown only because its lookup failed.
            (Some(_), None) if fetched.is_err() => {}
            _ => entry.watch = None,
        }

        let event = match fetched {
            Ok(fetched) => {
                let now = Instant::now();
                (entry.failures, entry.backoff) = (0, backoff());
                entry.last_fetched_at = Some(now);

                let may_be_stale = match lease_or_accessor(&fetched.value) {
                    Some(lease) => {
                        during_fetch.refresh_requested
                            || during_fetch
                                .terminated
                                .iter()
                                .any(|terminated| **terminated == *lease)
                    }
                    None => during_fetch.refresh_requested && !query.is_write(),
                };

                let old = self.fetched_values.get(&query);
                let is_same = old.is_some_and(|old| fetched.is_same_as(old));
                let switches_user = old.is_some_and(|old| fetched.switches_user(old));
                if !is_same {
                    entry.overdue_since = None;
                }
                let validity = entry.back_off_if_overdue(fetched.validity, now);

                let delay = if may_be_stale {
                    Duration::from_millis(TEMPLATE_LEASE_MS_MIN)
                } else {
                    entry.plan_fetch(validity, &self.settings, now)
                };
                self.queue.set(&query, now + delay);

                let query = query.clone();
                if !is_same {
                    self.store_value(&query, fetched.value);
                    FetchEvent::Changed {
                        query,
                        switches_user,
                    }
                } else if matches!(validity, Validity::Static(_)) && !was_notified {
                    self.store_value(&query, fetched.value);
                    FetchEvent::Polled {
                        query,
                        interval: delay,
                    }
                } else {
                    FetchEvent::Unchanged
                }
            }
            Err(problem) => {
                entry.failures = entry.failures.saturating_add(1);
                let failures = entry.failures;
                let delay = entry.backoff.next_delay();
                self.queue.set(&query, Instant::now() + delay);
                FetchEvent::Failed(query.clone(), failures, problem)
            }
        };

        if during_fetch.changed {
            self.secret_changed(&query, Instant::now());
        }
        event
    }

    fn store_value(&mut self, query: &Query, value: Value) {
        self.certificate_files.remove(query);

        let lease = lease_or_accessor(&value);
        let old = Arc::make_mut(&mut self.fetched_values).insert(query.clone(), value);

        if let Some(old_lease) = old.as_ref().and_then(lease_or_accessor)
            && let Some(holders) = self.leases.get_mut(&old_lease)
        {
            holders.remove(query);
            if holders.is_empty() {
                self.leases.remove(&old_lease);
            }
        }
        if let Some(lease) = lease {
            self.leases.entry(lease).or_default().insert(query.clone());
        }
    }
}
