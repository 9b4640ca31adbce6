//! Decides from the leader's reports that this node was removed from its cluster.

use std::{
    io,
    path::Path,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tenure_platform::blocking::spawn_blocking;
use tenure_proto::internal::CommittedRemoval;
use tokio::{sync::OnceCell, time::timeout};
use tonic::Status;

use super::{Core, Lifecycle, Node};
use crate::{peer_server::reports_removal, removal};

/// How long a leader must keep reporting this node's removal before the node accepts it. One report
/// is not enough, because a node that has just joined may not be known yet.
const CONFIRMED_AFTER: Duration = Duration::from_millis(1_500);
/// The longest delay of a shutdown by an unresponsive leader or disk.
const LAST_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Tracks the leader's reports that this node is not a member.
#[derive(Default)]
pub(super) struct RemovalTracker {
    /// Boot time since which every poll has reported the removal.
    reported_since: Mutex<Option<Duration>>,
    stored: OnceCell<()>,
}

impl RemovalTracker {
    /// Records the result of a poll at this boot time. Returns whether the removal is confirmed.
    fn record(&self, is_reported: bool, now: Duration) -> bool {
        let since = self.reported_since.lock();
        let mut since = since.unwrap_or_else(PoisonError::into_inner);

        *since = is_reported.then(|| since.unwrap_or(now));
        since.is_some_and(|since| now.saturating_sub(since) >= CONFIRMED_AFTER)
    }

    /// Makes the removal durable, unless this process has already done so.
    async fn store(&self, data_dir: &Path) -> io::Result<()> {
        let data_dir = data_dir.to_owned();
        let stored = self.stored.get_or_try_init(|| async {
            let written = spawn_blocking(move || removal::store(&data_dir));
            written.await.map_err(io::Error::other)?
        });

        stored.await.copied()
    }
}

impl Node {
    /// Identifies the membership if it is committed and lacks this key.
    pub(super) fn describe_removal(&self, public_key: &[u8]) -> Option<CommittedRemoval> {
        let core = self.core()?;
        if self.is_below_minimum_version() {
            return None;
        }

        let stored = core.membership();
        let membership_index = stored.log_id().as_ref()?.index();

        let is_listed = stored
            .membership()
            .nodes()
            .any(|(_, member)| member.public_key == public_key);
        if is_listed || core.state.applied().index < membership_index {
            return None;
        }

        Some(CommittedRemoval {
            last_recovery: self.last_recovery().ok()?,
            membership_index,
        })
    }

    /// Polls the leader once more, in case this node is being stopped right after its removal.
    pub async fn check_for_removal(&self) {
        let Some(core) = self.core() else { return };
        let leader = self.shared.leadership.borrow().leader;

        let check = async {
            if let [Err(rejection)] = self.sample_peers(core, leader).await.as_slice()
                && reports_removal(rejection)
            {
                self.record_removal_reports(core, &[rejection]).await;
            }
        };
        let _ = timeout(LAST_CHECK_TIMEOUT, check).await;
    }

    /// Records the removal reports in one round of polls. There are none while this node is a member.
    pub(super) async fn record_removal_reports(&self, core: &Core, reports: &[&Status]) {
        let tracker = &self.shared.removal;
        let is_confirmed = tracker.record(!reports.is_empty(), core.clock.boottime());

        // Store it early, because an operator may stop the node right after removing it.
        let has_joined = core
            .membership()
            .membership()
            .get_node(&core.identity.node_id)
            .is_some();
        if (has_joined || is_confirmed)
            && reports.iter().any(|report| self.is_permanent(core, report))
            && let Err(error) = tracker.store(&self.shared.config.data_dir).await
        {
            tracing::error!(%error, "failed to store that this node was removed; retrying");
        }

        if is_confirmed && self.shared.lifecycle.advance(Lifecycle::Removed) {
            tracing::error!(
                "this node was removed from the cluster and no longer serves requests. To \
                 rejoin, move its data directory aside and join as a new node"
            );
        }
    }

    fn is_permanent(&self, core: &Core, report: &Status) -> bool {
        let own_index = core.membership().log_id().map_or(0, |id| id.index());

        self.last_recovery()
            .is_ok_and(|last_recovery| removal::is_proven(report, own_index, last_recovery))
    }
}
