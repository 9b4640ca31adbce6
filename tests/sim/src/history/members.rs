//! The operator's changes to a cluster's members.

use std::time::Duration;

use tenure_proto::v1;
use tokio::time::{sleep, timeout};

use super::{History, POLL_INTERVAL, block_only, lineage::Member, restart};
use crate::{
    faults::SETTLE_TIME,
    machine::{self, JoinTarget},
    operator,
    simulation::Action,
    workloads::mount_request,
    world::{random, world},
};

/// The operator waits this long for a join, because the cluster may have stopped.
const JOIN_TIME: Duration = Duration::from_secs(4);

impl History {
    /// Starts the first cluster, with one or three voters.
    pub(super) async fn start_cluster(&self) {
        operator::initialize(self.client).await;
        self.client.insist_at(0, &mount_request()).await;
        self.save(0).await;

        let voters = random().pick(&[1, 1, 3]);
        let target = JoinTarget {
            through: 0,
            is_non_voter: false,
        };
        for node in 1..voters {
            self.start_empty(node, 0, target).await;
        }

        for node in 0..voters {
            while self.count_voters(node).await < voters {
                sleep(POLL_INTERVAL).await;
            }
            self.update(node, |member| {
                member.always_votes = true;
                member.is_joining = false;
            });
        }

        for _ in 0..random().between(4..=16) {
            self.write(0).await;
        }
    }

    async fn members(&self, node: usize) -> Vec<v1::Member> {
        let request = v1::GetClusterStatusRequest::default();
        self.client.insist_at(node, &request).await.members
    }

    async fn count_voters(&self, node: usize) -> usize {
        let members = self.members(node).await;
        members
            .iter()
            .filter(|one| one.role() == v1::MemberRole::Voter)
            .count()
    }

    /// Adds some members. The last one's join is often interrupted.
    pub(super) async fn grow(&self, cluster: usize) {
        for _ in 0..random().pick(&[1, 1, 2]) {
            self.join(cluster, random().chance(80), false).await;
        }

        // Only a recovered cluster's log has the memberships of other clusters.
        if random().chance(if cluster == 0 { 15 } else { 75 }) {
            self.join(cluster, random().chance(80), true).await;
        }
    }

    /// Joins a node. An interrupted one is cut off from its cluster at a random index of the log.
    pub(super) async fn join(&self, cluster: usize, is_non_voter: bool, is_interrupted: bool) {
        let through = self.any_node(cluster, Member::is_reliable);
        let Some((node, through)) = self.spare_node(cluster).zip(through) else {
            return;
        };
        self.start_empty(
            node,
            cluster,
            JoinTarget {
                through,
                is_non_voter,
            },
        )
        .await;

        if is_interrupted {
            self.interrupt_join(node, cluster, through).await;
        } else if timeout(JOIN_TIME, operator::wait_until_serving(self.client, node))
            .await
            .is_ok()
        {
            self.update(node, |member| member.is_joining = false);
        }

        // Its target may later belong to another cluster.
        if world().replicas.applied_index(node).is_none() {
            self.wipe(node).await;
        }
    }

    async fn interrupt_join(&self, node: usize, cluster: usize, through: usize) {
        let replicas = &world().replicas;

        // Its log is ahead of its state, so a cut near the end would interrupt nothing.
        let last = replicas.applied_index(through).unwrap_or_default();
        let index = random().between(0..=last * 2 / 3);

        let reached = timeout(JOIN_TIME, async {
            while replicas.applied_index(node) < Some(index) {
                sleep(world().plan.tick).await;
            }
        });
        if reached.await.is_err() {
            return;
        }

        block_only(node, &self.cluster(cluster).nodes());
        world().trace(format_args!(
            "n{node} has applied {index} of {last} entries"
        ));
        world().count("history", "join interrupted");

        // Otherwise its first unseal keeps waiting for the rest of the log.
        if random().chance(85) {
            sleep(random().millis(0..=200)).await;
            restart(node).await;
            while replicas.applied_index(node).is_none() {
                sleep(SETTLE_TIME).await;
            }
        }
    }

    /// Returns an unused node, or sometimes one from another cluster, whose address is then reused.
    fn spare_node(&self, cluster: usize) -> Option<usize> {
        let (unused, used): (Vec<_>, Vec<_>) = (0..world().plan.nodes)
            .filter(|node| self.cluster_of(*node) != Some(cluster))
            .partition(|node| self.cluster_of(*node).is_none());

        match random().pick_any(&used) {
            Some(node) if unused.is_empty() || random().chance(10) => Some(node),
            _ => unused.first().copied(),
        }
    }

    async fn wipe(&self, node: usize) {
        self.update(node, |member| member.has_left = true);

        world().request(Action::Kill(node));
        world().request(Action::Wipe(node));
        sleep(SETTLE_TIME).await;
    }

    async fn start_empty(&self, node: usize, cluster: usize, target: JoinTarget) {
        self.wipe(node).await;
        block_only(node, &[]);

        world().trace(format_args!("n{node} joins cluster {cluster}: {target:?}"));
        world().machines[node].cluster.set(cluster);
        world().machines[node].join.set(Some(target));
        world().request(Action::Start(node));

        self.cluster(cluster).members.push(Member {
            node,
            may_vote: !target.is_non_voter,
            is_joining: true,
            ..Member::default()
        });
    }

    /// Returns a node to call, and a follower with its entry. A change names the entry's ID, so that
    /// a delayed request cannot affect the node's successor.
    async fn choose_follower(&self, cluster: usize) -> Option<(usize, usize, v1::Member)> {
        let through = self.any_node(cluster, Member::is_reliable)?;
        let members = self.members(through).await;

        let followers = self
            .cluster(cluster)
            .nodes()
            .into_iter()
            .filter_map(|node| {
                let entry = members
                    .iter()
                    .rfind(|one| one.name == machine::name(node))?;
                (!entry.leader).then(|| (through, node, entry.clone()))
            });
        random().pick_any(&Vec::from_iter(followers))
    }

    /// Removes a member, and waits until it reports that. It keeps running.
    pub(super) async fn remove(&self, cluster: usize) -> Option<()> {
        let (through, node, entry) = self.choose_follower(cluster).await?;
        let peer = Some(v1::remove_peer_request::Peer::NodeId(entry.node_id));

        world().trace(format_args!("n{node} is being removed"));
        self.update(node, |member| member.may_be_removed = true);
        self.client
            .try_at(through, &v1::RemovePeerRequest { peer })
            .await?;

        self.wait_for_problem(node, "removed_from_cluster").await;

        // A member that a recovery has dropped reports the same problem, but does not store it.
        if self.lineage.borrow().recoveries_from(cluster).count() == 0 {
            self.update(node, |member| member.has_reported_removal = true);
        }
        Some(())
    }

    /// Promotes or demotes a member.
    pub(super) async fn change_role(&self, cluster: usize) -> Option<()> {
        let (through, node, entry) = self.choose_follower(cluster).await?;

        world().trace(format_args!("n{node} is changing its role"));
        self.update(node, |member| {
            member.always_votes = false;
            member.may_vote = true;
        });

        if entry.role() == v1::MemberRole::NonVoter {
            let peer = Some(v1::promote_peer_request::Peer::NodeId(entry.node_id));
            self.client
                .try_at(through, &v1::PromotePeerRequest { peer })
                .await
                .map(drop)
        } else {
            let peer = Some(v1::demote_peer_request::Peer::NodeId(entry.node_id));
            self.client
                .try_at(through, &v1::DemotePeerRequest { peer })
                .await
                .map(drop)
        }
    }
}
