//! Brings the data of earlier releases up to [`MINIMUM_CLUSTER_VERSION`].
//!
//! This build has none of the behavior of lower versions. Below the minimum, a node replicates and
//! votes, but is not active, serves no reads, and commits no transaction other than a raise.
//!
//! **Invariant:** the raise is proposed only after a quorum of voters has reported that it supports
//! the minimum, and no member has reported otherwise. An absent member that does not support it stops
//! when it reaches the entry, before it changes its state.

use std::{collections::BTreeSet, future::pending};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tenure_proto::internal as wire;
use tokio::time::{Instant, sleep, timeout};

use super::{
    Core, Node,
    cluster_version::version_or_baseline,
    polling::{POLL_INTERVAL, POLL_TIMEOUT},
};
use crate::{
    batch::SubmitError,
    limits::{MINIMUM_CLUSTER_VERSION, RAISING_RELEASE},
    peers::is_quorum,
    txn::Txn,
    types::{Member, NodeId},
};

/// A running member whose release cannot share a cluster with this one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "member {name} runs release {release}, which supports only cluster version {supported} and \
     cannot share a cluster with this release. First raise the cluster version to \
     {MINIMUM_CLUSTER_VERSION} with release {RAISING_RELEASE}. Or save a snapshot, stop every node, \
     and start this release on all of them, which cannot be undone"
)]
pub struct OutdatedMember {
    name: String,
    release: String,
    supported: u32,
}

/// An error from [`Node::raise_to_minimum`].
#[derive(Debug, thiserror::Error)]
pub enum MinimumVersionError {
    /// A member does not support the minimum.
    #[error(transparent)]
    Outdated(#[from] OutdatedMember),
    /// Too few voters responded.
    #[error(
        "no quorum of voters has confirmed that it supports cluster version {MINIMUM_CLUSTER_VERSION}"
    )]
    Unconfirmed,
    /// The entry was not committed, or its outcome is unknown.
    #[error(transparent)]
    Submit(#[from] SubmitError),
}

impl Node {
    /// Returns whether this node's state is below the minimum. A frozen node is exempt: it keeps its
    /// file's version, and only reads.
    pub fn is_below_minimum_version(&self) -> bool {
        self.core()
            .is_some_and(|core| core.state.cluster_version() < MINIMUM_CLUSTER_VERSION)
    }

    /// Raises the cluster version to the minimum, and no further, together with `writes`. Call it
    /// after [`Node::activate`], when the whole log is applied.
    ///
    /// # Errors
    /// See [`MinimumVersionError`].
    pub async fn raise_to_minimum(
        &self,
        writes: Txn,
        deadline: Instant,
    ) -> Result<(), MinimumVersionError> {
        let core = self.core().ok_or(SubmitError::NotActive)?;
        let previous = core.state.cluster_version();

        let stored = core.membership();
        let mut supporters = self.supporters_among_members(core).await?;
        supporters.insert(core.identity.node_id);
        if !is_quorum(stored.membership(), |id| supporters.contains(&id)) {
            return Err(MinimumVersionError::Unconfirmed);
        }

        let txn = Txn {
            raise_cluster_version: Some(MINIMUM_CLUSTER_VERSION),
            ..writes
        };
        self.submit(txn, deadline).await?;
        tracing::info!(
            previous,
            current = MINIMUM_CLUSTER_VERSION,
            "raised the cluster version to the minimum of this release"
        );
        Ok(())
    }

    /// Resolves if a member turns out not to support the minimum while this node is below it. The
    /// node must then stop, so that a rollout ends at its first node.
    pub async fn outdated_member(&self) -> OutdatedMember {
        loop {
            if let Some(core) = self.core() {
                if !self.is_below_minimum_version() {
                    return pending().await;
                }
                if let Err(outdated) = self.supporters_among_members(core).await {
                    return outdated;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn supporters_among_members(
        &self,
        core: &Core,
    ) -> Result<BTreeSet<NodeId>, OutdatedMember> {
        let stored = core.membership();
        self.supporters(stored.membership().nodes(), core.identity.node_id)
            .await
    }

    /// Asks the members other than `own_id` once, and returns some that support the minimum: all that
    /// respond, unless one shows that the cluster has already reached it.
    pub(super) async fn supporters(
        &self,
        members: impl IntoIterator<Item = (&NodeId, &Member)>,
        own_id: NodeId,
    ) -> Result<BTreeSet<NodeId>, OutdatedMember> {
        let mut responses = FuturesUnordered::new();
        for (id, member) in members {
            if *id != own_id {
                let (id, name) = (*id, member.name.clone());
                let status = timeout(POLL_TIMEOUT, self.request_status(id));
                responses.push(async move { Some((id, name, status.await.ok()??)) });
            }
        }

        let mut survey = Survey::default();
        while !survey.is_raised
            && let Some(response) = responses.next().await
        {
            if let Some((id, name, status)) = response {
                survey.add(id, name, status);
            }
        }
        survey.finish()
    }
}

/// What the members have reported about their versions.
#[derive(Default)]
struct Survey {
    supporters: BTreeSet<NodeId>,
    outdated: Option<OutdatedMember>,
    /// Whether a member has applied the minimum.
    is_raised: bool,
}

impl Survey {
    fn add(&mut self, id: NodeId, name: String, status: wire::PeerStatusResponse) {
        self.is_raised |= status.cluster_version >= MINIMUM_CLUSTER_VERSION;

        let supported = version_or_baseline(status.supported_cluster_version);
        if supported >= MINIMUM_CLUSTER_VERSION {
            self.supporters.insert(id);
        } else {
            self.outdated = Some(OutdatedMember {
                name,
                release: status.version,
                supported,
            });
        }
    }

    /// Once the cluster is raised, this node is only behind, and it is the outdated member that stops.
    fn finish(self) -> Result<BTreeSet<NodeId>, OutdatedMember> {
        match self.outdated {
            Some(outdated) if !self.is_raised => Err(outdated),
            _ => Ok(self.supporters),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes each member's supported and applied version.
    fn survey(members: &[(u32, u32)]) -> Result<Vec<NodeId>, OutdatedMember> {
        let mut survey = Survey::default();
        for (id, (supported, applied)) in (1..).zip(members) {
            let status = wire::PeerStatusResponse {
                supported_cluster_version: *supported,
                cluster_version: *applied,
                ..Default::default()
            };
            survey.add(id, format!("node{id}"), status);
        }
        survey.finish().map(Vec::from_iter)
    }

    #[test]
    fn an_outdated_member_stops_a_node_only_before_the_raise() {
        assert_eq!(survey(&[(9, 8), (10, 8)]), Ok(vec![1, 2]));
        assert_eq!(survey(&[(10, 8), (8, 8)]).unwrap_err().name, "node2");
        assert_eq!(survey(&[(0, 0)]).unwrap_err().supported, 1);
        assert_eq!(survey(&[(8, 8), (10, 9)]), Ok(vec![2]));
    }
}
