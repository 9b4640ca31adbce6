//! What ends the process or has it read its configuration again: signals, and a store that stopped.

use tenure_edge::signals::{Signal, Signals};
use tenure_raft::node::Node;

use super::{RunError, reload::Reload};

/// Waits for a reason to stop. SIGHUP reads configuration and certificates again.
pub(super) async fn until_stopped(
    mut signals: Signals,
    node: &Node,
    reload: &mut Reload,
) -> Result<(), RunError> {
    loop {
        tokio::select! {
            () = node.stopped() => return Err(RunError::Stopped),
            signal = signals.next() => match signal {
                Signal::Stop => return Ok(()),
                Signal::Reload => reload.run().await,
            },
        }
    }
}
