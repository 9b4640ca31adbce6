//! The server's access to clocks, randomness, sockets and blocking work. The simulator
//! (`tests/sim`) replaces all of them, to run a cluster deterministically on one thread.
//!
//! Without the `simulator` feature, each function only calls the real thing. With it, each first
//! checks whether the current thread runs a simulation, because a workspace build enables the
//! feature for the real binary too.
//!
//! The clocks of `std` and tokio, and the seeds of hash maps, need no wrapper. The simulator
//! replaces those for its whole process.

pub mod blocking;
// Only the server uses these clocks.
#[cfg(target_os = "linux")]
pub mod clock;
pub mod net;
pub mod parking;
pub mod replica;
#[cfg(feature = "simulator")]
pub mod simulation;

use std::io;

/// Returns whether this thread runs a simulation.
#[inline]
pub fn is_simulated() -> bool {
    cfg_select! {
        feature = "simulator" => simulation::current().is_some(),
        _ => false,
    }
}

/// Fills `bytes` from the cryptographic random number generator.
///
/// # Errors
/// The operating system's random source failed.
#[inline]
pub fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = simulation::current() {
        simulation.fill_random(bytes);
        return Ok(());
    }
    aws_lc_rs::rand::fill(bytes).map_err(|_| io::Error::other("failed to generate random bytes"))
}

/// Marks a point at which other threads can run, such as after shared state is published. The
/// simulator has one thread, so it suspends the task here at random. Otherwise this does nothing.
///
/// Never call it under a lock, or where dropping the future would lose a result.
#[inline]
pub async fn pause_point(name: &'static str) {
    #[cfg(feature = "simulator")]
    if let Some(pause) = simulation::current().and_then(|simulation| simulation.pause(name)) {
        pause.await;
    }
    let _ = name;
}

/// Counts a rare path for the simulator's coverage report.
#[inline]
pub fn reached(name: &'static str) {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = simulation::current() {
        simulation.reached(name);
    }
    let _ = name;
}

/// Reports the size of a queue, which the simulator checks against a bound.
#[inline]
pub fn report_queue_size(name: &'static str, size: impl FnOnce() -> usize) {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = simulation::current() {
        return simulation.queue_size(name, size());
    }
    let _ = (name, size);
}

/// Evaluates to the value of a constant limit, unless the simulator shrinks it for a run, so that a
/// light load reaches it. The simulator identifies the limit by the constant's name.
#[macro_export]
macro_rules! limit {
    ($constant:ident) => {
        $crate::shrinkable(stringify!($constant), $constant)
    };
}

/// Implements [`limit!`].
#[doc(hidden)]
#[inline]
pub fn shrinkable<T: TryFrom<u64>>(name: &'static str, value: T) -> T {
    #[cfg(feature = "simulator")]
    if let Some(small) = simulation::current().and_then(|simulation| simulation.limit(name)) {
        return T::try_from(small).unwrap_or(value);
    }
    let _ = name;
    value
}

#[cfg(test)]
mod tests;
