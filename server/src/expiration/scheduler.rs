//! Schedules expiration and cleanup jobs, and holds their cursors. Expiry gets every other step
//! while there is cleanup to do, so that neither starves the other. The state is only an
//! optimization: starting from an empty scheduler is always correct.

use std::collections::BTreeMap;

use tenure_core::{
    barrier::{NameChain, TokenHash},
    event::{EventTidy, EventTidyStep},
    lease::{PrefixCursor, PrefixProgress},
    state::{CleanupTask, Due, DueCursor, OrphanMarkers, PrefixTombstones, Tombstones, key_of},
    token::{PathCursor, PathProgress, Revocations, TreeCursor, TreeProgress},
    types::{UnixMillis, limits::CLEANUP_ROWS_MAX},
};

use super::retry_queue::RetryQueue;
use crate::limits::{CREDENTIAL_REVOCATION_BATCH, REVOKED_PATHS_SCAN_MS};

/// After this many individual row deletions, a range deletion covers them in the time index.
pub(super) const TRIM_AFTER_ROWS: usize = 4_096;

/// A kind of expiration or cleanup job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum JobKind {
    /// Deletes expired tokens, leases and idempotency records.
    Expiry,
    /// Deletes revoked token trees.
    RevokedTokens,
    /// Deletes the leases under revoked prefixes.
    RevokedPrefixes,
    /// Deletes the tokens under revoked source paths, and the cubbyholes of removed tokens.
    CleanupQueue,
    /// Deletes source path tombstones that are past their retention period.
    OldPathTombstones,
    /// Deletes the orphan markers of revoked tokens whose children were kept.
    MarkerSweep,
    /// Range-deletes the processed head of the time index.
    Trim,
    /// Deletes the oldest events.
    Events,
    /// Counts the records that predate a lease count quota.
    Quotas,
    /// Deletes expired idempotency records while expiration is held after a restore.
    ExpiredResponses,
}

impl JobKind {
    /// Returns whether the job runs, given whether expiration is held.
    ///
    /// After a restore, deletion by expiry time is held, because a record may have been renewed
    /// since the snapshot. Revocation cleanup continues: a revocation is final, and only its
    /// cleanup revokes credentials in external systems.
    pub(super) fn can_run(self, held: bool) -> bool {
        match self {
            Self::Expiry | Self::Trim | Self::OldPathTombstones => !held,
            // Otherwise the expiry job deletes these records.
            Self::ExpiredResponses => held,
            Self::RevokedTokens
            | Self::RevokedPrefixes
            | Self::CleanupQueue
            | Self::MarkerSweep => true,
            Self::Events | Self::Quotas => true,
        }
    }
}

/// The round-robin order of the jobs.
const JOB_ORDER: [JobKind; 16] = [
    JobKind::Expiry,
    JobKind::RevokedTokens,
    JobKind::Expiry,
    JobKind::RevokedPrefixes,
    JobKind::Expiry,
    JobKind::CleanupQueue,
    JobKind::Expiry,
    JobKind::MarkerSweep,
    JobKind::Expiry,
    JobKind::Trim,
    JobKind::Expiry,
    JobKind::Events,
    JobKind::Expiry,
    JobKind::Quotas,
    // Rarely has work.
    JobKind::OldPathTombstones,
    // Runs only while the expiry job is held.
    JobKind::ExpiredResponses,
];

/// The progress that a step makes once it is committed.
pub(super) enum JobProgress {
    /// The due rows that were processed.
    Expired(Vec<Due>),
    /// The due rows that were scanned. Only the idempotency records among them were deleted.
    ExpiredResponses(Vec<Due>),
    CleanedTrees(Vec<(TokenHash, TreeProgress)>),
    CleanedPrefix(NameChain, PrefixProgress),
    CleanedPath(NameChain, PathProgress),
    CleanedCubbyhole(TokenHash),
    /// Source path tombstones were scanned up to this one, or to the end if `None`.
    ScannedPaths(Option<NameChain>, UnixMillis),
    Swept,
    Counted,
    /// The time index was trimmed up to this time.
    Trimmed(UnixMillis),
    Tidied(EventTidyStep),
}

/// The position in the round-robin order, and each job's cursor.
#[derive(Default)]
pub(super) struct Scheduler {
    turn: usize,
    /// Positioned after the last processed row of the time index.
    pub(super) due: DueCursor,
    /// Positioned after the last row scanned for idempotency records. It is separate from `due`,
    /// because the held rows still have to be processed.
    pub(super) responses: DueCursor,
    /// Where the last trim ended. The next two fields count the rows deleted since, and hold their
    /// latest expiry time.
    pub(super) trimmed: DueCursor,
    deleted: usize,
    deleted_to: Option<UnixMillis>,
    tokens: BTreeMap<TokenHash, TreeCursor>,
    /// The token tombstone that was processed last.
    token: Option<TokenHash>,
    prefixes: BTreeMap<NameChain, PrefixCursor>,
    pub(super) prefix: Option<NameChain>,
    paths: BTreeMap<NameChain, PathCursor>,
    /// The cleanup task that was processed last.
    pub(super) cleanup_task: Option<CleanupTask>,
    /// The revision at which the cleanup queue was last found empty.
    pub(super) queue_empty_at: Option<u64>,
    /// The source path tombstone that was scanned last. The next field is the time of the next
    /// scan.
    pub(super) old_path: Option<NameChain>,
    pub(super) next_old_paths: UnixMillis,
    /// The state of event cleanup.
    pub(super) events: EventTidy,
    /// The orphan marker that was checked last.
    pub(super) marker: Option<TokenHash>,
    /// The revision of the lease count quotas at which none needed counting.
    pub(super) counted: Option<u64>,
    /// Set when the head of the time index is mostly external credentials, whose revocation waits
    /// for an external system anyway. Expiry then takes small steps and pauses after each.
    pub(super) is_paced: bool,
    /// Batch sizes of the jobs whose steps were shrunk.
    rows_max: BTreeMap<JobKind, usize>,
    /// Failed work that is waiting for its backoff.
    pub(super) retry_queue: RetryQueue,
}

impl Scheduler {
    /// Returns the jobs in the order in which to poll them for the next step.
    pub(super) fn order(&self) -> impl Iterator<Item = JobKind> + use<> {
        let turn = self.turn;
        (0..JOB_ORDER.len())
            .filter_map(move |step| JOB_ORDER.get((turn + step) % JOB_ORDER.len()).copied())
    }

    /// Returns whether a job can run: it is neither held nor deferred as a whole.
    pub(super) fn can_run(&self, kind: JobKind, held: bool) -> bool {
        kind.can_run(held) && !self.retry_queue.contains_job(kind)
    }

    /// Advances the round-robin position past this job.
    pub(super) fn advance_past(&mut self, kind: JobKind) {
        let skipped = self.order().position(|next| next == kind).unwrap_or(0);
        self.turn = (self.turn + skipped + 1) % JOB_ORDER.len();
    }

    /// Returns the maximum number of rows for the job's next step.
    pub(super) fn rows_max(&self, kind: JobKind) -> usize {
        let limit = match self.paces(kind) {
            true => CREDENTIAL_REVOCATION_BATCH,
            false => CLEANUP_ROWS_MAX,
        };
        self.rows_max
            .get(&kind)
            .map_or(limit, |rows| limit.min(*rows))
    }

    /// Returns whether the manager currently pauses after each step of this job.
    pub(super) fn paces(&self, kind: JobKind) -> bool {
        self.is_paced && kind == JobKind::Expiry
    }

    /// Halves the batch size after a step of `rows` rows was rejected. Returns false if the step
    /// covered only one row.
    pub(super) fn shrink(&mut self, kind: JobKind, rows: usize) -> bool {
        self.rows_max.insert(kind, (rows / 2).max(1));
        rows > 1
    }

    /// Doubles the batch size after a step of at most `rows` rows used no more than half of the
    /// byte limit.
    pub(super) fn grow(&mut self, kind: JobKind, rows: usize) {
        if rows * 2 >= CLEANUP_ROWS_MAX {
            self.rows_max.remove(&kind);
        } else {
            self.rows_max.insert(kind, rows * 2);
        }
    }

    /// Makes deferred work eligible again if its backoff has elapsed.
    pub(super) fn retry_deferred(&mut self) {
        let Some(due_from) = self.retry_queue.release_if_due() else {
            return;
        };
        self.queue_empty_at = None;
        if let Some(due_from) = due_from {
            self.due.rewind(due_from);
            self.responses.rewind(due_from);
        }
    }

    /// Returns each pending token tombstone once, with its cleanup cursor, starting after the one
    /// that was processed last.
    pub(super) fn trees<'a>(
        &'a self,
        set: &'a Revocations,
    ) -> impl Iterator<Item = (TokenHash, TreeCursor)> + 'a {
        let mut last = self.token;
        let all = (0..set.tombstones_len()).map_while(move |_| {
            last = set.next_tombstone(last.as_ref()).copied();
            last
        });
        all.filter(|root| !self.retry_queue.contains_row(|| key_of::<Tombstones>(root)))
            .map(|root| (root, self.tokens.get(&root).cloned().unwrap_or_default()))
    }

    /// Returns the next revoked prefix to clean up.
    pub(super) fn next_prefix(&self, set: &Revocations) -> Option<NameChain> {
        let mut last = self.prefix.clone();
        let mut all = (0..set.prefixes_len()).map_while(|_| {
            last = set.next_prefix(last.as_ref()).cloned();
            last.clone()
        });
        all.find(|prefix| {
            !self
                .retry_queue
                .contains_row(|| key_of::<PrefixTombstones>(prefix))
        })
    }

    /// Returns the next orphan marker to check.
    pub(super) fn next_marker(&self, set: &Revocations) -> Option<TokenHash> {
        let mut last = self.marker;
        let mut all = (0..set.markers_len()).map_while(|_| {
            last = set.next_marker(last.as_ref()).copied();
            last
        });
        all.find(|marker| {
            !self
                .retry_queue
                .contains_row(|| key_of::<OrphanMarkers>(marker))
        })
    }

    pub(super) fn prefix_cursor(&self, prefix: &NameChain) -> PrefixCursor {
        self.prefixes.get(prefix).cloned().unwrap_or_default()
    }

    pub(super) fn path_cursor(&self, path: &NameChain) -> PathCursor {
        self.paths.get(path).cloned().unwrap_or_default()
    }

    /// Returns the time up to which the time index should be trimmed, if a trim is due.
    pub(super) fn trim_to(&self) -> Option<UnixMillis> {
        self.deleted_to.filter(|_| self.deleted >= TRIM_AFTER_ROWS)
    }

    /// Advances the cursors after a step was committed.
    pub(super) fn record(&mut self, done: JobProgress) {
        match done {
            JobProgress::Expired(rows) => {
                if let Some(last) = rows.last() {
                    self.due = DueCursor::after(last);
                    self.deleted_to = self.deleted_to.max(Some(last.at));
                }
                self.deleted += rows.len();
            }
            JobProgress::ExpiredResponses(rows) => {
                if let Some(last) = rows.last() {
                    self.responses = DueCursor::after(last);
                }
            }
            JobProgress::CleanedTrees(trees) => {
                for (root, progress) in trees {
                    match progress {
                        TreeProgress::More(cursor) => self.tokens.insert(root, cursor),
                        TreeProgress::Done => self.tokens.remove(&root),
                    };
                    self.token = Some(root);
                }
            }
            JobProgress::CleanedPrefix(prefix, progress) => {
                match progress {
                    PrefixProgress::More(cursor) => self.prefixes.insert(prefix.clone(), cursor),
                    PrefixProgress::Done => self.prefixes.remove(&prefix),
                };
                self.prefix = Some(prefix);
            }
            JobProgress::CleanedPath(path, progress) => {
                match progress {
                    PathProgress::More(cursor) => self.paths.insert(path.clone(), cursor),
                    PathProgress::Done => self.paths.remove(&path),
                };
                self.cleanup_task = Some(CleanupTask::Path(path));
            }
            JobProgress::CleanedCubbyhole(token) => {
                self.cleanup_task = Some(CleanupTask::Cubbyhole(token))
            }
            JobProgress::ScannedPaths(last, now) => {
                if last.is_none() {
                    self.next_old_paths = now.saturating_add_ms(REVOKED_PATHS_SCAN_MS);
                }
                self.old_path = last;
            }
            JobProgress::Swept | JobProgress::Counted => {}
            JobProgress::Tidied(done) => self.events.record_commit(done),
            JobProgress::Trimmed(end) => {
                self.trimmed = DueCursor::at(end);
                self.deleted = 0;
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tenure_core::state::DueKind;

    use super::*;

    fn due(at: u64) -> Due {
        Due {
            at: UnixMillis::new(at),
            kind: DueKind::Token(TokenHash::from_slice(&[1; 32]).unwrap()),
        }
    }

    /// Returns the next `count` jobs to be scheduled, if only the `busy` jobs have work.
    fn schedule(scheduler: &mut Scheduler, busy: &[JobKind], count: usize) -> Vec<JobKind> {
        let mut scheduled = Vec::new();
        for _ in 0..count {
            let kind = scheduler.order().find(|kind| busy.contains(kind)).unwrap();
            scheduler.advance_past(kind);
            scheduled.push(kind);
        }
        scheduled
    }

    #[test]
    fn expiry_takes_every_other_step_and_no_job_starves() {
        use JobKind::{Expiry, MarkerSweep, RevokedPrefixes, RevokedTokens};
        let mut scheduler = Scheduler::default();
        let scheduled = schedule(
            &mut scheduler,
            &[Expiry, RevokedTokens, RevokedPrefixes, MarkerSweep],
            80,
        );
        let count = |kind| {
            scheduled
                .iter()
                .filter(|scheduled| **scheduled == kind)
                .count()
        };
        assert!(count(Expiry) >= 40, "{scheduled:?}");
        assert!(
            [RevokedTokens, RevokedPrefixes, MarkerSweep]
                .into_iter()
                .all(|kind| count(kind) >= 8)
        );
        let scheduled = schedule(&mut scheduler, &[Expiry, RevokedTokens], 40);
        let tokens = scheduled
            .iter()
            .filter(|scheduled| **scheduled == RevokedTokens)
            .count();
        assert!((5..=20).contains(&tokens), "{scheduled:?}");
        assert_eq!(
            schedule(&mut scheduler, &[RevokedTokens], 3),
            [RevokedTokens; 3]
        );
        assert_eq!(schedule(&mut scheduler, &[Expiry], 3), [Expiry; 3]);
    }

    /// That a held manager really runs these jobs is tested in `tests/e2e/backup`.
    #[test]
    fn hold_stops_only_time_based_jobs() {
        use JobKind::{
            CleanupQueue, Events, ExpiredResponses, MarkerSweep, Quotas, RevokedPrefixes,
            RevokedTokens,
        };
        let scheduler = Scheduler::default();
        let running: Vec<_> = (scheduler.order())
            .filter(|kind| kind.can_run(true))
            .collect();
        assert_eq!(
            running,
            [
                RevokedTokens,
                RevokedPrefixes,
                CleanupQueue,
                MarkerSweep,
                Events,
                Quotas,
                ExpiredResponses
            ]
        );
        let mut idle = scheduler.order().filter(|kind| !kind.can_run(false));
        assert_eq!(
            (idle.next(), idle.next()),
            (Some(JobKind::ExpiredResponses), None)
        );
    }

    #[test]
    fn response_scan_does_not_advance_expiry_cursor() {
        let mut scheduler = Scheduler::default();
        scheduler.record(JobProgress::ExpiredResponses(vec![due(50)]));
        assert_eq!(scheduler.responses, DueCursor::after(&due(50)));
        assert_eq!(scheduler.due, DueCursor::default());
    }

    #[test]
    fn cursor_advances_and_rewinds_for_earlier_rows() {
        let mut scheduler = Scheduler::default();
        scheduler.record(JobProgress::Expired(vec![due(50)]));
        assert_eq!(scheduler.due, DueCursor::after(&due(50)));
        scheduler.due.rewind(UnixMillis::new(60));
        assert_eq!(scheduler.due, DueCursor::after(&due(50)));
        scheduler.due.rewind(UnixMillis::new(50));
        assert_eq!(scheduler.due, DueCursor::at(UnixMillis::new(50)));
    }

    #[test]
    fn token_trees_are_cleaned_round_robin_and_keep_their_cursors() {
        let hash = |n| TokenHash::from_slice(&[n; 32]).unwrap();
        let (mut scheduler, mut set) = (Scheduler::default(), Revocations::default());
        assert_eq!(scheduler.trees(&set).count(), 0);
        for n in 1..=4 {
            set.put(&key_of::<Tombstones>(&hash(n)), 1);
        }
        let order = |scheduler: &Scheduler| -> Vec<_> {
            let trees = scheduler.trees(&set);
            trees.map(|(root, _)| root).collect()
        };
        assert_eq!(order(&scheduler), [1, 2, 3, 4].map(hash));
        // The step covered only two of the trees.
        let more = |n| (hash(n), TreeProgress::More(TreeCursor::default()));
        scheduler.record(JobProgress::CleanedTrees(vec![more(1), more(2)]));
        assert_eq!(order(&scheduler), [3, 4, 1, 2].map(hash));
        assert_eq!(scheduler.tokens.len(), 2);
        scheduler.record(JobProgress::CleanedTrees(vec![(
            hash(1),
            TreeProgress::Done,
        )]));
        assert_eq!(scheduler.tokens.len(), 1);
    }

    #[test]
    fn batch_size_halves_on_rejection_and_grows_again() {
        let (mut scheduler, kind) = (Scheduler::default(), JobKind::Expiry);
        let mut sizes = Vec::new();
        while scheduler.shrink(kind, scheduler.rows_max(kind)) {
            sizes.push(scheduler.rows_max(kind));
        }
        assert_eq!(sizes, [128, 64, 32, 16, 8, 4, 2, 1]);
        assert_eq!(scheduler.rows_max(JobKind::RevokedTokens), CLEANUP_ROWS_MAX);
        for expected in [2, 4, 8, 16, 32, 64, 128, 256, 256] {
            scheduler.grow(kind, scheduler.rows_max(kind));
            assert_eq!(scheduler.rows_max(kind), expected);
        }
    }

    #[test]
    fn deferred_rows_are_skipped() {
        let hash = |n| TokenHash::from_slice(&[n; 32]).unwrap();
        let prefix = |n| NameChain::from_slice(&[n; 16]).unwrap();
        let (mut scheduler, mut set) = (Scheduler::default(), Revocations::default());
        for n in 1..=3 {
            set.put(&key_of::<Tombstones>(&hash(n)), 1);
            set.put(&key_of::<PrefixTombstones>(&prefix(n)), 1);
        }
        let defer = |scheduler: &mut Scheduler, n| {
            let (tree, prefix) = (
                key_of::<Tombstones>(&hash(n)),
                key_of::<PrefixTombstones>(&prefix(n)),
            );
            scheduler
                .retry_queue
                .defer(JobKind::RevokedTokens, Some(tree), None);
            scheduler
                .retry_queue
                .defer(JobKind::RevokedPrefixes, Some(prefix), None);
        };
        defer(&mut scheduler, 1);
        let trees = scheduler.trees(&set).map(|(root, _)| root);
        assert_eq!(trees.collect::<Vec<_>>(), [hash(2), hash(3)]);
        assert_eq!(scheduler.next_prefix(&set), Some(prefix(2)));
        defer(&mut scheduler, 2);
        defer(&mut scheduler, 3);
        assert_eq!(scheduler.trees(&set).count(), 0);
        assert_eq!(scheduler.next_prefix(&set), None);
    }

    #[test]
    fn time_index_is_trimmed_after_enough_deletions() {
        let mut scheduler = Scheduler::default();
        assert_eq!(scheduler.trim_to(), None);
        scheduler.record(JobProgress::Expired(vec![due(50); TRIM_AFTER_ROWS - 1]));
        assert_eq!(scheduler.trim_to(), None);
        // An earlier row does not move the trim point back.
        scheduler.record(JobProgress::Expired(vec![due(40)]));
        let end = scheduler.trim_to().unwrap();
        assert_eq!(end, UnixMillis::new(50));
        scheduler.record(JobProgress::Trimmed(end));
        assert_eq!(scheduler.trim_to(), None);
        assert_eq!(scheduler.trimmed, DueCursor::at(end));
    }
}
