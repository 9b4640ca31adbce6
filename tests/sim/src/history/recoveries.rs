//! The operator's recoveries and fences.

use std::time::Duration;

use tenure_proto::v1;
use tokio::time::{sleep, timeout};

use super::{History, POLL_INTERVAL, block_only, lineage::Recovery, stop};
use crate::{
    faults::SETTLE_TIME,
    machine::{Disk, Inspection},
    operator,
    simulation::Action,
    world::{random, world},
};

/// Long enough for a fence to reach members that it learns of from other members' receipts.
const FENCE_TIME: Duration = Duration::from_secs(12);

impl History {
    /// Stops and recovers a member, and returns it once it serves. Returns `None` if `recover` rejects it.
    pub(super) async fn recover_any(&self, old_cluster: usize) -> Option<usize> {
        let survivor = self.choose_survivor(old_cluster)?;
        let machine = &world().machines[survivor];

        stop(survivor).await;

        // No simulated time passes during `recover`, so it would wait forever for a hung disk.
        machine.disk.send_replace(Disk::Healthy);
        world().request(Action::Inspect(survivor));
        sleep(SETTLE_TIME).await;

        let Some(inspection) = machine.inspection.get() else {
            world().request(Action::Start(survivor));
            sleep(SETTLE_TIME).await;
            return None;
        };
        self.check_removal(survivor, old_cluster, inspection);

        let cluster = self.lineage.borrow_mut().recover(Recovery {
            old_cluster,
            survivor,
            can_fence: inspection.has_other_members && !inspection.is_removed,
        });
        machine.cluster.set(cluster);
        world().trace(format_args!(
            "n{survivor} leaves cluster {old_cluster} for cluster {cluster}"
        ));
        if old_cluster > 0 {
            world().count("history", "recovered cluster recovered again");
        }

        self.cut_links(survivor, old_cluster);
        world().request(Action::Recover(survivor));
        world().request(Action::Start(survivor));
        operator::wait_until_serving(self.client, survivor).await;

        if random().chance(30) {
            self.save(survivor).await;
        }
        Some(survivor)
    }

    /// Prefers removed members and non-voters, without which the old cluster keeps its quorum.
    fn choose_survivor(&self, cluster: usize) -> Option<usize> {
        let removed = self.any_node(cluster, |one| one.may_be_removed && !one.is_joining);
        let non_voter = self.any_node(cluster, |one| !one.may_vote && !one.is_joining);

        match removed.or(non_voter) {
            Some(node) if random().chance(75) => Some(node),
            _ => self.any_node(cluster, |one| !one.is_joining || random().chance(30)),
        }
    }

    /// Checks that `recover` knows of a reported removal, and invents none.
    fn check_removal(&self, node: usize, cluster: usize, inspection: Inspection) {
        let cluster = self.cluster(cluster);

        if !inspection.is_removed {
            if cluster
                .nodes_where(|one| one.has_reported_removal)
                .contains(&node)
            {
                world().fail(format_args!(
                    "n{node} has forgotten the removal that it reported"
                ));
            }
            return;
        }

        if !cluster
            .nodes_where(|one| one.may_be_removed)
            .contains(&node)
        {
            world().fail(format_args!(
                "n{node} has stored a removal that nobody requested"
            ));
        }
        if !inspection.holds_expiration {
            world().fail(format_args!(
                "recovering the removed n{node} does not hold expiration"
            ));
        }
        world().count("history", "removed member recovered");
    }

    /// Cuts a survivor off from no node, from random ones, or from the old voters' region.
    fn cut_links(&self, survivor: usize, old_cluster: usize) {
        let blocked = match random().index(6) {
            0 => Vec::new(),
            1 => (0..world().plan.nodes)
                .filter(|_| random().chance(50))
                .collect(),
            _ => self
                .cluster(old_cluster)
                .nodes_where(|one| one.may_vote && !one.is_joining),
        };
        block_only(survivor, &blocked);
    }

    /// Usually requests a fence, for all recoveries or for one. Sometimes dismisses it, or forgets to.
    pub(super) async fn decide_on_fence(&self, node: usize) -> Option<()> {
        let cluster = self.cluster_of(node)?;
        let mut request = v1::FenceRequest::default();

        match random().index(12) {
            0 => return None,
            // Later recoveries then inherit a fence that was never requested.
            4..=7 if cluster == 1 => return None,
            1 => request.dismiss = true,
            2 | 3 => {
                let recoveries = self.fence_status(node).await?.recoveries;
                let index = random().index(recoveries.len());

                request.recovery_id = Some(recoveries[index].id);
                self.lineage
                    .borrow_mut()
                    .request_fence(cluster, Some(index));
            }
            _ => self.lineage.borrow_mut().request_fence(cluster, None),
        }

        world().trace(format_args!("n{node} gets {request:?}"));
        let status = self.client.try_at(node, &request).await?.status?;
        self.check_fence_status(node, cluster, &status);
        Some(())
    }

    /// Leaves the links as they are while a survivor's fence is pending, or for a part of that time.
    pub(super) async fn give_fence_time(&self, node: usize) {
        // The first fence makes its progress during the next round.
        let is_first = self.cluster_of(node) == Some(1);
        let patience = if is_first || random().chance(15) {
            random().millis(0..=1_000)
        } else {
            FENCE_TIME
        };

        let _ = timeout(patience, async {
            while self.fence_status(node).await.is_none_or(is_pending) {
                sleep(POLL_INTERVAL * 3).await;
            }
        })
        .await;

        self.write_to_fenced_clusters(POLL_INTERVAL).await;
    }
}

fn is_pending(status: v1::FenceStatus) -> bool {
    status
        .recoveries
        .last()
        .is_some_and(|last| last.fence == "requested")
}
