//! Keeps member names unique among live nodes. A node that lost its disk rejoins under its name and
//! replaces its old entry. A joining node whose configuration was copied from a live member must
//! not evict that member.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{Core, Node};
use crate::types::{Member, Membership, NodeId};

/// Interval between polls of a recently seen member, until it is known to be up or down.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Minimum interval between name conflict warnings.
const TELL_EVERY: Duration = Duration::from_secs(60);

impl Node {
    /// Rejects a joining node whose name belongs to a live member. If that member was seen recently
    /// but no longer responds, waits until it counts as down.
    pub(super) async fn check_name(&self, core: &Core, newcomer: &Member) -> Result<(), Status> {
        let began = core.clock.boottime();
        loop {
            let metrics = core.raft.server_metrics();
            let stored = metrics.borrow_watched().membership_config.clone();
            let Some((id, at)) = self.living_holder(core, stored.membership(), newcomer) else {
                return Ok(());
            };
            if id == core.identity.node_id || at >= began {
                self.tell_taken(id, newcomer);
                return Err(Status::already_exists(format!(
                    "the name {:?} belongs to a running member: give this node a unique \
                     node_id, or stop the other node first",
                    newcomer.name
                )));
            }
            self.ask_peers(core).await;
            sleep(ASK_AGAIN_AFTER).await;
        }
    }

    /// Returns whether a learner's promotion must wait, because an older member with its name was
    /// down during the join and has since come back.
    pub(super) fn is_kept_from_voting(
        &self,
        core: &Core,
        membership: &Membership,
        id: NodeId,
        learner: &Member,
    ) -> bool {
        match self.living_holder(core, membership, learner) {
            Some((holder, _)) if holder < id => {
                self.tell_taken(holder, learner);
                true
            }
            _ => false,
        }
    }

    /// Returns another recently seen member with the same name, and the local boot time when it was
    /// seen.
    fn living_holder(
        &self,
        core: &Core,
        membership: &Membership,
        newcomer: &Member,
    ) -> Option<(NodeId, Duration)> {
        let namesakes = membership.nodes().filter(|(_, known)| {
            known.name == newcomer.name && known.public_key != newcomer.public_key
        });
        let living = namesakes.filter_map(|(id, _)| match *id == core.identity.node_id {
            true => Some((*id, core.clock.boottime())),
            false => Some((*id, self.recent_sample(core, *id)?.at)),
        });
        living.max_by_key(|(_, at)| *at)
    }

    /// Logs a warning, rate-limited because rejected nodes retry.
    fn tell_taken(&self, holder: NodeId, newcomer: &Member) {
        let mut told = self
            .shared
            .name_told
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        if told.is_none_or(|at| at.elapsed() >= TELL_EVERY) {
            *told = Some(Instant::now());
            tracing::warn!(
                name = newcomer.name,
                address = newcomer.peer_address,
                holder,
                "rejected a node that uses the name of a running member"
            );
        }
    }
}
