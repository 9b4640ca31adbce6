//! The checks that hold at every moment of a history. Each write and status request goes through them.

use std::time::Duration;

use futures_util::future::join_all;
use tenure_proto::{Rpc, v1};
use tokio::time::{sleep, timeout};

use super::{History, POLL_INTERVAL, block_only};
use crate::{
    machine,
    region::{ELECTION_TIME, restart},
    workloads::put_request,
    world::{random, world},
};

/// A write of this size is replicated in a request of its own.
const VALUE_BYTES: usize = 600;

/// Returns whether a node claims that the old cluster of a recovery has stopped.
pub fn is_confirmed(recovery: &v1::Recovery) -> bool {
    matches!(&*recovery.fence, "confirmed" | "contested")
}

impl History {
    /// Keeps calling a node, in whichever cluster it is.
    pub(super) async fn monitor(&self, node: usize) {
        loop {
            sleep(random().millis(500..=2_500)).await;

            match random().index(5) {
                0 => _ = self.fence_status(node).await,
                1 | 2 => _ = self.problems(node).await,
                _ => _ = self.write(node).await,
            }
        }
    }

    /// Returns a node's cluster and response, unless it changed its cluster during the call.
    async fn call<R: Rpc>(&self, node: usize, request: &R) -> Option<(usize, R::Answer)> {
        let cluster = self.cluster_of(node)?;
        let response = self.client.try_at(node, request).await?;

        (self.cluster_of(node) == Some(cluster)).then_some((cluster, response))
    }

    /// Writes the secret. Returns `None` unless that was acknowledged.
    pub(super) async fn write(&self, node: usize) -> Option<()> {
        let cluster = self.cluster_of(node)?;
        let was_fenced = self.cluster(cluster).is_confirmed_fenced;
        let version_before = self.cluster(cluster).version;

        let request = put_request("history", &format!("{:?}", "x".repeat(VALUE_BYTES)));
        let (_, response) = self.call(node, &request).await?;
        if was_fenced {
            world().fail(format_args!(
                "n{node} acknowledged a write after the fence of its cluster was reported as confirmed"
            ));
        }

        let mut cluster = self.cluster(cluster);
        if response.version <= version_before && !cluster.may_be_restored {
            world().fail(format_args!(
                "the cluster of n{node} has lost an acknowledged write"
            ));
        }
        cluster.version = cluster.version.max(response.version);
        Some(())
    }

    /// Returns the kinds of a node's problems.
    pub(super) async fn problems(&self, node: usize) -> Option<Vec<String>> {
        let (cluster, response) = self.call(node, &v1::GetSealStatusRequest {}).await?;
        let kinds = Vec::from_iter(response.status?.problems.into_iter().map(|one| one.kind));

        if kinds.iter().any(|kind| kind == "fenced") && !self.cluster(cluster).may_be_fenced {
            world().fail(format_args!(
                "n{node} is fenced, but no successor of its cluster has requested that"
            ));
        }
        Some(kinds)
    }

    pub(super) async fn wait_for_problem(&self, node: usize, kind: &str) {
        while !self
            .problems(node)
            .await
            .iter()
            .flatten()
            .any(|one| one == kind)
        {
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn fence_status(&self, node: usize) -> Option<v1::FenceStatus> {
        let (cluster, response) = self.call(node, &v1::GetFenceRequest::default()).await?;
        let status = response.status?;

        self.check_fence_status(node, cluster, &status);
        Some(status)
    }

    /// Compares a status with the lineage, and records the clusters that it reports as stopped.
    pub(super) fn check_fence_status(&self, node: usize, cluster: usize, status: &v1::FenceStatus) {
        let fences = Vec::from_iter(status.recoveries.iter().map(|one| &one.fence));
        world().trace(format_args!("n{node} reports the fences {fences:?}"));

        let recoveries = self.cluster(cluster).recoveries.clone();
        let expected = Vec::from_iter(recoveries.iter().map(|one| machine::name(one.survivor)));
        let found = Vec::from_iter(status.recoveries.iter().map(|one| one.survivor.clone()));
        if found != expected {
            world().fail(format_args!(
                "n{node} lists recoveries of {found:?}, not of {expected:?}"
            ));
        }

        for (recovery, reported) in recoveries.iter().zip(&status.recoveries) {
            if is_confirmed(reported) || status.confirmed && reported.fence != "dismissed" {
                self.cluster(recovery.old_cluster).is_confirmed_fenced = true;
            }
        }

        if status.other_survivors.is_empty() {
            return;
        }
        if status.confirmed {
            world().fail(format_args!(
                "n{node} reports a confirmed fence beside another survivor"
            ));
        }

        let lineage = self.lineage.borrow();
        if !(0..lineage.clusters.len()).any(|other| lineage.conflict(cluster, other)) {
            world().fail(format_args!(
                "n{node} reports another survivor, but there is none"
            ));
        }
    }

    fn nodes_of_fenced_clusters(&self) -> Vec<usize> {
        let lineage = self.lineage.borrow();
        let fenced = lineage
            .clusters
            .iter()
            .filter(|one| one.is_confirmed_fenced);
        fenced.flat_map(|cluster| cluster.nodes()).collect()
    }

    pub(super) async fn write_to_fenced_clusters(&self, duration: Duration) {
        let nodes = self.nodes_of_fenced_clusters();
        let writes = nodes
            .into_iter()
            .map(|node| self.write_until_acknowledged(node));

        let _ = timeout(duration, join_all(writes)).await;
    }

    pub(super) async fn write_until_acknowledged(&self, node: usize) {
        while self.write(node).await.is_none() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks that the fenced clusters stay stopped without their successors, sometimes after a restart.
    pub(super) async fn check_fences_are_final(&self) {
        let fenced = self.nodes_of_fenced_clusters();
        let others = Vec::from_iter((0..world().plan.nodes).filter(|node| !fenced.contains(node)));
        fenced.iter().for_each(|node| block_only(*node, &others));

        self.write_to_fenced_clusters(POLL_INTERVAL).await;

        if random().chance(20) {
            restart(&fenced).await;
            self.write_to_fenced_clusters(ELECTION_TIME).await;
        }
    }
}
