//! The clocks that `std` does not provide.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Returns a monotonic time that includes suspend (`CLOCK_BOOTTIME`).
#[inline]
pub fn boottime() -> Duration {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        return simulation.boottime();
    }
    read(ClockId::Boottime)
}

/// Returns the machine's total suspend time (`CLOCK_BOOTTIME` minus `CLOCK_MONOTONIC`).
#[inline]
pub fn total_suspend_time() -> Duration {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        return simulation.suspend_time();
    }
    read(ClockId::Boottime).saturating_sub(read(ClockId::Monotonic))
}

fn read(id: ClockId) -> Duration {
    let time = clock_gettime(id);
    Duration::new(
        u64::try_from(time.tv_sec).unwrap_or(0),
        u32::try_from(time.tv_nsec).unwrap_or(0),
    )
}
