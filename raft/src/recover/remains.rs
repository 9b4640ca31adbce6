//! Decides whether a node whose log does not open can be recovered from what remains of it.
//!
//! A node that has lost entries or a vote may have promised them to a quorum, so it must rejoin as a
//! new node. That is impossible, and protects nobody, if it was the only member.

use std::{ops::RangeInclusive, path::Path};

use openraft::LogIdOptionExt;

use super::{RecoverError, replay::replay};
use crate::{
    damage::is_damage,
    identity::NodeIdentity,
    log::{LogError, Salvage},
    storage::{self, Inspection, OpenError},
    types::{Membership, NodeId},
};

/// What is wrong with the log of a node that can be recovered anyway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogFault {
    /// These synced entries are lost.
    LostEntries(RangeInclusive<u64>),
    /// The log is damaged or has lost its vote, but every synced entry survives in it or the state.
    NoEntryLost,
    /// The marker is lost, so entries from this index on may be too.
    UnknownLoss(u64),
    /// A leader has contradicted it. That leader's cluster may still run.
    Forked,
}

/// Returns a directory's content after its last entry. If its log does not open, also returns the
/// entries that remain. Changes no data.
pub(super) async fn inspect(
    data_dir: &Path,
    identity: &NodeIdentity,
) -> Result<(Inspection, Option<Salvage>), RecoverError> {
    let error = match inspect_whole(data_dir, identity).await {
        Ok(found) => return Ok((found, None)),
        Err(error) => error,
    };

    let is_log_fault = match &error {
        OpenError::Log(error) if error.is_loss() => true,
        OpenError::Log(LogError::Forked) => true,
        OpenError::State(_) => false,
        error => is_damage(error),
    };
    if !is_log_fault {
        return Err(error.into());
    }

    let (mut found, salvage) = storage::inspect_remains(data_dir, identity.cluster_id)?;
    let Some(last) = found.last else {
        return Err(error.into());
    };
    replay(&mut found, last).await?;

    if salvage.is_forked() || was_only_member(&found, &salvage, identity.node_id) {
        Ok((found, Some(salvage)))
    } else {
        Err(RecoverError::LostWithOtherMembers)
    }
}

async fn inspect_whole(data_dir: &Path, identity: &NodeIdentity) -> Result<Inspection, OpenError> {
    let mut found = storage::inspect(data_dir, identity.cluster_id).await?;
    if let Some(last) = found.last {
        replay(&mut found, last).await?;
    }

    Ok(found)
}

/// Returns whether nothing that survives shows another member.
fn was_only_member(found: &Inspection, salvage: &Salvage, own_id: NodeId) -> bool {
    let is_alone = |membership: &Membership| membership.nodes().map(|(id, _)| *id).eq([own_id]);

    // A leader that steps down votes for the ID 0.
    let has_voted_for_another = found
        .vote
        .is_some_and(|vote| ![0, own_id].contains(&vote.leader_id.voted_for));

    is_alone(found.membership.membership())
        && salvage.last_lost_membership().as_ref().is_none_or(is_alone)
        && !has_voted_for_another
}

impl LogFault {
    pub(super) fn from_salvage(salvage: &Salvage) -> Self {
        let first_lost = salvage.reader().bounds().last.next_index();
        let Some(mark) = salvage.mark() else {
            return Self::UnknownLoss(first_lost);
        };

        match mark.last.index() {
            _ if salvage.is_forked() => Self::Forked,
            Some(synced) if synced >= first_lost => Self::LostEntries(first_lost..=synced),
            _ => Self::NoEntryLost,
        }
    }
}
