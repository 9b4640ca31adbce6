//! Keeps a restarted node from accepting replaced key shares, or reporting that it has none.
//!
//! After a power loss, a node without a quorum applies its log only up to the last commit index that
//! reached its disk. That index is normally written with the next entry, which may never come.

use std::time::Duration;

use tenure_raft::node::Node;
use tokio::time::timeout;

use crate::{limits::KEY_CHANGE_SYNC_MS_MAX, state::Keys};

/// Makes this node remember that the key changes which it has applied are committed. A failure is
/// only logged, because a quorum has the change and its caller may need new shares from the response.
pub(super) async fn persist_key_changes(node: &Node) {
    let wait = Duration::from_millis(KEY_CHANGE_SYNC_MS_MAX);
    let synced = timeout(wait, node.sync_commit_index()).await;
    if let Err(error) = synced.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        tracing::warn!(
            %error,
            "failed to sync a key change; after a power loss, this node may accept the previous key \
             shares until it reaches a quorum"
        );
    }
}

/// Persists each key change that this node applies, until the future is dropped.
pub async fn persist_each_key_change(node: Node, keys: &Keys) {
    loop {
        keys.changed().await;
        persist_key_changes(&node).await;
    }
}
