//! Fetches and caches the public documents that auth methods read, such as JSON Web Key Sets.
//!
//! Unauthenticated callers trigger these fetches. Each cached document therefore has at most one
//! fetch in progress and a budget of fetches, which failed ones also spend.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use serde::de::IgnoredAny;
use tenure_backends::{
    document::{CacheScope, Document, DocumentRequest, DocumentResult},
    external_call::HttpsRequest,
};
use tokio::time::{Instant, timeout_at};

use super::https::{self, Delivery, EgressPolicy};
use crate::limits::{
    DOCUMENT_FETCH_BURST, DOCUMENT_FETCH_INTERVAL_MS, DOCUMENT_FRESH_MS, DOCUMENT_USABLE_MS,
    DOCUMENTS_PER_MOUNT_MAX, OUTBOUND_REQUEST_MS_MAX,
};

#[cfg(test)]
mod tests;

const FRESH: Duration = Duration::from_millis(DOCUMENT_FRESH_MS);
const USABLE: Duration = Duration::from_millis(DOCUMENT_USABLE_MS);
const FETCH_INTERVAL: Duration = Duration::from_millis(DOCUMENT_FETCH_INTERVAL_MS);

/// A document's text, or why it could not be fetched.
type Fetched = Result<Arc<[u8]>, String>;

/// A node's cache of documents.
#[derive(Default)]
pub struct DocumentCache {
    entries: Mutex<HashMap<CacheKey, Arc<Entry>>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct CacheKey {
    scope: CacheScope,
    url: String,
}

struct Entry {
    status: Mutex<Status>,
    /// Held during a fetch.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

struct Status {
    /// The last copy, and when it arrived.
    copy: Option<(Arc<[u8]>, Instant)>,
    /// Why the last fetch failed, if it did.
    problem: Option<String>,
    /// The number of finished fetches.
    fetches: u64,
    /// When the budget is full again. Each fetch moves this one interval ahead.
    budget_full_at: Instant,
}

impl Status {
    /// Returns the copy if it is younger than `age_max`.
    fn copy_within(&self, age_max: Duration) -> Option<Arc<[u8]>> {
        let (body, fetched_at) = self.copy.as_ref()?;
        (fetched_at.elapsed() < age_max).then(|| Arc::clone(body))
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
    pub async fn get(&self, request: &DocumentRequest, deadline: Instant) -> DocumentResult {
        self.get_with(request, deadline, || fetch(request.to_https()))
            .await
    }

    async fn get_with<F>(
        &self,
        request: &DocumentRequest,
        deadline: Instant,
        fetch: impl FnOnce() -> F,
    ) -> DocumentResult
    where
        F: Future<Output = Fetched> + Send + 'static,
    {
        let timed_out = || "the request timed out".to_owned();
        let document = |body, is_cached| Document { body, is_cached };
        let Some(scope) = request.cache else {
            let fetched = timeout_at(deadline, fetch()).await;
            return Ok(document(fetched.map_err(|_| timed_out())??, false));
        };
        let entry = self.entry(scope, &request.url);
        let fetches_before = {
            let status = lock(&entry.status);
            // The caller may have other documents to try before it waits for a failing server.
            if let Some(problem) = &status.problem
                && !request.refresh
                && status.copy_within(USABLE).is_none()
            {
                return Err(problem.clone());
            }
            // During an outage, only one caller at a time waits for the server.
            let is_retrying = status.problem.is_some() && entry.fetching.try_lock().is_err();
            let copy = status.copy_within(if is_retrying { USABLE } else { FRESH });
            match copy.filter(|_| !request.refresh) {
                Some(body) => return Ok(document(body, true)),
                None => status.fetches,
            }
        };
        // If the server is slow, leave the caller time to continue with an older copy.
        let now = Instant::now();
        let halfway = now + deadline.saturating_duration_since(now) / 2;
        let has_copy = lock(&entry.status).copy_within(USABLE).is_some();
        let update = Arc::clone(&entry).update(fetches_before, fetch);
        let _ = timeout_at(if has_copy { halfway } else { deadline }, update).await;

        let status = lock(&entry.status);
        let is_new = status.fetches != fetches_before && status.problem.is_none();
        match status.copy_within(USABLE) {
            Some(body) => Ok(document(body, !is_new)),
            None => Err(status.problem.clone().unwrap_or_else(timed_out)),
        }
    }

    /// Returns a document's entry. Adding one drops the entries that are no longer needed.
    fn entry(&self, scope: CacheScope, url: &str) -> Arc<Entry> {
        let url = url.to_owned();
        let key = CacheKey { scope, url };
        let mut entries = lock(&self.entries);
        if let Some(entry) = entries.get(&key) {
            return Arc::clone(entry);
        }
        // The budget is full again shortly after an entry's last fetch.
        let last_fetch = |entry: &Entry| lock(&entry.status).budget_full_at;
        entries.retain(|other, entry| {
            let is_superseded = other.scope.mount == scope.mount && other.scope != scope;
            !is_superseded && last_fetch(entry).elapsed() < USABLE
        });
        let in_scope = || entries.iter().filter(|(other, _)| other.scope == scope);
        if in_scope().count() >= DOCUMENTS_PER_MOUNT_MAX
            && let Some((oldest, _)) = in_scope().min_by_key(|(_, entry)| last_fetch(entry))
        {
            let oldest = oldest.clone();
            entries.remove(&oldest);
        }
        let entry = Arc::new(Entry {
            status: Mutex::new(Status {
                copy: None,
                problem: None,
                fetches: 0,
                budget_full_at: Instant::now(),
            }),
            fetching: Arc::default(),
        });
        entries.insert(key, Arc::clone(&entry));
        entry
    }
}

impl Entry {
    /// Fetches the document, unless another caller has done so since `fetches_before` or the budget
    /// is spent.
    async fn update<F>(self: Arc<Self>, fetches_before: u64, fetch: impl FnOnce() -> F)
    where
        F: Future<Output = Fetched> + Send + 'static,
    {
        let guard = Arc::clone(&self.fetching).lock_owned().await;
        {
            let mut status = lock(&self.status);
            if status.fetches != fetches_before || !status.spend_fetch() {
                return;
            }
        }
        // The fetch has its own task. Otherwise callers could spend the budget and disconnect, and
        // no fetch would ever finish.
        let fetch = fetch();
        let task = tokio::spawn(async move {
            let _guard = guard;
            let fetched = fetch.await;
            let mut status = lock(&self.status);
            status.fetches += 1;
            status.problem = match fetched {
                Ok(body) => {
                    status.copy = Some((body, Instant::now()));
                    None
                }
                Err(problem) => {
                    tracing::warn!(problem, "failed to fetch a document for an auth method");
                    Some(problem)
                }
            };
        });
        let _ = task.await;
    }
}

async fn fetch(outgoing: HttpsRequest) -> Fetched {
    let timeout = Duration::from_millis(OUTBOUND_REQUEST_MS_MAX);
    let policy = EgressPolicy::AllowHttp;
    let response = https::request(&outgoing, policy, Delivery::Repeatable, timeout).await;
    match response.map_err(|error| error.problem)? {
        // An error page with the status 200 must not replace a good copy.
        (200, body) if serde_json::from_slice::<IgnoredAny>(&body).is_err() => {
            Err("the response is not JSON".to_owned())
        }
        (200, body) => Ok(body.as_slice().into()),
        (300..400, _) => Err("the server responded with a redirect, which is not followed".into()),
        (status, _) => Err(format!("the server responded {status}")),
    }
}
