//! Keeps member names and keys unique among live nodes. A node that lost its disk rejoins under its
//! name and replaces its old entry. A joining node whose configuration was copied from a live member
//! must not evict that member.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{Core, Node};
use crate::types::{Member, Membership, NodeId};

/// Interval between polls of a recently seen member, until it is known to be up or down.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Minimum interval between name conflict warnings.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

impl Node {
    /// Rejects a joining node whose name belongs to a live member. If that member was seen recently
    /// but no longer responds, waits until it counts as down.
    pub(super) async fn check_name(&self, core: &Core, joining: &Member) -> Result<(), Status> {
        let began = core.clock.boottime();
        loop {
            let stored = core.membership();
            let Some((id, at)) =
                self.live_member_with_same_name(core, stored.membership(), joining)
            else {
                return Ok(());
            };
            if id == core.identity.node_id || at >= began {
                self.warn_name_conflict(id, joining);
                return Err(Status::already_exists(format!(
                    "the name {:?} belongs to a running member: give this node a unique \
                     node_id, or stop the other node first",
                    joining.name
                )));
            }

            self.sample_peers(core, [id]).await;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Rejects a join with the key of a member that responds to a poll. Otherwise, a copied key would
    /// move to an ID that the member does not know.
    pub(super) async fn check_key(&self, core: &Core, joining: &Member) -> Result<(), Status> {
        let Some(id) = self.shared.peers.member_by_key(&joining.public_key) else {
            return Ok(());
        };

        let responses = self.sample_peers(core, [id]).await;
        if id == core.identity.node_id || responses.iter().any(Result::is_ok) {
            return Err(Status::already_exists(format!(
                "this node's peer key belongs to the running member with ID {id}: start a new \
                 node with an empty data directory"
            )));
        }

        Ok(())
    }

    /// Returns whether a learner's promotion must wait, because an older member with its name was
    /// down during the join and has since come back.
    pub(super) fn is_promotion_blocked(
        &self,
        core: &Core,
        membership: &Membership,
        id: NodeId,
        learner: &Member,
    ) -> bool {
        match self.live_member_with_same_name(core, membership, learner) {
            Some((holder, _)) if holder < id => {
                self.warn_name_conflict(holder, learner);
                true
            }
            _ => false,
        }
    }

    /// Returns another recently seen member with the same name, and the local boot time when it was
    /// seen.
    fn live_member_with_same_name(
        &self,
        core: &Core,
        membership: &Membership,
        joining: &Member,
    ) -> Option<(NodeId, Duration)> {
        let same_name = membership.nodes().filter(|(_, known)| {
            known.name == joining.name && known.public_key != joining.public_key
        });
        let live = same_name.filter_map(|(id, _)| {
            if *id == core.identity.node_id {
                Some((*id, core.clock.boottime()))
            } else {
                Some((*id, self.recent_sample(core, *id)?.at))
            }
        });
        live.max_by_key(|(_, at)| *at)
    }

    /// Logs a warning, rate-limited because rejected nodes retry.
    fn warn_name_conflict(&self, holder: NodeId, joining: &Member) {
        let mut last_logged = self
            .shared
            .name_conflict_logged
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        if last_logged.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
            *last_logged = Some(Instant::now());
            tracing::warn!(
                name = joining.name,
                address = joining.peer_address,
                holder,
                "rejected a node that uses the name of a running member"
            );
        }
    }
}
