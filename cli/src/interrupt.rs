//! Ctrl-C. It normally ends a command at once, but a command with writes in flight can defer that
//! until it has reported their outcomes.

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use tokio::sync::Notify;

use crate::console::Console;

static IS_DEFERRED: AtomicBool = AtomicBool::new(false);
static IS_REQUESTED: AtomicBool = AtomicBool::new(false);
static ON_REQUEST: Notify = Notify::const_new();

/// While this exists, the first Ctrl-C only makes [`is_requested`] return true.
pub(crate) struct Deferral(());

impl Deferral {
    pub(crate) fn start() -> Self {
        IS_DEFERRED.store(true, Relaxed);
        Self(())
    }
}

impl Drop for Deferral {
    fn drop(&mut self) {
        IS_DEFERRED.store(false, Relaxed);
    }
}

/// Returns whether Ctrl-C was pressed during a [`Deferral`].
pub(crate) fn is_requested() -> bool {
    IS_REQUESTED.load(Relaxed)
}

/// Sleeps for `duration`, or until [`is_requested`] returns true.
pub(crate) async fn sleep(duration: Duration) {
    let requested = ON_REQUEST.notified();

    if !is_requested() {
        let _ = tokio::time::timeout(duration, requested).await;
    }
}

/// Waits for a Ctrl-C that must end the command at once.
pub(crate) async fn wait() -> io::Result<()> {
    tokio::signal::ctrl_c().await?;
    if !IS_DEFERRED.load(Relaxed) {
        return Ok(());
    }

    IS_REQUESTED.store(true, Relaxed);
    ON_REQUEST.notify_waiters();
    Console::new().error(
        "Interrupted. Waiting for the requests in flight; press Ctrl-C again to exit without their \
         outcomes.",
    );
    tokio::signal::ctrl_c().await
}
