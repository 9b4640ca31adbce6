//! Joins that are repeated, or whose challenge is outdated by a rekey.

use std::{
    collections::BTreeSet,
    fs,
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
use tenure_testing::time_limit;
use tokio::time::Instant;
use tonic::{Status, service::Routes};

use crate::peers::support::{TIMEOUT, wait_until};

/// Admits every node.
struct OpenGate;

#[async_trait]
impl JoinGate for OpenGate {
    async fn challenge(&self, _: &[u8], _: u64) -> Result<Bytes, Status> {
        Ok(Bytes::new())
    }

    fn verify(&self, _: &[u8], _: &ChallengeProof, _: u64) -> Result<(), Status> {
        Ok(())
    }

    fn prove(&self, _: &ChallengeProof, _: &[u8; 16], _: &[u8], _: u64) -> Option<Bytes> {
        Some(Bytes::new())
    }
}

/// What a node does with the response to its join.
#[derive(PartialEq)]
enum JoinResponse {
    Accepted,
    Discarded,
}

#[async_trait]
impl ChallengeSolver for JoinResponse {
    async fn solve(&self, _: &[u8], _: &[u8]) -> Result<Bytes, JoinError> {
        Ok(Bytes::new())
    }

    fn verify_cluster_proof(&self, _: &[u8], _: &[u8; 16], _: &[u8], _: &[u8]) -> bool {
        *self == Self::Accepted
    }
}

/// Delays a join until the leader has admitted `retry`, which has not started Raft by then.
struct Overtaken {
    retry: Node,
    address: String,
}

#[async_trait]
impl ChallengeSolver for Overtaken {
    async fn solve(&self, _: &[u8], _: &[u8]) -> Result<Bytes, JoinError> {
        let retry = join(
            &self.retry,
            &self.address,
            Role::NonVoter,
            JoinResponse::Discarded,
        );
        retry.await.unwrap_err();

        Ok(Bytes::new())
    }

    fn verify_cluster_proof(&self, _: &[u8], _: &[u8; 16], _: &[u8], _: &[u8]) -> bool {
        true
    }
}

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
        peer_listen: Some(address),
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

/// Returns a new node with the name and the key of another one.
async fn start_with_key_of(dir: &Path, name: &str) -> Node {
    let copies = dir.join("copies");
    let key = Path::new(name).join("identity.key");
    fs::create_dir_all(copies.join(name)).unwrap();
    fs::copy(dir.join(&key), copies.join(&key)).unwrap();

    start(&copies, name, TokensOnly).await.0
}

/// Returns an active leader that admits every node, and its peer address.
async fn start_leader(dir: &Path) -> (Node, String) {
    let (leader, address) = start(dir, "leader", OpenGate).await;
    leader.set_unsealed(true).await;
    leader.bootstrap().await.unwrap();
    wait_until("the leader is active", || async {
        leader.activate().await.is_ok()
    })
    .await;

    let deadline = Instant::now() + time_limit(TIMEOUT);
    leader
        .raise_to_minimum(Default::default(), deadline)
        .await
        .unwrap();

    (leader, address)
}

async fn join(
    node: &Node,
    address: &str,
    role: Role,
    response: JoinResponse,
) -> Result<(), JoinError> {
    let credential = JoinCredential::Quorum(Arc::new(response));
    node.join(&[address.to_owned()], &credential, role).await
}

fn member_ids(leader: &Node) -> BTreeSet<u64> {
    leader.membership().unwrap().nodes.into_keys().collect()
}

#[tokio::test]
#[ignore = "system: real time"]
async fn a_join_succeeds_after_its_response_was_lost() {
    for role in [Role::Voter, Role::NonVoter] {
        let dir = tempfile::tempdir().unwrap();
        let (leader, address) = start_leader(dir.path()).await;
        let (node, _) = start(dir.path(), "new", TokensOnly).await;

        join(&node, &address, role, JoinResponse::Discarded)
            .await
            .unwrap_err();
        assert_eq!(member_ids(&leader), [1, 2].into());

        join(&node, &address, role, JoinResponse::Accepted)
            .await
            .unwrap();
        assert_eq!(member_ids(&leader), [1, node.id().unwrap()].into());

        node.shutdown().await;
        leader.shutdown().await;
    }
}

#[tokio::test]
#[ignore = "system: real time"]
async fn a_delayed_join_does_not_replace_the_id_of_its_retry() {
    let dir = tempfile::tempdir().unwrap();
    let (leader, address) = start_leader(dir.path()).await;
    let (node, _) = start(dir.path(), "new", TokensOnly).await;
    let credential = JoinCredential::Quorum(Arc::new(Overtaken {
        retry: start_with_key_of(dir.path(), "new").await,
        address: address.clone(),
    }));

    let joined = node.join(&[address], &credential, Role::NonVoter).await;

    assert_eq!(member_ids(&leader), [1, 2].into());
    assert!(
        matches!(joined, Err(JoinError::Unreachable(_))),
        "{joined:?}"
    );

    leader.shutdown().await;
}

#[tokio::test]
#[ignore = "system: real time"]
async fn a_join_cannot_take_the_key_of_a_running_member() {
    let dir = tempfile::tempdir().unwrap();
    let (leader, address) = start_leader(dir.path()).await;
    let (replica, _) = start(dir.path(), "replica", TokensOnly).await;
    join(&replica, &address, Role::NonVoter, JoinResponse::Accepted)
        .await
        .unwrap();

    for name in ["replica", "leader"] {
        let copy = start_with_key_of(dir.path(), name).await;

        let joined = join(&copy, &address, Role::NonVoter, JoinResponse::Accepted).await;

        let error = joined.unwrap_err().to_string();
        assert!(
            error.contains("peer key belongs to the running member"),
            "{error}"
        );
        assert_eq!(member_ids(&leader), [1, 2].into());

        copy.shutdown().await;
    }

    replica.shutdown().await;
    leader.shutdown().await;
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
