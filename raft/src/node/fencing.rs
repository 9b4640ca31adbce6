//! The recovered cluster's side of [fencing](crate::fence).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::join_all;
use tenure_proto::internal::{
    self as wire, FenceProgress, FenceReceipt, OldMember, Recovery,
    join_service_client::JoinServiceClient,
};
use tokio::time::{Instant, sleep, timeout};

use super::Node;
use crate::{
    batch::SubmitError,
    fence::{FenceKey, awaits_fence, decode_unverified, record},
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

    /// Requests a fence for the last recovery, and for earlier ones that still await one. Returns
    /// all recoveries.
    ///
    /// # Errors
    /// See [`FenceError`].
    pub async fn request_fence(&self, deadline: Instant) -> Result<Vec<Recovery>, FenceError> {
        self.update_recoveries(deadline, |recovery, history| {
            let is_last = history.last() == Some(&recovery.id);
            let is_confirmed = recovery.progress() == FenceProgress::Confirmed;

            if awaits_fence(recovery) || (is_last && !is_confirmed) {
                recovery.set_progress(FenceProgress::Requested);
            }
        })
        .await
    }

    /// Stops waiting for all old members. One that calls this cluster still gets its notice, if a
    /// fence was requested. Returns all recoveries.
    ///
    /// # Errors
    /// See [`FenceError`].
    pub async fn dismiss_fence(&self, deadline: Instant) -> Result<Vec<Recovery>, FenceError> {
        self.update_recoveries(deadline, |recovery, _| {
            if awaits_fence(recovery) {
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

        let pending: Vec<_> = recoveries
            .iter()
            .filter(|recovery| recovery.progress() == FenceProgress::Requested)
            .flat_map(|recovery| recovery.members.values())
            .filter(|member| member.receipt.is_none())
            .collect();
        if pending.is_empty() || !self.is_active() {
            return Ok(());
        }

        let key = self
            .shared
            .join_gate
            .fence_key()
            .ok_or(SubmitError::NotActive)?;
        let receipts = join_all(pending.iter().map(|member| self.deliver(member, &key))).await;

        // A rejection withdraws the notices, and must not hide the members that have stopped.
        let mut receipts: Vec<_> = receipts.into_iter().flatten().collect();
        receipts.sort_by_key(|receipt| receipt.rejected);

        self.update_recoveries(Instant::now() + DELIVERY_TIMEOUT, |recovery, history| {
            for receipt in &receipts {
                record::add_receipt(recovery, receipt, history);
            }
        })
        .await?;
        Ok(())
    }

    async fn deliver(&self, member: &OldMember, key: &FenceKey) -> Option<FenceReceipt> {
        let node = member.node.as_ref()?;

        let sent = timeout(
            DELIVERY_TIMEOUT,
            self.send_notice(node, &member.notice, key),
        )
        .await;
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
        notice: &Bytes,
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
            .fence(wire::FenceRequest {
                notice: notice.clone(),
            })
            .await
            .map_err(|status| status.message().to_owned())?;

        // Another recovered cluster may have fenced the member, with its own notice.
        let addressee = |signed: &[u8]| {
            let notice = decode_unverified(signed)?;
            Some((notice.cluster_id, notice.node_id, notice.public_key))
        };
        let receipt = key
            .verify::<FenceReceipt>(&response.get_ref().receipt)
            .filter(|receipt| addressee(&receipt.notice) == addressee(notice))
            .ok_or("its receipt is invalid")?;

        Ok(FenceReceipt {
            notice: notice.clone(),
            ..receipt
        })
    }

    /// Commits `change` to each recovery, and signs the notices that are then missing. `change` also
    /// gets the IDs of all recoveries.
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
            let history: Vec<_> = recoveries.iter().map(|recovery| recovery.id).collect();
            if history.is_empty() {
                return Err(FenceError::NotRecovered);
            }

            let mut txn = Txn {
                read_revision: view.revision(),
                ..Txn::default()
            };
            txn.reads
                .ranges
                .push((record::RANGE.0.into(), record::RANGE.1.into()));
            drop(view);

            for recovery in &mut recoveries {
                let before = recovery.clone();

                change(recovery, &history);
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

fn read_recoveries(view: &View) -> Result<Vec<Recovery>, ReadError> {
    record::read_all(view).map_err(|error| to_read_error(error.into()))
}
