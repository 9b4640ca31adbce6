//! Plans one step of each job: a bounded transaction on a pinned state. Nothing is committed here.

use bytes::Bytes;
use tenure_core::{
    lease, quota,
    state::{
        CleanupQueue, CleanupTask, Due, DueCursor, DueKind, LeaseQuotas, OrphanMarkers,
        PrefixTombstones, TimeIndex, Tombstones, Txn, View, ViewReadSet, key_of,
    },
    token,
    types::UnixMillis,
};

use super::{
    Manager,
    scheduler::{JobKind, JobProgress},
};
use crate::{
    error::Error,
    pace,
    random::SystemRandom,
    state::{Pinned, Unsealed},
};

/// The number of orphan markers to check before giving up for this step. A marker stays as long as
/// a child token is valid, which may be forever.
const MARKERS_PER_STEP: usize = 8;

/// A planned step.
pub(super) struct Step {
    pub(super) reads: ViewReadSet,
    pub(super) txn: Txn,
    pub(super) progress: JobProgress,
}

impl Manager<'_> {
    /// Plans the job's next step over at most `rows` rows. Returns `None` if the job has no work.
    pub(super) fn plan(
        &mut self,
        kind: JobKind,
        rows: usize,
        keys: &Unsealed,
        pinned: &Pinned,
    ) -> Result<Option<Step>, Error> {
        let view = View::new(&pinned.state, &keys.barrier);
        let ttl = self.deps.state.ttl.load();
        let context = pinned.context(&view, keys, &ttl, &(), None);
        let planned = match kind {
            JobKind::Expiry => self.expire(context, rows)?,
            JobKind::RevokedTokens => {
                let trees = self.scheduler.trees(&pinned.revocations);
                let plan = token::clean_up_some(context, trees, rows)?;
                match plan.response.is_empty() {
                    true => None,
                    false => Some((plan.txn, JobProgress::CleanedTrees(plan.response))),
                }
            }
            JobKind::RevokedPrefixes => match self.scheduler.next_prefix(&pinned.revocations) {
                None => None,
                Some(prefix) => {
                    let cursor = self.scheduler.prefix_cursor(&prefix);
                    let plan = lease::clean_up_prefix(context, &prefix, cursor, rows)?;
                    Some((plan.txn, JobProgress::CleanedPrefix(prefix, plan.response)))
                }
            },
            JobKind::CleanupQueue => self.plan_cleanup_task(context, rows)?,
            JobKind::OldPathTombstones if context.now < self.scheduler.next_old_paths => None,
            JobKind::OldPathTombstones => {
                let after = self.scheduler.old_path.as_ref();
                let plan = token::queue_old_path_tombstones(context, after, rows)?;
                Some((
                    plan.txn,
                    JobProgress::ScannedPaths(plan.response, context.now),
                ))
            }
            JobKind::MarkerSweep => self.sweep_markers(context, rows)?,
            JobKind::Events => {
                let events = &mut self.scheduler.events;
                let step = events.step(&view, pinned.now, &mut SystemRandom)?;
                step.map(|(txn, progress)| (txn, JobProgress::Tidied(progress)))
            }
            JobKind::Quotas => self.count_for_quotas(&view, rows)?,
            JobKind::ExpiredResponses => self.expire_responses(context, rows)?,
            JobKind::Trim => match self.scheduler.trim_to() {
                None => None,
                Some(end) => {
                    let txn = token::trim(&view, &self.scheduler.trimmed, end)?;
                    Some((txn, JobProgress::Trimmed(end)))
                }
            },
        };
        let Some((mut txn, progress)) = planned else {
            return Ok(None);
        };
        quota::apply_tally(&view, &mut txn, &mut SystemRandom)?;
        Ok(Some(Step {
            reads: view.into_reads(),
            txn,
            progress,
        }))
    }

    /// Returns the storage key and the due time of the first row of the job's next step, if known.
    pub(super) fn first_row(
        &self,
        kind: JobKind,
        keys: &Unsealed,
        pinned: &Pinned,
    ) -> Result<(Option<Bytes>, Option<UnixMillis>), Error> {
        let view = View::new(&pinned.state, &keys.barrier);
        let ttl = self.deps.state.ttl.load();
        let context = pinned.context(&view, keys, &ttl, &(), None);
        let set = &pinned.revocations;
        let due = |cursor| -> Result<_, Error> {
            let (_, eligible) = self.due_rows(context, cursor, 1)?;
            Ok(eligible
                .first()
                .map(|row| (key_of::<TimeIndex>(row), row.at)))
        };
        let row = match kind {
            JobKind::Expiry => return Ok(due(&self.scheduler.due)?.unzip()),
            JobKind::ExpiredResponses => return Ok(due(&self.scheduler.responses)?.unzip()),
            JobKind::RevokedTokens => {
                let mut trees = self.scheduler.trees(set);
                trees.next().map(|(root, _)| key_of::<Tombstones>(&root))
            }
            JobKind::RevokedPrefixes => {
                (self.scheduler.next_prefix(set)).map(|prefix| key_of::<PrefixTombstones>(&prefix))
            }
            JobKind::MarkerSweep => {
                let marker = self.scheduler.next_marker(set);
                marker.map(|marker| key_of::<OrphanMarkers>(&marker))
            }
            JobKind::CleanupQueue => {
                let task = self.next_cleanup_task(&view)?;
                task.map(|task| key_of::<CleanupQueue>(&task))
            }
            JobKind::OldPathTombstones | JobKind::Trim | JobKind::Events | JobKind::Quotas => None,
        };
        Ok((row, None))
    }

    /// Returns the due rows after a cursor, and the subset of them that is not deferred.
    fn due_rows(
        &self,
        context: token::Context<'_>,
        cursor: &DueCursor,
        rows: usize,
    ) -> Result<(Vec<Due>, Vec<Due>), Error> {
        let due = token::due(context.view, cursor, context.now, rows)?;
        let is_deferred = |row: &Due| {
            self.scheduler
                .retry_queue
                .contains_row(|| key_of::<TimeIndex>(row))
        };
        let eligible = due
            .iter()
            .filter(|row| !is_deferred(row))
            .cloned()
            .collect();
        Ok((due, eligible))
    }

    fn expire(
        &mut self,
        context: token::Context<'_>,
        rows: usize,
    ) -> Result<Option<(Txn, JobProgress)>, Error> {
        let (due, eligible) = self.due_rows(context, &self.scheduler.due, rows)?;
        let Some(first) = due.first().map(|first| first.at) else {
            return Ok(None);
        };
        let plan = token::expire(context, &eligible, &mut SystemRandom)?;
        let revocations = context.revocations.tombstones_len() + context.revocations.prefixes_len();
        self.scheduler.is_paced = plan.response.credentials > rows / 2
            && revocations == 0
            && pace::can_pause(first, context.now);
        tracing::debug!(
            leases = plan.response.leases,
            tokens = plan.response.tokens,
            late_ms = context.now.get().saturating_sub(first.get()),
            "deleting expired records"
        );
        Ok(Some((plan.txn, JobProgress::Expired(due))))
    }

    /// Deletes only the idempotency records among the due rows.
    fn expire_responses(
        &self,
        context: token::Context<'_>,
        rows: usize,
    ) -> Result<Option<(Txn, JobProgress)>, Error> {
        let (due, mut eligible) = self.due_rows(context, &self.scheduler.responses, rows)?;
        if due.is_empty() {
            return Ok(None);
        }
        eligible.retain(is_idempotency_record);
        let plan = token::expire(context, &eligible, &mut SystemRandom)?;
        Ok(Some((plan.txn, JobProgress::ExpiredResponses(due))))
    }

    /// Returns the next cleanup task that is not deferred, wrapping around at the end of the queue.
    fn next_cleanup_task(&self, view: &View<'_>) -> Result<Option<CleanupTask>, Error> {
        let (mut after, mut wrapped) = (self.scheduler.cleanup_task.clone(), false);
        loop {
            let next = token::next_cleanup_task(view, after.as_ref())?;
            let is_deferred = |task: &CleanupTask| {
                self.scheduler
                    .retry_queue
                    .contains_row(|| key_of::<CleanupQueue>(task))
            };
            match next {
                Some(task) if is_deferred(&task) => after = Some(task),
                Some(task) => return Ok(Some(task)),
                None if wrapped || after.is_none() => return Ok(None),
                None => (after, wrapped) = (None, true),
            }
        }
    }

    /// Plans the next cleanup task. An empty queue is not scanned again until apply reports a new
    /// task.
    fn plan_cleanup_task(
        &mut self,
        context: token::Context<'_>,
        rows: usize,
    ) -> Result<Option<(Txn, JobProgress)>, Error> {
        let last_queued = self.deps.wakeup.last_cleanup_revision();
        if self
            .scheduler
            .queue_empty_at
            .is_some_and(|at| last_queued <= at)
        {
            return Ok(None);
        }
        Ok(match self.next_cleanup_task(context.view)? {
            None => {
                self.scheduler.queue_empty_at = Some(context.view.revision());
                None
            }
            Some(CleanupTask::Path(path)) => {
                let cursor = self.scheduler.path_cursor(&path);
                let plan = token::clean_up_path(context, &path, cursor, rows, &mut SystemRandom)?;
                Some((plan.txn, JobProgress::CleanedPath(path, plan.response)))
            }
            Some(CleanupTask::Cubbyhole(token)) => {
                let plan = token::clean_up_cubbyhole(context, &token, rows)?;
                Some((plan.txn, JobProgress::CleanedCubbyhole(token)))
            }
        })
    }

    fn count_for_quotas(
        &mut self,
        view: &View<'_>,
        rows: usize,
    ) -> Result<Option<(Txn, JobProgress)>, Error> {
        let revision = view.mod_revision::<LeaseQuotas>(&())?;
        if revision.is_none() || revision == self.scheduler.counted {
            return Ok(None);
        }
        let plan = quota::count_existing(view, rows, &mut SystemRandom)?;
        if !plan.response {
            self.scheduler.counted = revision;
        }
        Ok(plan.response.then_some((plan.txn, JobProgress::Counted)))
    }

    fn sweep_markers(
        &mut self,
        context: token::Context<'_>,
        rows: usize,
    ) -> Result<Option<(Txn, JobProgress)>, Error> {
        for _ in 0..MARKERS_PER_STEP {
            let Some(marker) = self.scheduler.next_marker(context.revocations) else {
                break;
            };
            let plan = token::sweep_marker(context, &marker, rows)?;
            self.scheduler.marker = Some(marker);
            if plan.response {
                return Ok(Some((plan.txn, JobProgress::Swept)));
            }
        }
        Ok(None)
    }
}

pub(super) fn is_idempotency_record(row: &Due) -> bool {
    matches!(row.kind, DueKind::Dedupe(_))
}
