//! A machine's clocks.

use std::{cell::Cell, time::Duration};

use crate::world::world;

/// The true time at the start of every run, in January 2030.
const START: Duration = Duration::from_secs(1_893_456_000);
/// How long the machines have been up at the start.
const UPTIME: Duration = Duration::from_secs(3_600);

/// The monotonic and wall clocks of one machine.
#[derive(Default)]
pub struct Clock {
    monotonic: Cell<Duration>,
    suspended: Cell<Duration>,
    /// How far the wall clock is behind because it was stopped.
    wall_lag: Cell<Duration>,
    /// How much faster than true time the monotonic clock runs.
    pub drift_per_thousand: Cell<i32>,
    /// How far the wall clock is ahead of true time.
    pub wall_offset_ms: Cell<i64>,
}

impl Clock {
    /// Lets true time pass.
    pub fn advance(&self, elapsed: Duration) {
        let rate = 1_000_u32.saturating_add_signed(self.drift_per_thousand.get());
        self.monotonic.update(|now| now + elapsed * rate / 1_000);
    }

    /// Lets true time pass while the machine is suspended.
    pub fn suspend(&self, elapsed: Duration) {
        self.suspended.update(|total| total + elapsed);
    }

    /// Lets true time pass while all clocks are stopped.
    pub fn freeze(&self, elapsed: Duration) {
        self.wall_lag.update(|total| total + elapsed);
    }

    /// Corrects the wall clock after it was stopped, as NTP does.
    pub fn catch_up(&self) {
        self.wall_lag.take();
    }

    pub fn monotonic(&self) -> Duration {
        UPTIME + self.monotonic.get()
    }

    pub fn suspend_time(&self) -> Duration {
        self.suspended.get()
    }

    pub fn wall(&self) -> Duration {
        let true_ms = (START + world().elapsed.get() - self.wall_lag.get()).as_millis() as u64;
        Duration::from_millis(true_ms.saturating_add_signed(self.wall_offset_ms.get()))
    }
}
