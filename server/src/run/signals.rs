//! The main wait loop, which handles signals and an unexpected stop of the store.

use tenure_edge::signals::{Signal, Signals};
use tenure_raft::node::Node;

use super::{RunError, reload::Reload};

/// Waits for a stop signal or for the store to stop. SIGHUP reloads the configuration and
/// certificates.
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
