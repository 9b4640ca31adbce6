//! A join whose challenge is outdated by a rekey.

use std::{
    net::TcpListener,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use tenure_proto::internal::ChallengeProof;
use tenure_raft::{
    clock::SystemClock,
    node::{
        ChallengeSolver, INVALID_CHALLENGE_RESPONSE, JoinCredential, JoinError, JoinGate, Node,
        NodeConfig, TokensOnly,
    },
    options::Timing,
    peer_server::async_trait,
    state::NoObserver,
    tls::PeerTlsOptions,
    types::Role,
};
use tonic::{Status, service::Routes};

/// Issues some challenges for the old key, and accepts no answer to them.
struct RekeyedGate {
    outdated_challenges: usize,
    issued: AtomicUsize,
}

#[async_trait]
impl JoinGate for RekeyedGate {
    async fn challenge(&self, _: &[u8], _: u64) -> Result<Bytes, Status> {
        let is_outdated = self.issued.fetch_add(1, Ordering::Relaxed) < self.outdated_challenges;
        Ok(if is_outdated { "old" } else { "new" }.into())
    }

    fn verify(&self, _: &[u8], _: &ChallengeProof, _: u64) -> Result<(), Status> {
        Err(Status::permission_denied(INVALID_CHALLENGE_RESPONSE))
    }

    fn prove(&self, _: &ChallengeProof, _: &[u8; 16], _: &[u8], _: u64) -> Option<Bytes> {
        None
    }
}

struct OldShares;

#[async_trait]
impl ChallengeSolver for OldShares {
    async fn solve(&self, _: &[u8], challenge: &[u8]) -> Result<Bytes, JoinError> {
        (challenge == b"old")
            .then(Bytes::new)
            .ok_or(JoinError::WrongQuorum)
    }

    fn verify_cluster_proof(&self, _: &[u8], _: &[u8; 16], _: &[u8], _: &[u8]) -> bool {
        false
    }
}

/// Returns a new node and its peer address.
async fn start(dir: &Path, name: &str, gate: impl JoinGate) -> (Node, String) {
    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let config = NodeConfig {
        data_dir: dir.join(name),
        name: name.to_owned(),
        peer_listen: address,
        peer_address: address.to_string(),
        api_address: format!("http://{address}"),
        seeds: Vec::new(),
        timing: Timing::default(),
        snapshot_log_bytes: u64::MAX,
        trailing_entries: u64::MAX,
        cache_bytes: 1 << 20,
        clock: Arc::new(SystemClock),
        tls: PeerTlsOptions::default(),
    };

    let node = Node::start(
        config,
        Arc::new(NoObserver),
        Arc::new(gate),
        Routes::default(),
    );
    (node.await.unwrap(), address.to_string())
}

#[tokio::test]
#[ignore = "system: real time"]
async fn an_outdated_challenge_is_fetched_again_once() {
    for (outdated_challenges, expected) in [(1, "shares do not match"), (2, "current key shares")] {
        let dir = tempfile::tempdir().unwrap();
        let gate = RekeyedGate {
            outdated_challenges,
            issued: AtomicUsize::new(0),
        };
        let (leader, address) = start(dir.path(), "leader", gate).await;
        leader.set_unsealed(true).await;
        leader.bootstrap().await.unwrap();
        leader
            .leadership()
            .wait_for(|now| now.is_leader)
            .await
            .unwrap();

        let (node, _) = start(dir.path(), "new", TokensOnly).await;
        let credential = JoinCredential::Quorum(Arc::new(OldShares));
        let error = node
            .join(&[address], &credential, Role::Voter)
            .await
            .unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");

        leader.shutdown().await;
    }
}
