//! Records the keys that a view reads. Most views serve requests that write nothing, so recording is
//! cheap, and the keys are sorted only when a transaction needs them.

use std::{collections::BTreeSet, iter, ops::Range};

use bytes::Bytes;

use super::{Table, table::append_key};
use crate::types::UnixMillis;

/// Initial capacity, in keys and in bytes for each. It is enough for a typical request.
const TYPICAL_KEYS: usize = 24;
const TYPICAL_KEY_BYTES: usize = 40;

/// The keys and key ranges that a view has read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ViewReadSet {
    /// The view's revision.
    pub revision: u64,
    /// Single keys.
    pub keys: BTreeSet<Bytes>,
    /// Ranges from start (inclusive) to end (exclusive).
    pub ranges: Vec<(Bytes, Bytes)>,
    /// The earliest expiry time among the tokens and leases that were found to be valid.
    pub valid_until: Option<UnixMillis>,
}

/// The extent of a view's read set at one moment. See [`super::View::forget_reads_since`].
#[derive(Clone, Copy, Debug)]
pub struct ReadMark {
    keys: usize,
    ranges: usize,
    valid_until: Option<UnixMillis>,
}

/// The reads of a view, in order and with repetitions.
#[derive(Default)]
pub(super) struct ReadLog {
    /// The concatenated keys.
    bytes: Vec<u8>,
    /// Where each key ends in `bytes`.
    ends: Vec<usize>,
    ranges: Vec<(Bytes, Bytes)>,
    valid_until: Option<UnixMillis>,
}

impl ReadLog {
    pub fn new() -> Self {
        Self {
            bytes: Vec::with_capacity(TYPICAL_KEYS * TYPICAL_KEY_BYTES),
            ends: Vec::with_capacity(TYPICAL_KEYS),
            ..Self::default()
        }
    }

    /// Records a row, and returns its storage key.
    pub fn add<T: Table>(&mut self, key: &T::Key) -> &[u8] {
        let start = self.bytes.len();
        append_key::<T>(key, &mut self.bytes);
        self.ends.push(self.bytes.len());
        &self.bytes[start..]
    }

    pub fn add_storage_key(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
    }

    pub fn add_range(&mut self, start: Bytes, end: Bytes) {
        self.ranges.push((start, end));
    }

    pub fn add_expiry(&mut self, expiry: UnixMillis) {
        self.valid_until = Some(self.valid_until.map_or(expiry, |until| until.min(expiry)));
    }

    pub fn mark(&self) -> ReadMark {
        ReadMark {
            keys: self.ends.len(),
            ranges: self.ranges.len(),
            valid_until: self.valid_until,
        }
    }

    pub fn truncate(&mut self, mark: ReadMark) {
        self.ends.truncate(mark.keys);
        self.bytes.truncate(self.ends.last().copied().unwrap_or(0));
        self.ranges.truncate(mark.ranges);
        self.valid_until = mark.valid_until;
    }

    /// Returns the read set with a separate allocation for each key, so that a key can be stored
    /// without the others.
    pub fn to_set(&self, revision: u64) -> ViewReadSet {
        let keys = key_positions(&self.ends).map(|key| Bytes::copy_from_slice(&self.bytes[key]));
        ViewReadSet {
            revision,
            keys: keys.collect(),
            ranges: self.ranges.clone(),
            valid_until: self.valid_until,
        }
    }

    /// Returns the read set. Its keys share one allocation.
    pub fn into_set(self, revision: u64) -> ViewReadSet {
        let bytes = Bytes::from(self.bytes);
        let keys = key_positions(&self.ends).map(|key| bytes.slice(key));
        ViewReadSet {
            revision,
            keys: keys.collect(),
            ranges: self.ranges,
            valid_until: self.valid_until,
        }
    }
}

fn key_positions(ends: &[usize]) -> impl Iterator<Item = Range<usize>> {
    let starts = iter::once(&0).chain(ends);
    starts.zip(ends).map(|(start, end)| *start..*end)
}
