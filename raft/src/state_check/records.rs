//! The state's records of the running round and of the last result, and their copy in memory. Like
//! the membership, they belong to the cluster: a backup lacks them, and a restore keeps them.

use std::sync::{
    Arc, Mutex, PoisonError,
    atomic::{AtomicU64, Ordering},
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use prost::Message;
use tenure_proto::internal::{StateCheckResult, StateCheckRound};
use tokio::sync::watch;

use crate::{
    codec,
    state::Change,
    txn::{Op, ReadSet, Txn},
    types::{NodeId, Revision},
    view::{View, ViewError, decode_record},
};

const ROUND_KEY: &[u8] = b"\x01cr";
pub(crate) const RESULT_KEY: &[u8] = b"\x01cv";

/// The content of both records.
#[derive(Clone, Default)]
pub(crate) struct StoredChecks {
    pub round: Option<StateCheckRound>,
    pub last: Option<StateCheckResult>,
}

/// Follows the records as entries are applied.
#[derive(Default)]
pub(crate) struct CheckRecords {
    stored: ArcSwap<StoredChecks>,
    /// The running round's ID and state, until the scan takes it.
    pinned: Mutex<Option<(u64, View)>>,
    replayed_index: AtomicU64,
    changes: watch::Sender<()>,
}

impl CheckRecords {
    pub fn owns_key(key: &[u8]) -> bool {
        key == ROUND_KEY || key == RESULT_KEY
    }

    /// Returns the records. They can be ahead of the published view, but never behind it.
    pub fn get(&self) -> Arc<StoredChecks> {
        self.stored.load_full()
    }

    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub fn has_diverged(&self, id: NodeId) -> bool {
        let stored = self.stored.load();
        let mut members = stored.last.iter().flat_map(|last| &last.members);

        members.any(|member| member.diverged && member.node_id == id)
    }

    /// Skips the rounds that were in the log at the start, in case one has crashed the process.
    pub fn skip_rounds_up_to(&self, index: u64) {
        self.replayed_index.store(index, Ordering::Relaxed);
    }

    /// Returns the state as of a round's entry, if this process has applied that entry.
    pub fn take_view(&self, round_id: u64) -> Option<View> {
        let mut pinned = self.pinned.lock().unwrap_or_else(PoisonError::into_inner);
        pinned
            .take_if(|(id, _)| *id == round_id)
            .map(|(_, view)| view)
    }

    /// Loads the records of a new generation. Blocks.
    pub fn reload(&self, view: &View) {
        let stored = StoredChecks {
            round: or_warn(read(view, ROUND_KEY)).flatten(),
            last: or_warn(read(view, RESULT_KEY)).flatten(),
        };

        self.publish(stored, None);
    }

    /// Takes the changes of an entry that writes a record, and the state right after it.
    pub fn applied(&self, changes: &[Change], view: &View) {
        let mut stored = StoredChecks::clone(&self.stored.load());
        for change in changes {
            match change {
                Change::Put { key, value, .. } if key == ROUND_KEY => {
                    stored.round = or_warn(decode(value));
                }
                Change::Put { key, value, .. } if key == RESULT_KEY => {
                    stored.round = None;
                    stored.last = or_warn(decode(value));
                }
                _ => {}
            }
        }

        let is_new = view.applied_index() > self.replayed_index.load(Ordering::Relaxed);
        let round = stored.round.as_ref().filter(|_| is_new);
        let pinned = round.map(|round| (round.id, view.clone()));
        self.publish(stored, pinned);
    }

    fn publish(&self, stored: StoredChecks, pinned: Option<(u64, View)>) {
        *self.pinned.lock().unwrap_or_else(PoisonError::into_inner) = pinned;
        self.stored.store(Arc::new(stored));
        self.changes.send_replace(());
    }
}

fn read<M: Message + Default>(view: &View, key: &[u8]) -> Result<Option<M>, ViewError> {
    let stored = view.get_raw(key)?;
    stored
        .map(|stored| decode(&decode_record(&stored)?.value))
        .transpose()
}

fn decode<M: Message + Default>(value: &[u8]) -> Result<M, ViewError> {
    Ok(codec::decode("record of a state check", value)?)
}

fn or_warn<T>(result: Result<T, ViewError>) -> Option<T> {
    result
        .inspect_err(|error| tracing::warn!(%error, "failed to read a record of the state checks"))
        .ok()
}

/// Returns the transaction that starts a round, unless the records have changed since `revision`.
pub(crate) fn start(round: &StateCheckRound, revision: Revision) -> Txn {
    unless_changed(revision, vec![put(ROUND_KEY, round)])
}

/// Like [`start`], but ends the running check.
pub(crate) fn finish(result: &StateCheckResult, revision: Revision) -> Txn {
    unless_changed(
        revision,
        vec![
            Op::Delete(Bytes::from_static(ROUND_KEY)),
            put(RESULT_KEY, result),
        ],
    )
}

fn put(key: &'static [u8], record: &impl Message) -> Op {
    Op::Put {
        key: Bytes::from_static(key),
        value: record.encode_to_vec().into(),
        create_revision: None,
    }
}

fn unless_changed(read_revision: Revision, ops: Vec<Op>) -> Txn {
    Txn {
        read_revision,
        reads: ReadSet {
            keys: vec![Bytes::from_static(ROUND_KEY)],
            ranges: Vec::new(),
        },
        ops,
        ..Txn::default()
    }
}
