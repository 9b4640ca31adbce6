//! Cluster time: replicated milliseconds since the Unix epoch that never stop or move backwards. A
//! TTL measured in cluster time closely matches real elapsed time.
//!
//! Cluster time advances with a monotonic clock that includes suspend time. The median of the
//! voters' wall clocks is only used to correct it, so one wrong clock has no effect, even on the
//! active node:
//!
//! - Small differences, and any amount by which cluster time is ahead, are corrected by running 5%
//!   faster or slower (slewing).
//! - If the median is far ahead, either time passed unobserved (a paused machine) or the clocks are
//!   wrong. Cluster time jumps forward only if the difference persists. It jumps, rather than
//!   slews, so that expired tokens and leases do not stay valid.
//! - While the whole cluster is down, only the wall clocks measure time. Each log entry therefore
//!   records the offset between cluster time and the median, and the first leader after an outage
//!   resumes at the median plus that offset. A positive offset is dropped if the wall clocks have
//!   since passed cluster time, because they may have been corrected: extending a TTL by at most
//!   the downtime is safer than expiring it early. Comparing with the time since boot would not
//!   help, because that cannot distinguish a clock adjustment from a paused machine.

use std::{
    sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Differences up to this size are slewed. Beyond it, cluster time may jump forward.
pub const SLEW_MAX_MS: u64 = 1_000;
/// Differences up to this size are ignored as measurement noise.
pub const TOLERANCE_MS: u64 = 20;
/// A node transfers leadership if its wall clock differs from the median by more than this.
pub const SKEW_STEP_DOWN_MS: u64 = 10_000;
/// How long the median must stay far ahead before cluster time jumps to it.
pub const JUMP_AFTER_MS: u64 = 30_000;
/// Clock rates, in thousandths of real time.
const RATE_FAST: u64 = 1_050;
const RATE_SLOW: u64 = 950;
const RATE_NORMAL: u64 = 1_000;

/// A source of local time.
pub trait WallClock: Send + Sync + 'static {
    /// Returns the wall clock time in milliseconds since the Unix epoch.
    fn wall_ms(&self) -> u64;

    /// Returns a monotonic time that includes suspend (`CLOCK_BOOTTIME`).
    fn boottime(&self) -> Duration {
        tenure_platform::clock::boottime()
    }
}

/// The operating system's clocks.
pub struct SystemClock;

impl WallClock for SystemClock {
    fn wall_ms(&self) -> u64 {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        millis(since)
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// This node's estimate of cluster time. The active node writes it into log entries. On other nodes
/// it is a lower bound, advanced by the times in log entries and ReadIndex responses.
pub struct ClusterClock {
    wall: Arc<dyn WallClock>,
    state: RwLock<ClockState>,
}

/// Cluster time was `base_ms` when `CLOCK_BOOTTIME` read `base_boot`, and advances from there at
/// `rate`.
struct ClockState {
    base_ms: u64,
    base_boot: Duration,
    rate: u64,
    /// Last observed cluster time minus the median of the voters' wall clocks; 0 until cluster time
    /// is known.
    ahead_ms: i64,
    /// Last observed local wall clock minus the median.
    skew_ms: i64,
    /// The `CLOCK_BOOTTIME` reading since which the median has been more than [`SLEW_MAX_MS`] ahead
    /// of cluster time.
    far_ahead_since: Option<Duration>,
    continuity: Continuity,
}

/// Whether this clock has run continuously since cluster time was last known.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Continuity {
    /// The process has just started. The state's time is only a lower bound.
    Unknown,
    /// This node is the first leader after a full outage. Cluster time resumes at this offset from
    /// the median, once a majority of the wall clocks is known.
    Resuming(i64),
    /// Cluster time is known.
    Running,
}

impl ClockState {
    fn time_at(&self, boot: Duration) -> u64 {
        let elapsed = millis(boot.saturating_sub(self.base_boot));
        self.base_ms
            .saturating_add(elapsed.saturating_mul(self.rate) / RATE_NORMAL)
    }

    fn rebase(&mut self, boot: Duration) -> u64 {
        self.base_ms = self.time_at(boot);
        self.base_boot = boot;
        self.base_ms
    }
}

impl ClusterClock {
    /// Creates a clock that starts at the applied state's time.
    pub fn new(wall: Arc<dyn WallClock>, applied_ms: u64) -> Self {
        let base_boot = wall.boottime();
        Self {
            wall,
            state: RwLock::new(ClockState {
                base_ms: applied_ms,
                base_boot,
                rate: RATE_NORMAL,
                ahead_ms: 0,
                skew_ms: 0,
                far_ahead_since: None,
                continuity: Continuity::Unknown,
            }),
        }
    }

    fn write(&self) -> RwLockWriteGuard<'_, ClockState> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self) -> RwLockReadGuard<'_, ClockState> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns cluster time in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        let boot = self.wall.boottime();
        self.read().time_at(boot)
    }

    /// Returns this node's wall clock time in milliseconds since the Unix epoch.
    pub fn wall_ms(&self) -> u64 {
        self.wall.wall_ms()
    }

    /// Returns the monotonic time, including suspend.
    pub fn boottime(&self) -> Duration {
        self.wall.boottime()
    }

    /// Advances the clock to at least `time_ms`, taken from an entry or the active node.
    pub fn advance_to(&self, time_ms: u64) {
        // Every read calls this, and few advance the clock.
        let boot = self.wall.boottime();
        if self.read().time_at(boot) >= time_ms {
            return;
        }

        let mut anchor = self.write();
        if anchor.time_at(boot) < time_ms {
            anchor.base_ms = time_ms;
            anchor.base_boot = boot;
        }
    }

    /// Adopts the current time reported by the active node, and marks cluster time as known.
    pub fn sync_with_leader(&self, time_ms: u64) {
        self.advance_to(time_ms);
        self.write().continuity = Continuity::Running;
    }

    /// Returns whether cluster time is known. If not, the clock has only the time of the last
    /// applied entry, and the whole cluster may have been down since then.
    pub fn is_known(&self) -> bool {
        self.read().continuity == Continuity::Running
    }

    /// Notes that this node became leader. If it has seen no other leader since it started, the
    /// whole cluster may have been down, so cluster time resumes `ahead_ms` (as recorded in the
    /// state) ahead of the wall clocks.
    pub fn on_become_leader(&self, ahead_ms: i64) {
        let mut anchor = self.write();
        if anchor.continuity == Continuity::Unknown {
            anchor.continuity = Continuity::Resuming(ahead_ms);
        }
    }

    /// Corrects the clock from `wall_times`, the known wall clock readings of the voters (including
    /// this node, if it votes). `voters` is the total number of voters. Does nothing unless a
    /// majority of the readings is known.
    pub fn observe_wall_clocks(&self, wall_times: &[u64], voters: usize) {
        let median = majority_time(wall_times, voters);
        let wall = self.wall.wall_ms();
        let boot = self.wall.boottime();
        let mut anchor = self.write();
        let Some(median) = median else {
            anchor.far_ahead_since = None;
            return;
        };

        let mut now = anchor.rebase(boot);
        if let Continuity::Resuming(ahead_ms) = anchor.continuity {
            let ahead_ms = if median > now {
                ahead_ms.min(0)
            } else {
                ahead_ms
            };
            now = now.max(median.saturating_add_signed(ahead_ms));
            anchor.continuity = Continuity::Running;
        }

        anchor.rate = RATE_NORMAL;
        // A newly started process gets the time from the active node instead of jumping.
        let running = anchor.continuity == Continuity::Running;
        let is_far_ahead = running && median > now.saturating_add(SLEW_MAX_MS);
        let far_ahead_since = anchor
            .far_ahead_since
            .filter(|_| is_far_ahead)
            .unwrap_or(boot);
        anchor.far_ahead_since = is_far_ahead.then_some(far_ahead_since);

        if is_far_ahead {
            if millis(boot.saturating_sub(far_ahead_since)) >= JUMP_AFTER_MS {
                now = median;
                anchor.far_ahead_since = None;
            }
        } else if median > now + TOLERANCE_MS {
            anchor.rate = RATE_FAST;
        } else if now > median.saturating_add(TOLERANCE_MS) {
            anchor.rate = RATE_SLOW;
        }

        anchor.base_ms = now;
        if running {
            anchor.ahead_ms = difference(now, median);
        }
        anchor.skew_ms = difference(wall, median);
    }

    /// Returns this node's wall clock minus the voters' median, in milliseconds.
    pub fn skew_ms(&self) -> i64 {
        self.read().skew_ms
    }

    /// Returns cluster time minus the voters' median, in milliseconds.
    pub fn ahead_ms(&self) -> i64 {
        self.read().ahead_ms
    }

    /// Returns the offset to record in entries: [`Self::ahead_ms`], or 0 if it is within
    /// [`SLEW_MAX_MS`].
    pub fn recorded_offset_ms(&self) -> i64 {
        let ahead_ms = self.ahead_ms();
        if ahead_ms.unsigned_abs() > SLEW_MAX_MS {
            ahead_ms
        } else {
            0
        }
    }
}

fn difference(a: u64, b: u64) -> i64 {
    let magnitude = i64::try_from(a.abs_diff(b)).unwrap_or(i64::MAX);
    if a >= b { magnitude } else { -magnitude }
}

/// Returns the latest time that a majority of all voters has reached. This is the median if the
/// voter count is odd and all clocks are known. Unknown clocks count as behind.
fn majority_time(known: &[u64], voters: usize) -> Option<u64> {
    let mut sorted = known.to_vec();
    sorted.sort_unstable_by(|a, b| b.cmp(a));
    sorted.get(voters / 2).copied()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use proptest::prelude::*;

    use super::*;

    #[derive(Default)]
    struct FakeClock {
        wall: AtomicU64,
        boot: AtomicU64,
    }

    impl WallClock for Arc<FakeClock> {
        fn wall_ms(&self) -> u64 {
            self.wall.load(Ordering::Relaxed)
        }
        fn boottime(&self) -> Duration {
            Duration::from_millis(self.boot.load(Ordering::Relaxed))
        }
    }

    const DAY: u64 = 86_400_000;
    const START_MS: u64 = 1_800_000_000_000;

    /// Returns a clock whose cluster time is known.
    fn synced_clock() -> (Arc<FakeClock>, ClusterClock) {
        let (fake, clock) = unsynced_clock();
        clock.sync_with_leader(START_MS);
        (fake, clock)
    }

    /// Returns the clock of a newly started process.
    fn unsynced_clock() -> (Arc<FakeClock>, ClusterClock) {
        let fake = Arc::new(FakeClock::default());
        fake.wall.store(START_MS, Ordering::Relaxed);
        let clock = ClusterClock::new(Arc::new(Arc::clone(&fake)), START_MS);
        (fake, clock)
    }

    /// Advances time by `ms`, with three wall clocks `ahead_ms` ahead of true time, which starts at
    /// `START_MS`.
    fn advance(fake: &FakeClock, clock: &ClusterClock, ms: u64, ahead_ms: i64) {
        for step in 0..ms.div_ceil(500) {
            let passed = 500.min(ms - step * 500);
            let boot = fake.boot.fetch_add(passed, Ordering::Relaxed) + passed;
            clock.observe_wall_clocks(&[(START_MS + boot).saturating_add_signed(ahead_ms); 3], 3);
        }
    }

    #[test]
    fn one_skewed_clock_has_no_effect() {
        let (fake, clock) = synced_clock();
        clock.observe_wall_clocks(&[START_MS + DAY, START_MS, START_MS], 3);
        assert_eq!(clock.now_ms(), START_MS);
        // The active node's own clock is wrong, and one voter is down.
        fake.wall.store(START_MS + DAY, Ordering::Relaxed);
        clock.observe_wall_clocks(&[START_MS + DAY, START_MS], 3);
        assert_eq!(clock.now_ms(), START_MS);
        assert_eq!(clock.skew_ms(), DAY as i64);
    }

    #[test]
    fn jumps_when_majority_stays_far_ahead() {
        const HOUR: i64 = 3_600_000;
        let (fake, clock) = synced_clock();
        // Wrong for two seconds, then for just under the threshold: no jump.
        for wrong_ms in [2_000, JUMP_AFTER_MS - 1_000] {
            advance(&fake, &clock, wrong_ms, HOUR);
            advance(&fake, &clock, 1_000, 0);
            let now = START_MS + fake.boot.load(Ordering::Relaxed);
            assert!(clock.now_ms().abs_diff(now) <= TOLERANCE_MS);
        }
        advance(&fake, &clock, JUMP_AFTER_MS + 1_000, HOUR);
        let wall = START_MS + fake.boot.load(Ordering::Relaxed) + HOUR as u64;
        assert!(clock.now_ms().abs_diff(wall) <= TOLERANCE_MS);
    }

    #[test]
    fn slows_down_when_ahead_of_wall_clocks() {
        for ahead in [500, 5_000, 3_600_000, DAY as i64, 3_650 * DAY as i64] {
            let (fake, clock) = synced_clock();
            advance(&fake, &clock, 1, -ahead);
            let from = clock.now_ms();
            advance(&fake, &clock, 5_000, -ahead);
            let elapsed = clock.now_ms() - from;
            assert!((4_740..=5_000).contains(&elapsed), "{elapsed} ms of 5,000");
            assert!(clock.ahead_ms() > 0 && clock.ahead_ms() <= ahead);
        }
    }

    #[test]
    fn full_outage_is_counted() {
        for ahead in [0, 3_600_000, -3_600_000] {
            let (fake, clock) = unsynced_clock();
            // Ten minutes after the last entry. The wall clocks still have the same offset.
            let wall = (START_MS + 600_000).saturating_add_signed(-ahead);
            fake.boot.store(7, Ordering::Relaxed);
            clock.observe_wall_clocks(&[wall; 3], 3);
            assert_eq!(clock.now_ms(), START_MS + 7, "another node may lead");
            assert_eq!(
                clock.ahead_ms(),
                0,
                "downtime must not count as a clock offset"
            );
            clock.on_become_leader(ahead);
            assert_eq!(clock.now_ms(), START_MS + 7, "no majority is known yet");
            assert!(!clock.is_known());
            clock.observe_wall_clocks(&[wall; 3], 3);
            assert_eq!(clock.now_ms(), START_MS + 600_000);
            assert!(clock.is_known());
            assert_eq!(clock.recorded_offset_ms(), ahead);
        }
        // A node that has seen a leader since it started keeps that leader's time.
        let (_, clock) = unsynced_clock();
        clock.sync_with_leader(START_MS + 5);
        clock.on_become_leader(0);
        clock.observe_wall_clocks(&[START_MS + 600_000; 3], 3);
        assert_eq!(clock.now_ms(), START_MS + 5);
    }

    /// Each case lists, in minutes: cluster time's offset from the wall clocks, how far the wall
    /// clocks were set forward during the outage, the outage's length, and the expected advance of
    /// cluster time.
    #[test]
    fn clock_adjustments_during_full_outage() {
        const MINUTE: i64 = 60_000;
        let cases = [
            // No adjustment. If the clocks are wrong, cluster time is equally wrong.
            (0, 0, 10, 10),
            (0, 0, 120, 120),
            // Cluster time and the wall clocks were both behind true time. The correction looks
            // like downtime, hence 70 and 180.
            (0, 60, 10, 70),
            (0, 60, 120, 180),
            // Both were ahead of true time. The correction hides downtime, but cluster time never
            // moves backwards.
            (0, -60, 10, 0),
            (0, -60, 120, 60),
            // Cluster time was known to be ahead, and the clocks were corrected.
            (60, 60, 10, 10),
            (60, 60, 120, 120),
            // Cluster time was ahead, and the clocks were not corrected. A downtime of over an hour
            // looks like a correction, so the offset is dropped and nothing expires early.
            (60, 0, 10, 10),
            (60, 0, 120, 60),
            // The clocks had just jumped ahead, and cluster time had not followed yet.
            (-60, 0, 10, 10),
            (-60, 0, 120, 120),
            // The clocks had jumped ahead and were set back during the outage. The uncounted hour
            // remains as a persistent difference, so cluster time soon jumps forward.
            (-60, -60, 10, 0),
            (-60, -60, 120, 60),
        ];
        for (ahead, adjustment, downtime, expected_advance) in cases {
            // One node; and three, of which one has a wrong clock.
            for voters in [1, 3] {
                let (_, clock) = unsynced_clock();
                clock.on_become_leader(ahead * MINUTE);
                let wall = START_MS.saturating_add_signed((downtime + adjustment - ahead) * MINUTE);
                clock.observe_wall_clocks(&[wall, wall, wall + DAY][..voters], voters);
                let passed = difference(clock.now_ms(), START_MS) / MINUTE;
                assert_eq!(
                    passed, expected_advance,
                    "{ahead} {adjustment} {downtime}, {voters} voters"
                );
            }
        }
    }

    #[test]
    fn no_correction_without_majority() {
        let (fake, clock) = synced_clock();
        clock.observe_wall_clocks(&[START_MS + DAY], 3);
        fake.boot.store(500, Ordering::Relaxed);
        assert_eq!(clock.now_ms(), START_MS + 500);
    }

    #[test]
    fn small_differences_are_slewed() {
        let (fake, clock) = synced_clock();
        clock.observe_wall_clocks(&[START_MS + 500; 3], 3);
        fake.boot.store(1_000, Ordering::Relaxed);
        assert_eq!(clock.now_ms(), START_MS + 1_050);
        clock.observe_wall_clocks(&[START_MS + 1_000; 3], 3);
        fake.boot.store(2_000, Ordering::Relaxed);
        assert_eq!(clock.now_ms(), START_MS + 1_050 + 950);
    }

    proptest! {
        /// Cluster time never stops or moves backwards. Whatever the wall clocks report, it tracks
        /// real elapsed time, unless a majority stays far ahead.
        #[test]
        fn cluster_time_tracks_elapsed_time(
            steps in prop::collection::vec((0u64..3_000, prop::collection::vec(0u64..2 * DAY, 0..5)), 1..40),
        ) {
            let (fake, clock) = synced_clock();
            let mut far_ms = 0;
            for (elapsed_ms, offsets) in steps {
                let before = clock.now_ms();
                fake.boot.fetch_add(elapsed_ms, Ordering::Relaxed);
                let now = clock.now_ms();
                prop_assert!(now >= before + elapsed_ms * RATE_SLOW / RATE_NORMAL - 1);
                prop_assert!(now <= before + elapsed_ms * RATE_FAST / RATE_NORMAL + 1);
                let known: Vec<u64> = offsets.iter().map(|o| START_MS - DAY + o).collect();
                let is_far_ahead = majority_time(&known, 5).is_some_and(|at| at > now + SLEW_MAX_MS);
                clock.observe_wall_clocks(&known, 5);
                far_ms = if is_far_ahead { far_ms + elapsed_ms } else { 0 };
                if far_ms < JUMP_AFTER_MS {
                    prop_assert_eq!(clock.now_ms(), now);
                } else {
                    prop_assert!(clock.now_ms() >= now);
                }
            }
        }
    }
}
