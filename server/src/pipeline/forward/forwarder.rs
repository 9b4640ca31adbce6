//! Keeps one `ForwardBatch` stream open to the leader. No call waits for it: while the stream is
//! opening, and if the leader runs a release without it, calls are sent one by one.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_raft::{
    node::{Leadership, Node},
    peers::PeerChannel,
};
use tokio::{task::JoinHandle, time::sleep};

use super::{client, leader_gone, sender::BatchSender};
use crate::limits::FORWARD_REOPEN_MS;

/// A node's stream to the leader.
#[derive(Default)]
pub struct Forwarder(Mutex<Option<LeaderStream>>);

struct LeaderStream {
    leadership: Leadership,
    sender: Arc<BatchSender>,
    /// Ends when another stream may be opened.
    task: JoinHandle<()>,
}

impl Forwarder {
    /// Returns the sender of the stream to the current leader, and starts to open one if there is
    /// none. The stream to an earlier leader stays open for the results that it still owes.
    pub(super) fn sender(&self, node: &Node) -> Option<Arc<BatchSender>> {
        let mut current = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let leadership = *node.leadership().borrow();
        if let Some(stream) = &*current
            && stream.leadership == leadership
            && !stream.task.is_finished()
        {
            return Some(Arc::clone(&stream.sender));
        }
        let leader = leadership.leader.filter(|_| !leadership.is_leader)?;
        let channel = node.peer_channel(leader).ok()?;
        let sender = Arc::<BatchSender>::default();
        let task = run(node.clone(), leadership, channel, Arc::clone(&sender));
        *current = Some(LeaderStream {
            leadership,
            sender,
            task: tokio::spawn(task),
        });
        None
    }
}

/// Serves one stream until it fails or its leader is gone.
async fn run(node: Node, leadership: Leadership, channel: PeerChannel, sender: Arc<BatchSender>) {
    let exchange = async {
        let mut client = client(channel);
        match client.forward_batch(Arc::clone(&sender).requests()).await {
            Ok(responses) => {
                tracing::debug!("forwarding requests to the active node in batches");
                sender.receive(responses.into_inner()).await;
            }
            Err(status) => {
                tracing::debug!(code = ?status.code(), "failed to open a stream to the active node");
            }
        }

        sender.close();
        sleep(Duration::from_millis(FORWARD_REOPEN_MS)).await;
    };

    tokio::select! {
        () = exchange => {}
        () = leader_gone(&node, leadership) => sender.close(),
    }
}
