//! Deletes revoked token trees. Revocation writes only a tombstone for the tree's root; this job
//! deletes the tokens and leases below it.

use std::collections::BTreeMap;

use tenure_core::{
    barrier::TokenHash,
    state::{Tombstones, key_of},
    token::{self, Context, Revocations, TreeCursor, TreeProgress},
};

use crate::{
    error::Error,
    expiration::{
        job::{FirstRow, Job, JobKind, RunCondition, Shared, Step},
        retry_queue::RetryQueue,
    },
};

pub(in crate::expiration) const JOB: JobKind =
    JobKind::new::<RevokedTokens>("RevokedTokens", RunCondition::Always);

#[derive(Default)]
struct RevokedTokens {
    cursors: BTreeMap<TokenHash, TreeCursor>,
    /// The tombstone that was processed last.
    last_root: Option<TokenHash>,
}

impl RevokedTokens {
    /// Returns the root of each revoked tree that is not waiting in the retry queue, with its
    /// cleanup cursor, starting after the one that was processed last.
    fn pending_trees<'a>(
        &'a self,
        revocations: &'a Revocations,
        retry_queue: &'a RetryQueue,
    ) -> impl Iterator<Item = (TokenHash, TreeCursor)> + 'a {
        let mut last = self.last_root;
        let roots = (0..revocations.tombstones_len()).map_while(move |_| {
            last = revocations.next_tombstone(last.as_ref()).copied();
            last
        });
        roots
            .filter(|root| !retry_queue.contains_row(|| key_of::<Tombstones>(root)))
            .map(|root| (root, self.cursors.get(&root).cloned().unwrap_or_default()))
    }

    fn record_progress(&mut self, trees: Vec<(TokenHash, TreeProgress)>) {
        for (root, progress) in trees {
            match progress {
                TreeProgress::More(cursor) => self.cursors.insert(root, cursor),
                TreeProgress::Done => self.cursors.remove(&root),
            };
            self.last_root = Some(root);
        }
    }
}

impl Job for RevokedTokens {
    fn plan(
        &mut self,
        context: Context<'_>,
        shared: &Shared,
        rows: usize,
    ) -> Result<Option<Step<'_>>, Error> {
        let trees = self.pending_trees(context.revocations, &shared.retry_queue);
        let plan = token::clean_up_some(context, trees, rows)?;
        if plan.response.is_empty() {
            return Ok(None);
        }
        Ok(Some(Step::new(plan.txn, move |_| {
            self.record_progress(plan.response);
        })))
    }

    fn first_row(&self, context: Context<'_>, shared: &Shared) -> Result<Option<FirstRow>, Error> {
        let first = self
            .pending_trees(context.revocations, &shared.retry_queue)
            .next();
        Ok(first.map(|(root, _)| key_of::<Tombstones>(&root).into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(n: u8) -> TokenHash {
        TokenHash::from_slice(&[n; 32]).unwrap()
    }

    fn order(
        job: &RevokedTokens,
        revocations: &Revocations,
        retry_queue: &RetryQueue,
    ) -> Vec<TokenHash> {
        job.pending_trees(revocations, retry_queue)
            .map(|(root, _)| root)
            .collect()
    }

    #[test]
    fn token_trees_are_cleaned_round_robin_and_keep_their_cursors() {
        let (mut job, mut revocations) = (RevokedTokens::default(), Revocations::default());
        let retry_queue = RetryQueue::default();
        assert_eq!(job.pending_trees(&revocations, &retry_queue).count(), 0);
        for n in 1..=4 {
            revocations.put(&key_of::<Tombstones>(&hash(n)), 1);
        }
        assert_eq!(
            order(&job, &revocations, &retry_queue),
            [1, 2, 3, 4].map(hash)
        );
        // The step covered only two of the trees.
        let more = |n| (hash(n), TreeProgress::More(TreeCursor::default()));
        job.record_progress(vec![more(1), more(2)]);
        assert_eq!(
            order(&job, &revocations, &retry_queue),
            [3, 4, 1, 2].map(hash)
        );
        assert_eq!(job.cursors.len(), 2);
        job.record_progress(vec![(hash(1), TreeProgress::Done)]);
        assert_eq!(job.cursors.len(), 1);
    }

    #[test]
    fn deferred_trees_are_skipped() {
        let key = |n| key_of::<Tombstones>(&hash(n));
        let (job, mut revocations) = (RevokedTokens::default(), Revocations::default());
        for n in 1..=3 {
            revocations.put(&key(n), 1);
        }
        let mut retry_queue = RetryQueue::default();
        retry_queue.defer(JOB.name, Some(key(1)), None);
        assert_eq!(order(&job, &revocations, &retry_queue), [hash(2), hash(3)]);
        retry_queue.defer(JOB.name, Some(key(2)), None);
        retry_queue.defer(JOB.name, Some(key(3)), None);
        assert_eq!(job.pending_trees(&revocations, &retry_queue).count(), 0);
    }
}
