//! Status reporting for a node and its peers.

use std::{
    collections::BTreeSet,
    io,
    sync::{PoisonError, atomic::Ordering},
};

use openraft::async_runtime::watch::WatchReceiver;
use tenure_platform::blocking::spawn_blocking;

use super::{
    Core, Impairments, Node, Quorum,
    cluster_version::version_or_baseline,
    polling::POLL_INTERVAL,
    sample::{PeerSample, SAMPLE_AGE_MAX},
    voter_sets::VoterSets,
};
use crate::batch::{self, ProposedCounts};
use crate::data_dir::files;
use crate::limits::CLUSTER_VERSION;
use crate::{
    data_dir::files::DiskSpace,
    database_stats::DatabaseStats,
    types::{Member, NodeId, Revision},
};

/// A member as this node sees it.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// Its node ID.
    pub id: NodeId,
    /// Its name, addresses and key. The addresses are the reported ones if it responded recently.
    pub member: Member,
    /// Whether it is a voter rather than a learner or a non-voter.
    pub voter: bool,
    /// Whether it is the leader.
    pub leader: bool,
    /// Whether it is unsealed, if it responded recently.
    pub unsealed: Option<bool>,
    /// Its applied index, if it responded recently.
    pub applied_index: Option<u64>,
    /// Its Tenure version, if it responded recently.
    pub version: Option<String>,
    /// The highest cluster version that it supports, if it responded recently.
    pub supported_cluster_version: Option<u32>,
    /// Why it does not keep up, if it responded recently.
    pub impairments: Option<Impairments>,
    /// Whether its state was damaged or diverged when it last responded.
    pub is_suspect: bool,
    /// On the leader, the number of snapshots that it has been sent without catching up.
    pub snapshot_transfers: u32,
}

impl MemberStatus {
    /// Returns whether it responds, but lags or has a stalled disk.
    pub fn is_impaired(&self) -> bool {
        self.impairments.is_some_and(Impairments::any)
    }

    /// Returns whether it responds, is unsealed, has a sound state, and keeps up with the leader.
    pub fn is_healthy(&self) -> bool {
        self.unsealed == Some(true)
            && !self.is_suspect
            && self.impairments.is_some_and(|found| !found.any())
    }

    /// Returns whether it is a non-voter. A member that is being demoted is still a voter.
    pub fn is_non_voter(&self) -> bool {
        !self.voter && self.member.role.is_non_voter()
    }
}

/// A node's view of itself and its cluster.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// This node's ID.
    pub id: NodeId,
    /// Current term.
    pub term: u64,
    /// The leader, if it is known and has a quorum.
    pub leader: Option<NodeId>,
    /// The quorum status.
    pub quorum: Quorum,
    /// Whether this node is active.
    pub active: bool,
    /// Cluster time at which it became active, in milliseconds since the Unix epoch.
    pub active_since_ms: Option<u64>,
    /// Last index in the log.
    pub last_log_index: u64,
    /// Last index known to be committed.
    pub committed_index: u64,
    /// Last applied index.
    pub applied_index: u64,
    /// Bytes of log since the last snapshot.
    pub log_bytes: u64,
    /// Index covered by the last snapshot.
    pub snapshot_index: Option<u64>,
    /// Last index that was purged from the log. A follower that lacks it needs a snapshot.
    pub purged_index: Option<u64>,
    /// The cluster version that this node has applied.
    pub cluster_version: u32,
    /// Revision of the state.
    pub revision: Revision,
    /// Cluster time, milliseconds since the epoch.
    pub cluster_time_ms: u64,
    /// This node's wall clock minus the voters' median, milliseconds.
    pub clock_skew_ms: i64,
    /// Cluster time minus the voters' median, milliseconds.
    pub time_ahead_ms: i64,
    /// Totals proposed by this node since it started.
    pub proposed: ProposedCounts,
    /// State rows read on this node since it started.
    pub rows_read: u64,
    /// All members.
    pub members: Vec<MemberStatus>,
    voter_sets: VoterSets,
}

impl NodeStatus {
    /// Returns how many of the available voters can fail before the quorum is lost.
    pub fn failure_tolerance(&self, is_available: impl Fn(&MemberStatus) -> bool) -> usize {
        if self.quorum != Quorum::Held {
            return 0;
        }

        let available = self.members.iter().filter(|member| is_available(member));
        self.voter_sets
            .failure_tolerance(&available.map(|member| member.id).collect())
    }

    /// Returns whether a follower's promotion to voter is still being committed.
    pub fn is_being_promoted(&self, member: &MemberStatus) -> bool {
        self.leader.is_some_and(|leader| leader != member.id)
            && self.voter_sets.is_adding(member.id)
    }

    /// Returns this node's own entry, once its log has one.
    pub fn own_member(&self) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.id == self.id)
    }

    /// Returns whether this node is a non-voter.
    pub fn is_non_voter(&self) -> bool {
        self.own_member().is_some_and(MemberStatus::is_non_voter)
    }
}

impl Node {
    /// Returns the status of this node and its cluster, or `None` if the node is uninitialized.
    pub fn status(&self) -> Option<NodeStatus> {
        let core = self.core()?;
        let metrics = core.raft.metrics();
        let metrics = metrics.borrow_watched().clone();
        let applied = core.state.applied();
        let membership = metrics.membership_config.membership();
        let voters: Vec<NodeId> = membership.voter_ids().collect();

        let quorum = self.quorum();
        // Raft keeps reporting a leader that has died or lost its quorum.
        let leader = metrics.current_leader.filter(|_| quorum == Quorum::Held);

        let members = membership
            .nodes()
            .map(|(id, member)| {
                let sample = self.recent_sample(core, *id);
                let is_self = *id == core.identity.node_id;
                MemberStatus {
                    id: *id,
                    member: self
                        .with_current_addresses(core, *id, member)
                        .without_placeholders(),
                    voter: voters.contains(id),
                    leader: leader == Some(*id),
                    impairments: self.impairments(core, *id),
                    is_suspect: self.is_member_suspect(*id),
                    snapshot_transfers: self.shared.peers.catch_ups().transfers(*id),
                    unsealed: if is_self {
                        Some(self.shared.unsealed.load(Ordering::Acquire))
                    } else {
                        sample.as_ref().map(|sample| sample.unsealed)
                    },
                    applied_index: if is_self {
                        Some(applied.index)
                    } else {
                        sample.as_ref().map(|sample| sample.applied_index)
                    },
                    supported_cluster_version: if is_self {
                        Some(CLUSTER_VERSION)
                    } else {
                        sample
                            .as_ref()
                            .map(|sample| version_or_baseline(sample.supported_cluster_version))
                    },
                    version: if is_self {
                        Some(env!("CARGO_PKG_VERSION").to_owned())
                    } else {
                        sample.map(|sample| sample.version)
                    },
                }
            })
            .collect();

        let active = self.is_active();
        let since = self.shared.active.load();
        let since = since.as_deref().map(|active| active.since_ms);

        Some(NodeStatus {
            id: core.identity.node_id,
            term: metrics.current_term,
            leader,
            quorum,
            active,
            active_since_ms: since.filter(|_| active),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed_index: metrics.cluster_committed.map_or(0, |id| id.index()),
            applied_index: applied.index,
            log_bytes: core.log.bytes_since_purge(),
            snapshot_index: metrics.snapshot.map(|id| id.index()),
            purged_index: metrics.purged.map(|id| id.index()),
            cluster_version: core.state.cluster_version(),
            revision: applied.revision,
            cluster_time_ms: core.clock.now_ms(),
            clock_skew_ms: core.clock.skew_ms(),
            time_ahead_ms: core.clock.ahead_ms(),
            proposed: *batch::lock(&self.shared.proposed),
            rows_read: core.state.rows_read(),
            members,
            voter_sets: VoterSets::new(core.state.membership().membership(), membership),
        })
    }

    /// Returns the name and statistics of each database, or `None` if the node is uninitialized or
    /// its state is being replaced. May block.
    pub fn database_stats(&self) -> Option<[(&'static str, DatabaseStats); 2]> {
        let core = self.core()?;
        let state = core.state.view().ok()?.generation().stats().ok()?;

        Some([("state", state), ("log", core.log.stats().ok()?)])
    }

    /// Reports the names of this node's snapshot schedules to its peers. Only the first call has an
    /// effect, because a change of schedules needs a restart.
    pub fn announce_snapshot_schedules(&self, names: Vec<String>) {
        self.shared.snapshot_schedules.get_or_init(|| names);
    }

    /// Returns the names of the snapshot schedules that the other members last reported. A member
    /// that has stopped responding still counts, until it is removed.
    pub fn snapshot_schedules_of_peers(&self) -> BTreeSet<String> {
        let samples = self.shared.samples();
        samples
            .values()
            .flat_map(|sample| &sample.snapshot_schedules)
            .cloned()
            .collect()
    }

    /// Samples free disk space periodically. A hung disk blocks only this task and one thread.
    pub(super) async fn sample_disk_space(self) {
        loop {
            let dir = self.shared.config.data_dir.clone();
            let disk = spawn_blocking(move || files::disk_space(&dir)).await;
            let disk = disk.ok().and_then(Result::ok);
            *self.lock_disk() = disk;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the latest disk space sample, or `None` if sampling failed. Samples are taken every
    /// half second.
    pub fn disk(&self) -> Option<DiskSpace> {
        *self.lock_disk()
    }

    fn lock_disk(&self) -> std::sync::MutexGuard<'_, Option<DiskSpace>> {
        let disk = self.shared.disk.lock();
        disk.unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the name and free disk bytes of this node and of each member that reported them
    /// recently. `own_bytes` of this node's files count as free.
    pub(super) async fn free_space_by_member(
        &self,
        own_bytes: u64,
    ) -> io::Result<Vec<(String, u64)>> {
        let dir = self.shared.config.data_dir.clone();
        let local_space = spawn_blocking(move || files::disk_space(&dir)).await;
        let mut free = vec![(
            "this node".to_owned(),
            local_space.map_err(io::Error::other)??.free + own_bytes,
        )];

        let Some(core) = self.core() else {
            return Ok(free);
        };
        let stored = core
            .raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        free.extend(stored.membership().nodes().filter_map(|(id, member)| {
            let sample = self.recent_sample(core, *id)?;
            Some((member.name.clone(), sample.disk_free?))
        }));
        Ok(free)
    }

    /// Returns a peer's last status response, unless it is older than [`SAMPLE_AGE_MAX`].
    pub(super) fn recent_sample(&self, core: &Core, id: NodeId) -> Option<PeerSample> {
        let now = core.clock.boottime();
        let sample = self.shared.samples().get(&id).cloned()?;
        (now.saturating_sub(sample.at) <= SAMPLE_AGE_MAX).then_some(sample)
    }
}
