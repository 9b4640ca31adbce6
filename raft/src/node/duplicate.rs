//! Detects two processes that run from copies of one data directory. They share an identity, so
//! together they could vote twice, and peers would alternate between their addresses.
//!
//! A process that learns of another address for its own key requests the status there. If an older
//! process responds, this one stops, because the older one has the current log. A node that was
//! only moved or renamed finds no other process.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures_util::future::join_all;
use tenure_proto::internal::{
    PeerStatusRequest, PeerStatusResponse, raft_service_client::RaftServiceClient,
};
use tokio::time::{sleep, timeout};

use super::Node;
use crate::{
    codec,
    limits::PEER_CONNECT_TIMEOUT_MS,
    peers::{JoinPin, is_valid_name_or_address},
};

/// Interval between two checks while other members know this node under another address.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the wall clock time in nanoseconds since the epoch.
pub(super) fn now_ns() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(now.unwrap_or_default().as_nanos()).unwrap_or(u64::MAX)
}

impl Node {
    /// Stops this node if an older process has its identity.
    pub(super) async fn watch_for_duplicate(self) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let hints: Vec<String> = {
                let samples = self.shared.samples();
                samples
                    .values()
                    .flat_map(|peer| peer.own_addresses.clone())
                    .collect()
            };
            if let Some(problem) = self.find_older_duplicate(&hints).await {
                tracing::error!("stopping: {problem}");
                self.shared.stop.cancel();
                return;
            }
        }
    }

    /// Returns the addresses that a peer has for this node: those at which it verified this node's
    /// key, and the one in its membership.
    pub(super) fn own_addresses_in(&self, peer: &PeerStatusResponse) -> Vec<String> {
        let key = self.public_key();
        let found = peer.found.iter().filter(|found| found.public_key == key);
        let mut addresses: Vec<_> = found.map(|found| found.address.clone()).collect();
        let stored = peer
            .membership
            .as_ref()
            .map(codec::stored_membership_from_proto);
        if let (Some(Ok(stored)), Some(id)) = (stored, self.id()) {
            let listed = stored.membership().get_node(&id);
            addresses.extend(listed.map(|member| member.peer_address.clone()));
        }
        addresses
    }

    /// Looks for an older process with this identity, at the member's listed address and
    /// at `hints`. Returns the error to report if there is one.
    pub(super) async fn find_older_duplicate(&self, hints: &[String]) -> Option<String> {
        let config = &self.shared.config;
        let own_start = self.shared.started_ns;
        let member = self.shared.peers.member(self.id()?)?;
        let addresses: BTreeSet<&String> = hints
            .iter()
            .chain([&member.peer_address])
            .filter(|address| **address != config.peer_address && is_valid_name_or_address(address))
            .collect();

        let probes = addresses.into_iter().map(async |address| {
            let wait = Duration::from_millis(PEER_CONNECT_TIMEOUT_MS);
            let other = timeout(wait, self.status_of_same_key(address))
                .await
                .ok()??;
            (other.started_ns < own_start).then_some(address)
        });
        let original = join_all(probes).await.into_iter().flatten().next()?;

        Some(format!(
            "member {} is already running at {original}, from another copy of this data directory. \
             To add a node, start it with an empty data directory",
            member.name
        ))
    }

    /// Returns the status of the process at `address` if it holds this node's key. That can be this
    /// process itself, under another address.
    async fn status_of_same_key(&self, address: &str) -> Option<PeerStatusResponse> {
        let connection = self.shared.peers.join_channel(address, JoinPin::Unpinned);
        let (channel, key) = connection.await.ok()?;
        if key != self.public_key() {
            return None;
        }
        let mut client = RaftServiceClient::new(channel);
        let response = client.status(PeerStatusRequest::default()).await;
        Some(response.ok()?.into_inner())
    }
}
