//! Counts the stored tokens, leases and queued revocations, on every node, sealed or not.
//!
//! The keys are counted once, in the background, after the state is opened or replaced. From then
//! on, each update looks up only the keys that were written since the last one. Nothing is stored,
//! so the counts do not depend on which release wrote the state, and applying Raft entries needs no
//! extra reads.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use prometheus_client::metrics::counter::Counter;
use tenure_core::state::{StoreError, successor};
use tenure_edge::telemetry::Metrics;
use tenure_platform::blocking::spawn_blocking;
use tenure_raft::{
    node::Node,
    view::{View, ViewError},
};
use tokio::time::Instant;

use crate::{
    limits::{RECORD_COUNT_PAGE_ROWS, RECORD_COUNT_RETRY_MS},
    state::{CountedKind, KeyChange, RecordChanges, store_error},
    telemetry::OptionalGauge,
};

/// The number of records of each kind.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts([u64; CountedKind::ALL.len()]);

impl Counts {
    pub(super) fn get(&self, kind: CountedKind) -> u64 {
        self.0.get(kind as usize).copied().unwrap_or_default()
    }

    fn add(&mut self, key: &[u8], difference: i64) {
        let kind = CountedKind::from_key(key);
        if let Some(count) = kind.and_then(|kind| self.0.get_mut(kind as usize)) {
            *count = count.saturating_add_signed(difference);
        }
    }
}

pub(super) struct RecordCounter {
    changes: Arc<RecordChanges>,
    /// The state that was counted last, and its counts.
    counted: Option<(View, Counts)>,
    retry_at: Instant,
    gauges: [OptionalGauge; CountedKind::ALL.len()],
    keys_read: Counter,
}

impl RecordCounter {
    pub(super) fn new(metrics: &Metrics, changes: Arc<RecordChanges>) -> Self {
        let counter = Self {
            changes,
            counted: None,
            retry_at: Instant::now(),
            gauges: Default::default(),
            keys_read: Counter::default(),
        };

        let [tokens, leases, pending, irrevocable] = counter.gauges.clone();
        metrics.register(|registry| {
            registry.register(
                "tokens",
                "Stored service and wrapping tokens, including those that await cleanup",
                tokens,
            );
            registry.register(
                "leases",
                "Stored leases, including those that await cleanup, and excluding tokens",
                leases,
            );
            registry.register(
                "credential_revocations_pending",
                "Credentials of expired or revoked leases that an external service has yet to revoke",
                pending,
            );
            registry.register(
                "credentials_irrevocable",
                "Credentials that an external service has repeatedly refused to revoke",
                irrevocable,
            );
            registry.register(
                "record_count_keys_read",
                "Keys read in the background to count tokens, leases and revocations",
                counter.keys_read.clone(),
            );
        });

        counter
    }

    /// Brings the gauges up to date. Returns the counts, or `None` if the state cannot be counted
    /// now. The gauges are then absent, because zero would be wrong.
    pub(super) async fn update(&mut self, node: &Node) -> Option<Counts> {
        let previous = self.counted.take();
        if let Ok(view) = node.view() {
            let written = self.changes.take_up_to(view.revision());
            // A replaced state stays on disk until its last view is dropped.
            let previous = previous.filter(|(old, _)| !old.is_replaced());
            let counts = match (previous, written) {
                (Some((old, counts)), Some(written)) => self.adjust(old, counts, written).await,
                // Some writes are missing, for example because they overflowed the buffer. The keys
                // must be counted again, but a full scan now would only add to the load.
                (Some(_), None) => {
                    self.postpone();
                    None
                }
                (None, _) if Instant::now() < self.retry_at => None,
                (None, _) => {
                    self.export(None);
                    self.count_all(&view).await
                }
            };
            self.counted = counts.map(|counts| (view, counts));
        }

        let counts = self.counted.as_ref().map(|(_, counts)| *counts);
        self.export(counts);
        counts
    }

    fn postpone(&mut self) {
        self.retry_at = Instant::now() + Duration::from_millis(RECORD_COUNT_RETRY_MS);
    }

    fn export(&self, counts: Option<Counts>) {
        for (gauge, kind) in self.gauges.iter().zip(CountedKind::ALL) {
            gauge.set(counts.map(|counts| counts.get(kind)));
        }
    }

    /// Adjusts the counts of `old` for the keys written since. A put may replace a record and a
    /// delete may find none, so each key is looked up unless it is known to be new. In key order,
    /// most lookups hit the cache.
    async fn adjust(
        &mut self,
        old: View,
        mut counts: Counts,
        written: BTreeMap<Box<[u8]>, KeyChange>,
    ) -> Option<Counts> {
        if written.is_empty() {
            return Some(counts);
        }

        let lookups = written.values().filter(|change| !change.is_new).count();
        self.keys_read.inc_by(lookups as u64);

        self.read(move || {
            for (key, change) in written {
                let existed = !change.is_new && old.contains_key(&key)?;
                counts.add(&key, i64::from(change.exists) - i64::from(existed));
            }
            Ok(counts)
        })
        .await
    }

    /// Counts all keys, a page at a time so that a shutdown need not wait.
    async fn count_all(&mut self, view: &View) -> Option<Counts> {
        let mut counts = Counts::default();
        for (mut start, end) in CountedKind::ranges() {
            loop {
                let view = view.clone();
                let end = end.clone();
                let page = move || view.scan_keys(&start, &end, RECORD_COUNT_PAGE_ROWS);
                let keys = self.read(page).await?;
                self.keys_read.inc_by(keys.len() as u64);
                for key in &keys {
                    counts.add(key, 1);
                }
                let Some(last) = keys.last() else { break };
                start = successor(last);
            }
        }
        Some(counts)
    }

    /// Runs a read on a blocking thread. A failure is reported, and delays the next count.
    async fn read<T: Send + 'static>(
        &mut self,
        read: impl FnOnce() -> Result<T, ViewError> + Send + 'static,
    ) -> Option<T> {
        let result = spawn_blocking(read).await.ok()?.map_err(store_error);
        if let Err(StoreError::Failed(error)) = &result {
            tracing::error!(%error, "failed to count tokens and leases; retrying later");
            self.postpone();
        }
        result.ok()
    }
}
