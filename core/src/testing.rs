//! Test doubles for tests and simulations: a deterministic random source and an in-memory store.
//! Not included in production builds.

mod restore;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::Bytes;

pub use self::restore::{Restored, restore};
use crate::{
    barrier::Barrier,
    cluster_version::ClusterVersion,
    namespace::name_key,
    random::Random,
    state::{
        AccessRevisions, GroupSizes, KeyChange, NamespaceNames, NamespaceRecord, Namespaces, Op,
        RangeRevisions, Store, StoreError, StoredRecord, Txn, View,
    },
    types::{Meta, Namespace, UnixMillis},
};

/// A deterministic random source (SplitMix64). It is not secure; use it only in tests.
pub struct TestRandom(u64);

impl TestRandom {
    /// Creates a stream determined by `seed`.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next number in the stream.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

impl Random for TestRandom {
    fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            let word = self.next_u64().to_le_bytes();
            chunk.copy_from_slice(&word[..chunk.len()]);
        }
    }
}

/// Returns a proptest configuration that runs `default_cases` cases, unless `PROPTEST_CASES`
/// overrides it for a full run.
#[cfg(test)]
#[expect(
    clippy::disallowed_methods,
    reason = "only tests read the environment, to get their case count"
)]
pub(crate) fn cases(default_cases: u32) -> proptest::test_runner::Config {
    let requested = std::env::var("PROPTEST_CASES").ok();
    let cases = requested
        .and_then(|text| text.parse().ok())
        .unwrap_or(default_cases);
    proptest::test_runner::Config {
        cases,
        ..Default::default()
    }
}

/// The effect of one committed operation, as the Raft state machine reports it after applying the
/// operation. The keys are enough to maintain in-memory indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A record was written.
    Put(Bytes, u64),
    /// A record was deleted.
    Delete(Bytes),
    /// A range was deleted.
    DeleteRange(Bytes, Bytes),
}

/// An in-memory model of the replicated store, with ordered keys and one revision per transaction.
#[derive(Clone, Default)]
pub struct MemoryStore {
    records: BTreeMap<Bytes, StoredRecord>,
    revision: u64,
    access_revisions: AccessRevisions,
    range_revisions: RangeRevisions,
    group_sizes: GroupSizes,
    /// Clones share the count.
    scanned_rows: Arc<AtomicUsize>,
    /// `None`: the current version, as in a new cluster.
    cluster_version: Option<ClusterVersion>,
    /// The time of the last log entry. With `None`, every expiry is final at once.
    pub committed_time: Option<UnixMillis>,
}

impl MemoryStore {
    /// Sets the cluster version. [`ClusterVersion::MINIMUM`] simulates a cluster that is being upgraded.
    pub fn set_cluster_version(&mut self, version: ClusterVersion) {
        self.cluster_version = Some(version);
    }

    /// Sets a version below the minimum, as in an opened snapshot or in data that is not raised yet.
    pub fn set_old_cluster_version(&mut self, version: u32) {
        self.set_cluster_version(ClusterVersion(version));
    }

    /// Applies `ops` at the next revision. Like the real state machine, it does not check for
    /// conflicts.
    pub fn commit(&mut self, ops: Vec<Op>) -> Vec<Change> {
        let key_changes = ops.iter().filter_map(|op| match op {
            Op::Put { key, .. } => Some(KeyChange::Put(key)),
            Op::Delete(key) => Some(KeyChange::Delete(key)),
            Op::DeleteRange(start, end) => Some(KeyChange::DeleteRange(start, end)),
            Op::PutAtRevision { .. } => None,
        });
        self.group_sizes = self.group_sizes.after(self, key_changes);

        self.revision += 1;
        let revision = self.revision;

        let mut changes = Vec::with_capacity(ops.len());
        for op in ops {
            match op {
                Op::Put {
                    key,
                    value,
                    create_revision,
                } => {
                    let stored = StoredRecord {
                        value,
                        create_revision: create_revision.unwrap_or(revision),
                        mod_revision: revision,
                    };
                    self.records.insert(key.clone(), stored);
                    changes.push(Change::Put(key, revision));
                }
                Op::PutAtRevision { prefix, value } => {
                    let key = Bytes::from([prefix.as_ref(), &revision.to_be_bytes()].concat());
                    let stored = StoredRecord {
                        value,
                        create_revision: revision,
                        mod_revision: revision,
                    };
                    self.records.insert(key.clone(), stored);
                    changes.push(Change::Put(key, revision));
                }
                Op::Delete(key) => {
                    self.records.remove(&key);
                    changes.push(Change::Delete(key));
                }
                Op::DeleteRange(start, end) => {
                    self.records.retain(|key, _| *key < start || *key >= end);
                    changes.push(Change::DeleteRange(start, end));
                }
            }
        }

        for change in &changes {
            match change {
                Change::Put(key, _) | Change::Delete(key) => {
                    self.access_revisions.record_key(key, revision);
                    self.range_revisions.record_key(key, revision);
                }
                Change::DeleteRange(start, end) => {
                    self.access_revisions.record_range(start, end, revision);
                    self.range_revisions.record_range(start, end, revision);
                }
            }
        }

        changes
    }

    /// Returns all records in key order.
    pub fn records(&self) -> &BTreeMap<Bytes, StoredRecord> {
        &self.records
    }

    /// Returns the number of rows that scans have returned since the previous call.
    pub fn take_scanned_rows(&self) -> usize {
        self.scanned_rows.swap(0, Relaxed)
    }

    /// Advances the revision as if `count` transactions had been committed.
    pub fn skip_revisions(&mut self, count: u64) {
        self.revision += count;
    }

    /// Overwrites a record with raw bytes, to simulate an attacker with write access to the disk.
    pub fn tamper(&mut self, key: Bytes, stored: StoredRecord) {
        self.group_sizes = self.group_sizes.after(self, [KeyChange::Put(&key)]);
        self.records.insert(key, stored);
    }
}

impl Store for MemoryStore {
    fn get(&self, key: &[u8]) -> Result<Option<StoredRecord>, StoreError> {
        Ok(self.records.get(key).cloned())
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, StoreError> {
        let from = Bytes::copy_from_slice(start);
        let rows = self
            .records
            .range(from..)
            .take_while(|(key, _)| key.as_ref() < end);
        Ok(rows
            .take(limit)
            .inspect(|_| _ = self.scanned_rows.fetch_add(1, Relaxed))
            .map(|(key, stored)| (key.clone(), stored.clone()))
            .collect())
    }

    fn revision(&self) -> u64 {
        self.revision
    }

    fn access_revisions(&self) -> Option<AccessRevisions> {
        Some(self.access_revisions)
    }

    fn range_revisions(&self) -> Option<&RangeRevisions> {
        Some(&self.range_revisions)
    }

    fn group_sizes(&self) -> Option<&GroupSizes> {
        Some(&self.group_sizes)
    }

    fn committed_time(&self) -> UnixMillis {
        self.committed_time.unwrap_or(UnixMillis::new(u64::MAX))
    }

    fn cluster_version(&self) -> u32 {
        let version = self.cluster_version.unwrap_or(ClusterVersion::CURRENT);
        version.get()
    }
}

/// Stores a child of `parent`, without the checks of a request.
///
/// # Panics
/// Panics if the child is too deep.
#[expect(clippy::expect_used, reason = "only tests call this")]
pub fn create_namespace(
    store: &mut MemoryStore,
    barrier: &Barrier,
    parent: &Namespace,
    name: &str,
    random: &mut dyn Random,
) -> Namespace {
    let namespace = parent
        .new_child(name, random)
        .expect("a valid name and depth");
    let record = NamespaceRecord {
        namespace: namespace.clone(),
        custom_metadata: Meta::default(),
        created: UnixMillis::new(0),
        closing: false,
    };

    let view = View::new(store, barrier, parent.clone());
    let mut txn = Txn::default();
    txn.insert::<Namespaces>(barrier, &namespace.id(), &record, random)
        .and_then(|()| {
            txn.insert_in::<NamespaceNames>(&view, &name_key(&view, name), &namespace, random)
        })
        .expect("a usable barrier");

    store.commit(txn.into_ops());
    namespace
}
