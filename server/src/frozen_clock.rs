//! Keeps short product timeouts from firing in a unit test whose threads stall.

use std::sync::mpsc;

use tenure_testing::{HANG_LIMIT, is_strict};
use tokio::{task, time};

/// Stops the clock of a single-threaded runtime until it is dropped. A strict run keeps real time.
///
/// A clock that is only paused would jump to the next timeout whenever the test waits for a socket
/// or another thread. This one does so only after [`HANG_LIMIT`], so the test must not sleep.
#[must_use]
pub(crate) struct FrozenClock {
    release: Option<mpsc::Sender<()>>,
}

impl FrozenClock {
    /// Stops the clock of the current runtime.
    pub(crate) fn start() -> Self {
        if is_strict() {
            return Self { release: None };
        }

        time::pause();
        let (release, released) = mpsc::channel::<()>();
        // Tokio does not advance a paused clock while a blocking task runs.
        drop(task::spawn_blocking(move || {
            let _ = released.recv_timeout(HANG_LIMIT);
        }));

        Self {
            release: Some(release),
        }
    }
}

impl Drop for FrozenClock {
    fn drop(&mut self) {
        if self.release.is_some() {
            time::resume();
        }
    }
}
