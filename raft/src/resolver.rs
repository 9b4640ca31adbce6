//! Conflict detection: optimistic concurrency control over a window of recent writes, like a small
//! version of FoundationDB's resolver. The window is in the active node's memory, and starts empty
//! each time a node becomes active.
//!
//! **Invariant:** a transaction whose reads have changed is never accepted. One whose reads are
//! older than the window may be rejected unnecessarily.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Bound,
};

use bytes::Bytes;
use tenure_platform::{limit, reached};

use crate::{
    txn::{Op, ReadSet},
    types::Revision,
    uncommitted::Visibility,
};

/// Maximum keys and ranges in the window. A transaction that read before the oldest of them
/// conflicts.
pub const WINDOW_WRITES_MAX: usize = 200_000;
/// Keys in one segment of the window. Most checks search only the newest segment, which is small
/// enough to stay in the CPU's cache.
const SEGMENT_KEYS: usize = 512;

/// The writes that a transaction's view included.
#[derive(Clone, Copy, Debug)]
pub struct ReadRevisions {
    /// All writes up to this revision.
    pub applied: Revision,
    /// Writes with [`Visibility::Immediate`] up to this revision.
    pub uncommitted: Revision,
}

impl ReadRevisions {
    /// Returns the revisions of a view without uncommitted rows.
    pub fn applied(revision: Revision) -> Self {
        Self {
            applied: revision,
            uncommitted: revision,
        }
    }
}

/// The writes to a transaction's read set that its view did not include.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// Revision of the newest one. A retry on an older state would conflict again.
    pub newest: Revision,
    /// The key, or the start of the range, that the newest one changed. `None` if the read is older
    /// than the window, or if the plan has expired.
    pub key: Option<Bytes>,
    /// Revision of the newest one that can be read only once it is applied.
    pub newest_hidden: Option<Revision>,
}

/// The newest writes to a key or to a set of keys. 0 stands for none.
#[derive(Clone, Copy, Default)]
struct LastWrite {
    any: Revision,
    /// The newest with [`Visibility::AfterCommit`].
    hidden: Revision,
}

impl LastWrite {
    fn hidden(revision: Revision) -> Self {
        Self {
            any: revision,
            hidden: revision,
        }
    }

    fn merge(&mut self, other: Self) {
        self.any = self.any.max(other.any);
        self.hidden = self.hidden.max(other.hidden);
    }

    fn is_missed_by(self, read: ReadRevisions) -> bool {
        self.any > read.uncommitted || self.hidden > read.applied
    }
}

/// The point writes of consecutive transactions.
#[derive(Default)]
struct Segment {
    keys: BTreeMap<Bytes, LastWrite>,
    newest: LastWrite,
}

/// Recent writes by key.
pub struct Resolver {
    /// Writes at or before this revision have been evicted.
    floor: Revision,
    /// The segment that takes new writes.
    current: Segment,
    /// The full segments, oldest first.
    older: VecDeque<Segment>,
    /// The number of keys in `older`.
    older_keys: usize,
    /// Range deletes, oldest first.
    range_deletes: VecDeque<(Revision, Bytes, Bytes)>,
    window_max: usize,
    segment_keys: usize,
}

impl Resolver {
    /// Creates an empty window that starts after `applied`.
    pub fn new(applied: Revision) -> Self {
        Self::with_window(applied, limit!(WINDOW_WRITES_MAX), limit!(SEGMENT_KEYS))
    }

    fn with_window(applied: Revision, window_max: usize, segment_keys: usize) -> Self {
        Self {
            floor: applied,
            current: Segment::default(),
            older: VecDeque::new(),
            older_keys: 0,
            range_deletes: VecDeque::new(),
            window_max,
            segment_keys,
        }
    }

    /// Returns the changes to `reads` that a view at `read` did not include, if there are any.
    pub fn conflict(&self, read: ReadRevisions, reads: &ReadSet) -> Option<Conflict> {
        if reads.keys.is_empty() && reads.ranges.is_empty() {
            return None;
        }

        let mut missed = LastWrite::default();
        let mut newest_key = None;
        let mut check = |key: Option<&Bytes>, write: LastWrite| {
            if write.is_missed_by(read) {
                if write.any > missed.any {
                    newest_key = key.cloned();
                }
                missed.merge(write);
            }
        };

        let ranges = || reads.ranges.iter().filter(|(start, end)| start < end);
        let segments = [&self.current].into_iter().chain(self.older.iter().rev());
        // Only the current segment can be empty.
        let segments = segments
            .filter(|segment| !segment.keys.is_empty())
            .take_while(|segment| segment.newest.any > read.applied);
        for segment in segments.filter(|segment| segment.newest.is_missed_by(read)) {
            for key in &reads.keys {
                if let Some(write) = segment.keys.get(key) {
                    check(Some(key), *write);
                }
            }
            for (start, end) in ranges() {
                let bounds = (Bound::Included(start), Bound::Excluded(end));
                for (_, write) in segment.keys.range::<Bytes, _>(bounds) {
                    check(Some(start), *write);
                }
            }
        }

        let deletes = self.range_deletes.iter().rev();
        for (at, from, to) in deletes.take_while(|(at, _, _)| *at > read.applied) {
            let key = reads.keys.iter().find(|key| from <= *key && *key < to);
            let range = || ranges().find(|(start, end)| from < to && from < end && start < to);
            if let Some(key) = key.or_else(|| range().map(|(start, _)| start)) {
                check(Some(key), LastWrite::hidden(*at));
                break;
            }
        }

        // Evicted writes may have touched any key.
        check(None, LastWrite::hidden(self.floor));
        missed.is_missed_by(read).then(|| Conflict {
            newest: missed.any,
            key: newest_key,
            newest_hidden: Some(missed.hidden).filter(|hidden| *hidden > read.applied),
        })
    }

    /// Records the writes of the transaction at `revision`.
    pub fn record(&mut self, revision: Revision, ops: &[Op], visibility: Visibility) {
        let write = match visibility {
            Visibility::Immediate => LastWrite {
                any: revision,
                hidden: 0,
            },
            Visibility::AfterCommit => LastWrite::hidden(revision),
        };

        for op in ops {
            match op {
                Op::Put { key, .. } | Op::Delete(key) => {
                    let segment = &mut self.current;
                    segment.keys.entry(key.clone()).or_default().merge(write);
                    segment.newest.merge(write);
                }
                Op::DeleteRange(start, end) => {
                    self.range_deletes
                        .push_back((revision, start.clone(), end.clone()));
                }
            }
        }

        if self.current.keys.len() >= self.segment_keys {
            self.older_keys += self.current.keys.len();
            self.older.push_back(std::mem::take(&mut self.current));
        }
        self.evict();
    }

    fn evict(&mut self) {
        while self.older_keys > self.window_max
            && let Some(segment) = self.older.pop_front()
        {
            reached("write evicted from the conflict window");
            self.older_keys -= segment.keys.len();
            self.floor = self.floor.max(segment.newest.any);
        }
        while self.range_deletes.len() > self.window_max
            && let Some((revision, _, _)) = self.range_deletes.pop_front()
        {
            self.floor = self.floor.max(revision);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key(n: u8) -> Bytes {
        Bytes::copy_from_slice(&[n])
    }

    fn put(n: u8) -> Op {
        Op::Put {
            key: key(n),
            value: Bytes::new(),
            create_revision: None,
        }
    }

    fn is_unchanged(resolver: &Resolver, revision: Revision, reads: &ReadSet) -> bool {
        newest(resolver, revision, reads).is_none()
    }

    fn newest(resolver: &Resolver, revision: Revision, reads: &ReadSet) -> Option<Revision> {
        let conflict = resolver.conflict(ReadRevisions::applied(revision), reads);
        conflict.map(|conflict| conflict.newest)
    }

    fn reads(keys: &[u8], ranges: &[(u8, u8)]) -> ReadSet {
        ReadSet {
            keys: keys.iter().map(|n| key(*n)).collect(),
            ranges: ranges.iter().map(|(a, b)| (key(*a), key(*b))).collect(),
        }
    }

    #[test]
    fn a_write_after_the_read_conflicts_and_one_before_does_not() {
        let mut resolver = Resolver::new(10);
        resolver.record(11, &[put(1)], Visibility::AfterCommit);
        assert!(!is_unchanged(&resolver, 10, &reads(&[1], &[])));
        assert!(is_unchanged(&resolver, 11, &reads(&[1], &[])));
        assert!(is_unchanged(&resolver, 10, &reads(&[2], &[])));
        assert!(!is_unchanged(&resolver, 10, &reads(&[], &[(0, 2)])));
        assert!(is_unchanged(&resolver, 10, &reads(&[], &[(2, 9)])));
        resolver.record(12, &[put(5)], Visibility::AfterCommit);
        assert_eq!(newest(&resolver, 10, &reads(&[1, 5], &[])), Some(12));
        assert_eq!(newest(&resolver, 10, &reads(&[5], &[(0, 2)])), Some(12));
    }

    #[test]
    fn a_range_delete_conflicts_with_keys_and_ranges_inside() {
        let mut resolver = Resolver::new(0);
        resolver.record(
            1,
            &[Op::DeleteRange(key(3), key(6))],
            Visibility::AfterCommit,
        );
        assert!(!is_unchanged(&resolver, 0, &reads(&[3], &[])));
        assert!(is_unchanged(&resolver, 0, &reads(&[6], &[])));
        assert!(!is_unchanged(&resolver, 0, &reads(&[], &[(5, 9)])));
        assert!(is_unchanged(&resolver, 0, &reads(&[], &[(6, 9)])));
        assert!(is_unchanged(&resolver, 1, &reads(&[3], &[(0, 9)])));
    }

    #[test]
    fn blind_writes_never_conflict_and_old_reads_always_do() {
        let mut resolver = Resolver::with_window(5, 2, 1);
        for revision in 6..20 {
            resolver.record(revision, &[put(revision as u8)], Visibility::AfterCommit);
        }
        assert!(is_unchanged(&resolver, 0, &ReadSet::default()));
        assert!(!is_unchanged(&resolver, 4, &reads(&[200], &[])));
        assert!(!is_unchanged(&resolver, 10, &reads(&[200], &[])));
        assert!(is_unchanged(&resolver, 18, &reads(&[200], &[])));
        assert!(resolver.older.len() <= 2);
    }

    #[test]
    fn a_visible_write_does_not_mask_an_earlier_hidden_one() {
        let mut resolver = Resolver::new(10);
        resolver.record(11, &[put(1)], Visibility::AfterCommit);
        resolver.record(12, &[put(1), put(2)], Visibility::Immediate);
        let read = ReadRevisions {
            applied: 10,
            uncommitted: 12,
        };
        assert_eq!(resolver.conflict(read, &reads(&[2], &[])), None);
        let expected = Conflict {
            newest: 12,
            key: Some(key(1)),
            newest_hidden: Some(11),
        };
        assert_eq!(
            resolver.conflict(read, &reads(&[1, 2], &[])),
            Some(expected)
        );
    }

    proptest! {
        /// Compares against the full history. No changed read is accepted, whatever was evicted.
        /// Until something is evicted, conflicts are reported exactly.
        #[test]
        fn never_accepts_a_changed_read(
            writes in prop::collection::vec((0u8..20, 0u8..20, any::<bool>(), any::<bool>()), 1..60),
            (applied, ahead) in (0u64..60, 0u64..20),
            keys in prop::collection::vec(0u8..20, 0..4),
            ranges in prop::collection::vec((0u8..20, 0u8..20), 0..3),
            (window, segment_keys) in (1usize..100, 1usize..8),
        ) {
            let read = ReadRevisions { applied, uncommitted: applied + ahead };
            let mut resolver = Resolver::with_window(0, window, segment_keys);
            let (mut newest, mut newest_hidden) = (None, None);
            for (&(a, b, is_range, is_hidden), revision) in writes.iter().zip(1..) {
                let (from, to) = if is_range { (a.min(b), a.max(b)) } else { (a, a + 1) };
                let op = if is_range { Op::DeleteRange(key(from), key(to)) } else { put(a) };
                let is_hidden = is_hidden || is_range;
                let visibility = if is_hidden { Visibility::AfterCommit } else { Visibility::Immediate };
                resolver.record(revision, &[op], visibility);
                let in_keys = keys.iter().any(|k| from <= *k && *k < to);
                let in_ranges =
                    ranges.iter().any(|(s, e)| s < e && from < *e && *s < to && from < to);
                let seen_up_to = if is_hidden { read.applied } else { read.uncommitted };
                if revision > seen_up_to && (in_keys || in_ranges) {
                    newest = Some(revision);
                    newest_hidden = if is_hidden { newest } else { newest_hidden };
                }
            }
            let conflict = resolver.conflict(read, &reads(&keys, &ranges));
            let found = conflict.as_ref().map(|conflict| conflict.newest);
            prop_assert!(found.is_none_or(|found| applied < found && found <= writes.len() as u64));
            prop_assert!(found >= newest, "found {:?}, but the newest change is {:?}", found, newest);
            if resolver.floor == 0 {
                prop_assert_eq!(found.is_some(), newest.is_some());
                prop_assert!(ahead > 0 || found == newest);
                prop_assert_eq!(conflict.and_then(|conflict| conflict.newest_hidden), newest_hidden);
            }
        }
    }
}
