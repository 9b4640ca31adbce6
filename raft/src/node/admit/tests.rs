//! Tests of the leader's admission checks.

use std::time::Duration;

use tenure_testing::time_limit;
use tonic::Code;

use super::*;
use crate::{
    clock::SystemClock,
    node::{ChangeMemberError, NodeConfig, TokensOnly, join_token::JoinToken},
    options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES, Timing},
    state::NoObserver,
    tls::PeerTlsOptions,
};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Starts and activates a single node, whose empty state is below the minimum cluster version.
async fn activated_node(dir: &std::path::Path) -> Node {
    let config = NodeConfig {
        data_dir: dir.to_owned(),
        name: "alone".to_owned(),
        peer_listen: Some("127.0.0.1:0".parse().unwrap()),
        peer_address: "127.0.0.1:1".to_owned(),
        api_address: "http://127.0.0.1:2".to_owned(),
        seeds: Vec::new(),
        timing: Timing::default(),
        snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
        trailing_entries: TRAILING_ENTRIES,
        cache_bytes: crate::rocks::STATE_CACHE_BYTES,
        clock: Arc::new(SystemClock),
        tls: PeerTlsOptions::default(),
    };
    let routes = tonic::service::Routes::default();
    let node = Node::start(config, Arc::new(NoObserver), Arc::new(TokensOnly), routes);
    let node = node.await.unwrap();
    node.bootstrap().await.unwrap();
    node.set_unsealed(true).await;
    let deadline = Instant::now() + time_limit(TIMEOUT);
    while node.activate().await.is_err() {
        assert!(Instant::now() < deadline, "not active in time");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    node
}

/// Starts an active single-node cluster.
async fn single_node(dir: &std::path::Path) -> Node {
    let node = activated_node(dir).await;
    let deadline = Instant::now() + time_limit(TIMEOUT);
    let raised = node.raise_to_minimum(Default::default(), deadline).await;
    raised.unwrap();
    node
}

/// Sends a join request and returns the allocated ID.
async fn join(node: &Node, name: &str, key: &'static str, secret: &[u8]) -> Result<u64, Code> {
    let joined = node.admit(key.into(), None, request(name, secret)).await;
    joined
        .map(|joined| joined.node_id)
        .map_err(|status| status.code())
}

fn request(name: &str, secret: &[u8]) -> wire::JoinRequest {
    wire::JoinRequest {
        format: FORMAT,
        non_voter: false,
        name: name.to_owned(),
        peer_address: "127.0.0.1:3".to_owned(),
        api_address: "http://127.0.0.1:4".to_owned(),
        proof: Some(Proof::JoinToken(Bytes::copy_from_slice(secret))),
        forwarded_public_key: Bytes::new(),
        previous_node_id: None,
        supported_cluster_version: crate::limits::MINIMUM_CLUSTER_VERSION,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_non_voter_keeps_its_role_until_it_has_caught_up() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_node(dir.path()).await;
    let deadline = Instant::now() + time_limit(TIMEOUT);
    let minted = node.mint_join_token(time_limit(TIMEOUT), deadline).await;
    let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
    let request = wire::JoinRequest {
        format: Role::NonVoter.join_format(),
        non_voter: true,
        supported_cluster_version: crate::limits::CLUSTER_VERSION,
        ..request("replica", secret.as_slice())
    };
    let join = |request| node.admit("a".into(), None, request);
    assert_eq!(join(request.clone()).await.unwrap().node_id, 2);
    assert!(node.status().unwrap().members[1].is_non_voter());
    // The node starts over under the same name. Until the old entry is gone, the name is ambiguous.
    let minted = node.mint_join_token(time_limit(TIMEOUT), deadline).await;
    let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
    let again = wire::JoinRequest {
        proof: Some(Proof::JoinToken(Bytes::copy_from_slice(secret.as_slice()))),
        ..request
    };
    node.admit("b".into(), None, again).await.unwrap();
    let demoted = node.set_role(2, Role::NonVoter).await;
    assert!(
        matches!(demoted, Err(ChangeMemberError::NameInUse)),
        "{demoted:?}"
    );
    node.remove(3).await.unwrap();
    // It has never responded, so as a voter it would stop the cluster.
    let promoted = node.set_role(2, Role::Voter).await;
    assert!(matches!(promoted, Err(ChangeMemberError::NotCaughtUp)));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_token_stays_usable_after_name_conflict() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_node(dir.path()).await;
    let minted = node
        .mint_join_token(time_limit(TIMEOUT), Instant::now() + time_limit(TIMEOUT))
        .await;
    let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
    let secret = secret.as_slice();
    // An unauthenticated caller does not learn that the name is taken.
    let result = join(&node, "alone", "a", b"made up").await;
    assert_eq!(result, Err(Code::PermissionDenied));
    let result = join(&node, "alone", "a", secret).await;
    assert_eq!(result, Err(Code::AlreadyExists));
    // Use a new key, as a node with an emptied data directory would. With the same key, even a
    // used token would be accepted, so the test would prove nothing.
    assert_eq!(join(&node, "other", "b", secret).await, Ok(2));
    let result = join(&node, "third", "c", secret).await;
    assert_eq!(result, Err(Code::PermissionDenied));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_binary_cannot_join_after_the_cluster_version_is_raised() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_node(dir.path()).await;
    let raised = node
        .raise_cluster_version(Instant::now() + time_limit(TIMEOUT))
        .await;
    assert_eq!(raised.unwrap().previous, 9);
    let minted = node
        .mint_join_token(time_limit(TIMEOUT), Instant::now() + time_limit(TIMEOUT))
        .await;
    let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
    let result = join(&node, "old", "a", secret.as_slice()).await;
    assert_eq!(result, Err(Code::FailedPrecondition));
    assert_eq!(node.status().unwrap().members.len(), 1);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_learner_blocks_the_raise() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_node(dir.path()).await;
    let minted = node
        .mint_join_token(time_limit(TIMEOUT), Instant::now() + time_limit(TIMEOUT))
        .await;
    let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
    assert_eq!(join(&node, "old", "a", secret.as_slice()).await, Ok(2));
    let raised = node
        .raise_cluster_version(Instant::now() + time_limit(TIMEOUT))
        .await;
    let error = raised.unwrap_err().to_string();
    assert!(error.contains("old is unreachable"), "{error}");
    assert_eq!(node.view().unwrap().cluster_version(), 9);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_below_the_minimum_version_commits_only_the_raise() {
    let dir = tempfile::tempdir().unwrap();
    let node = activated_node(dir.path()).await;
    let deadline = Instant::now() + time_limit(TIMEOUT);
    let mint = || node.mint_join_token(time_limit(TIMEOUT), deadline);
    assert!(!node.is_active() && !node.can_serve_reads());
    assert!(mint().await.is_err());
    assert!(node.raise_cluster_version(deadline).await.is_err());
    assert_eq!(node.view().unwrap().revision(), 0);

    let raised = node.raise_to_minimum(Default::default(), deadline).await;
    raised.unwrap();
    assert_eq!(node.view().unwrap().cluster_version(), 9);
    assert!(node.is_active() && node.can_serve_reads());
    assert!(mint().await.is_ok());
    node.shutdown().await;
}
