//! The old cluster's side of [fencing](crate::fence). A fenced node keeps running without Raft, so
//! that it can report its state to operators, and its receipt to the new cluster.

use std::{
    io,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use openraft::StorageHelper;
use tenure_platform::{blocking::spawn_blocking, pause_point};
use tenure_proto::internal::{FenceNotice, FenceReceipt, FenceRequest, Recovery};
use tokio::{
    sync::OnceCell,
    time::{Instant, sleep},
};
use tonic::Status;

use super::{Core, Leadership, Lifecycle, Node, background::TICK};
use crate::{
    codec::stored_membership_to_proto,
    fence::{FenceKey, decode_unverified, file, history, record},
    limits::FENCE_CLUSTER_VERSION,
    peer_server::attached_fence,
    state::StateMachine,
    types::NodeId,
};

const STORE_RETRY_DELAY: Duration = Duration::from_secs(1);
const STORE_WAIT: Duration = Duration::from_secs(3);
/// The number of distinct notices that a sealed node stores.
const UNVERIFIED_NOTICES_MAX: usize = 8;

/// The fences that other clusters have sent to this node.
pub(super) struct FenceInbox {
    /// This node's signed receipt, once the fence is durable.
    receipt: OnceCell<Bytes>,
    /// The notices that arrived while this node was sealed, newest first.
    unverified: Mutex<Vec<FenceRequest>>,
}

impl FenceInbox {
    pub(super) fn new(stored_receipt: Option<Bytes>) -> Self {
        Self {
            receipt: OnceCell::new_with(stored_receipt),
            unverified: Mutex::default(),
        }
    }

    /// Returns whether this node has durably accepted a fence.
    pub(super) fn is_stored(&self) -> bool {
        self.receipt.initialized()
    }

    fn save_until_unsealed(&self, mut request: FenceRequest) {
        // The notice would otherwise keep the connection's whole buffer allocated.
        request.notice = Bytes::copy_from_slice(&request.notice);

        let mut requests = self.unverified();
        requests.retain(|saved| *saved != request);
        requests.insert(0, request);
        requests.truncate(UNVERIFIED_NOTICES_MAX);
    }

    fn unverified(&self) -> MutexGuard<'_, Vec<FenceRequest>> {
        self.unverified
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Core {
    /// Returns whether the log ends as after `recover`: with an unapplied membership of only this node.
    fn may_have_unapplied_recovery(&self) -> bool {
        let stored = self.membership();
        let members = stored.membership().nodes().map(|(id, _)| *id);
        let applied = self.state.applied().index;

        members.eq([self.identity.node_id])
            && stored.log_id().is_some_and(|id| id.index() > applied)
    }
}

impl Node {
    /// Asks the other members for a fence, for at most a second. A node does this before it is
    /// unsealed, or it could revoke leases that the new cluster has renewed.
    pub async fn poll_for_fence(&self, key: &FenceKey) {
        let Some(core) = self.core().filter(|_| !self.is_fenced()) else {
            return;
        };

        // A member that accepts this node's polls has not been recovered.
        let stored = core.membership();
        let members = stored.membership().nodes().map(|(id, _)| *id);
        let silent: Vec<_> = members
            .filter(|id| self.recent_sample(core, *id).is_none())
            .collect();

        for response in self.sample_peers(core, silent).await {
            if let Some(request) = response.as_ref().err().and_then(attached_fence) {
                self.accept_attached_fence(core, request, key);
            }
        }

        let received = std::mem::take(&mut *self.shared.fence_inbox.unverified());
        for request in received {
            let notice = self.verify_request(core, &request, key);
            if notice.is_ok_and(|notice| !self.has_seen_survivor(core, &request, &notice)) {
                self.accept_fence(request.notice, key);
            }
        }

        self.wait_until_fence_is_stored().await;
    }

    /// Handles the notice that a peer's rejection carries, if any.
    pub(super) fn check_for_fence(&self, core: &Core, rejection: &Status) {
        let Some(request) = attached_fence(rejection) else {
            return;
        };
        let Some(key) = self.shared.join_gate.fence_key() else {
            return self.shared.fence_inbox.save_until_unsealed(request);
        };

        self.accept_attached_fence(core, request, &key);
    }

    fn accept_attached_fence(&self, core: &Core, request: FenceRequest, key: &FenceKey) {
        let Ok(notice) = self.verify_request(core, &request, key) else {
            return;
        };

        // If another member has taken over the survivor's name, only `receive_fence` can decide.
        if self.survivor_ids(core, &request, &notice).len() <= 1 {
            self.accept_fence(request.notice, key);
        }
    }

    /// Handles a notice that the new cluster sends. It repeats the call until it gets the receipt.
    pub(super) async fn receive_fence(&self, request: FenceRequest) -> Result<Bytes, Status> {
        let core = self.core().ok_or_else(invalid)?;
        if !decode_unverified(&request.notice).is_some_and(|notice| self.is_named_in(&notice)) {
            return Err(invalid());
        }

        // The caller may be a second recovered cluster, after the first one was lost too.
        if self.is_fenced() {
            return self
                .shared
                .fence_inbox
                .receipt
                .get()
                .cloned()
                .ok_or_else(not_stored);
        }

        let Some(key) = self.shared.join_gate.fence_key() else {
            self.shared.fence_inbox.save_until_unsealed(request);
            return Err(Status::unavailable(
                "this node is sealed, so it cannot verify the fence",
            ));
        };
        let notice = self.verify_request(core, &request, &key)?;

        let ids = self.survivor_ids(core, &request, &notice);
        if ids.contains(&core.identity.node_id)
            || self.sample_peers(core, ids).await.iter().any(Result::is_ok)
        {
            tracing::error!(
                "rejected a fence from a recovered copy of a running member, or of its old data; \
                 isolate that copy from this cluster, its databases and its snapshot storage"
            );
            return Ok(key.sign(&FenceReceipt {
                notice: request.notice,
                rejected: true,
                ..FenceReceipt::default()
            }));
        }

        // One failed poll does not show that the member has left.
        if !self.has_seen_survivor(core, &request, &notice) {
            self.accept_fence(request.notice, &key);
        }
        Err(not_stored())
    }

    /// Returns the recovered node's ID in this cluster, and those of the members that have joined under
    /// its name since. If one responds, the recovery used a copy or a discarded data directory.
    fn survivor_ids(
        &self,
        core: &Core,
        request: &FenceRequest,
        notice: &FenceNotice,
    ) -> Vec<NodeId> {
        let same_key = self.shared.peers.member_by_key(&notice.survivor_key);
        let listed = same_key.and_then(|id| self.shared.peers.member(id));
        let name = listed.map_or_else(|| request.survivor_name.clone(), |member| member.name);

        let stored = core.membership();
        let successors = stored
            .membership()
            .nodes()
            .filter(|(id, member)| member.name == name && Some(**id) > same_key);

        successors.map(|(id, _)| *id).chain(same_key).collect()
    }

    /// Returns whether one of those members is this node, or has recently responded.
    fn has_seen_survivor(&self, core: &Core, request: &FenceRequest, notice: &FenceNotice) -> bool {
        let mut ids = self.survivor_ids(core, request, notice).into_iter();
        ids.any(|id| id == core.identity.node_id || self.recent_sample(core, id).is_some())
    }

    fn is_named_in(&self, notice: &FenceNotice) -> bool {
        self.cluster_id()
            .is_some_and(|id| notice.cluster_id == id[..])
            && Some(notice.node_id) == self.id()
            && notice.public_key == self.public_key()
    }

    /// Returns the notice if it is authentic, names this node, and is from a cluster that replaces
    /// this one. Only an operator can choose between two clusters that were recovered separately.
    fn verify_request(
        &self,
        core: &Core,
        request: &FenceRequest,
        key: &FenceKey,
    ) -> Result<FenceNotice, Status> {
        let notice = key
            .verify::<FenceNotice>(&request.notice)
            .filter(|notice| self.is_named_in(notice))
            .ok_or_else(invalid)?;

        if core.may_have_unapplied_recovery() {
            return Err(not_stored());
        }
        let recoveries = self.recoveries().map_err(|_| not_stored())?;

        if !self.is_from_successor(request, &notice, &recoveries) {
            return Err(Status::permission_denied(
                "the fence is not valid for this node, whose cluster was recovered separately",
            ));
        }

        Ok(notice)
    }

    fn is_from_successor(
        &self,
        request: &FenceRequest,
        notice: &FenceNotice,
        recoveries: &[Recovery],
    ) -> bool {
        let is_member = self
            .shared
            .peers
            .member_by_key(&notice.survivor_key)
            .is_some();
        let is_old_member = recoveries
            .iter()
            .flat_map(|recovery| recovery.members.values())
            .flat_map(|member| &member.node)
            .any(|node| node.public_key == notice.survivor_key);
        if is_old_member && !is_member {
            return false;
        }

        if !request.recoveries.is_empty() {
            return history::replaces(&request.recoveries, &history::from_recoveries(recoveries));
        }

        // A separately recovered cluster knows none of this cluster's members but its survivor.
        let survivor = recoveries.last().and_then(|last| last.survivor.as_ref());
        is_member || survivor.is_none_or(|node| node.public_key != notice.public_key)
    }

    /// Stops this node because of a verified notice.
    fn accept_fence(&self, notice: Bytes, key: &FenceKey) {
        if !self.shared.lifecycle.advance(Lifecycle::Fenced) {
            return;
        }

        // Being fenced cancels the background task that may be the caller.
        self.shared
            .runtime
            .spawn(self.clone().store_fence(notice, key.clone()));
    }

    /// Gives a fence that this node has accepted a few seconds to become durable.
    pub(super) async fn wait_until_fence_is_stored(&self) {
        let deadline = Instant::now() + STORE_WAIT;

        while self.is_fenced() && !self.shared.fence_inbox.is_stored() && Instant::now() < deadline
        {
            sleep(TICK).await;
        }
    }

    async fn store_fence(self, notice: Bytes, key: FenceKey) {
        let Some(core) = self.core() else { return };

        // The receipt's memberships are final only once Raft has stopped.
        self.stop_raft(core).await;
        pause_point("Raft stopped by a fence").await;

        let store = || self.store_receipt(core, notice.clone(), &key);
        while let Err(error) = self.shared.fence_inbox.receipt.get_or_try_init(store).await {
            tracing::error!(%error, "failed to store the fence; retrying");
            sleep(STORE_RETRY_DELAY).await;
        }
    }

    pub(super) async fn stop_raft(&self, core: &Core) {
        self.deactivate();

        let _ = core.raft.shutdown().await;
        self.shared.leadership.send_replace(Leadership::default());
    }

    async fn store_receipt(&self, core: &Core, notice: Bytes, key: &FenceKey) -> io::Result<Bytes> {
        let mut log = core.log.clone();
        let mut machine = StateMachine::new(core.state.clone());
        let memberships = StorageHelper::new(&mut log, &mut machine)
            .get_membership()
            .await
            .map_err(io::Error::other)?;

        let view = core.state.view().map_err(io::Error::other)?;
        let recoveries = record::read_all(&view).map_err(io::Error::other)?;
        let last_recovery = if view.cluster_version() < FENCE_CLUSTER_VERSION {
            u64::MAX
        } else {
            recoveries.last().map_or(0, |recovery| recovery.id)
        };

        let receipt = key.sign(&FenceReceipt {
            notice,
            rejected: false,
            committed: Some(stored_membership_to_proto(memberships.committed())),
            latest: Some(stored_membership_to_proto(memberships.effective())),
            last_recovery,
        });

        let data_dir = self.shared.config.data_dir.clone();
        let saved = spawn_blocking(move || file::save(&data_dir, &receipt).map(|()| receipt));
        saved.await.map_err(io::Error::other)?
    }
}

fn invalid() -> Status {
    Status::permission_denied("the fence is not valid for this node")
}

fn not_stored() -> Status {
    Status::unavailable("this node has not stored the fence yet")
}
