//! Runs Raft over the peer port: election, replication, a snapshot for a new member, and leadership
//! transfer.

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use prost::Message;
use tenure_proto::internal::{self, operation};
use tenure_raft::peer_server::RaftHandle;
use tenure_raft::types::{Command, Membership, NextMembership, NodeId};

use crate::peers::support::{TestNode, members, trust_each_other, wait_until, with_timeout};

/// Returns a command with one transaction that writes `size` bytes.
fn command(first_revision: u64, size: usize) -> Command {
    let put = internal::Put {
        key: Bytes::from(format!("\x02key-{first_revision}")),
        value: vec![first_revision as u8; size].into(),
        create_revision: None,
    };
    let command = internal::Command {
        format: 1,
        time_ms: 1_000 + first_revision,
        first_revision,
        transactions: vec![internal::Transaction {
            operations: vec![internal::Operation {
                operation: Some(operation::Operation::Put(put)),
            }],
        }],
        swap_in: None,
        time_ahead_ms: 0,
    };
    Command(command.encode_to_vec().into())
}

async fn wait_for_revision(nodes: &[&TestNode], revision: u64) {
    wait_until("everyone applied", || async {
        nodes.iter().all(|node| {
            node.state
                .get()
                .is_some_and(|state| state.applied().revision >= revision)
        })
    })
    .await;
}

async fn wait_for_leader(node: &TestNode, leader: NodeId) {
    let raft = node.handler.raft.get().unwrap();
    wait_until("the leader is known", || async {
        raft.current_leader().await == Some(leader)
    })
    .await;
}

/// Writes on the leader, with retries. On a stalled machine, Raft may briefly reject writes for
/// lack of a recent quorum acknowledgement. A rejected write appends nothing.
async fn write(raft: &RaftHandle, command: Command) {
    wait_until("the write is committed", || async {
        raft.client_write(command.clone()).await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system: elections"]
async fn a_cluster_replicates_sends_a_snapshot_and_transfers_leadership() {
    let nodes = [
        TestNode::start(1).await,
        TestNode::start(2).await,
        TestNode::start(3).await,
    ];
    let all: Vec<&TestNode> = nodes.iter().collect();
    trust_each_other(&all);
    for node in &all {
        node.start_raft().await;
    }
    let raft = nodes[0].handler.raft.get().unwrap();
    raft.initialize(members(&all)).await.unwrap();
    raft.trigger().elect(true).await.unwrap();
    wait_for_leader(&nodes[2], 1).await;

    for revision in 1..=50 {
        let size = if revision % 10 == 0 { 1 << 20 } else { 100 };
        write(raft, command(revision, size)).await;
    }
    wait_for_revision(&all, 50).await;

    // A new member receives the purged entries as a snapshot.
    raft.trigger().snapshot().await.unwrap();
    // Raft ignores a purge until its metrics report the snapshot, which is after the store has it.
    let snapshot = || raft.data_metrics().borrow_watched().snapshot;
    wait_until("the snapshot is built", || async { snapshot().is_some() }).await;
    let covered = snapshot().unwrap().index();
    raft.trigger().purge_log(covered).await.unwrap();
    wait_until("the log is purged", || async {
        raft.data_metrics()
            .borrow_watched()
            .purged
            .is_some_and(|purged| purged.index() >= covered)
    })
    .await;
    let joiner = TestNode::start(4).await;
    let everyone: Vec<&TestNode> = nodes.iter().chain([&joiner]).collect();
    trust_each_other(&everyone);
    joiner.start_raft().await;
    let with_learner = Membership::new(vec![[1, 2, 3].into()], members(&everyone)).unwrap();
    let change = raft.change_membership(NextMembership(with_learner), true);
    with_timeout("the learner", change).await.unwrap();
    wait_for_revision(&[&joiner], 50).await;
    write(raft, command(51, 100)).await;
    wait_for_revision(&everyone, 51).await;

    raft.trigger().transfer_leader(2).await.unwrap();
    wait_for_leader(&nodes[2], 2).await;
    let raft = nodes[1].handler.raft.get().unwrap();
    wait_for_leader(&nodes[1], 2).await;
    write(raft, command(52, 100)).await;
    wait_for_revision(&everyone, 52).await;

    for node in nodes {
        node.stop().await;
    }
    joiner.stop().await;
}
