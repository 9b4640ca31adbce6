//! Finds other clusters that were recovered from the same data. A fence cannot stop them, so they
//! are only reported.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::join_all;
use tenure_proto::internal::{
    CompareRecoveriesRequest, Recovery, RecoveryHistory, join_service_client::JoinServiceClient,
};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::Node;
use crate::{
    codec,
    fence::{FenceKey, history},
    limits::JOIN_MESSAGE_BYTES_MAX,
    peers::JoinPin,
};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between searches is a fraction of the time for which they have found nothing.
const PAUSE_DIVISOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long a survivor is reported after its last message. It must exceed a search and a pause.
const SIGHTING_AGE_MAX: Duration = Duration::from_secs(6);
/// How long a silent survivor is still called, without slowing down.
const FORGET_AFTER: Duration = Duration::from_secs(3_600);
/// The periodic search skips older recoveries. A cluster that is recovered later calls this one.
const RECOVERY_AGE_MAX_MS: u64 = 30 * 24 * 3_600_000;

/// An unsealed node of a cluster that was recovered separately.
#[derive(Clone, Debug)]
pub struct OtherSurvivor {
    /// The node's name.
    pub name: String,
    /// The address that it advertises to peers.
    pub peer_address: String,
    /// The ID of its cluster's last recovery.
    pub recovery_id: u64,
    /// The addresses of its cluster's members, which may not know where to find this cluster.
    member_addresses: Vec<String>,
}

/// The other survivors, by public key, with the time of their last message.
#[derive(Default)]
pub(super) struct Sightings(Mutex<BTreeMap<Bytes, (Instant, OtherSurvivor)>>);

impl Sightings {
    /// Records the sender of `other` if its history conflicts with `own`.
    fn compare(&self, own: &RecoveryHistory, other: RecoveryHistory) {
        if own.cluster_id != other.cluster_id
            || !history::conflicts(&own.recoveries, &other.recoveries)
        {
            return;
        }

        let node = other.node.unwrap_or_default();
        let survivor = OtherSurvivor {
            name: node.name,
            peer_address: node.peer_address,
            recovery_id: other.recoveries.last().copied().unwrap_or(0),
            member_addresses: other.member_addresses,
        };
        self.known()
            .insert(node.public_key, (Instant::now(), survivor));
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<Bytes, (Instant, OtherSurvivor)>> {
        let mut sightings = self.0.lock().unwrap_or_else(PoisonError::into_inner);

        sightings.retain(|_, (at, _)| at.elapsed() <= FORGET_AFTER);
        sightings
    }
}

impl Node {
    /// Returns the nodes of separately recovered clusters that were in contact in the last seconds.
    pub fn other_survivors(&self) -> Vec<OtherSurvivor> {
        let sightings = self.shared.sightings.known();
        sightings
            .values()
            .filter(|(at, _)| at.elapsed() <= SIGHTING_AGE_MAX)
            .map(|(_, survivor)| survivor.clone())
            .collect()
    }

    /// Searches for other survivors while this node is unsealed, until the task is cancelled.
    pub async fn watch_for_survivors(&self) {
        let mut quiet_since = Instant::now();
        let mut searched_at = Instant::now();

        loop {
            sleep(PAUSE_MIN).await;

            if self.shared.join_gate.fence_key().is_none() {
                quiet_since = Instant::now();
                continue;
            }
            if !self.shared.sightings.known().is_empty() {
                quiet_since = Instant::now();
            }
            if searched_at.elapsed() < PAUSE_MAX.min(quiet_since.elapsed() / PAUSE_DIVISOR) {
                continue;
            }

            // The task that delivers fences logs unreadable records.
            let mut recoveries = self.recoveries().unwrap_or_default();
            let oldest_ms = self.cluster_time_ms().saturating_sub(RECOVERY_AGE_MAX_MS);
            recoveries.retain(|recovery| recovery.recovered_ms >= oldest_ms);

            self.search_for_survivors(&recoveries).await;
            searched_at = Instant::now();
        }
    }

    /// Calls the known survivors and the former addresses of the nodes in `recoveries`, for at most
    /// two seconds. [`Self::other_survivors`] has the result.
    pub async fn search_for_survivors(&self, recoveries: &[Recovery]) {
        let Some(core) = self.core() else { return };

        // A silent member may have been moved to another cluster.
        let mut addresses: BTreeSet<_> = recoveries.iter().flat_map(former_addresses).collect();
        for (id, member) in core.membership().membership().nodes() {
            if *id == core.identity.node_id || self.recent_sample(core, *id).is_some() {
                addresses.remove(&member.peer_address);
            }
        }
        for (_, survivor) in self.shared.sightings.known().values() {
            addresses.insert(survivor.peer_address.clone());
            addresses.extend(survivor.member_addresses.iter().cloned());
        }

        join_all(addresses.iter().map(|address| async move {
            // Most of these nodes are gone, fenced or sealed.
            let result = timeout(CALL_TIMEOUT, self.send_history(address)).await;
            tracing::debug!(address, ?result, "looked for another recovered cluster");
        }))
        .await;
    }

    async fn send_history(&self, address: &str) -> Result<(), Status> {
        // The node there may have joined the other cluster with a new key.
        let connected = self
            .shared
            .peers
            .join_channel(address, JoinPin::Unpinned)
            .await;
        let (channel, peer_key) =
            connected.map_err(|error| Status::unavailable(error.to_string()))?;

        let key = self.shared.join_gate.fence_key().ok_or_else(not_ready)?;
        let own = self.own_history()?;
        let response = JoinServiceClient::new(channel)
            .max_decoding_message_size(JOIN_MESSAGE_BYTES_MAX)
            .compare_recoveries(CompareRecoveriesRequest {
                history: key.sign(&own),
            })
            .await?;

        let other = verify_history(&response.get_ref().history, &peer_key, &key)?;
        self.shared.sightings.compare(&own, other);
        Ok(())
    }

    /// Handles the signed history of the holder of `peer_key`, and returns this node's.
    pub(super) fn receive_history(&self, peer_key: &Bytes, signed: &[u8]) -> Result<Bytes, Status> {
        let key = self.shared.join_gate.fence_key().ok_or_else(not_ready)?;
        let other = verify_history(signed, peer_key, &key)?;

        let own = self.own_history()?;
        self.shared.sightings.compare(&own, other);
        Ok(key.sign(&own))
    }

    fn member_addresses(&self) -> Vec<String> {
        let members = self.membership().unwrap_or_default().nodes.into_values();
        members.map(|member| member.peer_address).collect()
    }

    fn own_history(&self) -> Result<RecoveryHistory, Status> {
        let cluster_id = self.cluster_id().ok_or_else(not_ready)?;
        let recoveries = self.recoveries().map_err(|_| not_ready())?;

        Ok(RecoveryHistory {
            cluster_id: Bytes::copy_from_slice(&cluster_id),
            node: Some(codec::member_to_proto(&self.shared.own_member())),
            recoveries: history::from_recoveries(&recoveries),
            member_addresses: self.member_addresses(),
        })
    }
}

fn former_addresses(recovery: &Recovery) -> impl Iterator<Item = String> {
    let members = recovery.members.values().flat_map(|member| &member.node);
    members
        .chain(&recovery.survivor)
        .map(|node| node.peer_address.clone())
}

/// Returns the history if it is authentic and describes the holder of `peer_key`.
fn verify_history(
    signed: &[u8],
    peer_key: &Bytes,
    key: &FenceKey,
) -> Result<RecoveryHistory, Status> {
    key.verify::<RecoveryHistory>(signed)
        .filter(|history| {
            history
                .node
                .as_ref()
                .is_some_and(|node| node.public_key == *peer_key)
        })
        .ok_or_else(|| Status::permission_denied("the recovery history is invalid"))
}

fn not_ready() -> Status {
    Status::unavailable("this node is sealed, or cannot read its state")
}

#[cfg(test)]
mod tests {
    use tenure_proto::internal as wire;

    use super::*;

    fn history_of(recoveries: &[u64]) -> RecoveryHistory {
        RecoveryHistory {
            cluster_id: "cluster".into(),
            node: Some(wire::Node {
                public_key: "key".into(),
                ..wire::Node::default()
            }),
            recoveries: recoveries.to_vec(),
            member_addresses: Vec::new(),
        }
    }

    #[test]
    fn only_a_separate_recovery_is_reported() {
        for (other, expected) in [
            (&[][..], 0),
            (&[1], 0),
            (&[1, 2], 0),
            (&[1, 2, 3], 0),
            (&[4], 1),
            (&[1, 3], 1),
        ] {
            let sightings = Sightings::default();

            sightings.compare(&history_of(&[1, 2]), history_of(other));

            assert_eq!(sightings.known().len(), expected, "{other:?}");
        }
    }

    /// A cluster that restored this cluster's snapshot has the same fence key.
    #[test]
    fn another_cluster_id_is_not_reported() {
        let sightings = Sightings::default();
        let other = RecoveryHistory {
            cluster_id: "staging".into(),
            ..history_of(&[2])
        };

        sightings.compare(&history_of(&[1]), other);

        assert!(sightings.known().is_empty());
    }

    #[test]
    fn another_node_cannot_replay_a_history() {
        let key = FenceKey::new(&[7; 32]);
        let signed = key.sign(&history_of(&[1]));

        assert!(verify_history(&signed, &"key".into(), &key).is_ok());
        assert!(verify_history(&signed, &"other".into(), &key).is_err());
    }
}
