//! Runs the requests of a bulk command concurrently, and reports their results in order.
//!
//! It never drops a task that has started, because the outcome of its write would be unknown.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};

use crate::limits::CONCURRENT_TASKS_MAX;

#[cfg(test)]
mod tests;

/// The effect of a task's result on the other tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskVerdict {
    /// The other tasks continue.
    Continue,
    /// No further task starts.
    Stop,
    /// A limit of the server rejected the task, which changed nothing. From now on, tasks run one at
    /// a time.
    Throttled {
        /// The number of times that the task can be rejected while it runs alone. The last of these
        /// counts as [`Self::Stop`].
        attempts_max: usize,
    },
}

/// Starts the tasks of one command. It stays stopped or throttled across calls of [`Self::run`].
pub struct Dispatcher<'a> {
    is_interrupted: &'a (dyn Fn() -> bool + Sync),
    is_stopped: AtomicBool,
    is_throttled: AtomicBool,
}

/// A task that has started, and has not been reported.
struct Slot<T> {
    /// `None` while the task runs.
    result: Option<T>,
    awaits_repeat: bool,
    is_alone: bool,
    attempts_alone: usize,
}

impl<'a> Dispatcher<'a> {
    /// Creates a dispatcher that starts no task while `is_interrupted` returns true.
    pub fn new(is_interrupted: &'a (dyn Fn() -> bool + Sync)) -> Self {
        Self {
            is_interrupted,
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
        let start = |index| task(index).map(move |(result, verdict)| (index, result, verdict));
        let mut running = FuturesUnordered::new();
        let mut slots = VecDeque::<Slot<T>>::new();
        let mut reported = 0;

        loop {
            while let Some(result) = self.take_reportable(&mut slots) {
                report(reported, result);
                reported += 1;
            }

            // Any slot that remains without a running task awaits its repeat.
            if running.is_empty()
                && let Some(slot) = slots.front_mut()
            {
                slot.result = None;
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
                    awaits_repeat: false,
                    is_alone: slots.is_empty(),
                    attempts_alone: 0,
                });
                running.push(start(next));
            }

            let Some((index, result, verdict)) = running.next().await else {
                return;
            };
            self.record(&mut slots[index - reported], result, verdict);
        }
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

    /// Removes the first slot, if its result is final.
    fn take_reportable<T>(&self, slots: &mut VecDeque<Slot<T>>) -> Option<T> {
        let is_final = |slot: &mut Slot<T>| {
            slot.result.is_some() && (!slot.awaits_repeat || self.is_stopping())
        };
        slots.pop_front_if(is_final)?.result
    }

    fn record<T>(&self, slot: &mut Slot<T>, result: T, verdict: TaskVerdict) {
        slot.result = Some(result);
        slot.awaits_repeat = false;

        match verdict {
            TaskVerdict::Continue => {}
            TaskVerdict::Stop => self.stop(),
            TaskVerdict::Throttled { attempts_max } => {
                self.is_throttled.store(true, Relaxed);
                slot.attempts_alone += usize::from(slot.is_alone);
                slot.awaits_repeat = slot.attempts_alone < attempts_max;

                if !slot.awaits_repeat {
                    self.stop();
                }
            }
        }
    }
}
