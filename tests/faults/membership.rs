//! Raft membership: joining by token, replacing a wiped node, removing a node, and rejecting
//! non-members on the peer port.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use tenure_proto::internal::{
    self as wire, join_request::Proof, join_service_client::JoinServiceClient,
    raft_service_client::RaftServiceClient,
};
use tenure_raft::identity::NodeKey;
use tenure_raft::peers::{JoinPin, Peers};
use tenure_raft::tls::PeerTlsOptions;
use tenure_tests::cluster::WAIT_TIMEOUT;
use tenure_tests::ports::free_address;
use tenure_tests::{Cluster, ClusterOptions, Load, Scenario, eventually};
use tonic::Code;

const RAFT_NODE_BINARY: &str = env!("CARGO_BIN_EXE_raft_node");

/// A fourth node joins with a token under load, and becomes a voter.
#[test]
#[ignore = "system: elections"]
fn a_new_node_joins_under_load() {
    let scenario = Scenario::new("a_new_node_joins_under_load");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 4, "join", &mut random);
    load.wait_acked(50, WAIT_TIMEOUT);
    let index = cluster.add("n4", "n4");
    cluster.restart(index);
    cluster.join(index);
    cluster.wait_voters(4);
    load.wait_acked(50, WAIT_TIMEOUT);
    // Any member accepts a join token, so a fifth node joins through a follower.
    let index = cluster.add("n5", "n5");
    cluster.restart(index);
    let token = cluster.create_join_token(60_000);
    let follower = (cluster.wait_active() + 1) % 3;
    let address = cluster.nodes[follower].peer;
    cluster.nodes[index]
        .call(&format!("join {address} {token}"))
        .unwrap();
    cluster.wait_voters(5);
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}

/// A node that lost its disk rejoins under the same name. It gets a new ID that replaces the old
/// one, so it cannot vote twice.
#[test]
#[ignore = "system: elections"]
fn a_wiped_node_replaces_its_old_id() {
    let scenario = Scenario::new("a_wiped_node_replaces_its_old_id");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 4, "wiped", &mut random);
    load.wait_acked(50, WAIT_TIMEOUT);
    for index in [1, 2, 0] {
        let old = cluster.nodes[index].status().unwrap().id;
        cluster.kill(index);
        fs::remove_dir_all(&cluster.nodes[index].data).unwrap();
        let fresh = cluster.restart(index);
        assert_eq!(fresh.id, 0, "a wiped node has no id");
        cluster.join(index);
        cluster.wait_voters(3);
        let status = cluster.nodes[index].status().unwrap();
        assert!(status.id > old, "{status:?}");
        assert!(!status.voters.contains(&old), "{status:?}");
        load.wait_acked(20, WAIT_TIMEOUT);
    }
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}

/// All nodes restart with new addresses, so no quorum is reachable to commit the address changes.
/// The nodes try the configured seed addresses, and recognize each other by their public keys. Then
/// one node moves to an address that no configuration lists, and announces its new address.
#[test]
#[ignore = "system: elections"]
fn nodes_that_move_find_each_other() {
    let scenario = Scenario::new("nodes_that_move_find_each_other");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 4, "moved", &mut random);
    load.wait_acked(50, WAIT_TIMEOUT);
    cluster.kill_all();
    // Each node takes another node's previous address.
    let addresses: Vec<SocketAddr> = cluster.nodes.iter().map(|node| node.peer).collect();
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        node.peer = addresses[(index + 1) % 3];
        for address in &addresses {
            node.arguments
                .extend(["--seed".into(), address.to_string()]);
        }
    }
    cluster.restart_all();
    cluster.wait_active();
    load.wait_acked(50, WAIT_TIMEOUT);
    for round in 0..3 {
        let moving = (cluster.wait_active() + round) % 3;
        cluster.kill(moving);
        let node = &mut cluster.nodes[moving];
        node.peer = free_address();
        node.arguments.clear();
        cluster.restart(moving);
        load.wait_acked(50, WAIT_TIMEOUT);
        cluster.wait_voters(3);
    }
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}

/// A used join token admits only the node that used it. Expired and forged tokens admit none.
#[test]
#[ignore = "system: elections"]
fn join_tokens_are_single_node_and_expire() {
    let scenario = Scenario::new("join_tokens_are_single_node_and_expire");
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 1));
    let first = cluster.add("n2", "n2");
    let second = cluster.add("n3", "n3");
    cluster.restart(first);
    cluster.restart(second);
    let token = cluster.create_join_token(60_000);
    cluster.join_with(first, &token).unwrap();
    let error = cluster.join_with(second, &token).unwrap_err();
    assert!(
        format!("{error:?}").contains("the cluster rejected the join"),
        "another key: {error}"
    );
    // Expiry is measured in cluster time, so wait for that to pass.
    let short = cluster.create_join_token(1_500);
    let issued_at: u64 = cluster.nodes[0].call("time").unwrap().parse().unwrap();
    eventually("cluster time passes", WAIT_TIMEOUT, || {
        let now: u64 = cluster.nodes[0].call("time").unwrap().parse().unwrap();
        if now > issued_at + 1_600 {
            Ok(())
        } else {
            Err(now)
        }
    });
    let error = cluster.join_with(second, &short).unwrap_err();
    assert!(
        format!("{error:?}").contains("the cluster rejected the join"),
        "expired: {error}"
    );
    let mut forged = cluster.create_join_token(60_000);
    // The token has the right cluster and keys, but the wrong secret.
    let middle = "tenure-join.".len() + 40;
    let other = if forged.as_bytes()[middle] == b'A' {
        "B"
    } else {
        "A"
    };
    forged.replace_range(middle..=middle, other);
    let error = cluster.join_with(second, &forged).unwrap_err();
    assert!(
        format!("{error:?}").contains("the cluster rejected the join"),
        "forged: {error}"
    );
    for garbage in ["x", "tenure-join.", "tenure-join.AAAA"] {
        cluster.join_with(second, garbage).unwrap_err();
    }
    let status = cluster.nodes[0].status().unwrap();
    assert!(
        status.voters.len() + status.learners.len() <= 2,
        "{status:?}"
    );
    assert_eq!(cluster.nodes[second].status().unwrap().id, 0);
    // A valid token still works after the rejections.
    cluster.join(second);
    cluster.wait_voters(3);
}

/// A removed node cannot read through the others or disrupt them.
#[test]
#[ignore = "system: elections"]
fn removed_node_cannot_read_or_disrupt() {
    let scenario = Scenario::new("removed_node_cannot_read_or_disrupt");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 4));
    let load = Load::start(&cluster.control_addresses(), 4, "removed", &mut random);
    load.wait_acked(50, WAIT_TIMEOUT);
    let leader = cluster.wait_active();
    let victim = (leader + 1) % 4;
    let id = cluster.nodes[victim].status().unwrap().id;
    cluster.nodes[leader].call(&format!("remove {id}")).unwrap();
    eventually("the node is no longer a member", WAIT_TIMEOUT, || {
        let status = cluster.nodes[leader]
            .status()
            .map_err(|error| error.to_string())?;
        let is_removed = !status.voters.contains(&id) && !status.learners.contains(&id);
        if is_removed {
            Ok(())
        } else {
            Err(format!("{status:?}"))
        }
    });
    let term = cluster.nodes[leader].status().unwrap().term;
    eventually(
        "the removed node stops serving reads",
        WAIT_TIMEOUT,
        || match cluster.nodes[victim].call("getri k/removed/0/0") {
            Ok(response) => Err(format!("the removed node served a read: {response}")),
            Err(_) => Ok(()),
        },
    );
    // Leave enough time for the removed node to start an election, if it could.
    load.wait_acked(500, WAIT_TIMEOUT);
    std::thread::sleep(Duration::from_secs(2));
    let status = cluster.nodes[leader].status().unwrap();
    assert_eq!(status.term, term, "the removed node disturbed the leader");
    let ledger = load.finish();
    cluster.kill(victim);
    cluster.verify(&ledger).unwrap();
}

/// A removed node keeps its key but loses its log. Neither its old join token nor a new one gives
/// it back the ID under which it may have voted.
///
/// Fails if removal keeps the node's join token, or if new IDs are derived from the current
/// membership.
#[test]
#[ignore = "system: elections"]
fn removed_node_id_is_not_reused() {
    let scenario = Scenario::new("removed_node_id_is_not_reused");
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let index = cluster.add("n4", "n4");
    cluster.restart(index);
    let token = cluster.create_join_token(300_000);
    cluster.join_with(index, &token).unwrap();
    cluster.wait_voters(4);
    let old = cluster.nodes[index].status().unwrap().id;
    eventually("the node is removed", WAIT_TIMEOUT, || {
        let active = cluster.wait_active();
        cluster.nodes[active].call(&format!("remove {old}"))
    });
    cluster.kill(index);
    for entry in fs::read_dir(&cluster.nodes[index].data).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            fs::remove_dir_all(path).unwrap();
        } else if !name.starts_with("identity.") {
            fs::remove_file(path).unwrap();
        }
    }
    assert_eq!(
        cluster.restart(index).id,
        0,
        "the wiped node still has an ID"
    );
    let error = cluster.join_with(index, &token).unwrap_err();
    assert!(
        format!("{error:?}").contains("the cluster rejected the join"),
        "by its old token: {error}"
    );
    cluster.join(index);
    cluster.wait_voters(4);
    let new = cluster.nodes[index].status().unwrap().id;
    assert!(new > old, "the new ID {new} is not above the old ID {old}");
}

/// A non-member has its own certificate and knows the cluster ID. Every peer RPC rejects it,
/// including a join without a valid token.
#[test]
#[ignore = "system: elections"]
fn every_peer_rpc_rejects_non_members() {
    let scenario = Scenario::new("every_peer_rpc_rejects_non_members");
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let before = cluster.nodes[0].status().unwrap();
    let cluster_id = parse_cluster_id(&cluster.nodes[0].call("cluster-id").unwrap());
    for (index, node) in cluster.nodes.iter().enumerate().take(3) {
        let address = node.peer;
        let dir = scenario.dir().join(format!("stranger{index}"));
        fs::create_dir_all(&dir).unwrap();
        let codes = runtime.block_on(call_as_non_member(&dir, address, cluster_id));
        for (rpc, code) in codes {
            assert!(
                matches!(code, Code::PermissionDenied | Code::Unauthenticated),
                "{rpc} on {address}: {code:?}"
            );
        }
        check_plaintext_is_rejected(address);
    }
    let after = cluster.nodes[0].status().unwrap();
    assert_eq!(
        before.term, after.term,
        "a non-member's vote request raised the term"
    );
    assert_eq!(before.voters, after.voters);
    cluster.verify(&tenure_tests::Ledger::default()).unwrap();
}

async fn call_as_non_member(
    dir: &std::path::Path,
    address: SocketAddr,
    cluster_id: [u8; 16],
) -> Vec<(&'static str, Code)> {
    let key = Arc::new(NodeKey::load_or_create(dir).unwrap());
    let peers = Peers::new(Arc::clone(&key), PeerTlsOptions::default()).unwrap();
    peers.set_cluster_id(cluster_id);
    let joined = peers
        .join_channel(&address.to_string(), JoinPin::Unpinned)
        .await;
    let (channel, _) = joined.unwrap();
    let mut raft = RaftServiceClient::new(channel.clone());
    let vote = Some(wire::Vote {
        term: 1_000,
        node_id: 1,
        committed: false,
    });
    let vote_request = wire::VoteRequest {
        vote,
        last_log_id: Some(wire::LogId {
            term: 1_000,
            index: 1 << 40,
        }),
        leadership_transfer: true,
    };
    let append = wire::AppendRequest {
        vote: Some(wire::Vote {
            term: 1_000,
            node_id: 1,
            committed: true,
        }),
        ..wire::AppendRequest::default()
    };
    let transfer = wire::TransferLeaderRequest {
        from_leader: vote,
        to_node_id: 1,
        ..wire::TransferLeaderRequest::default()
    };
    let chunk = wire::SnapshotChunk {
        part: Some(wire::snapshot_chunk::Part::Header(
            wire::SnapshotHeader::default(),
        )),
    };
    let hand_over = wire::HandOverRequest { node_id: 1 };
    let mut codes = vec![
        (
            "Append",
            status_code(raft.append(single_message_stream(append)).await),
        ),
        ("Vote", status_code(raft.vote(vote_request).await)),
        ("PreVote", status_code(raft.pre_vote(vote_request).await)),
        (
            "TransferLeader",
            status_code(raft.transfer_leader(transfer).await),
        ),
        (
            "InstallSnapshot",
            status_code(raft.install_snapshot(single_message_stream(chunk)).await),
        ),
        (
            "ReadIndex",
            status_code(raft.read_index(wire::ReadIndexRequest::default()).await),
        ),
        (
            "Status",
            status_code(raft.status(wire::PeerStatusRequest::default()).await),
        ),
        (
            "RequestHandOver",
            status_code(raft.request_hand_over(hand_over).await),
        ),
    ];
    let request = wire::JoinRequest {
        format: 1,
        name: "stranger".into(),
        peer_address: "127.0.0.1:1".into(),
        api_address: "http://127.0.0.1:2".into(),
        proof: Some(Proof::JoinToken(vec![7; 32].into())),
        ..Default::default()
    };
    let forwarded = wire::JoinRequest {
        forwarded_public_key: key.public_key(),
        ..request.clone()
    };
    let mut join = JoinServiceClient::new(channel);
    codes.push((
        "Join with a made up token",
        status_code(join.join(request).await),
    ));
    codes.push((
        "Join, pretending to be forwarded",
        status_code(join.join(forwarded).await),
    ));
    codes
}

fn single_message_stream<T: Send + 'static>(
    message: T,
) -> impl tonic::IntoStreamingRequest<Message = T> {
    tokio_stream::once(message)
}

fn status_code<T>(result: Result<tonic::Response<T>, tonic::Status>) -> Code {
    result.map_or_else(|status| status.code(), |_| Code::Ok)
}

/// Checks that a plaintext connection gets no HTTP/2 response.
fn check_plaintext_is_rejected(address: SocketAddr) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let _ = stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0");
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    // At most a TLS alert (content type 21), never an HTTP/2 frame.
    assert!(response.is_empty() || response[0] == 21, "{response:?}");
}

fn parse_cluster_id(text: &str) -> [u8; 16] {
    let byte = |n: usize| u8::from_str_radix(&text[2 * n..2 * n + 2], 16).unwrap();
    std::array::from_fn(byte)
}
