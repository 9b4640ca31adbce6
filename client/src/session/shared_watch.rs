//! Watches the maintained leases of many tokens over one stream, because a node and a proxy limit
//! the number of streams.
//!
//! **Invariant:** if a revocation may have been missed, the lease gets [`Report::Gap`] once the
//! stream covers its token.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tenure_backoff::Backoff;
use tenure_proto::v1::{self, lease_event::Subject};
use tokio::{sync::watch, time::sleep};

use super::task::{BACKOFF, Task, wait_after};
use crate::{
    call::Client,
    error::Error,
    limits::{
        SHARED_WATCH_LEASES_MAX, SHARED_WATCH_REOPEN_MS_MIN, SHARED_WATCH_REOPEN_MS_PER_TOKEN,
    },
    namespace::NamespacePath,
    secret::Secret,
};

/// A shared watch's report about a lease. All but `Gap` are final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Report {
    /// The lease may have been revoked, or restored with another expiry time.
    Gap,
    /// The lease has expired or was revoked.
    Revoked,
    /// The server has rejected its token for this watch. That does not prove the token invalid,
    /// because an agent can replace a call's token, but not one that the request names.
    Rejected,
}

/// A client's shared watches. Each one runs for as long as it has a subscription.
#[derive(Default)]
pub(crate) struct SharedWatches {
    open: Mutex<Vec<Weak<SharedWatch>>>,
    next_key: AtomicU64,
}

struct SharedWatch {
    namespace: NamespacePath,
    leases: Leases,
    _task: Arc<Task>,
}

/// A watch's leases, oldest first. Receivers are notified only of additions.
type Leases = watch::Sender<BTreeMap<u64, WatchedLease>>;

struct WatchedLease {
    id: String,
    token: Arc<Secret>,
    /// A client with that token, in the watch's namespace.
    client: Client,
    reports: watch::Sender<Report>,
}

/// One lease's part in a shared watch.
pub(super) struct Subscription {
    watch: Arc<SharedWatch>,
    key: u64,
    reports: watch::Receiver<Report>,
}

impl SharedWatches {
    /// Starts watching a lease of `token` in the namespace of `client`, which sends that token. The
    /// caller must then check that the lease is still valid.
    pub(super) fn subscribe(&self, client: Client, token: Arc<Secret>, id: &str) -> Subscription {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|watch| watch.strong_count() > 0);

        let namespace = &client.settings.namespace;
        let found = open.iter().filter_map(Weak::upgrade).find(|watch| {
            watch.namespace == *namespace && watch.leases.borrow().len() < SHARED_WATCH_LEASES_MAX
        });
        let watch = found.unwrap_or_else(|| {
            let watch = SharedWatch::start(namespace.clone());
            open.push(Arc::downgrade(&watch));
            watch
        });

        let key = self.next_key.fetch_add(1, Ordering::Relaxed);
        let (sender, reports) = watch::channel(Report::Gap);
        let lease = WatchedLease {
            id: id.to_owned(),
            token,
            client,
            reports: sender,
        };
        watch
            .leases
            .send_modify(|leases| drop(leases.insert(key, lease)));

        Subscription {
            watch,
            key,
            reports,
        }
    }
}

impl SharedWatch {
    fn start(namespace: NamespacePath) -> Arc<Self> {
        let leases = Leases::default();
        let stream = Stream {
            leases: leases.clone(),
            covered: BTreeSet::new(),
            start_revision: None,
            backoff: BACKOFF,
            was_rejected: false,
        };

        Arc::new(Self {
            namespace,
            leases,
            _task: Task::spawn(stream.run()),
        })
    }
}

impl Subscription {
    /// Waits for the next report. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Report {
        // The sender is dropped only after a final report.
        let _ = self.reports.changed().await;
        *self.reports.borrow_and_update()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.watch.leases.send_if_modified(|leases| {
            leases.remove(&self.key);
            false
        });
    }
}

/// The task of a shared watch.
struct Stream {
    leases: Leases,
    /// The keys of the leases whose revocations before `start_revision` have been reported.
    covered: BTreeSet<u64>,
    start_revision: Option<u64>,
    backoff: Backoff,
    /// Whether the server has rejected the stream since its last message.
    was_rejected: bool,
}

impl Stream {
    /// Keeps a stream open, and reopens it when a lease has a token that the stream does not name.
    async fn run(mut self) {
        let mut additions = self.leases.subscribe();

        while additions
            .wait_for(|leases| !leases.is_empty())
            .await
            .is_ok()
        {
            let Some((caller, client, tokens)) = self.select_tokens() else {
                continue;
            };

            if let Err(error) = self.follow(&client, &tokens).await {
                self.recover(&error, &caller).await;
                sleep(reopen_delay(&tokens)).await;
            }
        }
    }

    /// Returns the newest lease's token and client, which open the stream, and all tokens in order.
    fn select_tokens(&self) -> Option<(Arc<Secret>, Client, Vec<Arc<Secret>>)> {
        let leases = self.leases.borrow();
        let newest = leases.values().next_back()?;

        let mut tokens = Vec::from_iter(leases.values().map(|lease| Arc::clone(&lease.token)));
        tokens.sort_by(|one, other| one.expose().cmp(other.expose()));
        tokens.dedup_by(|one, other| one.expose() == other.expose());

        Some((Arc::clone(&newest.token), newest.client.clone(), tokens))
    }

    /// Opens a stream, and reports its events until it fails or lacks a lease's token.
    async fn follow(&mut self, client: &Client, tokens: &[Arc<Secret>]) -> Result<(), Error> {
        let request = v1::WatchRequest {
            tokens: Vec::from_iter(tokens.iter().map(|token| token.expose().to_owned())),
            start_revision: self.start_revision,
            ends_only: true,
            ..v1::WatchRequest::default()
        };
        let mut watch = client.watch(request).without_retries();

        let mut additions = self.leases.subscribe();
        let mut is_outdated = pin!(async {
            let is_named = |lease: &WatchedLease| position(tokens, lease).is_some();
            let _ = additions
                .wait_for(|leases| !leases.values().all(is_named))
                .await;
            sleep(reopen_delay(tokens)).await;
        });

        // New tokens must not keep the stream from ever opening.
        let mut message = watch.next().await?;
        // The server rejects each token only once, also for the leases that are added later.
        let mut rejected = BTreeSet::new();

        loop {
            rejected.extend(message.tokens.iter().map(|token| token.position as usize));
            self.dispatch(&message, tokens, &rejected);

            message = tokio::select! {
                next = watch.next() => next?,
                () = &mut is_outdated => return Ok(()),
            };
        }
    }

    fn dispatch(
        &mut self,
        message: &v1::WatchResponse,
        tokens: &[Arc<Secret>],
        rejected: &BTreeSet<usize>,
    ) {
        self.start_revision = Some(message.revision.saturating_add(1));
        self.backoff.reset();
        self.was_rejected = false;

        let subjects = message.events.iter().map(|event| &event.subject);
        let revoked = BTreeSet::from_iter(subjects.filter_map(|subject| match subject {
            Some(Subject::LeaseId(id)) => Some(id),
            _ => None,
        }));

        let covered = std::mem::take(&mut self.covered);
        report(&self.leases, |key, lease| {
            let position = position(tokens, lease)?;
            self.covered.insert(key);

            if rejected.contains(&position) {
                Some(Report::Rejected)
            } else if revoked.contains(&lease.id) {
                Some(Report::Revoked)
            } else {
                (!covered.contains(&key)).then_some(Report::Gap)
            }
        });
    }

    /// Prepares to reopen the stream that `caller` had opened.
    async fn recover(&mut self, error: &Error, caller: &Secret) {
        if error.is_compacted() {
            self.start_revision = None;
            self.covered.clear();
            return;
        }
        if !error.is_permanent() {
            return wait_after(&mut self.backoff, error).await;
        }

        // After two rejections in a row, the tokens may all have been revoked together. Their leases
        // find that out sooner than a stream that tries one token after another.
        let is_repeated = std::mem::replace(&mut self.was_rejected, true);
        report(&self.leases, |_, lease| {
            if lease.token.expose() == caller.expose() {
                Some(Report::Rejected)
            } else {
                is_repeated.then_some(Report::Gap)
            }
        });
    }
}

fn reopen_delay(tokens: &[Arc<Secret>]) -> Duration {
    let lookups_ms = SHARED_WATCH_REOPEN_MS_PER_TOKEN * tokens.len() as u64;
    Duration::from_millis(SHARED_WATCH_REOPEN_MS_MIN + lookups_ms)
}

/// Returns the position of a lease's token among the sorted `tokens`.
fn position(tokens: &[Arc<Secret>], lease: &WatchedLease) -> Option<usize> {
    tokens
        .binary_search_by(|token| token.expose().cmp(lease.token.expose()))
        .ok()
}

/// Sends each lease the report that `select` returns, and removes those whose report is final.
fn report(leases: &Leases, mut select: impl FnMut(u64, &WatchedLease) -> Option<Report>) {
    leases.send_if_modified(|leases| {
        leases.retain(|key, lease| {
            let Some(report) = select(*key, lease) else {
                return true;
            };

            lease.reports.send_replace(report);
            report == Report::Gap
        });
        false
    });
}
