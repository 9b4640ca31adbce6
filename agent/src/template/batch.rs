//! Collects fetch results between two renderings. A rendering can cost as much as all secrets
//! together, so one after each result would be quadratic. A slow fetch never extends a batch.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::language::Query;
use crate::limits::{TEMPLATE_BATCH_MS_MAX, TEMPLATE_BATCH_US_PER_SECRET};

/// The time after a rendering in which the next one waits for other fetches.
#[derive(Default)]
pub(super) struct Batch {
    /// `None` once the batch has ended early.
    started_at: Option<Instant>,
    /// The queries that the last rendering discovered, until their first fetch has finished.
    discovered: BTreeSet<Query>,
}

impl Batch {
    pub fn starting_at(now: Instant) -> Self {
        Self {
            started_at: Some(now),
            discovered: BTreeSet::new(),
        }
    }

    pub fn record_discovery(&mut self, query: &Query) {
        self.discovered.insert(query.clone());
    }

    /// Ends the batch after the last discovered query. A template can reveal its secrets one by
    /// one, and must not wait for unrelated fetches at each step.
    pub fn record_result(&mut self, query: &Query) {
        if self.discovered.remove(query) && self.discovered.is_empty() {
            self.started_at = None;
        }
    }

    /// Returns the end of the batch. Its length is proportional to the number of secrets, so that
    /// more secrets do not cause more renderings.
    pub fn end(&self, secrets: usize) -> Option<Instant> {
        let secrets = u32::try_from(secrets).unwrap_or(u32::MAX);
        let length = Duration::from_micros(TEMPLATE_BATCH_US_PER_SECRET).saturating_mul(secrets);

        Some(self.started_at? + length.min(Duration::from_millis(TEMPLATE_BATCH_MS_MAX)))
    }
}
