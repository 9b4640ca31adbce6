//! Records the keys that a view reads. Most views serve requests that write nothing, so recording is
//! cheap, and the keys are sorted only when a transaction needs them.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use bytes::Bytes;

use super::{Dependencies, Table, table::append_key};
use crate::{
    cache::HeapSize,
    types::{NamespaceId, UnixMillis},
};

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
    shared: usize,
    ranges: usize,
    valid_until: Option<UnixMillis>,
}

/// Storage keys in one allocation.
#[derive(Default)]
pub(super) struct KeyList {
    /// The concatenated keys.
    bytes: Vec<u8>,
    /// Where each key ends in `bytes`.
    ends: Vec<usize>,
}

impl KeyList {
    pub fn from_keys(keys: &[&[u8]]) -> Self {
        let mut list = Self::with_capacity(keys.len(), keys.iter().map(|key| key.len()).sum());
        keys.iter().for_each(|key| list.push(key));
        list
    }

    fn with_capacity(keys: usize, bytes: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(bytes),
            ends: Vec::with_capacity(keys),
        }
    }

    fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
    }

    /// Returns the keys from the one at index `first`.
    pub fn iter_from(&self, first: usize) -> impl Iterator<Item = &[u8]> {
        key_positions(&self.ends, first).map(|key| &self.bytes[key])
    }
}

impl HeapSize for KeyList {
    fn heap_bytes(&self) -> usize {
        self.bytes.heap_bytes() + self.ends.heap_bytes()
    }
}

/// The reads of a view, in order and with repetitions.
#[derive(Default)]
pub(super) struct ReadLog {
    keys: KeyList,
    /// The rows behind cached values. Their keys are copied only for a transaction.
    shared: Vec<Arc<Dependencies>>,
    ranges: Vec<(Bytes, Bytes)>,
    valid_until: Option<UnixMillis>,
}

impl ReadLog {
    pub fn new() -> Self {
        Self {
            keys: KeyList::with_capacity(TYPICAL_KEYS, TYPICAL_KEYS * TYPICAL_KEY_BYTES),
            ..Self::default()
        }
    }

    /// Records a row, and returns its storage key.
    pub fn add<T: Table>(&mut self, namespace: NamespaceId, key: &T::Key) -> &[u8] {
        let KeyList { bytes, ends } = &mut self.keys;
        let start = bytes.len();

        append_key::<T>(namespace, key, bytes);
        ends.push(bytes.len());
        &bytes[start..]
    }

    pub fn add_storage_key(&mut self, key: &[u8]) {
        self.keys.push(key);
    }

    pub fn add_shared(&mut self, dependencies: Arc<Dependencies>) {
        self.ranges.extend(dependencies.ranges());
        self.shared.push(dependencies);
    }

    pub fn add_range(&mut self, start: Bytes, end: Bytes) {
        self.ranges.push((start, end));
    }

    pub fn add_expiry(&mut self, expiry: UnixMillis) {
        self.valid_until = Some(self.valid_until.map_or(expiry, |until| until.min(expiry)));
    }

    pub fn mark(&self) -> ReadMark {
        ReadMark {
            keys: self.keys.ends.len(),
            shared: self.shared.len(),
            ranges: self.ranges.len(),
            valid_until: self.valid_until,
        }
    }

    pub fn truncate(&mut self, mark: ReadMark) {
        let KeyList { bytes, ends } = &mut self.keys;
        ends.truncate(mark.keys);
        bytes.truncate(ends.last().copied().unwrap_or(0));

        self.shared.truncate(mark.shared);
        self.ranges.truncate(mark.ranges);
        self.valid_until = mark.valid_until;
    }

    /// Returns the keys that were read since `mark`.
    pub fn keys_since(&self, mark: ReadMark) -> Vec<&[u8]> {
        let shared = self
            .shared
            .iter()
            .skip(mark.shared)
            .flat_map(|rows| rows.keys());

        self.keys.iter_from(mark.keys).chain(shared).collect()
    }

    /// Returns the ranges that were read since `mark`.
    pub fn ranges_since(&self, mark: ReadMark) -> &[(Bytes, Bytes)] {
        self.ranges.get(mark.ranges..).unwrap_or_default()
    }

    /// Returns the read set with a separate allocation for each key, so that a key can be stored
    /// without the others.
    pub fn to_set(&self, revision: u64) -> ViewReadSet {
        let keys = self.keys.iter_from(0).chain(shared_keys(&self.shared));

        ViewReadSet {
            revision,
            keys: keys.map(Bytes::copy_from_slice).collect(),
            ranges: self.ranges.clone(),
            valid_until: self.valid_until,
        }
    }

    /// Returns the read set. Its keys share one allocation.
    pub fn into_set(mut self, revision: u64) -> ViewReadSet {
        shared_keys(&self.shared).for_each(|key| self.keys.push(key));

        let bytes = Bytes::from(self.keys.bytes);
        let keys = key_positions(&self.keys.ends, 0).map(|key| bytes.slice(key));

        ViewReadSet {
            revision,
            keys: keys.collect(),
            ranges: self.ranges,
            valid_until: self.valid_until,
        }
    }
}

/// Returns the keys of `shared`, and skips the repetitions of a cached value.
fn shared_keys(shared: &[Arc<Dependencies>]) -> impl Iterator<Item = &[u8]> {
    let mut seen = BTreeSet::new();
    shared
        .iter()
        .filter(move |rows| seen.insert(Arc::as_ptr(rows)))
        .flat_map(|rows| rows.keys())
}

fn key_positions(ends: &[usize], first: usize) -> impl Iterator<Item = Range<usize>> {
    let start = |index: usize| index.checked_sub(1).map_or(0, |previous| ends[previous]);
    (first..ends.len()).map(move |index| start(index)..ends[index])
}
