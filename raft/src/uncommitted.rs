//! The writes of transactions that have a revision but are not applied yet. The active node layers
//! them over a view, so that a transaction can be planned on the writes of its predecessors and
//! commit together with them.
//!
//! **Invariant:** these rows may never commit, and another leader may reuse their revisions. What
//! was computed from them is valid only if a transaction with the view's [`Basis`] commits.

use std::{
    collections::BTreeMap,
    ops::Bound,
    sync::{
        Arc, PoisonError, RwLock, RwLockReadGuard,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;

use crate::{
    txn::{Op, Record},
    types::Revision,
};

/// When other transactions may read a transaction's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// As soon as it has a revision. Ignored for a transaction that deletes a range.
    Immediate,
    /// Once it is applied. Until then, a transaction that reads what it wrote conflicts.
    AfterCommit,
}

/// What a view with uncommitted rows has read. The sequencer needs it to accept a transaction that
/// was planned on that view.
#[derive(Clone, Copy, Debug)]
pub struct Basis {
    pub(crate) sequencer_id: u64,
    /// Revision of the applied state under the uncommitted rows.
    pub(crate) applied: Revision,
    /// Revision of the newest uncommitted row that was read, if any was.
    pub depends_on: Option<Revision>,
}

/// One write to a key. `None` is a deletion.
type Version = (Revision, Option<Record>);

/// The visible writes of one log entry. Each key's versions are in revision order, and are only
/// appended, so a reader can ignore those that are newer than its view.
#[derive(Default)]
pub(crate) struct EntryRows(RwLock<BTreeMap<Bytes, Vec<Version>>>);

impl EntryRows {
    /// Adds the puts and deletes of the transaction at `revision`, as apply will store them.
    pub fn record(&self, revision: Revision, ops: &[Op]) {
        let mut rows = self.0.write().unwrap_or_else(PoisonError::into_inner);
        for op in ops {
            let (key, record) = match op {
                Op::Put {
                    key,
                    value,
                    create_revision,
                } => {
                    let record = Record {
                        value: value.clone(),
                        create_revision: create_revision.unwrap_or(revision),
                        mod_revision: revision,
                    };
                    (key, Some(record))
                }
                Op::Delete(key) => (key, None),
                // A transaction that deletes a range is never visible before it is applied.
                Op::DeleteRange(..) => continue,
            };

            let versions = rows.entry(key.clone());
            let versions = versions.or_insert_with(|| Vec::with_capacity(1));
            versions.push((revision, record));
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<Bytes, Vec<Version>>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The visible writes in a range of revisions. See [`View::with`](crate::view::View::with).
pub struct Uncommitted {
    sequencer_id: u64,
    /// Oldest first.
    entries: Vec<Arc<EntryRows>>,
    /// The range starts after this revision.
    applied: Revision,
    /// The range ends with this revision.
    revision: Revision,
    /// Revision of the newest row that was read, or 0.
    newest_read: AtomicU64,
}

impl Uncommitted {
    pub(crate) fn new(
        sequencer_id: u64,
        entries: Vec<Arc<EntryRows>>,
        applied: Revision,
        revision: Revision,
    ) -> Self {
        Self {
            sequencer_id,
            entries,
            applied,
            revision,
            newest_read: AtomicU64::new(0),
        }
    }

    /// Returns the revision of the newest transaction.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the writes that a state at `applied` lacks. Returns `None` if it lacks none, or also
    /// lacks earlier ones.
    pub(crate) fn after(self, applied: Revision) -> Option<Self> {
        let continues_state = (self.applied..self.revision).contains(&applied);
        continues_state.then_some(Self { applied, ..self })
    }

    pub(crate) fn basis(&self) -> Basis {
        Basis {
            sequencer_id: self.sequencer_id,
            applied: self.applied,
            depends_on: Some(self.newest_read.load(Ordering::Relaxed)).filter(|read| *read > 0),
        }
    }

    /// Returns the last write to `key`, if there is one. The inner `None` is a deletion.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<Record>> {
        let mut newest_first = self.entries.iter().rev();
        newest_first.find_map(|entry| self.read_newest(entry.read().get(key)?))
    }

    /// Returns the last write to each key from `start` (inclusive) to `end` (exclusive).
    pub(crate) fn range(&self, start: &[u8], end: &[u8]) -> BTreeMap<Bytes, Option<Record>> {
        let mut writes = BTreeMap::new();
        if start >= end {
            return writes;
        }
        let bounds = (Bound::Included(start), Bound::Excluded(end));
        for entry in &self.entries {
            for (key, versions) in entry.read().range::<[u8], _>(bounds) {
                if let Some(record) = self.read_newest(versions) {
                    writes.insert(key.clone(), record);
                }
            }
        }
        writes
    }

    /// Returns the newest version within this range of revisions, and records that it was read.
    fn read_newest(&self, versions: &[Version]) -> Option<Option<Record>> {
        let (revision, record) = versions.iter().rfind(|(at, _)| *at <= self.revision)?;
        if *revision <= self.applied {
            return None;
        }
        self.newest_read.fetch_max(*revision, Ordering::Relaxed);
        Some(record.clone())
    }
}
