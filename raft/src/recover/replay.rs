//! Finds what a stopped node's state will be once it has applied its log. It writes nothing.

use std::{io, pin::pin};

use futures_util::StreamExt;
use openraft::{EntryPayload, RaftLogReader};
use prost::Message;
use tenure_proto::internal::{self as wire, operation::Operation};

use crate::{
    codec, fence,
    state_check::records::RESULT_KEY,
    storage::Inspection,
    types::{Entry, LogId, NodeId, StoredMembership},
};

/// Advances `found` over the unapplied entries.
pub(super) async fn replay(found: &mut Inspection, last: LogId) -> io::Result<()> {
    // An empty state has index 0 too, and needs the membership at that index.
    let first = if found.membership.log_id().is_some() {
        found.applied.index + 1
    } else {
        0
    };
    let mut log = found.log.clone();
    let mut entries = pin!(log.entries_stream(first..=last.index()).await);

    while let Some(entry) = entries.next().await {
        let Entry { log_id, payload } = entry?;
        match payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                found.membership = StoredMembership::new(Some(log_id), membership);
            }
            EntryPayload::Normal(command) => {
                replay_command(found, codec::decode("command", command.0)?)
            }
        }
    }

    Ok(())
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

/// Returns whether the node `id` has found damage, or a state check has found that it diverged.
pub(super) fn is_suspect(found: &Inspection, id: NodeId) -> bool {
    let check = wire::StateCheckResult::decode(found.last_check.clone()).unwrap_or_default();

    found.is_damaged
        || check
            .members
            .iter()
            .any(|member| member.node_id == id && member.diverged)
}
