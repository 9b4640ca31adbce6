//! Replaces a snapshot that wastes disk space, or that a peer has rejected.
//!
//! A snapshot shares its table files with the state, so
//! it costs nothing until compaction rewrites them. A busy node soon takes the next snapshot anyway,
//! unless it compacts much more than it writes. A quiet one would store both copies indefinitely.

use std::time::Duration;

use tenure_platform::blocking::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::{
    Node,
    repair::{run_blocking, verify},
};
use crate::data_dir::fault::is_damage;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A node is quiet if its log grows by less than this between two checks.
const QUIET_LOG_BYTES: u64 = 1 << 20;
/// A quiet node replaces a snapshot whose obsolete files exceed this size.
const QUIET_OBSOLETE_BYTES_MAX: u64 = 64 << 20;
/// The same for a busy node. A snapshot flushes the state, so it must be well above what the
/// compaction of one flushed file rewrites, or the two would repeat.
const BUSY_OBSOLETE_BYTES_MAX: u64 = 768 << 20;
/// A verification is followed by a pause of this many times its duration. The fault may be the
/// peer's, and then recurs.
const VERIFY_PAUSE_FACTOR: u32 = 10;

impl Node {
    /// Verifies the state whenever its snapshot is unusable. If the state is intact, builds a new
    /// snapshot, because the old one can hold a damaged file that the state has dropped.
    pub(super) async fn replace_rejected_snapshots(&self) {
        let Some(core) = self.core() else { return };
        loop {
            self.shared.peers.snapshot_failures().notified().await;

            let started = Instant::now();
            let state = core.state.clone();
            if run_blocking(move || state.verify_blocks()).await.is_ok() {
                if let Some(snapshot) = core.state.stored_snapshot()
                    && verify(&snapshot)
                        .await
                        .is_err_and(|error| is_damage(&error))
                {
                    let _ = core.record_repair("Raft snapshot").await;
                }
                self.snapshot().await;
            }

            sleep(CHECK_INTERVAL.max(started.elapsed() * VERIFY_PAUSE_FACTOR)).await;
        }
    }

    pub(super) async fn replace_stale_snapshots(&self) {
        let Some(core) = self.core() else { return };
        loop {
            let before = core.log.bytes_since_purge();
            sleep(CHECK_INTERVAL).await;

            // The count restarts with each snapshot.
            let bytes_max = match core.log.bytes_since_purge().checked_sub(before) {
                None => continue,
                Some(..QUIET_LOG_BYTES) => QUIET_OBSOLETE_BYTES_MAX,
                Some(_) => BUSY_OBSOLETE_BYTES_MAX,
            };

            let state = core.state.clone();
            let obsolete = spawn_blocking(move || state.obsolete_snapshot_bytes()).await;
            // An error means that the state is being replaced, or the watchdog reports it.
            if matches!(obsolete, Ok(Ok(bytes)) if bytes > bytes_max)
                && !self.preserves_history(core)
            {
                self.snapshot().await;
            }
        }
    }
}
