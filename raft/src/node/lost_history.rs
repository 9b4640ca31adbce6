//! Stops a node for good when its history and its leader's disagree. Either the node has lost entries
//! that it acknowledged, or the leader lacks entries that the node has committed.

use std::{io, sync::atomic::Ordering};

use openraft::raft::AppendEntriesRequest;

use super::{Core, Node, repair::run_blocking};
use crate::{
    history::{History, contents, refusals},
    types::{LogId, TypeConfig, Vote},
};

impl Core {
    fn history(&self) -> Option<History> {
        // The log's commit index is behind the state after a crash, and after a snapshot's install.
        let applied = self.state.applied();
        let applied = (applied.index > 0).then(|| LogId::new(applied.term.into(), applied.index));
        let committed = applied.max(self.log.committed())?;

        // Read the vote last. It is durable before its leader's commits take effect.
        let vote = self.log.vote();
        Some(History { committed, vote })
    }
}

impl Node {
    /// Stops the node if one of a leader's `ids` contradicts a committed entry. Returns whether the
    /// node may go on following.
    pub(super) fn check_leader_history(
        &self,
        leader: Vote,
        ids: impl Iterator<Item = LogId>,
    ) -> bool {
        let Some(core) = self.core() else { return true };
        if self.is_forked() {
            return false;
        }

        let Some(history) = core.history() else {
            return true;
        };
        let Some(found) = history.find_contradiction(leader, ids) else {
            return true;
        };

        self.stop_forked(core, history.committed, found);
        false
    }

    /// Stops the node if a leader has other entries under this node's log IDs. Returns whether the
    /// node may go on following.
    pub(super) async fn check_leader_contents(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        prev_checksums: &[u32],
    ) -> bool {
        let Some(core) = self.core() else { return true };
        let found = contents::find_difference(core.log.reader(), request, prev_checksums).await;

        // Raft rejects a deposed leader, which must not stop its successor's followers.
        match found.filter(|_| core.log.vote() <= Some(request.vote)) {
            Some(id) => self.stop_forked(core, id, id),
            None => return true,
        }
        false
    }

    fn stop_forked(&self, core: &Core, own: LogId, leaders: LogId) {
        self.shared.is_forked.store(true, Ordering::Release);
        tracing::error!(
            own_entry = %own,
            leaders_entry = %leaders,
            "stopping: the leader's log contradicts an entry that this node has committed, as after \
             volumes were restored from snapshots. Keep this data directory, which may have the only \
             copy of acknowledged writes, and follow \
             docs/operations/damaged-nodes.md#the-leader-contradicts-a-node"
        );

        let log = core.log.clone();
        self.stop_after(core, async move { log.mark_forked(own).await });
    }

    /// Returns the names of the members that have stopped because this node's log contradicts theirs.
    pub fn refusing_members(&self) -> Vec<String> {
        let Some(core) = self.core() else {
            return Vec::new();
        };

        let ids = self.shared.peers.progress().watch_refusals();
        let ids = ids.borrow().clone();
        refusals::names(&ids, core.state.membership().membership())
    }

    /// Stores each refusal that the transport reports.
    pub(super) async fn store_refusals(&self) {
        let mut changes = self.shared.peers.progress().watch_refusals();

        loop {
            let ids = changes.borrow_and_update().clone();
            for id in ids {
                let data_dir = self.shared.config.data_dir.clone();
                if let Err(error) = run_blocking(move || Ok(refusals::store(&data_dir, id)?)).await
                {
                    tracing::error!(%error, "failed to store that a member refused this node's log");
                }
            }

            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns whether a leader has contradicted this node, which is about to stop.
    pub(super) fn is_forked(&self) -> bool {
        self.shared.is_forked.load(Ordering::Acquire)
    }

    /// Stops a node whose log lacks an acknowledged entry. It may have lost votes as well, so it must
    /// never again vote or count toward a quorum.
    pub(super) fn stop_reverted(&self, acknowledged: LogId) {
        let Some(core) = self.core() else { return };
        tracing::error!(
            acknowledged = acknowledged.index(),
            found = core.log.last_index(),
            "stopping: the Raft log lacks entries that this node acknowledged, so its data \
             directory is an older copy. Move it aside and join the cluster as a new node"
        );

        let log = core.log.clone();
        self.stop_after(core, async move { log.mark_reverted(acknowledged).await });
    }

    fn stop_after(&self, core: &Core, mark: impl Future<Output = io::Result<()>> + Send + 'static) {
        core.raft.runtime_config().elect(false);
        let stop = self.shared.stop.clone();

        // Spawn a task, so that the log is marked even if the leader's request is cancelled.
        tokio::spawn(async move {
            if let Err(error) = mark.await {
                tracing::error!(%error, "failed to mark the Raft log as unusable");
            }
            stop.cancel();
        });
    }
}
