//! Raises the cluster version, and keeps binaries that do not support it out of the cluster.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use tenure_proto::internal as wire;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

use super::{Core, Node};
use crate::{
    batch::SubmitError,
    limits::{BASELINE_CLUSTER_VERSION, CLUSTER_VERSION, RAISE_MEMBER_WAIT_MS},
    txn::Txn,
    types::NodeId,
};

/// Pause between two status requests to the same member.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of [`Node::raise_cluster_version`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaisedVersion {
    /// The cluster version before the call.
    pub previous: u32,
    /// The cluster version after the call.
    pub current: u32,
    /// Names of the members that have not confirmed the new version yet.
    pub unconfirmed: Vec<String>,
}

/// An error from raising the cluster version.
#[derive(Debug, thiserror::Error)]
pub enum RaiseError {
    /// Some members are unreachable or run an older release; one sentence for each.
    #[error(
        "cannot raise the cluster version to {CLUSTER_VERSION}: {}. Start, upgrade or remove \
         these members and try again",
        .0.join("; ")
    )]
    MembersNotReady(Vec<String>),
    /// The entry was not committed, or its outcome is unknown.
    #[error(transparent)]
    Submit(#[from] SubmitError),
}

/// Returns the cluster version in a peer's message, or the baseline version if the field is 0, as
/// it is from releases that predate cluster versions.
pub(super) fn version_or_baseline(field: u32) -> u32 {
    field.max(BASELINE_CLUSTER_VERSION)
}

/// Rejects a joining node whose binary does not support the cluster version.
pub(super) fn check_joining_node(core: &Core, request: &wire::JoinRequest) -> Result<(), Status> {
    let supported = version_or_baseline(request.supported_cluster_version);
    let required = core.state.cluster_version();
    if supported >= required {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "the cluster is at version {required}, but the joining node supports only version \
         {supported}: upgrade the node"
    )))
}

impl Node {
    /// Raises the cluster version to [`CLUSTER_VERSION`] if every member, learners included,
    /// responds and supports it. Succeeds without a change if the cluster is already there.
    ///
    /// # Errors
    /// This node is not active, or a member is not ready.
    pub async fn raise_cluster_version(
        &self,
        deadline: Instant,
    ) -> Result<RaisedVersion, RaiseError> {
        let core = self
            .core()
            .filter(|_| self.is_active())
            .ok_or(SubmitError::NotActive)?;

        // No node may join between the check and the commit.
        let membership = timeout_at(deadline, self.shared.membership_lock.lock()).await;
        let membership = membership.map_err(|_| SubmitError::Expired)?;

        let previous = core.state.cluster_version();
        if previous < CLUSTER_VERSION {
            let statuses = self.poll_members(core, deadline, |_| true).await;
            let problems: Vec<String> = statuses
                .iter()
                .filter_map(|(name, status)| not_ready_reason(name, status.as_ref()))
                .collect();
            if !problems.is_empty() {
                return Err(RaiseError::MembersNotReady(problems));
            }

            let txn = Txn {
                raise_cluster_version: Some(CLUSTER_VERSION),
                ..Txn::default()
            };
            self.submit(txn, deadline).await?;
            tracing::info!(
                previous,
                current = CLUSTER_VERSION,
                "raised the cluster version"
            );
        }
        drop(membership);

        let has_applied =
            |status: &wire::PeerStatusResponse| status.cluster_version >= CLUSTER_VERSION;
        let unconfirmed = self
            .poll_members(core, deadline, has_applied)
            .await
            .into_iter()
            .filter(|(_, status)| status.is_none());
        Ok(RaisedVersion {
            previous,
            current: CLUSTER_VERSION,
            unconfirmed: unconfirmed.map(|(name, _)| name).collect(),
        })
    }

    /// Returns the name of every other member with its first status that satisfies `accept`, or
    /// `None` if there was none in time. Leaves half of the remaining time to the caller.
    async fn poll_members(
        &self,
        core: &Core,
        deadline: Instant,
        accept: fn(&wire::PeerStatusResponse) -> bool,
    ) -> Vec<(String, Option<wire::PeerStatusResponse>)> {
        let now = Instant::now();
        let wait = deadline.saturating_duration_since(now) / 2;
        let end = now + wait.min(Duration::from_millis(RAISE_MEMBER_WAIT_MS));

        let metrics = core.raft.server_metrics();
        let stored = metrics.borrow_watched().membership_config.clone();
        // Raft's metrics can lag behind a join that has just been applied.
        let applied = core.state.membership();
        let members = stored
            .membership()
            .nodes()
            .chain(applied.membership().nodes());
        let others: BTreeMap<NodeId, String> = members
            .filter(|(id, _)| **id != core.identity.node_id)
            .map(|(id, member)| (*id, member.name.clone()))
            .collect();

        join_all(others.into_iter().map(|(id, name)| async move {
            (
                name,
                timeout_at(end, self.poll_member(id, accept)).await.ok(),
            )
        }))
        .await
    }

    async fn poll_member(
        &self,
        id: NodeId,
        accept: fn(&wire::PeerStatusResponse) -> bool,
    ) -> wire::PeerStatusResponse {
        loop {
            if let Some(status) = self.request_status(id).await.filter(accept) {
                return status;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Asks a member for its status. Returns `None` if the call fails.
    pub(super) async fn request_status(&self, id: NodeId) -> Option<wire::PeerStatusResponse> {
        let request = wire::PeerStatusRequest {
            peer_address: self.shared.config.peer_address.clone(),
            omit_non_voters: true,
        };
        let mut client = self.shared.peers.raft_client(id).ok()?;
        Some(client.status(request).await.ok()?.into_inner())
    }

    /// Returns whether the leader's binary may support a lower cluster version than this node's.
    /// Assumes that it does if the leader has not reported its status recently.
    pub fn leader_runs_older_release(&self) -> bool {
        let Some(core) = self.core() else {
            return false;
        };
        let leader = self.shared.leadership.borrow().leader;
        let sample = leader.and_then(|id| self.recent_sample(core, id));
        core.state.cluster_version() < CLUSTER_VERSION
            && sample.is_none_or(|peer| {
                version_or_baseline(peer.supported_cluster_version) < CLUSTER_VERSION
            })
    }
}

fn not_ready_reason(name: &str, status: Option<&wire::PeerStatusResponse>) -> Option<String> {
    match status.map(|status| version_or_baseline(status.supported_cluster_version)) {
        None => Some(format!("{name} is unreachable")),
        Some(supported) if supported < CLUSTER_VERSION => {
            Some(format!("{name} supports only version {supported}"))
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_ready_only_if_it_responds_and_announces_support() {
        let reason = |supported_cluster_version| {
            let status = wire::PeerStatusResponse {
                supported_cluster_version,
                ..Default::default()
            };
            not_ready_reason("a", Some(&status))
        };
        assert_eq!(not_ready_reason("a", None).unwrap(), "a is unreachable");
        assert_eq!(reason(0).unwrap(), "a supports only version 1");
        assert_eq!(reason(CLUSTER_VERSION), None);
        assert_eq!(reason(CLUSTER_VERSION + 1), None);
    }
}
