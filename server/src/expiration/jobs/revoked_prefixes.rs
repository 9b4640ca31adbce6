//! Deletes the leases under revoked prefixes.

use std::collections::BTreeMap;

use tenure_core::{
    barrier::NameChain,
    lease::{self, PrefixCursor, PrefixProgress},
    state::{PrefixTombstones, key_of},
    token::{Context, Revocations},
};

use crate::{
    error::Error,
    expiration::{
        job::{FirstRow, Job, JobKind, RunCondition, Shared, Step},
        retry_queue::RetryQueue,
    },
};

pub(super) const JOB: JobKind =
    JobKind::new::<RevokedPrefixes>("RevokedPrefixes", RunCondition::Always);

#[derive(Default)]
struct RevokedPrefixes {
    cursors: BTreeMap<NameChain, PrefixCursor>,
    /// The prefix that was processed last.
    last_prefix: Option<NameChain>,
}

impl RevokedPrefixes {
    /// Returns the next revoked prefix that is not waiting in the retry queue.
    fn next_prefix(
        &self,
        revocations: &Revocations,
        retry_queue: &RetryQueue,
    ) -> Option<NameChain> {
        let mut last = self.last_prefix.clone();
        let mut prefixes = (0..revocations.prefixes_len()).map_while(|_| {
            last = revocations.next_prefix(last.as_ref()).cloned();
            last.clone()
        });
        prefixes.find(|prefix| !retry_queue.contains_row(|| key_of::<PrefixTombstones>(prefix)))
    }

    fn record_progress(&mut self, prefix: NameChain, progress: PrefixProgress) {
        match progress {
            PrefixProgress::More(cursor) => self.cursors.insert(prefix.clone(), cursor),
            PrefixProgress::Done => self.cursors.remove(&prefix),
        };
        self.last_prefix = Some(prefix);
    }
}

impl Job for RevokedPrefixes {
    fn plan(
        &mut self,
        context: Context<'_>,
        shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let Some(prefix) = self.next_prefix(context.revocations, &shared.retry_queue) else {
            return Ok(None);
        };
        let cursor = self.cursors.get(&prefix).cloned().unwrap_or_default();
        let plan = lease::clean_up_prefix(context, &prefix, cursor, rows)?;
        Ok(Some(Step::new(plan.txn, move |_| {
            self.record_progress(prefix, plan.response);
        })))
    }

    fn first_row(&self, context: Context<'_>, shared: &Shared) -> Result<Option<FirstRow>, Error> {
        let prefix = self.next_prefix(context.revocations, &shared.retry_queue);
        Ok(prefix.map(|prefix| key_of::<PrefixTombstones>(&prefix).into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deferred_prefixes_are_skipped() {
        let prefix = |n| NameChain::from_slice(&[n; 16]).unwrap();
        let key = |n| key_of::<PrefixTombstones>(&prefix(n));
        let (job, mut revocations) = (RevokedPrefixes::default(), Revocations::default());
        for n in 1..=3 {
            revocations.put(&key(n), 1);
        }
        let mut retry_queue = RetryQueue::default();
        retry_queue.defer(JOB.name, Some(key(1)), None);
        assert_eq!(job.next_prefix(&revocations, &retry_queue), Some(prefix(2)));
        retry_queue.defer(JOB.name, Some(key(2)), None);
        retry_queue.defer(JOB.name, Some(key(3)), None);
        assert_eq!(job.next_prefix(&revocations, &retry_queue), None);
    }
}
