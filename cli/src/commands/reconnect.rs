//! Keeps a streaming command running through outages.

use std::time::Duration;

use tenure_client::Error;
use tokio::time::sleep;

use crate::console::Console;

/// The timeout for opening a watch.
pub(super) const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay before reopening an interrupted watch. It prevents a busy loop when a rate limit
/// rejects the request immediately.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Tracks whether a watch is interrupted, and tells the user.
#[derive(Default)]
pub(super) struct Reconnect {
    opened: bool,
    interrupted: bool,
}

impl Reconnect {
    /// Returns a watch's message, or `None` after a pause if the watch should be tried again.
    pub(super) async fn message<M>(
        &mut self,
        received: Result<M, Error>,
        console: &mut Console,
    ) -> Result<Option<M>, Error> {
        match received {
            Ok(message) => {
                if std::mem::take(&mut self.interrupted) {
                    console.error("The watch has resumed.");
                }
                self.opened = true;
                Ok(Some(message))
            }
            // If the watch never opened, the address or the cluster is at fault, so do not retry.
            Err(error) if self.opened && error.is_transient() => {
                if !std::mem::replace(&mut self.interrupted, true) {
                    console.error(&format!("The watch was interrupted; retrying: {error}"));
                }
                sleep(RETRY_DELAY).await;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
