//! Finds what a stopped node's state will be once it has applied its log. It writes nothing.

use std::path::Path;

use bytes::Bytes;
use openraft::{EntryPayload, LogIdOptionExt};
use prost::Message;
use tenure_proto::internal::{self as wire, operation::Operation};

use crate::{
    codec, fence, rocks,
    state::{AppliedInfo, AppliedRecord, StateError, generation},
    state_check::records::RESULT_KEY,
    storage::Accepted,
    types::{Entry, NodeId, StoredMembership},
    view::decode_record,
};

/// The parts of a state that a recovery needs.
#[derive(Default)]
pub(super) struct Inspection {
    pub applied: AppliedInfo,
    pub membership: StoredMembership,
    pub cluster_version: u32,
    /// The ID of the last recovery, or 0.
    pub last_recovery: u64,
    /// The encoded result of the last state check, or nothing.
    last_check: Bytes,
}

impl Inspection {
    /// Returns the state after the last entry that the plan keeps. Blocks.
    pub fn read(storage: &Accepted, cluster_id: &[u8; 16]) -> Result<Self, StateError> {
        let (dir, applied) = storage.base().unzip();
        let mut found = match dir {
            Some(dir) => Self::read_state(dir, cluster_id)?,
            None => Self {
                cluster_version: AppliedRecord::default().cluster_version,
                ..Self::default()
            },
        };

        for index in applied.next_index()..storage.last().next_index() {
            let Entry { log_id, payload } = storage.log().read_entry(index)?;
            match payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(membership) => {
                    found.membership = StoredMembership::new(Some(log_id), membership);
                }
                EntryPayload::Normal(command) => {
                    replay_command(&mut found, codec::decode("command", command.0)?);
                }
            }
        }

        Ok(found)
    }

    fn read_state(dir: &Path, cluster_id: &[u8; 16]) -> Result<Self, StateError> {
        let db = rocks::open_read_only(dir)?;
        let (applied, membership) = generation::inspect(&db, cluster_id)?;

        let mut rows = db.raw_iterator();
        rows.seek_for_prev(fence::record::RANGE.1);
        rows.status()?;

        let last_check = db.get(RESULT_KEY)?;
        let last_check = last_check
            .map(|stored| decode_record(&stored))
            .transpose()?;

        Ok(Self {
            applied: applied.info(),
            membership,
            cluster_version: applied.cluster_version,
            last_recovery: rows.key().and_then(fence::record::id_in_key).unwrap_or(0),
            last_check: last_check.map(|record| record.value).unwrap_or_default(),
        })
    }

    /// Returns whether a state check has found that the node `id` diverged.
    pub fn has_diverged(&self, id: NodeId) -> bool {
        let check = wire::StateCheckResult::decode(self.last_check.clone()).unwrap_or_default();

        (check.members.iter()).any(|member| member.node_id == id && member.diverged)
    }
}

fn replay_command(found: &mut Inspection, command: wire::Command) {
    let applied = &mut found.applied;
    let revision = command.first_revision + command.transactions.len() as u64;
    applied.revision = applied.revision.max(revision);
    applied.time_ms = applied.time_ms.max(command.time_ms);
    applied.time_ahead_ms = command.time_ahead_ms;
    found.cluster_version = found.cluster_version.max(command.format);

    for operation in command
        .transactions
        .into_iter()
        .flat_map(|transaction| transaction.operations)
    {
        let Some(Operation::Put(put)) = operation.operation else {
            continue;
        };

        if let Some(id) = fence::record::id_in_key(&put.key) {
            found.last_recovery = found.last_recovery.max(id);
        } else if put.key == RESULT_KEY {
            found.last_check = put.value;
        }
    }
}
