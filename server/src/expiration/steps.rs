//! Plans one step of each job: a bounded transaction on a pinned state. Nothing is committed here.

use bytes::Bytes;
use tenure_core::{
    lease, quota,
    state::{
        CleanupQueue, CleanupTask, Due, DueCursor, DueKind, LeaseQuotas, OrphanMarkers,
        PrefixTombstones, Reads, TimeIndex, Tombstones, Txn, View, key_of,
    },
    token,
    types::UnixMillis,
};

use super::{
    Manager,
    rounds::{Done, Kind},
};
use crate::{
    error::Error,
    pace,
    random::SystemRandom,
    state::{Pinned, Unsealed},
};

/// The number of orphan markers to check before giving up for this step. A marker stays as long as
/// a child token is valid, which may be forever.
const MARKERS_A_LOOK: usize = 8;

/// A planned step.
pub(super) struct Step {
    pub(super) reads: Reads,
    pub(super) txn: Txn,
    pub(super) done: Done,
}

impl Manager<'_> {
    /// Plans the job's next step over at most `rows` rows. Returns `None` if the job has no work.
    pub(super) fn plan(
        &mut self,
        kind: Kind,
        rows: usize,
        keys: &Unsealed,
        pinned: &Pinned,
    ) -> Result<Option<Step>, Error> {
        let view = View::new(&pinned.state, &keys.barrier);
        let ttl = self.on.state.ttl.load();
        let context = pinned.context(&view, keys, &ttl, &(), None);
        let planned = match kind {
            Kind::Expiry => self.expire(context, rows)?,
            Kind::Tokens => {
                let trees = self.rounds.trees(&pinned.revocations);
                let plan = token::clean_up_some(context, trees, rows)?;
                match plan.response.is_empty() {
                    true => None,
                    false => Some((plan.txn, Done::Cleaned(plan.response))),
                }
            }
            Kind::Prefixes => match self.rounds.next_prefix(&pinned.revocations) {
                None => None,
                Some(prefix) => {
                    let cursor = self.rounds.prefix_cursor(&prefix);
                    let plan = lease::clean_up_prefix(context, &prefix, cursor, rows)?;
                    Some((plan.txn, Done::CleanedPrefix(prefix, plan.response)))
                }
            },
            Kind::CleanupQueue => self.clean_up_leftover(context, rows)?,
            Kind::OldPaths if context.now < self.rounds.next_old_paths => None,
            Kind::OldPaths => {
                let after = self.rounds.old_path.as_ref();
                let plan = token::look_at_old_paths(context, after, rows)?;
                Some((plan.txn, Done::LookedAtPaths(plan.response, context.now)))
            }
            Kind::Markers => self.sweep(context, rows)?,
            Kind::Events => {
                let events = &mut self.rounds.events;
                let step = events.step(&view, pinned.now, &mut SystemRandom)?;
                step.map(|(txn, done)| (txn, Done::Tidied(done)))
            }
            Kind::Quotas => self.count(&view, rows)?,
            Kind::Answers => self.forget_answers(context, rows)?,
            Kind::Trim => match self.rounds.trim_to() {
                None => None,
                Some(end) => {
                    let txn = token::trim(&view, &self.rounds.trimmed, end)?;
                    Some((txn, Done::Trimmed(end)))
                }
            },
        };
        let Some((mut txn, done)) = planned else {
            return Ok(None);
        };
        quota::settle(&view, &mut txn, &mut SystemRandom)?;
        Ok(Some(Step {
            reads: view.into_reads(),
            txn,
            done,
        }))
    }

    /// Returns the storage key and the due time of the first row of the job's next step, if known.
    pub(super) fn first_of(
        &self,
        kind: Kind,
        keys: &Unsealed,
        pinned: &Pinned,
    ) -> Result<(Option<Bytes>, Option<UnixMillis>), Error> {
        let view = View::new(&pinned.state, &keys.barrier);
        let ttl = self.on.state.ttl.load();
        let context = pinned.context(&view, keys, &ttl, &(), None);
        let set = &pinned.revocations;
        let due = |cursor| -> Result<_, Error> {
            let (_, rest) = self.due(context, cursor, 1)?;
            Ok(rest.first().map(|row| (key_of::<TimeIndex>(row), row.at)))
        };
        let row = match kind {
            Kind::Expiry => return Ok(due(&self.rounds.due)?.unzip()),
            Kind::Answers => return Ok(due(&self.rounds.answers)?.unzip()),
            Kind::Tokens => {
                let mut trees = self.rounds.trees(set);
                trees.next().map(|(top, _)| key_of::<Tombstones>(&top))
            }
            Kind::Prefixes => {
                (self.rounds.next_prefix(set)).map(|prefix| key_of::<PrefixTombstones>(&prefix))
            }
            Kind::Markers => {
                let marker = self.rounds.next_marker(set);
                marker.map(|marker| key_of::<OrphanMarkers>(&marker))
            }
            Kind::CleanupQueue => {
                let left = self.next_leftover(&view)?;
                left.map(|left| key_of::<CleanupQueue>(&left))
            }
            Kind::OldPaths | Kind::Trim | Kind::Events | Kind::Quotas => None,
        };
        Ok((row, None))
    }

    /// Returns the due rows after a cursor, and the subset of them that is not deferred.
    fn due(
        &self,
        context: token::Context<'_>,
        cursor: &DueCursor,
        rows: usize,
    ) -> Result<(Vec<Due>, Vec<Due>), Error> {
        let due = token::due(context.view, cursor, context.now, rows)?;
        let is_aside = |row: &Due| self.rounds.aside.has_row(|| key_of::<TimeIndex>(row));
        let rest = due.iter().filter(|row| !is_aside(row)).cloned().collect();
        Ok((due, rest))
    }

    fn expire(
        &mut self,
        context: token::Context<'_>,
        rows: usize,
    ) -> Result<Option<(Txn, Done)>, Error> {
        let (due, rest) = self.due(context, &self.rounds.due, rows)?;
        let Some(first) = due.first().map(|first| first.at) else {
            return Ok(None);
        };
        let plan = token::expire(context, &rest, &mut SystemRandom)?;
        let revocations = context.revocations.tombstones_len() + context.revocations.prefixes_len();
        self.rounds.is_paced = plan.response.credentials > rows / 2
            && revocations == 0
            && pace::has_time(first, context.now);
        tracing::debug!(
            leases = plan.response.leases,
            tokens = plan.response.tokens,
            late_ms = context.now.get().saturating_sub(first.get()),
            "deleting expired records"
        );
        Ok(Some((plan.txn, Done::Expired(due))))
    }

    /// Deletes only the idempotency records among the due rows.
    fn forget_answers(
        &self,
        context: token::Context<'_>,
        rows: usize,
    ) -> Result<Option<(Txn, Done)>, Error> {
        let (due, mut rest) = self.due(context, &self.rounds.answers, rows)?;
        if due.is_empty() {
            return Ok(None);
        }
        rest.retain(is_answer);
        let plan = token::expire(context, &rest, &mut SystemRandom)?;
        Ok(Some((plan.txn, Done::Answered(due))))
    }

    /// Returns the next cleanup task that is not deferred, wrapping around at the end of the queue.
    fn next_leftover(&self, view: &View<'_>) -> Result<Option<CleanupTask>, Error> {
        let (mut after, mut round) = (self.rounds.leftover.clone(), false);
        loop {
            let next = token::next_leftover(view, after.as_ref())?;
            let is_aside =
                |left: &CleanupTask| self.rounds.aside.has_row(|| key_of::<CleanupQueue>(left));
            match next {
                Some(left) if is_aside(&left) => after = Some(left),
                Some(left) => return Ok(Some(left)),
                None if round || after.is_none() => return Ok(None),
                None => (after, round) = (None, true),
            }
        }
    }

    /// Plans the next cleanup task. An empty queue is not scanned again until apply reports a new
    /// task.
    fn clean_up_leftover(
        &mut self,
        context: token::Context<'_>,
        rows: usize,
    ) -> Result<Option<(Txn, Done)>, Error> {
        let told = self.on.due.last_left_over();
        if self.rounds.nothing_left.is_some_and(|at| told <= at) {
            return Ok(None);
        }
        Ok(match self.next_leftover(context.view)? {
            None => {
                self.rounds.nothing_left = Some(context.view.revision());
                None
            }
            Some(CleanupTask::Path(path)) => {
                let cursor = self.rounds.path_cursor(&path);
                let plan = token::clean_up_path(context, &path, cursor, rows, &mut SystemRandom)?;
                Some((plan.txn, Done::CleanedPath(path, plan.response)))
            }
            Some(CleanupTask::Cubbyhole(token)) => {
                let plan = token::clean_up_cubbyhole(context, &token, rows)?;
                Some((plan.txn, Done::CleanedCubbyhole(token)))
            }
        })
    }

    fn count(&mut self, view: &View<'_>, rows: usize) -> Result<Option<(Txn, Done)>, Error> {
        let revision = view.mod_revision::<LeaseQuotas>(&())?;
        if revision.is_none() || revision == self.rounds.counted {
            return Ok(None);
        }
        let plan = quota::search(view, rows, &mut SystemRandom)?;
        if !plan.response {
            self.rounds.counted = revision;
        }
        Ok(plan.response.then_some((plan.txn, Done::Counted)))
    }

    fn sweep(
        &mut self,
        context: token::Context<'_>,
        rows: usize,
    ) -> Result<Option<(Txn, Done)>, Error> {
        for _ in 0..MARKERS_A_LOOK {
            let Some(marker) = self.rounds.next_marker(context.revocations) else {
                break;
            };
            let plan = token::sweep_marker(context, &marker, rows)?;
            self.rounds.marker = Some(marker);
            if plan.response {
                return Ok(Some((plan.txn, Done::Swept)));
            }
        }
        Ok(None)
    }
}

pub(super) fn is_answer(row: &Due) -> bool {
    matches!(row.kind, DueKind::Dedupe(_))
}
