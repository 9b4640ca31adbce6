//! A member's part in a [state check](crate::state_check): hashes the state that apply has pinned, in
//! paced steps. No failure of a scan may stop the node, not even a panic.

use std::{sync::Arc, time::Duration};

use rocksdb::properties;
use tenure_platform::{blocking::spawn_blocking, is_simulated, limit, reached, replica};
use tenure_proto::internal::{
    Blank, StateCheckRound, StateDigest, StateScan, state_scan::Result as ScanResult,
};
use tokio::time::{Instant, sleep};

use super::{Core, Node, history_check::acknowledge_repair};
use crate::{
    limits::{
        CHECK_BYTES_PER_SECOND, CHECK_DISK_FREE_BYTES, CHECK_STEP_BYTES, CHECK_UNPACED_BYTES_MAX,
    },
    state::{State, StateError},
    state_check::{
        CheckMode,
        hash::{ALGORITHM, StateHasher},
    },
    view::View,
};

/// A step is followed by a pause of at least this many times its duration, so that a scan slows
/// down on a busy CPU or disk.
const PAUSE_FACTOR: u32 = 9;
/// The longest pause, which follows a step that has skipped millions of deleted rows.
const PAUSE_MAX: Duration = Duration::from_secs(2);

impl Node {
    /// Returns this node's progress in the running round.
    pub(super) fn own_state_scan(&self) -> Option<StateScan> {
        let mut scan = StateScan::clone(self.shared.checker.scan.load().as_ref()?);

        // A request can also find damage, in a block that the scan has already passed.
        if scan.result.is_some() && self.is_damaged() {
            scan.result = Some(ScanResult::Damaged(Blank {}));
        }
        Some(scan)
    }

    /// Scans for each round. The next round, the result, or a replaced state ends a scan.
    pub(super) async fn run_state_scans(&self) {
        let Some(core) = self.core() else { return };
        let checks = core.state.checks();
        let mut changes = checks.subscribe();

        loop {
            self.shared.checker.scan.store(None);
            let Some(round) = checks.get().round.clone() else {
                let _ = changes.changed().await;
                continue;
            };

            let earlier_repair = core.repair_record.last();
            let scan = async {
                self.scan(core, &round).await;
                std::future::pending().await
            };
            tokio::select! {
                biased;
                _ = changes.wait_for(|()| checks.get().round.as_ref() != Some(&round)) => {}
                () = scan => {}
            }

            if let Some(repair) = earlier_repair {
                acknowledge_repair(core, &round, repair).await;
            }
        }
    }

    async fn scan(&self, core: &Core, round: &StateCheckRound) {
        let mut scan = StateScan {
            round_id: round.id,
            ..StateScan::default()
        };

        let mut digest = self.hash_state(core, round, &mut scan).await;
        if digest.is_ok() && !self.is_damaged() {
            digest = self.check_history(core, &scan).await.and(digest);
        }

        scan.result = Some(match digest {
            Ok(mut digest) => {
                digest
                    .tables
                    .extend(injected_bug().map(|wrong| (0, wrong.into())));
                ScanResult::Digest(digest)
            }
            Err(reason) => {
                reached("state check skipped");
                tracing::info!(reason, "this node has no digest for the state check");
                ScanResult::Skipped(reason)
            }
        });
        self.shared.checker.scan.store(Some(Arc::new(scan)));
    }

    /// Returns the digest, or the reason why there is none. Publishes `scan` as it progresses.
    async fn hash_state(
        &self,
        core: &Core,
        round: &StateCheckRound,
        scan: &mut StateScan,
    ) -> Result<StateDigest, String> {
        let view = core.state.checks().take_view(round.id);
        let view = view.ok_or("it restarted, or its state was replaced, during the check")?;
        scan.log_index = view.applied_index();
        self.check_may_scan(round, 0)?;
        self.shared.checker.scan.store(Some(Arc::new(scan.clone())));

        let state = core.state.clone();
        let cache_bytes = self.shared.config.cache_bytes;
        let (mut hasher, expected_bytes) =
            run_step(move || begin(&state, view, cache_bytes)).await?;
        scan.expected_bytes = expected_bytes;

        loop {
            self.shared.checker.scan.store(Some(Arc::new(scan.clone())));

            let started = Instant::now();
            hasher = run_step(move || {
                fail::fail_point!("state_check::step");
                hasher.advance(limit!(CHECK_STEP_BYTES))?;
                Ok(hasher)
            })
            .await?;

            let step_bytes = hasher.bytes - scan.bytes;
            scan.rows = hasher.rows;
            scan.bytes = hasher.bytes;
            if hasher.is_done() {
                return Ok(hasher.finish());
            }

            sleep(pause_after(step_bytes, started.elapsed())).await;
            self.check_may_scan(round, expected_bytes)?;
        }
    }

    fn check_may_scan(
        &self,
        round: &StateCheckRound,
        state_bytes: u64,
    ) -> Result<(), &'static str> {
        if round.algorithm != ALGORITHM {
            return Err("its release does not have the check's algorithm");
        }
        if !round.manual && self.state_check_settings().mode == CheckMode::Off {
            return Err("its state_check setting is off");
        }
        if self
            .disk()
            .is_some_and(|disk| disk.free < CHECK_DISK_FREE_BYTES.min(state_bytes))
        {
            return Err("its disk is nearly full");
        }

        Ok(())
    }
}

/// Verifies the parts of the files that hashing does not read. Returns the hasher, and an estimate of
/// the state's size. Blocks.
fn begin(state: &State, view: View, cache_bytes: usize) -> Result<(StateHasher, u64), StateError> {
    let generation = view.generation();
    let db = generation.db()?;

    // RocksDB's figures would differ between two runs of a simulation.
    let mut expected_bytes = 0;
    if !is_simulated() {
        for property in [
            properties::LIVE_SST_FILES_SIZE,
            properties::CUR_SIZE_ALL_MEM_TABLES,
        ] {
            expected_bytes += db.property_int_value(property)?.unwrap_or(0);
        }
    }

    if expected_bytes <= CHECK_UNPACED_BYTES_MAX || generation.integrity().damage.is_found() {
        generation.verify_blocks()?;
    } else {
        generation.verify_metadata()?;

        // Hashing reads the other blocks, unless they are cached.
        state.set_cache_size(0);
        state.set_cache_size(cache_bytes);
    }

    Ok((StateHasher::new(view)?, expected_bytes))
}

async fn run_step<T: Send + 'static>(
    step: impl FnOnce() -> Result<T, StateError> + Send + 'static,
) -> Result<T, String> {
    match spawn_blocking(step).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("its scan failed unexpectedly; see its log".to_owned()),
    }
}

pub(super) fn pause_after(bytes: u64, took: Duration) -> Duration {
    let at_full_rate = Duration::from_micros(bytes * 1_000_000 / CHECK_BYTES_PER_SECOND);

    at_full_rate
        .saturating_sub(took)
        .max(took * PAUSE_FACTOR)
        .min(PAUSE_MAX)
}

/// Returns the bytes with which a test falsifies the digest. Without an argument, the failpoint
/// chooses random ones.
fn injected_bug() -> Option<Vec<u8>> {
    fail::fail_point!("state_check::digest", |constant: Option<String>| {
        let mut random = vec![0; 16];
        tenure_platform::fill_random(&mut random).ok()?;

        Some(constant.map_or(random, String::into_bytes))
    });

    replica::wrong_digest()
}
