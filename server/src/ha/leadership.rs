//! Activates an unsealed leader and runs the tasks that only the active node performs. A single
//! loop runs for the life of the process, so that activations cannot overlap.

use std::{sync::Arc, time::Duration};

use tenure_platform::pause_point;
use tenure_raft::node::Node;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::minimum_version;
use crate::state::Keys;

/// The delay before retrying a failed activation.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Follows leadership changes until `stop` is cancelled. `start_tasks` starts the active node's
/// background tasks, which must exit when the token passed to it is cancelled.
pub async fn run(
    node: Node,
    keys: Arc<Keys>,
    start_tasks: impl Fn(CancellationToken) + Send,
    stop: CancellationToken,
) {
    let mut leadership = node.leadership();
    loop {
        let current = *leadership.borrow_and_update();
        if current.is_leader && !keys.is_sealed() {
            match activate(&node, &keys).await {
                Ok(()) => {
                    tracing::info!(term = current.term, "this node is active");
                    pause_point("node activated").await;

                    let deactivated = stop.child_token();
                    start_tasks(deactivated.clone());
                    tokio::select! {
                        () = node.inactive() => {}
                        () = stop.cancelled() => {}
                    }

                    deactivated.cancel();
                    tracing::info!(term = current.term, "this node is no longer active");
                }
                Err(error) => {
                    tracing::warn!(term = current.term, %error, "failed to become active after winning the election");
                }
            }

            if stop.run_until_cancelled(sleep(RETRY_AFTER)).await.is_none() {
                return;
            }
            continue;
        }

        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            // Unsealing does not signal a leadership change, so poll for it.
            () = sleep(RETRY_AFTER) => {}
            () = stop.cancelled() => return,
        }
    }
}

/// Returns the reason if the leader did not become active.
async fn activate(node: &Node, keys: &Keys) -> Result<(), String> {
    node.activate().await.map_err(|error| error.to_string())?;

    // Fetch the keys only now, because the end of the log may have changed them.
    let keys = keys.get().ok_or("this node is sealed")?;
    let raised = minimum_version::raise(node, &keys).await;
    raised.map_err(|error| error.message.to_string())
}
