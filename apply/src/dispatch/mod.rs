//! Runs the requests of a bulk command concurrently, and reports their results in order.
//!
//! It never drops a task that has started, because the outcome of its write would be unknown.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};

pub use self::rate_limit::Pause;
use crate::limits::{CONCURRENT_TASKS_MAX, RATE_LIMIT_WAIT_MAX};

mod rate_limit;
#[cfg(test)]
mod tests;

/// The effect of a task's result on the other tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskVerdict {
    /// The other tasks continue.
    Continue,
    /// No further task starts.
    Stop,
    /// An overloaded node rejected the task. If other tasks ran with it, it is repeated, and tasks
    /// run one at a time from now on. Otherwise this counts as [`Self::Stop`].
    Overloaded,
    /// A rate limit rejected the task, with this retry delay if the server states one. The task is
    /// repeated after a [`Pause`], and tasks run one at a time from now on.
    RateLimited(Option<Duration>),
}

/// Starts the tasks of one command. It stays stopped or throttled across calls of [`Self::run`].
pub struct Dispatcher<'a> {
    is_interrupted: &'a (dyn Fn() -> bool + Sync),
    wait: &'a (dyn Fn(Pause) -> BoxFuture<'static, ()> + Sync),
    is_stopped: AtomicBool,
    is_throttled: AtomicBool,
}

/// A task that was queued, and has not been reported.
struct Slot<T> {
    /// The result of the last attempt.
    result: Option<T>,
    is_running: bool,
    awaits_repeat: bool,
    is_alone: bool,
    /// The total of the pauses before the task's repeats.
    waited: Duration,
}

/// The rejections by rate limits since the last pause. One pause serves all of them.
#[derive(Default)]
struct RateLimiting {
    needs_pause: bool,
    /// The longest retry delay that the server stated.
    retry_after: Option<Duration>,
}

impl<'a> Dispatcher<'a> {
    /// Creates a dispatcher that starts no task once `is_interrupted` returns true. `wait` must
    /// return early in that case.
    pub fn new(
        is_interrupted: &'a (dyn Fn() -> bool + Sync),
        wait: &'a (dyn Fn(Pause) -> BoxFuture<'static, ()> + Sync),
    ) -> Self {
        Self {
            is_interrupted,
            wait,
            is_stopped: AtomicBool::new(false),
            is_throttled: AtomicBool::new(false),
        }
    }

    /// Prevents the start of further tasks.
    pub fn stop(&self) {
        self.is_stopped.store(true, Relaxed);
    }

    /// Returns whether a task has failed, or the command was interrupted.
    pub fn is_stopping(&self) -> bool {
        self.is_stopped.load(Relaxed) || (self.is_interrupted)()
    }

    /// Starts `task` for each index below `count`, in order, and passes the result of every task
    /// that started to `report`, in the same order.
    ///
    /// The future of a task must do nothing until it is polled.
    /// A task waits until each earlier task is reported, unless `can_overlap(earlier, later)`.
    pub async fn run<T, F>(
        &self,
        count: usize,
        can_overlap: impl Fn(usize, usize) -> bool,
        task: impl Fn(usize) -> F,
        mut report: impl FnMut(usize, T),
    ) where
        F: Future<Output = (T, TaskVerdict)>,
    {
        let start = |index| self.attempt(index, task(index));
        let mut running = FuturesUnordered::new();
        let mut slots = VecDeque::<Slot<T>>::new();
        let mut limiting = RateLimiting::default();
        let mut reported = 0;

        loop {
            while let Some(slot) = slots.pop_front_if(|slot| self.is_final(slot)) {
                if let Some(result) = slot.result {
                    report(reported, result);
                }
                reported += 1;
            }

            // Any slot that remains without a running task awaits its repeat.
            if running.is_empty()
                && let Some(slot) = slots.front_mut()
            {
                let limiting = std::mem::take(&mut limiting);
                if limiting.needs_pause {
                    let pause = Pause::new(limiting.retry_after, slot.waited);
                    slot.waited += pause.duration;
                    (self.wait)(pause).await;
                }

                slot.is_running = true;
                slot.is_alone = true;
                running.push(start(reported));
            }

            while slots.len() < self.capacity() {
                let next = reported + slots.len();
                if next == count || !(reported..next).all(|earlier| can_overlap(earlier, next)) {
                    break;
                }

                slots.iter_mut().for_each(|slot| slot.is_alone = false);
                slots.push_back(Slot {
                    result: None,
                    is_running: true,
                    awaits_repeat: false,
                    is_alone: slots.is_empty(),
                    waited: Duration::ZERO,
                });
                running.push(start(next));
            }

            let mut finished = running.next().await;
            if finished.is_none() {
                return;
            }

            // Any result that is ready may forbid the start of further tasks.
            while let Some((index, outcome)) = finished {
                self.record(&mut slots[index - reported], outcome, &mut limiting);
                finished = running.next().now_or_never().flatten();
            }
        }
    }

    /// Runs a task, unless the command has stopped since the task was queued.
    async fn attempt<T>(
        &self,
        index: usize,
        task: impl Future<Output = (T, TaskVerdict)>,
    ) -> (usize, Option<(T, TaskVerdict)>) {
        if self.is_stopping() {
            return (index, None);
        }

        (index, Some(task.await))
    }

    /// Returns the number of tasks that can be started but unreported.
    fn capacity(&self) -> usize {
        if self.is_stopping() {
            0
        } else if self.is_throttled.load(Relaxed) {
            1
        } else {
            CONCURRENT_TASKS_MAX
        }
    }

    /// Returns whether a slot's task makes no further attempt.
    fn is_final<T>(&self, slot: &Slot<T>) -> bool {
        !slot.is_running && (!slot.awaits_repeat || self.is_stopping())
    }

    /// Records the end of an attempt. One that never started has no `outcome`.
    fn record<T>(
        &self,
        slot: &mut Slot<T>,
        outcome: Option<(T, TaskVerdict)>,
        limiting: &mut RateLimiting,
    ) {
        slot.is_running = false;
        slot.awaits_repeat = false;
        let Some((result, verdict)) = outcome else {
            return;
        };
        slot.result = Some(result);

        slot.awaits_repeat = match verdict {
            TaskVerdict::Continue => return,
            TaskVerdict::Stop => false,
            TaskVerdict::Overloaded => !slot.is_alone,
            TaskVerdict::RateLimited(retry_after) => {
                limiting.needs_pause = true;
                limiting.retry_after = limiting.retry_after.max(retry_after);
                slot.waited < RATE_LIMIT_WAIT_MAX
            }
        };

        if slot.awaits_repeat {
            self.is_throttled.store(true, Relaxed);
        } else {
            self.stop();
        }
    }
}
