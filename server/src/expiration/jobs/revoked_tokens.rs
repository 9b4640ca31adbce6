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
        job::{FirstRow, Job, JobKind, Runs, Shared, Step},
        retry_queue::RetryQueue,
    },
};

pub(in crate::expiration) const JOB: JobKind =
    JobKind::new::<RevokedTokens>("RevokedTokens", Runs::Always);

#[derive(Default)]
struct RevokedTokens {
    cursors: BTreeMap<TokenHash, TreeCursor>,
    /// The tombstone that was processed last.
    last: Option<TokenHash>,
}

impl RevokedTokens {
    /// Returns the root of each revoked tree that is not waiting in the retry queue, with its
    /// cleanup cursor, starting after the one that was processed last.
    fn trees<'a>(
        &'a self,
        set: &'a Revocations,
        deferred: &'a RetryQueue,
    ) -> impl Iterator<Item = (TokenHash, TreeCursor)> + 'a {
        let mut last = self.last;
        let all = (0..set.tombstones_len()).map_while(move |_| {
            last = set.next_tombstone(last.as_ref()).copied();
            last
        });
        all.filter(|root| !deferred.contains_row(|| key_of::<Tombstones>(root)))
            .map(|root| (root, self.cursors.get(&root).cloned().unwrap_or_default()))
    }

    fn record(&mut self, trees: Vec<(TokenHash, TreeProgress)>) {
        for (root, progress) in trees {
            match progress {
                TreeProgress::More(cursor) => self.cursors.insert(root, cursor),
                TreeProgress::Done => self.cursors.remove(&root),
            };
            self.last = Some(root);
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
        let trees = self.trees(context.revocations, &shared.retry_queue);
        let plan = token::clean_up_some(context, trees, rows)?;
        if plan.response.is_empty() {
            return Ok(None);
        }
        Ok(Some(Step::new(plan.txn, move |_| {
            self.record(plan.response);
        })))
    }

    fn first_row(&self, context: Context<'_>, shared: &Shared) -> Result<Option<FirstRow>, Error> {
        let first = self.trees(context.revocations, &shared.retry_queue).next();
        Ok(first.map(|(root, _)| key_of::<Tombstones>(&root).into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(n: u8) -> TokenHash {
        TokenHash::from_slice(&[n; 32]).unwrap()
    }

    fn order(job: &RevokedTokens, set: &Revocations, deferred: &RetryQueue) -> Vec<TokenHash> {
        job.trees(set, deferred).map(|(root, _)| root).collect()
    }

    #[test]
    fn token_trees_are_cleaned_round_robin_and_keep_their_cursors() {
        let (mut job, mut set) = (RevokedTokens::default(), Revocations::default());
        let deferred = RetryQueue::default();
        assert_eq!(job.trees(&set, &deferred).count(), 0);
        for n in 1..=4 {
            set.put(&key_of::<Tombstones>(&hash(n)), 1);
        }
        assert_eq!(order(&job, &set, &deferred), [1, 2, 3, 4].map(hash));
        // The step covered only two of the trees.
        let more = |n| (hash(n), TreeProgress::More(TreeCursor::default()));
        job.record(vec![more(1), more(2)]);
        assert_eq!(order(&job, &set, &deferred), [3, 4, 1, 2].map(hash));
        assert_eq!(job.cursors.len(), 2);
        job.record(vec![(hash(1), TreeProgress::Done)]);
        assert_eq!(job.cursors.len(), 1);
    }

    #[test]
    fn deferred_trees_are_skipped() {
        let key = |n| key_of::<Tombstones>(&hash(n));
        let (job, mut set) = (RevokedTokens::default(), Revocations::default());
        for n in 1..=3 {
            set.put(&key(n), 1);
        }
        let mut deferred = RetryQueue::default();
        deferred.defer(JOB.name, Some(key(1)), None);
        assert_eq!(order(&job, &set, &deferred), [hash(2), hash(3)]);
        deferred.defer(JOB.name, Some(key(2)), None);
        deferred.defer(JOB.name, Some(key(3)), None);
        assert_eq!(job.trees(&set, &deferred).count(), 0);
    }
}
