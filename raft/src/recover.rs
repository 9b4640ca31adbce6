//! Recovery from permanent quorum loss: makes a stopped node the only member of its cluster. Writes
//! that the others acknowledged but this node never received are lost, so only an operator may
//! start a recovery.
//!
//! Recovery appends two entries in a new term: one that advances the revision past any that the
//! lost writes may have used, and a membership with only this node. The other members must rejoin
//! as new nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
};

use futures_util::StreamExt;
use openraft::{
    EntryPayload, RaftLogReader,
    storage::{RaftLogStorage, RaftLogStorageExt, StorageHelper},
};
use prost::Message;
use tenure_proto::internal as wire;

use crate::{
    batch, codec, files,
    identity::{IdentityError, NodeIdentity},
    limits::FORMAT,
    log::{LogError, LogStore},
    node::INITIAL_MEMBERS_FILE,
    state::{AppliedInfo, NoObserver, State, StateError, StateMachine},
    txn::Op,
    types::{Command, Entry, LogId, Member, Membership, NodeId, Revision, Role, TypeConfig, Vote},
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
    /// The server is running.
    #[error("this node's server is running: stop it first")]
    Running,
    /// The node is not in the membership.
    #[error("this node is not a cluster member: it was removed or never joined")]
    NotMember,
    /// The node is a non-voter.
    #[error(
        "this node is a non-voter, and a cluster cannot be recovered from one: recover a voter, or \
         initialize a new cluster and run `tenure operator raft snapshot restore`"
    )]
    NonVoter,
    /// The node is already the only member.
    #[error("this node is already the only member of its cluster: start it normally")]
    AlreadySoleMember,
    /// Reading the identity failed.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log is unreadable or has lost entries.
    #[error(transparent)]
    Log(LogError),
    /// Reading the state failed.
    #[error(transparent)]
    State(#[from] StateError),
    /// A disk operation failed.
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl From<LogError> for RecoverError {
    fn from(error: LogError) -> Self {
        match error {
            // RocksDB reports a held lock only in the error text.
            LogError::Rocks(error) if is_locked(error.as_ref()) => Self::Running,
            error => Self::Log(error),
        }
    }
}

fn is_locked(text: &str) -> bool {
    text.contains("While lock file") || text.contains("lock hold by")
}

/// A stopped node opened for recovery. Its server cannot start while this value exists.
pub struct SurvivingNode {
    data_dir: PathBuf,
    identity: NodeIdentity,
    log: LogStore,
    vote: Option<Vote>,
    last_log_id: LogId,
    last_write_ms: Option<u64>,
    time_ahead_ms: i64,
    /// The highest revision in its state or log.
    revision: Revision,
    members: BTreeMap<NodeId, Member>,
}

impl SurvivingNode {
    /// Opens a stopped node's data directory without modifying it.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub async fn open(data_dir: &Path) -> Result<Self, RecoverError> {
        let no_node = || RecoverError::NoNode(data_dir.to_owned());
        let identity = NodeIdentity::load(data_dir)?.ok_or_else(no_node)?;
        let owner = std::fs::metadata(data_dir)?.uid();
        if owner != rustix::process::geteuid().as_raw() {
            return Err(RecoverError::NotOwner(data_dir.to_owned(), owner));
        }
        let mut log = LogStore::open(data_dir)?;
        let state = State::open(data_dir, identity.cluster_id, Arc::new(NoObserver))?;
        let mut applied = state.applied();
        let mut machine = StateMachine::new(state);
        let mut helper = StorageHelper::new(&mut log, &mut machine);
        let membership = helper.get_membership().await.map_err(io::Error::other)?;
        let members: BTreeMap<NodeId, Member> = membership
            .effective()
            .membership()
            .nodes()
            .map(|(id, member)| (*id, member.clone()))
            .collect();
        let own_member = (members.get(&identity.node_id)).ok_or(RecoverError::NotMember)?;
        let mut voters = membership.effective().membership().voter_ids();
        if own_member.role.is_non_voter() && !voters.any(|voter| voter == identity.node_id) {
            return Err(RecoverError::NonVoter);
        }
        if members.len() == 1 {
            return Err(RecoverError::AlreadySoleMember);
        }
        let last = log.get_log_state().await?.last_log_id.ok_or_else(no_node)?;
        let mut reader = log.get_log_reader().await;
        replay(&mut reader, &mut applied).await?;
        Ok(Self {
            data_dir: data_dir.to_owned(),
            vote: reader.read_vote().await?,
            last_write_ms: Some(applied.time_ms).filter(|time| *time > 0),
            time_ahead_ms: applied.time_ahead_ms,
            revision: applied.revision,
            identity,
            log,
            last_log_id: last,
            members,
        })
    }

    /// Returns the node's name.
    pub fn name(&self) -> &str {
        &self.identity.name
    }

    /// Returns the index of the last log entry.
    pub fn last_index(&self) -> u64 {
        self.last_log_id.index()
    }

    /// Returns the term of the last log entry. The most up-to-date survivor has the highest term,
    /// then the highest index.
    pub fn last_term(&self) -> u64 {
        self.last_log_id.committed_leader_id().term
    }

    /// Returns the cluster time of this node's last write in milliseconds since the Unix epoch, or
    /// `None` if there is none.
    pub fn last_write_ms(&self) -> Option<u64> {
        self.last_write_ms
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
    /// Fails on a disk error. The recovery can be retried.
    pub async fn make_sole_member(mut self, writes: Vec<Op>) -> Result<(), RecoverError> {
        let own_id = self.identity.node_id;
        let voted_term = self.vote.as_ref().map_or(0, |vote| vote.leader_id.term);
        let term = self.last_term().max(voted_term) + 1;
        let mut own_member = self
            .members
            .remove(&own_id)
            .ok_or(RecoverError::NotMember)?;
        // The quorum may have been lost during this node's demotion.
        own_member.role = Role::Voter;
        let nodes = BTreeMap::from([(own_id, own_member)]);
        let membership = Membership::new(vec![BTreeSet::from([own_id])], nodes);
        let first_revision = batch::first_restored_revision(self.revision);
        let command = wire::Command {
            format: FORMAT,
            first_revision: first_revision
                .ok_or_else(|| io::Error::other("failed to generate random bytes"))?,
            transactions: vec![batch::encode(writes)],
            time_ms: self.last_write_ms.unwrap_or(0),
            time_ahead_ms: self.time_ahead_ms,
            swap_in: None,
        };
        let payloads = [
            EntryPayload::Normal(Command(command.encode_to_vec().into())),
            EntryPayload::Membership(membership.map_err(io::Error::other)?),
        ];
        let entries = (self.last_log_id.index() + 1..)
            .zip(payloads)
            .map(|(index, payload)| Entry {
                log_id: LogId::new(term.into(), index),
                payload,
            });
        let entries: Vec<Entry> = entries.collect();
        // Vote for this node, so that no other candidate gets its vote in this term.
        self.log.save_vote(&Vote::new(term, own_id)).await?;
        self.log
            .blocking_append(entries)
            .await
            .map_err(io::Error::other)?;
        // Remove the member list saved at join time, so that those members are no longer trusted.
        files::remove_file_if_exists(&self.data_dir.join(INITIAL_MEMBERS_FILE))?;
        self.log.close();
        Ok(())
    }
}

/// Advances the revision and time of `applied` over the entries that the state has not applied.
async fn replay(
    reader: &mut impl RaftLogReader<TypeConfig>,
    applied: &mut AppliedInfo,
) -> Result<(), RecoverError> {
    let mut entries = pin!(reader.entries_stream(applied.index + 1..).await);
    while let Some(entry) = entries.next().await {
        let EntryPayload::Normal(command) = entry?.payload else {
            continue;
        };
        let command: wire::Command = codec::decode("command", command.0).map_err(LogError::from)?;
        let last = command.first_revision + command.transactions.len() as u64;
        applied.revision = applied.revision.max(last);
        applied.time_ms = applied.time_ms.max(command.time_ms);
        applied.time_ahead_ms = command.time_ahead_ms;
    }
    Ok(())
}
