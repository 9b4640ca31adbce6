//! Whether the cluster can serve, as this node knows it: from what heartbeats and the questions
//! between nodes have told already, so that any number of probes cost no message.

use std::{
    sync::{Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};

use openraft::{Instant as _, async_runtime::watch::WatchReceiver};

use super::{Core, Node, status::SAMPLE_AGE_MAX};

/// The quorum counts as lost when nothing was heard of one for so long. An election passes unseen.
pub const QUORUM_SILENCE_MAX: Duration = SAMPLE_AGE_MAX;

/// A leader says for so long that this node is no member, before that is believed.
const REMOVAL_SURE_AFTER: Duration = Duration::from_millis(1_500);

/// What a node knows of its cluster's quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// A leader that a quorum answers was heard of within [`QUORUM_SILENCE_MAX`].
    Held,
    /// None was: too many members are away, or this node is cut off from them.
    Lost,
    /// The cluster has removed this node, for good.
    Removed,
}

impl Node {
    /// What this node knows of the quorum now. Asks nobody.
    pub fn quorum(&self) -> Quorum {
        let Some(core) = self.core() else {
            return Quorum::Lost;
        };
        if self.is_removed() {
            return Quorum::Removed;
        }
        let now = core.clock.boottime();
        let mut heard = lock(&self.shared.quorum_heard);
        *heard = (*heard).max(self.heard_of_quorum(core));
        match *heard {
            Some(at) if now.saturating_sub(at) <= QUORUM_SILENCE_MAX => Quorum::Held,
            _ => Quorum::Lost,
        }
    }

    /// Boot time at which the leader of now was last known to have a quorum.
    fn heard_of_quorum(&self, core: &Core) -> Option<Duration> {
        let leader = core.raft.server_metrics().borrow_watched().current_leader?;
        if leader != core.identity.node_id {
            let sample = self.recent_sample(core, leader)?;
            // Who doesn't say it is of an older version.
            return sample.leads.unwrap_or(true).then_some(sample.at);
        }
        let now = core.clock.boottime();
        if core.is_single_voter() {
            return Some(now);
        }
        let metrics = core.raft.data_metrics();
        let acked = metrics.borrow_watched().last_quorum_acked;
        acked.map(|at| now.saturating_sub(at.elapsed()))
    }

    /// Whether this node leads, and a quorum has answered it within its lease: then no other leader
    /// can have changed the membership since.
    pub(super) fn leads_quorum(&self) -> bool {
        self.core().is_some_and(|core| {
            core.leadership().is_some()
                && core.heard_by_quorum(self.shared.config.timing.safe_lease())
        })
    }

    /// Whether the leader has said that this node is no member any more.
    pub fn is_removed(&self) -> bool {
        self.shared.removed.load(Ordering::Acquire)
    }

    /// Notes whether a leader has just said that this node is no member. Once may be too soon: a
    /// node that has joined this moment is known a moment later.
    pub(super) fn hear_of_removal(&self, core: &Core, said: bool) {
        let now = core.clock.boottime();
        let mut heard = lock(&self.shared.removal_heard);
        *heard = said.then(|| heard.unwrap_or(now));
        let is_sure = heard.is_some_and(|since| now.saturating_sub(since) >= REMOVAL_SURE_AFTER);
        if is_sure && !self.shared.removed.swap(true, Ordering::AcqRel) {
            tracing::error!(
                "the cluster has removed this node: it serves nobody any more. To come back it \
                 joins as a new node, with an empty data folder"
            );
        }
    }
}

fn lock(time: &Mutex<Option<Duration>>) -> MutexGuard<'_, Option<Duration>> {
    time.lock().unwrap_or_else(PoisonError::into_inner)
}
