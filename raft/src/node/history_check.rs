//! The part of a state check that reads this node's log and snapshot. They are redundant, so their
//! damage is repaired, and does not make the node suspect. It also reads the other files of a start.

use std::{io, sync::Arc, time::Duration};

use tenure_proto::internal::{StateCheckRound, StateScan};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Core, Node,
    background::TICK,
    repair::{run_blocking, verify},
    state_scan::pause_after,
};
use crate::{
    data_dir::{database_dir, fault::is_damage},
    identity,
    limits::{CHECK_DISK_FREE_BYTES, CHECK_STEP_BYTES, CHECK_UNPACED_BYTES_MAX},
    snapshot::{SnapshotDir, SnapshotScan},
    state,
    state_check::Verdict,
};

/// How long a check waits for the repair of the log.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);

impl Node {
    /// Verifies and repairs the snapshot and the log. Returns the reason if one is not known to be
    /// intact. `scan` is the finished scan of the state.
    pub(super) async fn check_history(&self, core: &Core, scan: &StateScan) -> Result<(), String> {
        if let Err(error) = self.check_snapshot(core, scan).await {
            return Err(format!("it failed to check its Raft snapshot: {error}"));
        }

        if let Err(error) = check_log(core).await {
            return Err(format!("it failed to check its Raft log: {error}"));
        }

        if let Err(error) = self.check_other_files(core).await {
            return Err(format!(
                "a file that its next start needs is damaged: {error}"
            ));
        }

        // A flush that runs out of space would stop the log's writes.
        let has_space = self
            .disk()
            .is_some_and(|disk| disk.free >= CHECK_DISK_FREE_BYTES);
        if has_space && let Err(error) = core.log.shorten_replay().await {
            tracing::warn!(%error, "failed to flush the Raft log after a state check");
        }
        Ok(())
    }

    /// Reads the other files that a start needs. They have no repair.
    async fn check_other_files(&self, core: &Core) -> io::Result<()> {
        let data_dir = self.shared.config.data_dir.clone();
        let own = core.identity.clone();
        let is_stored = self.shared.config.tls.certificate.is_none();
        let key = is_stored.then(|| Arc::clone(&self.shared.key));

        run_blocking(move || {
            identity::verify_files(&data_dir, &own, key.as_deref()).map_err(io::Error::other)?;
            state::check_current(&data_dir)
        })
        .await
    }

    async fn check_snapshot(&self, core: &Core, scan: &StateScan) -> io::Result<()> {
        let Some(snapshot) = core.state.stored_snapshot() else {
            return Ok(());
        };

        match self.read_snapshot(snapshot, scan.clone()).await {
            Err(error) if is_damage(&error) => {
                tracing::error!(%error, "found damage in this node's Raft snapshot");
                core.record_repair("Raft snapshot").await?;
                self.replace_snapshot(core).await.map(drop)
            }
            read => read,
        }
    }

    /// Reads a snapshot. For a large one, publishes `scan` as it progresses.
    async fn read_snapshot(&self, snapshot: SnapshotDir, mut scan: StateScan) -> io::Result<()> {
        let path = snapshot.path().to_owned();
        let size = run_blocking(move || Ok(database_dir::size_bytes(&path)?)).await?;
        if size <= CHECK_UNPACED_BYTES_MAX {
            return verify(&snapshot).await;
        }

        scan.expected_bytes = scan.bytes + size;
        let mut rows = run_blocking(move || SnapshotScan::new(snapshot)).await?;

        while !rows.is_done() {
            let started = Instant::now();
            let step = run_blocking(move || Ok((rows.advance(CHECK_STEP_BYTES)?, rows)));
            let bytes;
            (bytes, rows) = step.await?;

            scan.bytes += bytes;
            self.shared.checker.scan.store(Some(Arc::new(scan.clone())));
            sleep(pause_after(bytes, started.elapsed())).await;
        }

        Ok(())
    }
}

async fn check_log(core: &Core) -> io::Result<()> {
    let Some(damage) = core.log.damage() else {
        return Ok(());
    };

    if !damage.is_found()
        && let Some(error) = core.log.find_damage().await?
    {
        let damage = Arc::clone(damage);
        run_blocking(move || {
            damage.record(&error);
            Ok(())
        })
        .await?;
    }

    let repaired = async {
        while damage.is_found() {
            sleep(TICK).await;
        }
    };
    timeout(REPAIR_TIMEOUT, repaired)
        .await
        .map_err(|_| io::Error::other("it is damaged, and has not been repaired yet"))
}

/// Ends the alert for `repair`, which preceded `round`, if that was a manual check and has passed.
pub(super) async fn acknowledge_repair(core: &Core, round: &StateCheckRound, repair: Arc<String>) {
    let checks = core.state.checks().get();
    let has_passed = checks
        .last
        .as_ref()
        .is_some_and(|last| last.id == round.id && Verdict::for_check(last) == Verdict::Passed);
    if !round.manual || !has_passed {
        return;
    }

    let record = Arc::clone(&core.repair_record);
    if let Err(error) = run_blocking(move || Ok(record.clear(repair)?)).await {
        tracing::warn!(%error, "failed to remove the record of a repair");
    }
}
