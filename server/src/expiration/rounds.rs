//! Schedules expiration and cleanup jobs, and holds their cursors. Expiry gets every other step
//! while there is cleanup to do, so that neither starves the other. The state is only an
//! optimization: starting from an empty scheduler is always correct.

use std::collections::BTreeMap;

use tenure_core::{
    barrier::{NameChain, TokenHash},
    event::{Tidied, Tidy},
    lease::{PrefixCursor, PrefixProgress},
    state::{CleanupTask, Due, DueCursor, OrphanMarkers, PrefixTombstones, Tombstones, key_of},
    token::{Cursor, PathCursor, PathProgress, Progress, Revocations},
    types::{UnixMillis, limits::CLEANUP_ROWS_MAX},
};

use super::aside::Aside;
use crate::limits::{CREDENTIALS_ENDED_AT_ONCE, REVOKED_PATHS_LOOK_MS};

/// After this many individual row deletions, a range deletion covers them in the time index.
pub(super) const TRIM_AFTER_ROWS: usize = 4_096;

/// A kind of expiration or cleanup job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// Deletes expired tokens, leases and idempotency records.
    Expiry,
    /// Deletes revoked token trees.
    Tokens,
    /// Deletes the leases under revoked prefixes.
    Prefixes,
    /// Deletes the tokens under revoked source paths, and the cubbyholes of removed tokens.
    CleanupQueue,
    /// Deletes source path tombstones that are past their retention period.
    OldPaths,
    /// Deletes the orphan markers of revoked tokens whose children were kept.
    Markers,
    /// Range-deletes the processed head of the time index.
    Trim,
    /// Deletes the oldest events.
    Events,
    /// Counts the records that predate a lease count quota.
    Quotas,
    /// Deletes expired idempotency records while expiration is held after a restore.
    Answers,
}

impl Kind {
    /// Returns whether the job runs, given whether expiration is held.
    ///
    /// After a restore, deletion by expiry time is held, because a record may have been renewed
    /// since the snapshot. Revocation cleanup continues: a revocation is final, and only its
    /// cleanup revokes credentials in external systems.
    pub(super) fn has_turns(self, held: bool) -> bool {
        match self {
            Self::Expiry | Self::Trim | Self::OldPaths => !held,
            // Otherwise the expiry job deletes these records.
            Self::Answers => held,
            Self::Tokens | Self::Prefixes | Self::CleanupQueue | Self::Markers => true,
            Self::Events | Self::Quotas => true,
        }
    }
}

/// The round-robin order of the jobs.
const ROUND: [Kind; 16] = [
    Kind::Expiry,
    Kind::Tokens,
    Kind::Expiry,
    Kind::Prefixes,
    Kind::Expiry,
    Kind::CleanupQueue,
    Kind::Expiry,
    Kind::Markers,
    Kind::Expiry,
    Kind::Trim,
    Kind::Expiry,
    Kind::Events,
    Kind::Expiry,
    Kind::Quotas,
    // Rarely has work.
    Kind::OldPaths,
    // Runs only while the expiry job is held.
    Kind::Answers,
];

/// The progress that a step makes once it is committed.
pub(super) enum Done {
    /// The due rows that were processed.
    Expired(Vec<Due>),
    /// The due rows that were scanned. Only the idempotency records among them were deleted.
    Answered(Vec<Due>),
    Cleaned(Vec<(TokenHash, Progress)>),
    CleanedPrefix(NameChain, PrefixProgress),
    CleanedPath(NameChain, PathProgress),
    CleanedCubbyhole(TokenHash),
    /// Source path tombstones were scanned up to this one, or to the end if `None`.
    LookedAtPaths(Option<NameChain>, UnixMillis),
    Swept,
    Counted,
    /// The time index was trimmed up to this time.
    Trimmed(UnixMillis),
    Tidied(Tidied),
}

/// The position in the round-robin order, and each job's cursor.
#[derive(Default)]
pub(super) struct Rounds {
    turn: usize,
    /// Positioned after the last processed row of the time index.
    pub(super) due: DueCursor,
    /// Positioned after the last row scanned for idempotency records. It is separate from `due`,
    /// because the held rows still have to be processed.
    pub(super) answers: DueCursor,
    /// Where the last trim ended. The next two fields count the rows deleted since, and hold their
    /// latest expiry time.
    pub(super) trimmed: DueCursor,
    deleted: usize,
    deleted_to: Option<UnixMillis>,
    tokens: BTreeMap<TokenHash, Cursor>,
    /// The token tombstone that was processed last.
    token: Option<TokenHash>,
    prefixes: BTreeMap<NameChain, PrefixCursor>,
    pub(super) prefix: Option<NameChain>,
    paths: BTreeMap<NameChain, PathCursor>,
    /// The cleanup task that was processed last.
    pub(super) leftover: Option<CleanupTask>,
    /// The revision at which the cleanup queue was last found empty.
    pub(super) nothing_left: Option<u64>,
    /// The source path tombstone that was scanned last. The next field is the time of the next
    /// scan.
    pub(super) old_path: Option<NameChain>,
    pub(super) next_old_paths: UnixMillis,
    /// The state of event cleanup.
    pub(super) events: Tidy,
    /// The orphan marker that was checked last.
    pub(super) marker: Option<TokenHash>,
    /// The revision of the lease count quotas at which none needed counting.
    pub(super) counted: Option<u64>,
    /// Set when the head of the time index is mostly external credentials, whose revocation waits
    /// for an external system anyway. Expiry then takes small steps and pauses after each.
    pub(super) is_paced: bool,
    /// Batch sizes of the jobs whose steps were shrunk.
    rows_max: BTreeMap<Kind, usize>,
    /// Failed work that is waiting for its backoff.
    pub(super) aside: Aside,
}

impl Rounds {
    /// Returns the jobs in the order in which to poll them for the next step.
    pub(super) fn order(&self) -> impl Iterator<Item = Kind> + use<> {
        let turn = self.turn;
        (0..ROUND.len()).filter_map(move |step| ROUND.get((turn + step) % ROUND.len()).copied())
    }

    /// Returns whether a job can run: it is neither held nor deferred as a whole.
    pub(super) fn has_turns(&self, kind: Kind, held: bool) -> bool {
        kind.has_turns(held) && !self.aside.has_all(kind)
    }

    /// Advances the round-robin position past this job.
    pub(super) fn pass(&mut self, kind: Kind) {
        let skipped = self.order().position(|next| next == kind).unwrap_or(0);
        self.turn = (self.turn + skipped + 1) % ROUND.len();
    }

    /// Returns the maximum number of rows for the job's next step.
    pub(super) fn rows_max(&self, kind: Kind) -> usize {
        let most = match self.paces(kind) {
            true => CREDENTIALS_ENDED_AT_ONCE,
            false => CLEANUP_ROWS_MAX,
        };
        self.rows_max
            .get(&kind)
            .map_or(most, |rows| most.min(*rows))
    }

    /// Returns whether the manager currently pauses after each step of this job.
    pub(super) fn paces(&self, kind: Kind) -> bool {
        self.is_paced && kind == Kind::Expiry
    }

    /// Halves the batch size after a step of `rows` rows was rejected. Returns false if the step
    /// covered only one row.
    pub(super) fn shrink(&mut self, kind: Kind, rows: usize) -> bool {
        self.rows_max.insert(kind, (rows / 2).max(1));
        rows > 1
    }

    /// Doubles the batch size after a step of at most `rows` rows used no more than half of the
    /// byte limit.
    pub(super) fn grow(&mut self, kind: Kind, rows: usize) {
        if rows * 2 >= CLEANUP_ROWS_MAX {
            self.rows_max.remove(&kind);
        } else {
            self.rows_max.insert(kind, rows * 2);
        }
    }

    /// Makes deferred work eligible again if its backoff has elapsed.
    pub(super) fn try_again(&mut self) {
        let Some(due_from) = self.aside.try_again() else {
            return;
        };
        self.nothing_left = None;
        if let Some(due_from) = due_from {
            self.due.rewind(due_from);
            self.answers.rewind(due_from);
        }
    }

    /// Returns each pending token tombstone once, with its cleanup cursor, starting after the one
    /// that was processed last.
    pub(super) fn trees<'a>(
        &'a self,
        set: &'a Revocations,
    ) -> impl Iterator<Item = (TokenHash, Cursor)> + 'a {
        let mut last = self.token;
        let all = (0..set.tombstones_len()).map_while(move |_| {
            last = set.next_tombstone(last.as_ref()).copied();
            last
        });
        all.filter(|top| !self.aside.has_row(|| key_of::<Tombstones>(top)))
            .map(|top| (top, self.tokens.get(&top).cloned().unwrap_or_default()))
    }

    /// Returns the next revoked prefix to clean up.
    pub(super) fn next_prefix(&self, set: &Revocations) -> Option<NameChain> {
        let mut last = self.prefix.clone();
        let mut all = (0..set.prefixes_len()).map_while(|_| {
            last = set.next_prefix(last.as_ref()).cloned();
            last.clone()
        });
        all.find(|prefix| !self.aside.has_row(|| key_of::<PrefixTombstones>(prefix)))
    }

    /// Returns the next orphan marker to check.
    pub(super) fn next_marker(&self, set: &Revocations) -> Option<TokenHash> {
        let mut last = self.marker;
        let mut all = (0..set.markers_len()).map_while(|_| {
            last = set.next_marker(last.as_ref()).copied();
            last
        });
        all.find(|marker| !self.aside.has_row(|| key_of::<OrphanMarkers>(marker)))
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
    pub(super) fn settle(&mut self, done: Done) {
        match done {
            Done::Expired(rows) => {
                if let Some(last) = rows.last() {
                    self.due = DueCursor::after(last);
                    self.deleted_to = self.deleted_to.max(Some(last.at));
                }
                self.deleted += rows.len();
            }
            Done::Answered(rows) => {
                if let Some(last) = rows.last() {
                    self.answers = DueCursor::after(last);
                }
            }
            Done::Cleaned(trees) => {
                for (top, progress) in trees {
                    match progress {
                        Progress::More(cursor) => self.tokens.insert(top, cursor),
                        Progress::Done => self.tokens.remove(&top),
                    };
                    self.token = Some(top);
                }
            }
            Done::CleanedPrefix(prefix, progress) => {
                match progress {
                    PrefixProgress::More(cursor) => self.prefixes.insert(prefix.clone(), cursor),
                    PrefixProgress::Done => self.prefixes.remove(&prefix),
                };
                self.prefix = Some(prefix);
            }
            Done::CleanedPath(path, progress) => {
                match progress {
                    PathProgress::More(cursor) => self.paths.insert(path.clone(), cursor),
                    PathProgress::Done => self.paths.remove(&path),
                };
                self.leftover = Some(CleanupTask::Path(path));
            }
            Done::CleanedCubbyhole(token) => self.leftover = Some(CleanupTask::Cubbyhole(token)),
            Done::LookedAtPaths(last, now) => {
                if last.is_none() {
                    self.next_old_paths = now.saturating_add_ms(REVOKED_PATHS_LOOK_MS);
                }
                self.old_path = last;
            }
            Done::Swept | Done::Counted => {}
            Done::Tidied(done) => self.events.settle(done),
            Done::Trimmed(end) => {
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
    fn turns(rounds: &mut Rounds, busy: &[Kind], count: usize) -> Vec<Kind> {
        let mut had = Vec::new();
        for _ in 0..count {
            let kind = rounds.order().find(|kind| busy.contains(kind)).unwrap();
            rounds.pass(kind);
            had.push(kind);
        }
        had
    }

    #[test]
    fn expiry_takes_every_other_step_and_nobody_starves() {
        use Kind::{Expiry, Markers, Prefixes, Tokens};
        let mut rounds = Rounds::default();
        let had = turns(&mut rounds, &[Expiry, Tokens, Prefixes, Markers], 80);
        let count = |kind| had.iter().filter(|had| **had == kind).count();
        assert!(count(Expiry) >= 40, "{had:?}");
        assert!(
            [Tokens, Prefixes, Markers]
                .into_iter()
                .all(|kind| count(kind) >= 8)
        );
        let had = turns(&mut rounds, &[Expiry, Tokens], 40);
        let tokens = had.iter().filter(|had| **had == Tokens).count();
        assert!((5..=20).contains(&tokens), "{had:?}");
        assert_eq!(turns(&mut rounds, &[Tokens], 3), [Tokens; 3]);
        assert_eq!(turns(&mut rounds, &[Expiry], 3), [Expiry; 3]);
    }

    /// That a held manager really runs these jobs is tested in `tests/e2e/backup`.
    #[test]
    fn only_what_time_has_ended_is_held() {
        use Kind::{Answers, CleanupQueue, Events, Markers, Prefixes, Quotas, Tokens};
        let rounds = Rounds::default();
        let goes_on: Vec<_> = (rounds.order())
            .filter(|kind| kind.has_turns(true))
            .collect();
        assert_eq!(
            goes_on,
            [
                Tokens,
                Prefixes,
                CleanupQueue,
                Markers,
                Events,
                Quotas,
                Answers
            ]
        );
        let mut idle = rounds.order().filter(|kind| !kind.has_turns(false));
        assert_eq!((idle.next(), idle.next()), (Some(Kind::Answers), None));
    }

    #[test]
    fn looking_for_answers_passes_over_nothing_that_is_held() {
        let mut rounds = Rounds::default();
        rounds.settle(Done::Answered(vec![due(50)]));
        assert_eq!(rounds.answers, DueCursor::after(&due(50)));
        assert_eq!(rounds.due, DueCursor::default());
    }

    #[test]
    fn the_cursor_moves_behind_what_was_done_and_back_for_what_comes_earlier() {
        let mut rounds = Rounds::default();
        rounds.settle(Done::Expired(vec![due(50)]));
        assert_eq!(rounds.due, DueCursor::after(&due(50)));
        rounds.due.rewind(UnixMillis::new(60));
        assert_eq!(rounds.due, DueCursor::after(&due(50)));
        rounds.due.rewind(UnixMillis::new(50));
        assert_eq!(rounds.due, DueCursor::at(UnixMillis::new(50)));
    }

    #[test]
    fn every_tree_has_its_turn_and_goes_on_where_it_was() {
        let hash = |n| TokenHash::from_slice(&[n; 32]).unwrap();
        let (mut rounds, mut set) = (Rounds::default(), Revocations::default());
        assert_eq!(rounds.trees(&set).count(), 0);
        for n in 1..=4 {
            set.put(&key_of::<Tombstones>(&hash(n)), 1);
        }
        let order = |rounds: &Rounds| -> Vec<_> {
            let trees = rounds.trees(&set);
            trees.map(|(top, _)| top).collect()
        };
        assert_eq!(order(&rounds), [1, 2, 3, 4].map(hash));
        // The step covered only two of the trees.
        let more = |n| (hash(n), Progress::More(Cursor::default()));
        rounds.settle(Done::Cleaned(vec![more(1), more(2)]));
        assert_eq!(order(&rounds), [3, 4, 1, 2].map(hash));
        assert_eq!(rounds.tokens.len(), 2);
        rounds.settle(Done::Cleaned(vec![(hash(1), Progress::Done)]));
        assert_eq!(rounds.tokens.len(), 1);
    }

    #[test]
    fn a_refused_step_is_halved_and_grows_again() {
        let (mut rounds, kind) = (Rounds::default(), Kind::Expiry);
        let mut sizes = Vec::new();
        while rounds.shrink(kind, rounds.rows_max(kind)) {
            sizes.push(rounds.rows_max(kind));
        }
        assert_eq!(sizes, [128, 64, 32, 16, 8, 4, 2, 1]);
        assert_eq!(rounds.rows_max(Kind::Tokens), CLEANUP_ROWS_MAX);
        for wanted in [2, 4, 8, 16, 32, 64, 128, 256, 256] {
            rounds.grow(kind, rounds.rows_max(kind));
            assert_eq!(rounds.rows_max(kind), wanted);
        }
    }

    #[test]
    fn what_is_set_aside_has_no_turns() {
        let hash = |n| TokenHash::from_slice(&[n; 32]).unwrap();
        let prefix = |n| NameChain::from_slice(&[n; 16]).unwrap();
        let (mut rounds, mut set) = (Rounds::default(), Revocations::default());
        for n in 1..=3 {
            set.put(&key_of::<Tombstones>(&hash(n)), 1);
            set.put(&key_of::<PrefixTombstones>(&prefix(n)), 1);
        }
        let aside = |rounds: &mut Rounds, n| {
            let (tree, prefix) = (
                key_of::<Tombstones>(&hash(n)),
                key_of::<PrefixTombstones>(&prefix(n)),
            );
            rounds.aside.put(Kind::Tokens, Some(tree), None);
            rounds.aside.put(Kind::Prefixes, Some(prefix), None);
        };
        aside(&mut rounds, 1);
        let trees = rounds.trees(&set).map(|(top, _)| top);
        assert_eq!(trees.collect::<Vec<_>>(), [hash(2), hash(3)]);
        assert_eq!(rounds.next_prefix(&set), Some(prefix(2)));
        aside(&mut rounds, 2);
        aside(&mut rounds, 3);
        assert_eq!(rounds.trees(&set).count(), 0);
        assert_eq!(rounds.next_prefix(&set), None);
    }

    #[test]
    fn the_head_is_trimmed_now_and_then() {
        let mut rounds = Rounds::default();
        assert_eq!(rounds.trim_to(), None);
        rounds.settle(Done::Expired(vec![due(50); TRIM_AFTER_ROWS - 1]));
        assert_eq!(rounds.trim_to(), None);
        // An earlier row does not move the trim point back.
        rounds.settle(Done::Expired(vec![due(40)]));
        let end = rounds.trim_to().unwrap();
        assert_eq!(end, UnixMillis::new(50));
        rounds.settle(Done::Trimmed(end));
        assert_eq!(rounds.trim_to(), None);
        assert_eq!(rounds.trimmed, DueCursor::at(end));
    }
}
