//! Learns of new members from known ones. A node that was down during a membership change rejects
//! calls from the new members, possibly including the leader. After such a rejection, it fetches
//! the current membership from the members it knows.

use std::time::Duration;

use futures_util::future::join_all;
use tenure_proto::internal::PeerStatusRequest;
use tokio::time::{sleep, timeout};

use super::Peers;
use crate::{
    codec::stored_membership_from_proto,
    limits::{MEMBERSHIP_QUERY_INTERVAL_MS, PEER_CONNECT_TIMEOUT_MS},
    types::{NodeId, StoredMembership},
};

/// Refreshes the membership after rejected calls, at most once per interval. Runs as long as the
/// peer port is served.
pub(crate) async fn refresh_on_rejections(peers: Peers) {
    let mut rejections = peers.rejections();
    while rejections.changed().await.is_ok() {
        rejections.borrow_and_update();
        refresh_membership(&peers).await;
        sleep(Duration::from_millis(MEMBERSHIP_QUERY_INTERVAL_MS)).await;
    }
}

async fn refresh_membership(peers: &Peers) {
    let requests = peers
        .others()
        .into_iter()
        .map(|id| fetch_membership(peers, id));
    for stored in join_all(requests).await.into_iter().flatten() {
        if peers.merge_reported(&stored) {
            tracing::info!(
                at = ?stored.log_id(),
                "a peer reported a membership that is newer than the local log's"
            );
        }
    }
}

async fn fetch_membership(peers: &Peers, id: NodeId) -> Option<StoredMembership> {
    let mut client = peers.raft_client(id).ok()?;
    let limit = Duration::from_millis(PEER_CONNECT_TIMEOUT_MS);
    let status = timeout(limit, client.status(PeerStatusRequest::default()))
        .await
        .ok()?
        .ok()?
        .into_inner();
    stored_membership_from_proto(&status.membership?).ok()
}
