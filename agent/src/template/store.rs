//! The secrets that templates use. Each is fetched once for all templates, and refreshed on
//! schedule.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::Instant;

use super::certificate;
use super::config::Settings;
use super::fetch::{Fetcher, Upstream};
use super::language::{FetchedValues, Query};
use super::response::{Fetched, Validity, lease_or_accessor};
use super::watcher::{Watch, WatchTarget, Watcher};
use crate::limits::{
    TEMPLATE_CHANGE_MS_MIN, TEMPLATE_FILE_MS, TEMPLATE_LEASE_MS_MIN, TEMPLATE_OVERDUE_DIVISOR,
    TEMPLATE_OVERDUE_MS_MAX, TEMPLATE_RETRY_MS, TEMPLATE_RETRY_MS_MAX,
};
use crate::wait::{Backoff, backoff_between, jitter};

/// Longer TTLs are treated as this, so that they cannot overflow an `Instant`.
const TTL_MAX: Duration = Duration::from_secs(3_650 * 86_400);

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
    /// The value is unchanged.
    Unchanged,
    /// The fetch failed. Includes the number of consecutive failures.
    Failed(Query, u32, String),
}

struct Entry {
    /// The time of the next fetch, or `None` while a fetch is in flight.
    next_fetch_at: Option<Instant>,
    /// The time of the last successful fetch.
    last_fetched_at: Option<Instant>,
    failures: u32,
    backoff: Backoff,
    during_fetch: DuringFetch,
    watch: Option<Watch>,
    /// Whether the watch, not the schedule, requested the next or current fetch.
    is_notified: bool,
    /// The time since which reads of a static role have found its rotation due.
    overdue_since: Option<Instant>,
}

impl Entry {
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
            certificate_files: BTreeMap::new(),
            fetched_values: Arc::default(),
            in_flight: FuturesUnordered::new(),
        }
    }

    pub fn fetched_values(&self) -> Arc<FetchedValues> {
        Arc::clone(&self.fetched_values)
    }

    pub fn has_value(&self, query: &Query) -> bool {
        self.fetched_values.contains_key(query)
    }

    /// Applies reloaded settings.
    pub fn set_settings(&mut self, settings: Settings, now: Instant) {
        let toggles_watches = settings.watch_secrets != self.settings.watch_secrets;
        self.settings = settings;
        if !toggles_watches {
            return;
        }
        // A watch starts or stops after a read, and the next poll may be far away.
        for (query, entry) in &mut self.entries {
            let lease = self.fetched_values.get(query).and_then(lease_or_accessor);
            if matches!(query, Query::Read(_)) && lease.is_none() {
                entry.next_fetch_at = entry.next_fetch_at.map(|_| now);
            }
        }
    }

    /// Sets the queries to track, and drops all others.
    pub fn set_tracked_queries(&mut self, wanted: &BTreeSet<Query>, now: Instant) {
        self.entries.retain(|query, _| wanted.contains(query));
        self.certificate_files
            .retain(|query, _| wanted.contains(query));
        if self
            .fetched_values
            .keys()
            .any(|query| !wanted.contains(query))
        {
            Arc::make_mut(&mut self.fetched_values).retain(|query, _| wanted.contains(query));
        }

        for query in wanted {
            if !self.entries.contains_key(query) {
                let entry = Entry {
                    next_fetch_at: Some(now),
                    last_fetched_at: None,
                    failures: 0,
                    backoff: backoff(),
                    during_fetch: DuringFetch::default(),
                    watch: None,
                    is_notified: false,
                    overdue_since: None,
                };
                self.entries.insert(query.clone(), entry);
            }
        }
    }

    /// Schedules an immediate fetch of everything that may depend on the token, such as leases and
    /// `auth/token/lookup-self`. Used after a new login. Writes without a lease are not repeated.
    pub fn refresh(&mut self, now: Instant) {
        for (query, entry) in &mut self.entries {
            let leased = self
                .fetched_values
                .get(query)
                .is_some_and(|value| lease_or_accessor(value).is_some());
            if entry.next_fetch_at.is_none() {
                entry.during_fetch.refresh_requested = true;
            } else if leased || entry.failures > 0 || !query.is_write() {
                entry.next_fetch_at = Some(now);
            }
        }
    }

    /// Schedules a refetch of the secret with this lease. A minimum interval applies, so that
    /// leases that are revoked immediately do not create a database user every few milliseconds.
    pub fn lease_terminated(&mut self, lease: &Arc<str>, now: Instant) {
        for (query, entry) in &mut self.entries {
            let current_lease = self.fetched_values.get(query).and_then(lease_or_accessor);
            if entry.next_fetch_at.is_none() {
                entry.during_fetch.terminated.push(Arc::clone(lease));
            } else if current_lease.as_deref() == Some(&**lease) {
                let min_interval = Duration::from_millis(TEMPLATE_LEASE_MS_MIN);
                let earliest = entry
                    .last_fetched_at
                    .and_then(|fetched| fetched.checked_add(min_interval));
                entry.next_fetch_at = Some(earliest.map_or(now, |earliest| earliest.max(now)));
            }
        }
    }

    /// Schedules a read of a secret that may have changed.
    pub fn secret_changed(&mut self, query: &Query, now: Instant) {
        let Some(entry) = self.entries.get_mut(query) else {
            return;
        };
        let min_interval = Duration::from_millis(TEMPLATE_CHANGE_MS_MIN);
        let earliest = entry
            .last_fetched_at
            .map_or(now, |fetched| fetched + min_interval);
        match &mut entry.next_fetch_at {
            Some(due) => (*due, entry.is_notified) = (earliest.min(*due), true),
            // The read in flight may have been served before the change.
            None => entry.during_fetch.changed = true,
        }
    }

    /// Starts the fetches that are due, and returns the time at which the next fetch is due.
    pub fn start_due_fetches(&mut self, now: Instant) -> Option<Instant> {
        let mut next: Option<Instant> = None;
        for (query, entry) in &mut self.entries {
            let Some(due) = entry.next_fetch_at else {
                continue;
            };

            if due > now {
                next = Some(next.map_or(due, |next| next.min(due)));
            } else if self.in_flight.len() < self.settings.max_connections {
                entry.next_fetch_at = None;
                let fetcher = self.fetcher.clone();
                let query = query.clone();
                let files = self.certificate_files.remove(&query).unwrap_or_default();
                let threshold = self.settings.renewal_threshold;
                self.in_flight.push(Box::pin(async move {
                    if let Query::Certificate {
                        path, parameters, ..
                    } = &query
                        && let Some(found) =
                            certificate::from_files(&files, parameters, threshold).await
                        && fetcher.may_reuse(path, &found).await
                    {
                        return (query, (Ok(found), None));
                    }
                    let fetched = fetcher.fetch(&query).await;
                    (query, fetched)
                }));
            }
        }

        next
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
        let during_fetch = std::mem::take(&mut entry.during_fetch);
        let was_notified = std::mem::take(&mut entry.is_notified);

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
                if !old.is_some_and(|old| fetched.is_same_as(old)) {
                    entry.overdue_since = None;
                }
                let validity = entry.back_off_if_overdue(fetched.validity, now);

                let delay = if may_be_stale {
                    Duration::from_millis(TEMPLATE_LEASE_MS_MIN)
                } else {
                    refresh_delay(validity, &self.settings)
                };
                entry.next_fetch_at = Some(now + delay);

                self.store_value(query.clone(), fetched, was_notified)
            }
            Err(problem) => {
                entry.failures = entry.failures.saturating_add(1);
                let failures = entry.failures;
                entry.next_fetch_at = Some(Instant::now() + entry.backoff.next_delay());
                FetchEvent::Failed(query.clone(), failures, problem)
            }
        };

        if during_fetch.changed {
            self.secret_changed(&query, Instant::now());
        }
        event
    }

    fn store_value(&mut self, query: Query, fetched: Fetched, was_notified: bool) -> FetchEvent {
        // As in Vault Agent, each poll of a static secret renders its templates. That updates
        // timestamps, and restores a file that was modified or deleted.
        let always_renders = matches!(fetched.validity, Validity::Static(_)) && !was_notified;
        let old = self.fetched_values.get(&query);
        if !always_renders && old.is_some_and(|old| fetched.is_same_as(old)) {
            return FetchEvent::Unchanged;
        }

        let switches_user = old.is_some_and(|old| fetched.switches_user(old));
        self.certificate_files.remove(&query);
        Arc::make_mut(&mut self.fetched_values).insert(query.clone(), fetched.value);
        FetchEvent::Changed {
            query,
            switches_user,
        }
    }
}

/// Returns the delay until the next fetch, with jitter to spread out agents that started together.
fn refresh_delay(validity: Validity, settings: &Settings) -> Duration {
    let with_jitter = |time: Duration| time - jitter(time / 10);
    let interval = with_jitter(settings.render_interval);
    let before_expiry =
        |ttl: Duration| with_jitter(ttl.min(TTL_MAX).mul_f64(settings.renewal_threshold));
    let wait = match validity {
        Validity::Static(ttl) => ttl.map_or(interval, |ttl| interval.min(before_expiry(ttl))),
        Validity::Leased(ttl) => before_expiry(ttl),
        Validity::Certificate(lifetime) => with_jitter(
            lifetime
                .until_renewal(settings.renewal_threshold)
                .min(TTL_MAX),
        ),
        // Give the server time to complete the rotation.
        Validity::UntilRotation(time) => interval.min(time.saturating_add(Duration::from_secs(1))),
        Validity::File => Duration::from_millis(TEMPLATE_FILE_MS),
    };
    wait.max(Duration::from_secs(1))
}

/// Returns the backoff for failed secret reads and file writes.
pub(super) fn backoff() -> Backoff {
    backoff_between(
        Duration::from_millis(TEMPLATE_RETRY_MS),
        Duration::from_millis(TEMPLATE_RETRY_MS_MAX),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refresh_delay_depends_on_validity() {
        let settings = Settings::default();
        let seconds = |validity| refresh_delay(validity, &settings).as_secs_f64();
        for _ in 0..50 {
            let ttl = Duration::from_secs;
            for validity in [
                Validity::Static(None),
                Validity::Static(Some(Duration::MAX)),
                Validity::UntilRotation(ttl(86_400)),
            ] {
                assert!((270.0..=300.0).contains(&seconds(validity)), "{validity:?}");
            }
            assert!((81.0..=90.0).contains(&seconds(Validity::Static(Some(ttl(100))))));
            let leased = seconds(Validity::Leased(Duration::from_secs(1_000)));
            assert!((810.0..=900.0).contains(&leased), "{leased}");
        }
        assert_eq!(
            seconds(Validity::UntilRotation(Duration::from_secs(30))),
            31.0
        );
        assert_eq!(seconds(Validity::Leased(Duration::ZERO)), 1.0);
    }
}
