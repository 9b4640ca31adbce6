//! Remembers which tokens, leases and queued revocations the applied Raft entries have written, so
//! that their counts can be kept up to date without scanning them.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use tenure_core::state::{CredentialQueue, Leases, RevocationStage, TAG, Table, Tokens, range_of};
use tenure_raft::state::Change;

use crate::limits::RECORD_CHANGES_MAX;

/// A kind of record that is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CountedKind {
    /// A stored token.
    Token,
    /// A lease.
    Lease,
    /// An external credential that awaits revocation, and is not irrevocable.
    PendingRevocation,
    /// An external credential whose revocation has failed many times.
    Irrevocable,
}

impl CountedKind {
    /// All kinds, in the order of their discriminants.
    pub const ALL: [Self; 4] = [
        Self::Token,
        Self::Lease,
        Self::PendingRevocation,
        Self::Irrevocable,
    ];

    /// Returns the kind of the record with this storage key, if it is counted.
    pub fn from_key(key: &[u8]) -> Option<Self> {
        match key {
            [TAG, Tokens::ID, ..] => Some(Self::Token),
            [TAG, Leases::ID, ..] => Some(Self::Lease),
            [TAG, CredentialQueue::ID, rest @ ..] => match CredentialQueue::read_key(rest)?.stage {
                RevocationStage::Live => None,
                RevocationStage::Irrevocable => Some(Self::Irrevocable),
                RevocationStage::Revoked | RevocationStage::Expired => {
                    Some(Self::PendingRevocation)
                }
            },
            _ => None,
        }
    }

    /// Returns the key ranges that hold all counted records.
    pub fn ranges() -> [(Bytes, Bytes); 3] {
        [
            range_of::<Tokens>(&[]),
            range_of::<Leases>(&[]),
            range_of::<CredentialQueue>(&[]),
        ]
    }
}

/// The combined effect of consecutive writes to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// Whether the key is known to have been absent before the writes.
    pub is_new: bool,
    /// Whether the key exists after them.
    pub exists: bool,
}

/// The writes to counted records that have not been counted yet.
#[derive(Default)]
pub struct RecordChanges(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    /// Each write's revision and key, and whether it was a put, in commit order.
    writes: VecDeque<(u64, Box<[u8]>, bool)>,
    /// Writes up to this revision may be missing.
    dropped_up_to: u64,
    /// The revision of the last call to `take_up_to`.
    taken_up_to: u64,
}

impl RecordChanges {
    /// Records the changes of an applied entry.
    pub(super) fn applied(&self, changes: &[Change]) {
        let mut queue = self.lock();
        for change in changes {
            let (key, revision, exists) = match change {
                // An update, such as a renewal, changes no count.
                Change::Put { created: false, .. } => continue,
                Change::Put { key, revision, .. } => (key, *revision, true),
                Change::Delete { key, revision } => (key, *revision, false),
                Change::DeleteRange {
                    start,
                    end,
                    revision,
                } => {
                    let overlaps = |(first, last): &(Bytes, Bytes)| start < last && first < end;
                    if CountedKind::ranges().iter().any(overlaps) {
                        queue.drop_up_to(*revision);
                    }
                    continue;
                }
            };
            if CountedKind::from_key(key).is_none() {
                continue;
            }

            if queue.writes.len() >= RECORD_CHANGES_MAX {
                queue.drop_up_to(revision);
            }
            // The key is copied, because it shares the buffer of its whole log entry.
            queue.writes.push_back((revision, key[..].into(), exists));
        }
    }

    /// Removes the writes up to `revision`, and returns their effect on each key. Returns `None`
    /// if writes since the last call are missing.
    pub fn take_up_to(&self, revision: u64) -> Option<BTreeMap<Box<[u8]>, KeyChange>> {
        let mut queue = self.lock();
        let count = queue.writes.partition_point(|write| write.0 <= revision);
        let newer = queue.writes.split_off(count);
        let writes = std::mem::replace(&mut queue.writes, newer);
        let is_complete = queue.dropped_up_to <= queue.taken_up_to;
        queue.taken_up_to = revision;
        drop(queue);
        if !is_complete {
            return None;
        }

        let mut changes = BTreeMap::new();
        for (_, key, exists) in writes {
            // No release creates a token over an existing one. Other records can be replaced.
            let is_new = exists && CountedKind::from_key(&key) == Some(CountedKind::Token);
            let change = changes.entry(key).or_insert(KeyChange { is_new, exists });
            change.exists = exists;
        }

        Some(changes)
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    fn drop_up_to(&mut self, revision: u64) {
        self.writes = VecDeque::new();
        self.dropped_up_to = revision;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> Bytes {
        vec![TAG, Tokens::ID, byte].into()
    }

    fn put(key: Bytes, revision: u64) -> Change {
        Change::Put {
            key,
            value: Bytes::new(),
            revision,
            created: true,
        }
    }

    #[test]
    fn the_last_write_up_to_the_revision_decides() {
        let changes = RecordChanges::default();
        let delete = Change::Delete {
            key: key(1),
            revision: 2,
        };
        let uncounted = put(vec![TAG, 0].into(), 2);
        changes.applied(&[put(key(1), 1), delete, uncounted, put(key(1), 3)]);
        for (revision, exists) in [(2, false), (3, true)] {
            let change = KeyChange {
                is_new: true,
                exists,
            };
            let expected = BTreeMap::from([(key(1)[..].into(), change)]);
            assert_eq!(changes.take_up_to(revision), Some(expected));
        }
        assert_eq!(changes.take_up_to(4), Some(BTreeMap::new()));
    }

    #[test]
    fn a_token_that_is_deleted_and_created_again_is_not_new() {
        let changes = RecordChanges::default();
        let delete = Change::Delete {
            key: key(1),
            revision: 1,
        };

        changes.applied(&[delete, put(key(1), 2)]);

        assert!(!changes.take_up_to(2).unwrap()[&key(1)[..]].is_new);
    }

    #[test]
    fn a_created_lease_may_replace_another() {
        let changes = RecordChanges::default();
        let lease = Bytes::from(vec![TAG, Leases::ID, 1]);

        changes.applied(&[put(lease.clone(), 1)]);

        assert!(!changes.take_up_to(1).unwrap()[&lease[..]].is_new);
    }

    #[test]
    fn missing_writes_are_reported_until_a_take_has_passed_their_revision() {
        let (start, end) = range_of::<Leases>(&[7]);
        let range = Change::DeleteRange {
            start,
            end,
            revision: 5,
        };
        for entry in [vec![range], vec![put(key(1), 5); RECORD_CHANGES_MAX + 1]] {
            let changes = RecordChanges::default();
            changes.applied(&entry);
            assert_eq!(changes.take_up_to(4), None);
            assert_eq!(changes.take_up_to(5), None);
            assert_eq!(changes.take_up_to(6), Some(BTreeMap::new()));
        }
    }
}
