//! The checks that hold once all links of a history work.

use tenure_proto::v1;
use tokio::time::sleep;

use super::{History, POLL_INTERVAL, block_only, lineage::Member, safety::is_confirmed};
use crate::{machine, scenario::step, world::world};

impl History {
    /// Repairs the faults, and checks every live cluster.
    pub(super) async fn check_progress(&self) {
        step("repair the faults", self.injector.repaired()).await;
        (0..world().plan.nodes).for_each(|node| block_only(node, &[]));

        let live = self.lineage.borrow().live_clusters();
        for &cluster in &live {
            let name = format!("confirm the fences of cluster {cluster}");
            step(&name, self.confirm_fences(cluster)).await;
        }

        for &cluster in &live {
            for &other in &live {
                if self.lineage.borrow().conflict(cluster, other) {
                    let name = format!("report the conflict of clusters {cluster} and {other}");
                    step(&name, self.report_conflict(cluster, other)).await;
                }
            }

            let nodes = self.cluster(cluster).nodes_where(Member::is_reliable);
            for node in nodes {
                step(
                    &format!("serve on n{node}"),
                    self.write_until_acknowledged(node),
                )
                .await;
            }
        }

        for node in 0..world().plan.nodes {
            self.problems(node).await;
        }
    }

    fn any_voter(&self, cluster: usize) -> Option<usize> {
        self.any_node(cluster, |one| one.always_votes && one.is_reliable())
    }

    /// Requests all fences. Each that can be confirmed must be, unless it is dismissed.
    async fn confirm_fences(&self, cluster: usize) -> Option<()> {
        let node = self.any_voter(cluster)?;
        let recoveries = self.cluster(cluster).recoveries.clone();
        if !recoveries.last()?.can_fence {
            return None;
        }

        self.lineage.borrow_mut().request_fence(cluster, None);
        self.client
            .insist_at(node, &v1::FenceRequest::default())
            .await;

        for (index, recovery) in recoveries.iter().enumerate() {
            if !self.lineage.borrow().must_confirm(recovery) {
                continue;
            }

            self.wait_for_status(node, |status| {
                let reported = &status.recoveries[index];
                is_confirmed(reported) || reported.fence == "dismissed"
            })
            .await;
            world().count("history", "confirmation awaited");
        }
        Some(())
    }

    /// If `cluster` has the address of a voter of `other`, both must report their conflict.
    async fn report_conflict(&self, cluster: usize, other: usize) -> Option<()> {
        let (caller, callee) = (self.any_voter(cluster)?, self.any_voter(other)?);

        let status = self.wait_for_status(caller, |_| true).await;
        let mut old_members = status.recoveries.iter().flat_map(|one| &one.old_members);
        old_members.find(|member| member.name == machine::name(callee))?;

        for node in [caller, callee] {
            self.wait_for_status(node, |status| !status.other_survivors.is_empty())
                .await;
            self.wait_for_problem(node, "other_survivor").await;
        }

        world().count("history", "two survivors reported each other");
        Some(())
    }

    async fn wait_for_status(
        &self,
        node: usize,
        matches: impl Fn(&v1::FenceStatus) -> bool,
    ) -> v1::FenceStatus {
        loop {
            match self.fence_status(node).await {
                Some(status) if matches(&status) => return status,
                _ => sleep(POLL_INTERVAL * 2).await,
            }
        }
    }
}
