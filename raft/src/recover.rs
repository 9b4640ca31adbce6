//! Recovery from permanent quorum loss: makes a stopped node the only member of its cluster. Writes
//! that the others acknowledged but this node never received are lost, so only an operator may
//! start a recovery.
//!
//! Recovery appends three entries in a new term: the blank entry that starts every term, one that
//! advances the revision past any that the lost writes may have used, and a membership with only
//! this node. The other members must rejoin as new nodes. The second entry records them, so that the
//! cluster can [fence] them later.
//!
//! It also revives the only member of a cluster when its log has lost data: see [`LogFault`].

mod removal_check;
mod replay;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use openraft::EntryPayload;
use prost::Message;
use tenure_proto::internal as wire;

use self::replay::Inspection;
pub use crate::storage::LogFault;
use crate::{
    batch,
    clock::{SystemClock, WallClock},
    codec,
    data_dir::{completeness, files, layout::INITIAL_MEMBERS_FILE},
    fence,
    history::refusals,
    identity::{IdentityError, NodeIdentity, NodeKey},
    limits::{FENCE_CLUSTER_VERSION, FORMAT},
    removal,
    state::AppliedInfo,
    storage::{self, Accepted, Mode, OpenError},
    txn::Op,
    types::{Command, Entry, LogId, Member, Membership, NodeId, Role, Vote},
};

/// An error from quorum recovery.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The directory holds no node data.
    #[error("{}: this directory contains no node data", .0.display())]
    NoNode(PathBuf),
    /// The directory belongs to another user, whose server could not use the new files.
    #[error("{}: run this command as the directory's owner (uid {})", .0.display(), .1)]
    NotOwner(PathBuf, u32),
    /// Another process is using the directory.
    #[error("this node's server, or another recovery, is running: stop it first")]
    Running,
    /// The node is not in the membership.
    #[error("this node is not a cluster member: it was removed or never joined")]
    NotMember,
    /// The node is a non-voter, and its cluster's version does not support fencing.
    #[error(
        "this node is a non-voter at cluster version {0}, and recovering one requires version \
         {FENCE_CLUSTER_VERSION}: recover a voter, or initialize a new cluster and run `tenure \
         operator raft snapshot restore`"
    )]
    NonVoter(u32),
    /// The node is already the only member.
    #[error("this node is already the only member of its cluster: start it normally")]
    AlreadySoleMember,
    /// These members have refused the node's history, and the operator has not chosen it.
    #[error(
        "this node's history conflicts with that of {}, which stopped when this node led. Each side \
         has acknowledged writes that the other lacks, such as revocations, so the highest term does \
         not show which to keep. To keep theirs, recover one of them. To keep this node's, pass \
         -keep-this-history. See docs/operations/damaged-nodes.md#a-majority-has-stopped",
        .0.join(" and ")
    )]
    Refused(Vec<String>),
    /// Reading the identity failed.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log or the state is unreadable, or has lost data.
    #[error(transparent)]
    Storage(OpenError),
    /// A disk operation failed.
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl From<OpenError> for RecoverError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Io(error) if error.kind() == io::ErrorKind::WouldBlock => Self::Running,
            error => Self::Storage(error),
        }
    }
}

/// A stopped node opened for recovery. Its server cannot start while this value exists.
pub struct SurvivingNode {
    data_dir: PathBuf,
    identity: NodeIdentity,
    storage: Accepted,
    /// The last entry in its state or log.
    last_log_id: LogId,
    /// The revision and time after that entry.
    applied: AppliedInfo,
    members: BTreeMap<NodeId, Member>,
    /// The log index of that membership.
    membership_index: u64,
    /// The ID of the last earlier recovery, or 0.
    last_recovery: u64,
    cluster_version: u32,
    is_non_voter: bool,
    is_fenced: bool,
    is_removed: bool,
    is_suspect: bool,
    /// The names of the members that have refused its history.
    refused_by: Vec<String>,
    is_history_chosen: bool,
    /// The first revision after the recovery.
    first_revision: u64,
    complete_until_ms: Option<u64>,
    opened_ms: u64,
}

impl SurvivingNode {
    /// Opens a stopped node's data directory without modifying it.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub async fn open(data_dir: &Path) -> Result<Self, RecoverError> {
        let no_node = || RecoverError::NoNode(data_dir.to_owned());
        let identity = NodeIdentity::load(data_dir)?.ok_or_else(no_node)?;
        let owner = fs_err::metadata(data_dir)?.uid();
        if owner != rustix::process::geteuid().as_raw() {
            return Err(RecoverError::NotOwner(data_dir.to_owned(), owner));
        }

        let mode = Mode::Recover(identity.node_id);
        let storage = storage::examine(data_dir, identity.cluster_id, mode).await?;
        let last_log_id = storage.last().ok_or(RecoverError::NotMember)?;
        let found = Inspection::read(&storage, &identity.cluster_id).map_err(OpenError::from)?;

        let is_fenced = fence::file::load(data_dir)?.is_some();
        let is_removed = removal::is_stored(data_dir)?
            || is_leaving(found.membership.membership(), identity.node_id);
        let is_out_of_service = is_fenced || is_removed || storage.log_fault().is_some();
        let checked = check_membership(&found, identity.node_id, is_out_of_service);
        if matches!(checked, Err(RecoverError::AlreadySoleMember)) {
            // That error's advice holds only if the node can start.
            NodeKey::check_files(data_dir)?;
        }
        checked?;

        let first_revision = batch::first_restored_revision(found.applied.revision)
            .ok_or_else(|| io::Error::other("failed to generate random bytes"))?;

        let membership = found.membership.membership();
        let complete_until = completeness::load(data_dir);
        let is_non_voter = is_non_voter(membership, identity.node_id, complete_until.is_some());
        let members = membership.nodes().map(|(id, member)| (*id, member.clone()));

        Ok(Self {
            data_dir: data_dir.to_owned(),
            is_suspect: storage.keeps_damaged_state() || found.has_diverged(identity.node_id),
            refused_by: refusals::names(&refusals::load(data_dir)?, membership),
            is_history_chosen: false,
            identity,
            storage,
            last_log_id,
            applied: found.applied,
            members: members.collect(),
            membership_index: found.membership.log_id().map_or(0, |id| id.index()),
            last_recovery: found.last_recovery,
            cluster_version: found.cluster_version,
            is_non_voter,
            is_fenced,
            is_removed,
            first_revision,
            // A copy of a running node's directory can have an older log than this record.
            complete_until_ms: complete_until
                .filter(|(_, log_id)| is_non_voter && *log_id <= last_log_id)
                .map(|(time_ms, _)| time_ms),
            opened_ms: SystemClock.wall_ms(),
        })
    }

    /// Returns the node's name.
    pub fn name(&self) -> &str {
        &self.identity.name
    }

    /// Returns the index of the last entry in the node's log or state.
    pub fn last_index(&self) -> u64 {
        self.last_log_id.index()
    }

    /// Returns the term of that entry. The most up-to-date survivor has the highest term,
    /// then the highest index.
    pub fn last_term(&self) -> u64 {
        self.last_log_id.committed_leader_id().term
    }

    /// Returns the cluster time of this node's last write in milliseconds since the Unix epoch, or
    /// `None` if there is none.
    pub fn last_write_ms(&self) -> Option<u64> {
        Some(self.applied.time_ms).filter(|time| *time > 0)
    }

    /// Returns whether the node is a non-voter, or was on its way to or from that role.
    pub fn is_non_voter(&self) -> bool {
        self.is_non_voter
    }

    /// Returns whether another recovered cluster has fenced the node. Recovery undoes that.
    pub fn is_fenced(&self) -> bool {
        self.is_fenced
    }

    /// Returns whether the node knows that its cluster removed it, or had begun to.
    pub fn is_removed(&self) -> bool {
        self.is_removed
    }

    /// Returns whether the node knows that its state is damaged or has diverged.
    pub fn is_suspect(&self) -> bool {
        self.is_suspect
    }

    /// Returns whether the recovery rebuilds a damaged state from the snapshot and the log.
    pub fn rebuilds_state(&self) -> bool {
        self.storage.rebuilds_state()
    }

    /// Returns whether the state has files that it does not list, of which the recovery keeps a copy.
    pub fn copies_state_aside(&self) -> bool {
        self.storage.copies_state_aside()
    }

    /// Returns the index up to which that state had writes, if the rebuild loses some.
    pub fn lost_state_index(&self) -> Option<u64> {
        self.storage.lost_state_end().map(|id| id.index())
    }

    /// Returns what the recovery loses, if no start accepts the node's log.
    pub fn log_fault(&self) -> Option<LogFault> {
        self.storage.log_fault().cloned()
    }

    /// Returns whether a leader has contradicted the node. That leader's cluster may still run.
    pub fn is_forked(&self) -> bool {
        self.storage.is_forked()
    }

    /// Returns the names of the members that stopped because this node's log contradicts theirs.
    pub fn refused_by(&self) -> &[String] {
        &self.refused_by
    }

    /// Allows the recovery although members have refused the node's history.
    pub fn choose_history(&mut self) {
        self.is_history_chosen = true;
    }

    /// Checks that the recovery needs no further choice by the operator.
    ///
    /// # Errors
    /// Members have refused the node's history, and it was not [chosen](Self::choose_history).
    pub fn check_history(&self) -> Result<(), RecoverError> {
        if self.refused_by.is_empty() || self.is_history_chosen {
            return Ok(());
        }
        Err(RecoverError::Refused(self.refused_by.clone()))
    }

    /// Returns the ID that the recovery will have. There is none below cluster version 7.
    pub fn recovery_id(&self) -> Option<u64> {
        (self.cluster_version >= FENCE_CLUSTER_VERSION).then_some(self.first_revision)
    }

    /// Returns whether the recovered cluster will be able to fence the other members.
    pub fn can_fence(&self) -> bool {
        self.recovery_id().is_some()
            && self.members.len() > 1
            && !self.is_removed
            && !self.is_forked()
    }

    /// Returns a time before which the node has every acknowledged write, in milliseconds since the
    /// Unix epoch. Only a non-voter records one.
    pub fn complete_until_ms(&self) -> Option<u64> {
        self.complete_until_ms
    }

    /// Returns the wall clock time that is recorded as the time of the recovery.
    pub fn recovery_time_ms(&self) -> u64 {
        self.opened_ms
    }

    /// Returns the other members, which recovery removes.
    pub fn others(&self) -> impl Iterator<Item = &Member> {
        let own_id = self.identity.node_id;
        self.members
            .iter()
            .filter_map(move |(id, member)| (*id != own_id).then_some(member))
    }

    /// Durably makes this node the only member.
    ///
    /// As after a restore, revisions continue far above any that the lost members may have used.
    /// The caller's `writes` are applied at the first new revision.
    ///
    /// # Errors
    /// Fails as [`Self::check_history`] does, or on a disk error. The recovery can be retried.
    pub async fn make_sole_member(self, writes: Vec<Op>) -> Result<(), RecoverError> {
        self.check_history()?;

        let term = self.storage.highest_term() + 1;
        let entries = self.recovery_entries(term, writes)?;

        // Vote for this node, so that no other candidate gets its vote in this term.
        let vote = Vote::new(term, self.identity.node_id);

        // The member list that was saved at join time must no longer be trusted.
        files::remove_file_if_exists(&self.data_dir.join(INITIAL_MEMBERS_FILE))?;
        self.storage.recover(vote, entries).await?;

        // Only now can the node no longer count for its old cluster's quorum.
        completeness::remove(&self.data_dir)?;
        removal::clear(&self.data_dir)?;
        Ok(fence::file::remove(&self.data_dir)?)
    }

    fn record(&self, id: u64) -> wire::Recovery {
        let mut members = self.members.clone();
        let survivor = members.remove(&self.identity.node_id);
        if !self.can_fence() {
            members.clear();
        }

        let old_member = |member| wire::OldMember {
            node: Some(codec::member_to_proto(member)),
            ..wire::OldMember::default()
        };

        wire::Recovery {
            format: FORMAT,
            id,
            survivor: survivor.map(|member| wire::Node {
                non_voter: self.is_non_voter,
                ..codec::member_to_proto(&member)
            }),
            recovered_ms: self.opened_ms,
            complete_until_ms: self.complete_until_ms,
            members: members
                .iter()
                .map(|(id, member)| (*id, old_member(member)))
                .collect(),
            progress: wire::FenceProgress::Unspecified.into(),
        }
    }

    fn recovery_entries(&self, term: u64, mut writes: Vec<Op>) -> Result<Vec<Entry>, RecoverError> {
        let own_id = self.identity.node_id;
        let own_member = Member {
            role: Role::Voter,
            ..self
                .members
                .get(&own_id)
                .ok_or(RecoverError::NotMember)?
                .clone()
        };
        let nodes = BTreeMap::from([(own_id, own_member)]);
        let membership = Membership::new(vec![BTreeSet::from([own_id])], nodes);

        if let Some(id) = self.recovery_id() {
            writes.push(fence::record::put(&self.record(id)));
        }

        let command = wire::Command {
            format: FORMAT,
            first_revision: self.first_revision,
            transactions: vec![batch::encode(writes)],
            time_ms: self.applied.time_ms,
            time_ahead_ms: self.applied.time_ahead_ms,
            swap_in: None,
        };

        let payloads = [
            EntryPayload::Blank,
            EntryPayload::Normal(Command(command.encode_to_vec().into())),
            EntryPayload::Membership(membership.map_err(io::Error::other)?),
        ];
        let entries = (self.last_index() + 1..)
            .zip(payloads)
            .map(|(index, payload)| Entry {
                log_id: LogId::new(term.into(), index),
                payload,
            });
        Ok(entries.collect())
    }
}

/// Fails unless a cluster with this membership can be recovered from the node `own_id`.
fn check_membership(
    found: &Inspection,
    own_id: NodeId,
    is_out_of_service: bool,
) -> Result<(), RecoverError> {
    let membership = found.membership.membership();
    let own_member = membership
        .get_node(&own_id)
        .ok_or(RecoverError::NotMember)?;

    if own_member.role.is_non_voter()
        && !membership.voter_ids().any(|voter| voter == own_id)
        && found.cluster_version < FENCE_CLUSTER_VERSION
    {
        return Err(RecoverError::NonVoter(found.cluster_version));
    }
    if membership.nodes().count() == 1 && !is_out_of_service {
        return Err(RecoverError::AlreadySoleMember);
    }

    Ok(())
}

/// Returns whether a membership is the first step of a voter's removal. The voter does not receive
/// the second step. A demotion differs in that its first step changes the role.
fn is_leaving(membership: &Membership, id: NodeId) -> bool {
    let [old, new] = membership.get_joint_config().as_slice() else {
        return false;
    };
    let role = membership.get_node(&id).map(|member| member.role);

    old.contains(&id) && !new.contains(&id) && role == Some(Role::Voter)
}

/// Returns whether a member has a non-voter's role, or had it before an unfinished promotion.
fn is_non_voter(membership: &Membership, id: NodeId, was_non_voter: bool) -> bool {
    let has_role = membership
        .get_node(&id)
        .is_some_and(|member| member.role.is_non_voter());
    let votes = membership
        .get_joint_config()
        .iter()
        .all(|voters| voters.contains(&id));

    has_role || (was_non_voter && !votes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_removal_makes_a_voter_leave() {
        for (old, new, non_voter, expected) in [
            (&[1, 2][..], &[1][..], false, true),
            (&[1, 2], &[1], true, false),
            (&[1], &[1, 2], false, false),
            (&[1, 2], &[2], false, false),
            (&[1], &[1, 3], false, false),
        ] {
            let nodes = [1, 2, 3].map(|id| {
                let role = Role::from_non_voter(non_voter && id == 2);
                (
                    id,
                    Member {
                        role,
                        ..Member::default()
                    },
                )
            });
            let voters = [old, new].map(|ids| ids.iter().copied().collect());
            let membership = Membership::new(voters.to_vec(), BTreeMap::from(nodes)).unwrap();

            assert_eq!(is_leaving(&membership, 2), expected, "{old:?} to {new:?}");
        }
    }
}
