//! The recovered cluster's side of [fencing](crate::fence).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::join_all;
use tenure_proto::internal::{
    self as wire, FenceProgress, FenceReceipt, FenceRequest, Recovery,
    join_service_client::JoinServiceClient,
};
use tokio::time::{Instant, sleep, timeout};

use super::Node;
use crate::{
    batch::SubmitError,
    fence::{FenceKey, can_fence, decode_unverified, history, is_unresolved, record},
    limits::JOIN_MESSAGE_BYTES_MAX,
    peers::JoinPin,
    reads::{ReadError, to_read_error},
    tls::fingerprint,
    txn::Txn,
    view::View,
};

/// The time limit for sending one notice, and for committing the receipts.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
const CONFLICT_RETRY_DELAY: Duration = Duration::from_millis(20);

/// An error from changing a fence.
#[derive(Debug, thiserror::Error)]
pub enum FenceError {
    /// The state has no recovery record.
    #[error(
        "there is nothing to fence: this cluster was never recovered, or only below cluster \
         version 7. Run the command on the recovered cluster"
    )]
    NotRecovered,
    /// The state has no recovery with this ID.
    #[error(
        "this cluster has no recovery with the ID {0}. Check the ID, and that the address belongs \
         to the recovered cluster"
    )]
    UnknownRecovery(u64),
    /// The recovery with this ID has no old members.
    #[error(
        "recovery {0} cannot fence: the recovered node had been removed from its cluster, or was \
         its only member. If that cluster must stop, stop its servers"
    )]
    Disabled(u64),
    /// The records cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The change was not committed, or its outcome is unknown.
    #[error(transparent)]
    Submit(#[from] SubmitError),
}

/// The notices for the members that recoveries removed, by public key.
#[derive(Default)]
pub(super) struct FenceOutbox(ArcSwap<BTreeMap<Bytes, Bytes>>);

impl FenceOutbox {
    pub(super) fn notice_for(&self, public_key: &[u8]) -> Option<Bytes> {
        self.0.load().get(public_key).cloned()
    }

    fn offer(&self, recoveries: &[Recovery]) {
        let notices = recoveries
            .iter()
            .flat_map(|recovery| recovery.members.values())
            .filter(|member| !member.notice.is_empty())
            .filter_map(|member| {
                Some((
                    member.node.as_ref()?.public_key.clone(),
                    member.notice.clone(),
                ))
            });

        self.0.store(Arc::new(notices.collect()));
    }
}

impl Node {
    /// Returns the recoveries in the local state, oldest first.
    ///
    /// # Errors
    /// The node is uninitialized, or its state is unreadable.
    pub fn recoveries(&self) -> Result<Vec<Recovery>, ReadError> {
        read_recoveries(&self.view()?)
    }

    /// Returns the ID of the last recovery in the local state, or 0 if there is none.
    pub(super) fn last_recovery(&self) -> Result<u64, ReadError> {
        Ok(self.recoveries()?.last().map_or(0, |recovery| recovery.id))
    }

    /// Requests a fence for the recovery `id`. Without an ID, it does so for the last recovery and
    /// for all unresolved ones. Returns all recoveries.
    ///
    /// # Errors
    /// See [`FenceError`].
    pub async fn request_fence(
        &self,
        id: Option<u64>,
        deadline: Instant,
    ) -> Result<Vec<Recovery>, FenceError> {
        let recoveries = self.recoveries()?;
        let selected = select_recovery(&recoveries, id)?;
        let has_others = id.is_none()
            && recoveries
                .iter()
                .any(|other| can_fence(other) && is_unresolved(other));
        if !can_fence(selected) && !has_others {
            return Err(FenceError::Disabled(selected.id));
        }

        self.update_recoveries(deadline, |recovery, _| {
            let is_included =
                recovery.id == selected.id || (id.is_none() && is_unresolved(recovery));

            if is_included && can_fence(recovery) && recovery.progress() != FenceProgress::Confirmed
            {
                recovery.set_progress(FenceProgress::Requested);
            }
        })
        .await
    }

    /// Stops waiting for the old members of the recovery `id`, or of all recoveries. One that calls
    /// this cluster still gets its notice, if a fence was requested. Returns all recoveries.
    ///
    /// # Errors
    /// See [`FenceError`].
    pub async fn dismiss_fence(
        &self,
        id: Option<u64>,
        deadline: Instant,
    ) -> Result<Vec<Recovery>, FenceError> {
        select_recovery(&self.recoveries()?, id)?;

        self.update_recoveries(deadline, |recovery, _| {
            if is_unresolved(recovery) && id.is_none_or(|id| id == recovery.id) {
                recovery.set_progress(FenceProgress::Dismissed);
            }
        })
        .await
    }

    /// Offers the notices of `recoveries` to old members that call this node. The active node also
    /// sends them once, and commits the receipts.
    ///
    /// # Errors
    /// See [`FenceError`].
    pub async fn deliver_fences(&self, recoveries: &[Recovery]) -> Result<(), FenceError> {
        self.shared.fence_outbox.offer(recoveries);

        let pending = pending_requests(recoveries);
        if pending.is_empty() || !self.is_active() {
            return Ok(());
        }

        let key = self
            .shared
            .join_gate
            .fence_key()
            .ok_or(SubmitError::NotActive)?;
        let receipts = join_all(
            pending
                .iter()
                .map(|(node, request)| self.deliver(node, request, &key)),
        )
        .await;

        // A rejection withdraws the notices, and must not hide the members that have stopped.
        let mut receipts: Vec<_> = receipts.into_iter().flatten().collect();
        receipts.sort_by_key(|receipt| receipt.rejected);

        self.update_recoveries(Instant::now() + DELIVERY_TIMEOUT, |recovery, earlier| {
            for receipt in &receipts {
                record::add_receipt(recovery, receipt, earlier);
            }
        })
        .await?;
        Ok(())
    }

    async fn deliver(
        &self,
        node: &wire::Node,
        request: &FenceRequest,
        key: &FenceKey,
    ) -> Option<FenceReceipt> {
        let sent = timeout(DELIVERY_TIMEOUT, self.send_notice(node, request, key)).await;
        sent.unwrap_or_else(|_| Err("the request timed out".to_owned()))
            .inspect_err(|reason| {
                tracing::warn!(
                    node = node.name,
                    reason,
                    "an old member has not confirmed the fence; retrying"
                );
            })
            .ok()
    }

    async fn send_notice(
        &self,
        node: &wire::Node,
        request: &FenceRequest,
        key: &FenceKey,
    ) -> Result<FenceReceipt, String> {
        let pin = JoinPin::Fingerprints(vec![fingerprint(&node.public_key)]);
        let connected = self
            .shared
            .peers
            .join_channel(&node.peer_address, pin)
            .await;
        let (channel, _) = connected.map_err(|error| error.to_string())?;

        let response = JoinServiceClient::new(channel)
            .max_decoding_message_size(JOIN_MESSAGE_BYTES_MAX)
            .fence(request.clone())
            .await
            .map_err(|status| status.message().to_owned())?;

        // Another recovered cluster may have fenced the member, with its own notice.
        let addressee = |signed: &[u8]| {
            let notice = decode_unverified(signed)?;
            Some((notice.cluster_id, notice.node_id, notice.public_key))
        };
        let receipt = key
            .verify::<FenceReceipt>(&response.get_ref().receipt)
            .filter(|receipt| addressee(&receipt.notice) == addressee(&request.notice))
            .ok_or("its receipt is invalid")?;

        if receipt.notice != request.notice {
            tracing::warn!(
                node = node.name,
                "another recovered cluster had already fenced this member; make sure that it has stopped"
            );
        }

        Ok(FenceReceipt {
            notice: request.notice.clone(),
            ..receipt
        })
    }

    /// Commits `change` to each recovery, and signs the notices that are then missing. `change` also
    /// gets the IDs of the recoveries before it.
    async fn update_recoveries(
        &self,
        deadline: Instant,
        change: impl Fn(&mut Recovery, &[u64]),
    ) -> Result<Vec<Recovery>, FenceError> {
        let cluster_id = self.cluster_id().ok_or(SubmitError::NotActive)?;
        let key = self
            .shared
            .join_gate
            .fence_key()
            .ok_or(SubmitError::NotActive)?;

        loop {
            let view = self.view()?;
            let mut recoveries = read_recoveries(&view)?;
            let history = history::from_recoveries(&recoveries);

            let mut txn = Txn {
                read_revision: view.revision(),
                ..Txn::default()
            };
            txn.reads
                .ranges
                .push((record::RANGE.0.into(), record::RANGE.1.into()));
            drop(view);

            for (index, recovery) in recoveries.iter_mut().enumerate() {
                let before = recovery.clone();

                change(recovery, &history[..index]);
                if matches!(
                    recovery.progress(),
                    FenceProgress::Requested | FenceProgress::Confirmed
                ) {
                    record::sign_notices(recovery, &cluster_id, &key);
                }

                if *recovery != before {
                    txn.ops.push(record::put(recovery));
                }
            }
            if txn.ops.is_empty() {
                return Ok(recoveries);
            }

            match self.submit(txn, deadline).await {
                Err(SubmitError::Conflict) => sleep(CONFLICT_RETRY_DELAY).await,
                result => {
                    result?;
                    self.shared.fence_outbox.offer(&recoveries);
                    return Ok(recoveries);
                }
            }
        }
    }
}

/// Returns the recovery with this ID, or the last one.
///
/// # Errors
/// There is no such recovery.
pub fn select_recovery(recoveries: &[Recovery], id: Option<u64>) -> Result<&Recovery, FenceError> {
    let Some(id) = id else {
        return recoveries.last().ok_or(FenceError::NotRecovered);
    };

    let found = recoveries.iter().find(|recovery| recovery.id == id);
    found.ok_or(FenceError::UnknownRecovery(id))
}

/// Returns a request for each old member that has not confirmed a requested fence.
fn pending_requests(recoveries: &[Recovery]) -> Vec<(&wire::Node, FenceRequest)> {
    let mut pending = Vec::new();

    for (index, recovery) in recoveries.iter().enumerate() {
        if recovery.progress() != FenceProgress::Requested {
            continue;
        }

        for member in recovery.members.values() {
            if let (Some(node), None) = (&member.node, &member.receipt) {
                let request = FenceRequest {
                    notice: member.notice.clone(),
                    recoveries: history::from_recoveries(&recoveries[..=index]),
                    survivor_name: recovery.survivor.clone().unwrap_or_default().name,
                };
                pending.push((node, request));
            }
        }
    }

    pending
}

fn read_recoveries(view: &View) -> Result<Vec<Recovery>, ReadError> {
    record::read_all(view).map_err(|error| to_read_error(error.into()))
}
