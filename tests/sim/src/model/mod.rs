//! The model: what the clients saw, and the rules that it must satisfy. It uses no code of the server,
//! and knows only what a client can know.
//!
//! A call takes effect at some instant of its [`Span`]. If its outcome is unknown, it may take effect
//! at any later time instead, or never. A call that failed as "not applied" must have no effect.

mod creations;
mod events;
mod lifetimes;
mod quota;
mod sequences;

use std::fmt;

pub use self::{
    creations::Creations,
    events::{Event, EventKind, Events},
    lifetimes::{Lifetimes, Subject},
    quota::Quota,
    sequences::{Sequences, Write},
};

/// A broken rule, described for the developer.
pub type Violation = String;

/// A point in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    /// Orders the moments exactly.
    pub order: u64,
    /// The true time since the start.
    pub ms: u64,
}

/// The time from sending a call to learning its outcome.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub start: Moment,
    pub end: Moment,
}

impl Span {
    pub fn new(start: Moment, end: Moment) -> Self {
        Self { start, end }
    }

    /// Returns the span of something that happened at some time before `end`.
    pub fn until(end: Moment) -> Self {
        Self::new(Moment::default(), end)
    }

    fn precedes(self, other: Self) -> bool {
        self.end < other.start
    }

    #[cfg(test)]
    fn ms(start: u64, end: u64) -> Self {
        let moment = |ms| Moment { order: ms, ms };
        Self::new(moment(start), moment(end))
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |moment: Moment| moment.ms as f64 / 1_000.0;
        write!(f, "[{:.3}, {:.3}]", seconds(self.start), seconds(self.end))
    }
}

/// What a caller knows about the effect of its call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    NotApplied,
    Unknown,
    Applied,
}

/// The history of a run.
#[derive(Default)]
pub struct Model {
    pub sequences: Sequences,
    pub lifetimes: Lifetimes,
    pub creations: Creations,
    pub quota: Quota,
    pub events: Events,
}

impl Model {
    /// Checks the whole history. No call may be in progress.
    pub fn check(&self) -> Result<(), Violation> {
        self.check_calls()?;
        self.events.check()
    }

    /// Like [`Self::check`], but allows the watches to be behind.
    pub fn check_calls(&self) -> Result<(), Violation> {
        self.sequences.check()?;
        self.lifetimes.check()?;
        self.quota.check()
    }
}

/// The documented 4 MiB of ordinary writes that may wait to commit, and room for the workloads'
/// renewals, their revocations and one more write.
const BACKLOG_BYTES_MAX: usize = 5 << 20;

/// Checks a queue that the server has reported.
pub fn check_queue(name: &str, size: usize) -> Result<(), Violation> {
    match name {
        "sequencer backlog bytes" if size <= BACKLOG_BYTES_MAX => Ok(()),
        _ => Err(format!("the queue {name:?} has grown to {size}")),
    }
}
