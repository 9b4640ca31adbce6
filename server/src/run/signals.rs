//! The main wait loop, which handles signals and an unexpected stop of the store.

use tenure_edge::{
    signals::{Signal, Signals},
    systemd,
};
use tenure_raft::node::Node;

use super::{RunError, reload::Reloader};

/// Waits for a stop signal or for the store to stop. SIGHUP reloads the configuration and
/// certificates.
pub(super) async fn until_stopped(
    mut signals: Signals,
    node: &Node,
    reload: &mut Reloader,
) -> Result<(), RunError> {
    // Report readiness to systemd even while sealed, because a node must be running before it can
    // be unsealed.
    systemd::notify_ready();
    let result = loop {
        tokio::select! {
            () = node.stopped() => break Err(RunError::Stopped),
            signal = signals.next() => match signal {
                Signal::Stop => break Ok(()),
                Signal::Reload => {
                    systemd::notify_reloading();
                    reload.run().await;
                    systemd::notify_ready();
                }
            },
        }
    };
    systemd::notify_stopping();
    result
}
