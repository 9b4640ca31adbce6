//! Tracks up to which time a non-voter has every acknowledged write, for a later recovery.

use std::{io, sync::atomic::Ordering, time::Duration};

use tenure_platform::blocking::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::{Core, Node};
use crate::{
    clock::SLEW_MAX_MS, data_dir::completeness, limits::FENCE_CLUSTER_VERSION, reads::Consistency,
};

const INTERVAL: Duration = Duration::from_secs(2);
/// A node that is further behind than this records no progress.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

impl Node {
    /// Returns the age of the time that a recovery of this non-voter would report. If it has none,
    /// that is the age of the process. Returns `None` for a voter, and below cluster version 7.
    pub fn recovery_point_age(&self) -> Option<Duration> {
        let core = self.core().filter(|core| self.tracks_completeness(core))?;

        Some(
            match self.shared.complete_until_ms.load(Ordering::Relaxed) {
                0 => core.started.elapsed(),
                time_ms => Duration::from_millis(core.clock.wall_ms().saturating_sub(time_ms)),
            },
        )
    }

    fn tracks_completeness(&self, core: &Core) -> bool {
        self.shared.peers.is_non_voter(core.identity.node_id)
            && core.state.cluster_version() >= FENCE_CLUSTER_VERSION
    }

    pub(super) async fn track_completeness(self) {
        let Some(core) = self.core() else { return };

        loop {
            if self.tracks_completeness(core)
                && let Err(error) = self.record_completeness(core).await
            {
                tracing::warn!(%error, "failed to record how current this non-voter is");
            }

            sleep(INTERVAL).await;
        }
    }

    async fn record_completeness(&self, core: &Core) -> io::Result<()> {
        // This is not after the true time, unless both clocks are ahead by more than the margin.
        let earlier_clock_ms = core.clock.now_ms().min(core.clock.wall_ms());
        let began_ms = earlier_clock_ms.saturating_sub(SLEW_MAX_MS);
        let is_time_known = core.clock.is_known();

        let deadline = Instant::now() + READ_TIMEOUT;
        let read = self.read(Consistency::Quorum, deadline).await;
        let applied = read.ok().and_then(|(view, _)| view.applied_record().log_id);
        let Some(log_id) = applied.filter(|_| is_time_known) else {
            return Ok(());
        };

        // A node can apply an entry before its own disk has it.
        core.log.sync().await?;

        let data_dir = self.shared.config.data_dir.clone();
        let saved = spawn_blocking(move || completeness::save(&data_dir, began_ms, &log_id));
        saved.await.map_err(io::Error::other)??;

        self.shared
            .complete_until_ms
            .store(began_ms, Ordering::Relaxed);
        Ok(())
    }
}
