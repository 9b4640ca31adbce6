//! Fetches and caches the public documents that auth methods read, such as JSON Web Key Sets.
//!
//! Unauthenticated callers trigger these fetches. Each cached document therefore has at most one
//! fetch in progress and a budget of fetches, which failed ones also spend.
//!
//! A copy that is no longer fresh may hold a withdrawn key, so it is returned only after an attempt
//! to replace it has failed. A background task makes that attempt before the copy gets so old, which
//! spares callers the wait for a server that hangs.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tenure_backends::{
    document::{CacheScope, DocumentOptions},
    external_call::{HttpError, HttpResponse, HttpResult, OutboundCall},
};
use tokio::time::{Instant, sleep, timeout_at};

use super::https;
use crate::limits::{
    DOCUMENT_FETCH_BURST, DOCUMENT_FETCH_INTERVAL_MS, DOCUMENT_FRESH_MS, DOCUMENT_REFRESH_MS,
    DOCUMENT_USABLE_MS, DOCUMENTS_PER_MOUNT_MAX, OUTBOUND_REQUEST_MS_MAX,
};

#[cfg(test)]
mod tests;

const FRESH: Duration = Duration::from_millis(DOCUMENT_FRESH_MS);
const REFRESH: Duration = Duration::from_millis(DOCUMENT_REFRESH_MS);
const USABLE: Duration = Duration::from_millis(DOCUMENT_USABLE_MS);
const FETCH_INTERVAL: Duration = Duration::from_millis(DOCUMENT_FETCH_INTERVAL_MS);

/// Starts a fetch of one document.
type Fetch = Box<dyn Fn() -> BoxFuture<'static, HttpResult> + Send + Sync>;

/// A node's cache of documents.
#[derive(Default)]
pub struct DocumentCache {
    entries: Mutex<HashMap<CacheKey, Arc<Entry>>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct CacheKey {
    scope: CacheScope,
    kind: &'static str,
    url: String,
}

struct Entry {
    fetch: Fetch,
    status: Mutex<Status>,
    /// Held during a fetch.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

struct Status {
    /// The last copy, and when it was requested.
    copy: Option<(HttpResponse, Instant)>,
    /// Why the last fetch failed, if it did.
    error: Option<HttpError>,
    /// The number of finished fetches.
    fetches: u64,
    /// When the budget is full again. Each fetch moves this one interval ahead.
    budget_full_at: Instant,
    /// When a caller last read the entry.
    used_at: Instant,
}

impl Status {
    /// Returns the copy if it is younger than `age_max`.
    fn copy_within(&self, age_max: Duration) -> Option<HttpResponse> {
        let (copy, fetched_at) = self.copy.as_ref()?;
        (fetched_at.elapsed() < age_max).then(|| copy.clone())
    }

    /// Returns whether the entry has not been read for so long that it is no longer kept fresh.
    fn is_idle(&self) -> bool {
        self.used_at.elapsed() >= USABLE
    }

    /// Spends one fetch of the budget. Returns false if none is left.
    fn spend_fetch(&mut self) -> bool {
        let now = Instant::now();
        let full_at = self.budget_full_at.max(now) + FETCH_INTERVAL;
        let is_allowed = full_at <= now + FETCH_INTERVAL * DOCUMENT_FETCH_BURST;
        if is_allowed {
            self.budget_full_at = full_at;
        }
        is_allowed
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl DocumentCache {
    /// Returns a document, fetching it if necessary.
    ///
    /// # Errors
    /// No usable copy is cached, and the document could not be fetched by the deadline. After a
    /// failure, only a refresh fetches it again.
    pub async fn get(
        &self,
        call: &OutboundCall,
        options: DocumentOptions,
        deadline: Instant,
    ) -> HttpResult {
        let owned = call.clone();
        let fetch = Box::new(move || fetch(owned.clone()).boxed());
        self.get_with(&call.request.url, options, deadline, fetch)
            .await
    }

    async fn get_with(
        &self,
        url: &str,
        options: DocumentOptions,
        deadline: Instant,
        fetch: Fetch,
    ) -> HttpResult {
        let timed_out = || HttpError::outage("the request timed out");
        let document = |copy, is_cached| HttpResponse { is_cached, ..copy };

        let Some(scope) = options.cache else {
            let fetched = timeout_at(deadline, fetch()).await;
            return fetched.map_err(|_| timed_out())?;
        };

        let key = CacheKey {
            scope,
            kind: options.kind.name,
            url: url.to_owned(),
        };
        let entry = self.entry(key, fetch);

        let fetches_before = {
            let status = lock(&entry.status);
            let cached = match &status.error {
                _ if options.refresh => None,
                // The caller may have other documents to try before it waits for a failing server.
                Some(error) => Some(status.copy_within(USABLE).ok_or_else(|| error.clone())?),
                None => status.copy_within(FRESH),
            };
            match cached {
                Some(copy) => return Ok(document(copy, true)),
                None => status.fetches,
            }
        };

        // If the server is slow, leave the caller time to continue with an older copy.
        let now = Instant::now();
        let halfway = now + deadline.saturating_duration_since(now) / 2;
        let has_copy = lock(&entry.status).copy_within(USABLE).is_some();
        let update = Arc::clone(&entry).update(fetches_before);
        let _ = timeout_at(if has_copy { halfway } else { deadline }, update).await;

        let status = lock(&entry.status);
        let is_new = status.fetches != fetches_before && status.error.is_none();
        let age_max = status.error.as_ref().map_or(FRESH, |_| USABLE);
        match status.copy_within(age_max) {
            Some(copy) => Ok(document(copy, !is_new)),
            None => Err(status.error.clone().unwrap_or_else(timed_out)),
        }
    }

    /// Returns a document's entry. Adding one drops the entries that are no longer needed.
    fn entry(&self, key: CacheKey, fetch: Fetch) -> Arc<Entry> {
        let scope = key.scope;
        let mut entries = lock(&self.entries);
        if let Some(entry) = entries.get(&key) {
            let mut status = lock(&entry.status);
            if !status.is_idle() {
                status.used_at = Instant::now();
                return Arc::clone(entry);
            }
        }

        entries.retain(|other, entry| {
            let is_superseded = other.scope.mount == scope.mount && other.scope != scope;
            !is_superseded && !lock(&entry.status).is_idle()
        });
        let in_scope = || entries.iter().filter(|(other, _)| other.scope == scope);
        if in_scope().count() >= DOCUMENTS_PER_MOUNT_MAX
            && let Some((oldest, _)) = in_scope().min_by_key(|(_, one)| lock(&one.status).used_at)
        {
            let oldest = oldest.clone();
            entries.remove(&oldest);
        }

        let entry = Arc::new(Entry {
            fetch,
            status: Mutex::new(Status {
                copy: None,
                error: None,
                fetches: 0,
                budget_full_at: Instant::now(),
                used_at: Instant::now(),
            }),
            fetching: Arc::default(),
        });

        tokio::spawn(keep_fresh(Arc::downgrade(&entry)));
        entries.insert(key, Arc::clone(&entry));
        entry
    }
}

/// Replaces an entry's copy when it gets old, until the entry is dropped or idle. A failed fetch is
/// retried for as long as the copy is usable.
async fn keep_fresh(entry: Weak<Entry>) {
    loop {
        sleep(FETCH_INTERVAL).await;
        let Some(entry) = entry.upgrade() else {
            return;
        };
        let (is_due, fetches) = {
            let status = lock(&entry.status);
            if status.is_idle() {
                return;
            }
            let is_old = status.copy_within(REFRESH).is_none();
            let is_due = is_old && status.copy_within(USABLE).is_some();
            (is_due, status.fetches)
        };
        if is_due {
            entry.update(fetches).await;
        }
    }
}

impl Entry {
    /// Fetches the document, unless another caller has done so since `fetches_before` or the budget
    /// is spent.
    async fn update(self: Arc<Self>, fetches_before: u64) {
        let guard = Arc::clone(&self.fetching).lock_owned().await;
        {
            let mut status = lock(&self.status);
            if status.fetches != fetches_before || !status.spend_fetch() {
                return;
            }
        }

        // The fetch has its own task. Otherwise callers could spend the budget and disconnect, and
        // no fetch would ever finish.
        let task = tokio::spawn(async move {
            let _guard = guard;
            let requested_at = Instant::now();
            let fetched = (self.fetch)().await;

            let mut status = lock(&self.status);
            status.fetches += 1;
            status.error = match fetched {
                Ok(copy) => {
                    status.copy = Some((copy, requested_at));
                    None
                }
                Err(error) => {
                    if status.error.as_ref() != Some(&error) {
                        let problem = error.problem.as_str();
                        tracing::warn!(problem, "failed to fetch a document for an auth method");
                    }
                    Some(error)
                }
            };
        });
        let _ = task.await;
    }
}

async fn fetch(call: OutboundCall) -> HttpResult {
    let time_limit = Duration::from_millis(OUTBOUND_REQUEST_MS_MAX);
    let (result, _) = https::attempt(&call, time_limit).await;
    result.map_err(|failure| failure.error)
}
