//! Transactions: a read set and a list of writes.

use bytes::Bytes;

use crate::types::Revision;

/// A transaction over opaque keys. It commits only if nothing in `reads` was changed after
/// `read_revision`.
#[derive(Clone, Default)]
pub struct Txn {
    /// Revision of the state that was read. Ignored if `reads` is empty.
    pub read_revision: Revision,
    /// The read set.
    pub reads: ReadSet,
    /// The cluster time from which the plan is no longer valid, because something that it read
    /// expires. From then on the transaction conflicts. It never follows a log entry that is stamped
    /// with this time or a later one.
    pub valid_until_ms: Option<u64>,
    /// The writes, in order.
    pub ops: Vec<Op>,
    /// Records written after `ops`, under keys that contain the transaction's own revision.
    pub at_revision: Vec<RevisionKeyedPut>,
    /// Raises the cluster version in the same entry. A lower version changes nothing.
    pub raise_cluster_version: Option<u32>,
    /// The share of the sequencer's queue that the transaction counts against.
    pub lane: Lane,
}

/// A share of the sequencer's queue. Each has its own limits, so that a flood of one kind of write
/// leaves room for the others. Lanes do not affect the commit order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lane {
    /// All other writes.
    #[default]
    Ordinary,
    /// Writes that keep a credential from expiring.
    Renewal,
    /// Writes that withdraw access.
    Revocation,
}

/// A new record whose key ends with its transaction's big-endian revision. The sequencer turns it
/// into a plain put when it assigns the revision, so log entries hold only complete keys.
#[derive(Clone)]
pub struct RevisionKeyedPut {
    /// The key without the revision.
    pub prefix: Bytes,
    /// The value.
    pub value: Bytes,
}

impl RevisionKeyedPut {
    /// Returns the put for a transaction at `revision`.
    pub fn put(self, revision: Revision) -> Op {
        Op::Put {
            key: [self.prefix.as_ref(), &revision.to_be_bytes()]
                .concat()
                .into(),
            value: self.value,
            create_revision: None,
        }
    }

    fn size_bytes(&self) -> usize {
        self.prefix.len() + size_of::<Revision>() + self.value.len()
    }
}

/// The keys and ranges that a transaction read, including absent keys.
#[derive(Clone, Default)]
pub struct ReadSet {
    /// Single keys.
    pub keys: Vec<Bytes>,
    /// Ranges, start inclusive, end exclusive.
    pub ranges: Vec<(Bytes, Bytes)>,
}

/// One write.
#[derive(Clone)]
pub enum Op {
    /// Writes a record.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// The record's creation revision as it was read, or `None` for a new record. Apply does no
        /// reads, so it cannot look this up.
        create_revision: Option<Revision>,
    },
    /// Deletes one key.
    Delete(Bytes),
    /// Deletes a range, start inclusive, end exclusive.
    DeleteRange(Bytes, Bytes),
}

/// A stored record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The value.
    pub value: Bytes,
    /// Revision that created it.
    pub create_revision: Revision,
    /// Revision that last modified it.
    pub mod_revision: Revision,
}

impl Op {
    /// Returns the size of the keys and value.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Put { key, value, .. } => key.len() + value.len(),
            Self::Delete(key) => key.len(),
            Self::DeleteRange(start, end) => start.len() + end.len(),
        }
    }
}

impl Txn {
    /// Returns the total size of the written keys and values.
    pub fn size_bytes(&self) -> usize {
        let at_revision = self.at_revision.iter().map(RevisionKeyedPut::size_bytes);
        self.ops.iter().map(Op::size_bytes).chain(at_revision).sum()
    }
}
