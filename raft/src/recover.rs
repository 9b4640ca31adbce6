//! A way back when the quorum is gone for good: a node that is stopped becomes the only member of its
//! cluster, with all that it has. What the others acknowledged and it never got is lost; so this is for
//! an operator to decide, never for a node.
//!
//! It appends two entries in a new term: one that skips the lost revisions, and a membership of only
//! this node. The other members have to join again as new nodes.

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
    node::FIRST_MEMBERS_FILE,
    state::{AppliedInfo, NoObserver, State, StateError, StateMachine},
    txn::Op,
    types::{Command, Entry, LogId, Member, Membership, NodeId, Revision, TypeConfig, Vote},
};

/// Why a node can't be made the only member.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// There is no node.
    #[error("{}: no node of a cluster has its data here", .0.display())]
    NoNode(PathBuf),
    /// Files that others write can't be used by the server afterwards.
    #[error("{}: run this as the user that owns it (uid {})", .0.display(), .1)]
    NotOwner(PathBuf, u32),
    /// The server runs.
    #[error("the server of this node runs: stop it first")]
    Running,
    /// It was taken out of the cluster.
    #[error("this node is no member of its cluster: it was removed, or never got in")]
    NotMember,
    /// Nothing is to be done.
    #[error("this node is the only member of its cluster already: start it")]
    Alone,
    /// The identity can't be read.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log can't be read, or came back shorter than it was.
    #[error(transparent)]
    Log(LogError),
    /// The state can't be read.
    #[error(transparent)]
    State(#[from] StateError),
    /// The disk.
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl From<LogError> for RecoverError {
    fn from(error: LogError) -> Self {
        match error {
            // RocksDB tells a lock that is held by its text alone.
            LogError::Rocks(error) if is_locked(error.as_ref()) => Self::Running,
            error => Self::Log(error),
        }
    }
}

fn is_locked(text: &str) -> bool {
    text.contains("While lock file") || text.contains("lock hold by")
}

/// A node that is stopped, opened for this. While it is held its server can't start.
pub struct Survivor {
    data_dir: PathBuf,
    identity: NodeIdentity,
    log: LogStore,
    vote: Option<Vote>,
    last: LogId,
    last_write_ms: Option<u64>,
    time_ahead_ms: i64,
    /// The highest revision in its state or log.
    revision: Revision,
    members: BTreeMap<NodeId, Member>,
}

impl Survivor {
    /// Opens the data folder of a node that is stopped. Changes nothing.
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
        if !members.contains_key(&identity.node_id) {
            return Err(RecoverError::NotMember);
        }
        if members.len() == 1 {
            return Err(RecoverError::Alone);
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
            last,
            members,
        })
    }

    /// Name of this node.
    pub fn name(&self) -> &str {
        &self.identity.name
    }

    /// Index of the last entry in its log.
    pub fn last_index(&self) -> u64 {
        self.last.index()
    }

    /// Term of that entry: of two survivors, the one with the later term has more, and with the same
    /// term the one with the higher index.
    pub fn last_term(&self) -> u64 {
        self.last.committed_leader_id().term
    }

    /// Cluster time of the last write that this node has, milliseconds since the epoch; `None` if
    /// nothing was written.
    pub fn last_write_ms(&self) -> Option<u64> {
        self.last_write_ms
    }

    /// The other members, which the cluster will know no more.
    pub fn others(&self) -> impl Iterator<Item = &Member> {
        let own = self.identity.node_id;
        self.members
            .iter()
            .filter_map(move |(id, member)| (*id != own).then_some(member))
    }

    /// Makes this node the only member. Durable when it returns.
    ///
    /// Revisions continue far above those that the lost members may have used, as after a restore.
    /// `marks` are written at the first new revision.
    ///
    /// # Errors
    /// The disk fails; it can be tried again.
    pub async fn make_alone(mut self, marks: Vec<Op>) -> Result<(), RecoverError> {
        let own = self.identity.node_id;
        let voted = self.vote.as_ref().map_or(0, |vote| vote.leader_id.term);
        let term = self.last_term().max(voted) + 1;
        let own_member = self.members.remove(&own).ok_or(RecoverError::NotMember)?;
        let nodes = BTreeMap::from([(own, own_member)]);
        let membership = Membership::new(vec![BTreeSet::from([own])], nodes);
        let first_revision = batch::after_gap(self.revision);
        let command = wire::Command {
            format: FORMAT,
            first_revision: first_revision.ok_or_else(|| io::Error::other("no randomness"))?,
            transactions: vec![batch::encode(marks)],
            time_ms: self.last_write_ms.unwrap_or(0),
            time_ahead_ms: self.time_ahead_ms,
            swap_in: None,
        };
        let payloads = [
            EntryPayload::Normal(Command(command.encode_to_vec().into())),
            EntryPayload::Membership(membership.map_err(io::Error::other)?),
        ];
        let entries = (self.last.index() + 1..)
            .zip(payloads)
            .map(|(index, payload)| Entry {
                log_id: LogId::new(term.into(), index),
                payload,
            });
        let entries: Vec<Entry> = entries.collect();
        // Nobody else gets this vote: the term is this node's own.
        self.log.save_vote(&Vote::new(term, own)).await?;
        self.log
            .blocking_append(entries)
            .await
            .map_err(io::Error::other)?;
        // Whoever was named there may speak no more.
        files::remove_file_if_there(&self.data_dir.join(FIRST_MEMBERS_FILE))?;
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
