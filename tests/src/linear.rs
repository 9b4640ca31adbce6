//! A linearizability checker for one register, using Wing and Gong's search with Lowe's
//! memoization. A history is accepted if its operations have a total order that respects real time
//! and in which every read returns the latest write.
//!
//! Every written value must be unique within its history.

use std::collections::HashSet;

/// The effect of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Read this value. `None` means that the key was absent.
    Read(Option<u64>),
    /// Wrote this value.
    Write(u64),
    /// Replaced the first value with the second.
    Swap(Option<u64>, u64),
}

/// A client operation. Operations known to have had no effect are not recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The operation's effect.
    pub action: Action,
    /// Invocation time, on any clock that all clients share.
    pub called: u64,
    /// Response time, or `None` if the outcome is unknown.
    pub returned: Option<u64>,
}

/// Returns whether a history is linearizable. The register starts empty.
pub fn linearizable(history: &[Operation]) -> bool {
    Search::new(&prune(history)).run()
}

/// Removes operations that cannot affect the result: reads with no response, and writes with an
/// unknown outcome whose value was never observed. If a valid order includes such a write, one
/// without it also exists.
fn prune(history: &[Operation]) -> Vec<Operation> {
    let seen: HashSet<u64> = history
        .iter()
        .filter_map(|operation| match operation.action {
            Action::Read(value) => operation.returned.and(value),
            Action::Swap(expected, _) => expected,
            Action::Write(_) => None,
        })
        .collect();
    let matters = |operation: &&Operation| match operation.action {
        _ if operation.returned.is_some() => true,
        Action::Read(_) => false,
        Action::Write(value) | Action::Swap(_, value) => seen.contains(&value),
    };
    history.iter().filter(matters).copied().collect()
}

/// Marks the end of the event list.
const END: usize = usize::MAX;

struct Event {
    operation: usize,
    is_return: bool,
    previous: usize,
    next: usize,
}

struct Search<'a> {
    history: &'a [Operation],
    /// Calls and returns in time order, as a linked list. The first element is a sentinel.
    events: Vec<Event>,
    /// The index in `events` of each operation's call.
    calls: Vec<usize>,
    /// The index in `events` of each operation's return, or `END` if it never returned.
    returns: Vec<usize>,
    /// The number of completed operations that are not linearized yet.
    pending_returns: usize,
    /// A bit set of the operations that are linearized.
    linearized: Vec<u64>,
}

impl<'a> Search<'a> {
    fn new(history: &'a [Operation]) -> Self {
        let mut order: Vec<(u64, bool, usize)> = Vec::new();
        for (index, operation) in history.iter().enumerate() {
            order.push((operation.called, false, index));
            if let Some(returned) = operation.returned {
                order.push((returned, true, index));
            }
        }
        // On a tie, calls sort before returns, which only permits more orders.
        order.sort_unstable();
        let mut events = vec![Event {
            operation: 0,
            is_return: true,
            previous: END,
            next: END,
        }];
        let mut calls = vec![END; history.len()];
        let mut returns = vec![END; history.len()];
        for (_, is_return, operation) in order {
            let event_index = events.len();
            events[event_index - 1].next = event_index;
            events.push(Event {
                operation,
                is_return,
                previous: event_index - 1,
                next: END,
            });
            if is_return {
                returns[operation] = event_index
            } else {
                calls[operation] = event_index
            }
        }
        let pending_returns = history
            .iter()
            .filter(|operation| operation.returned.is_some())
            .count();
        let linearized = vec![0; history.len().div_ceil(64)];
        Self {
            history,
            events,
            calls,
            returns,
            pending_returns,
            linearized,
        }
    }

    fn run(mut self) -> bool {
        let mut tried: HashSet<(Vec<u64>, Option<u64>)> = HashSet::new();
        let mut path: Vec<(usize, Option<u64>)> = Vec::new();
        let mut value = None;
        let mut event_index = self.events[0].next;
        while self.pending_returns > 0 {
            if event_index != END && !self.events[event_index].is_return {
                let operation = self.events[event_index].operation;
                if let Some(after) = apply_action(value, self.history[operation].action) {
                    self.toggle_linearized(operation);
                    if tried.insert((self.linearized.clone(), after)) {
                        path.push((operation, value));
                        value = after;
                        self.remove_events(operation);
                        event_index = self.events[0].next;
                        continue;
                    }
                    self.toggle_linearized(operation);
                }
                event_index = self.events[event_index].next;
                continue;
            }
            // This operation returned before it was linearized, so backtrack.
            let Some((operation, before)) = path.pop() else {
                return false;
            };
            value = before;
            self.restore_events(operation);
            self.toggle_linearized(operation);
            event_index = self.events[self.calls[operation]].next;
        }
        true
    }

    fn toggle_linearized(&mut self, operation: usize) {
        self.linearized[operation / 64] ^= 1 << (operation % 64);
    }

    fn remove_events(&mut self, operation: usize) {
        self.unlink(self.calls[operation]);
        if self.returns[operation] != END {
            self.unlink(self.returns[operation]);
            self.pending_returns -= 1;
        }
    }

    fn restore_events(&mut self, operation: usize) {
        if self.returns[operation] != END {
            self.relink(self.returns[operation]);
            self.pending_returns += 1;
        }
        self.relink(self.calls[operation]);
    }

    fn unlink(&mut self, event_index: usize) {
        let (previous, next) = (
            self.events[event_index].previous,
            self.events[event_index].next,
        );
        self.events[previous].next = next;
        if next != END {
            self.events[next].previous = previous;
        }
    }

    fn relink(&mut self, event_index: usize) {
        let (previous, next) = (
            self.events[event_index].previous,
            self.events[event_index].next,
        );
        self.events[previous].next = event_index;
        if next != END {
            self.events[next].previous = event_index;
        }
    }
}

/// Returns the register's value after `action`, or `None` if `action` is impossible with `value`.
fn apply_action(value: Option<u64>, action: Action) -> Option<Option<u64>> {
    match action {
        Action::Read(seen) => (seen == value).then_some(value),
        Action::Write(new) => Some(Some(new)),
        Action::Swap(expected, new) => (expected == value).then_some(Some(new)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    fn op(action: Action, called: u64, returned: u64) -> Operation {
        Operation {
            action,
            called,
            returned: Some(returned),
        }
    }

    fn unknown_op(action: Action, called: u64) -> Operation {
        Operation {
            action,
            called,
            returned: None,
        }
    }

    #[test]
    fn reads_see_the_last_write() {
        use Action::{Read, Write};
        assert!(linearizable(&[op(Write(1), 0, 1), op(Read(Some(1)), 2, 3)]));
        assert!(!linearizable(&[op(Write(1), 0, 1), op(Read(None), 2, 3)]));
        assert!(linearizable(&[op(Write(1), 0, 4), op(Read(None), 1, 2)]));
        let overlapping = [
            op(Write(1), 0, 10),
            op(Read(Some(1)), 1, 2),
            op(Read(None), 3, 4),
        ];
        assert!(
            !linearizable(&overlapping),
            "an observed write must stay visible"
        );
    }

    #[test]
    fn an_unknown_write_may_take_effect_late_or_never() {
        use Action::{Read, Write};
        let base = [op(Write(1), 0, 1), unknown_op(Write(2), 2)];
        let with = |more: &[Operation]| linearizable(&[&base[..], more].concat());
        assert!(with(&[op(Read(Some(1)), 9, 10)]));
        assert!(with(&[op(Read(Some(2)), 9, 10)]));
        assert!(with(&[op(Read(Some(1)), 9, 10), op(Read(Some(2)), 11, 12)]));
        assert!(!with(&[
            op(Read(Some(2)), 9, 10),
            op(Read(Some(1)), 11, 12)
        ]));
    }

    #[test]
    fn swap_requires_the_expected_value() {
        use Action::{Swap, Write};
        assert!(linearizable(&[
            op(Swap(None, 1), 0, 1),
            op(Swap(Some(1), 2), 2, 3)
        ]));
        assert!(!linearizable(&[
            op(Swap(None, 1), 0, 9),
            op(Swap(None, 2), 1, 8)
        ]));
        assert!(!linearizable(&[
            op(Write(1), 0, 1),
            op(Swap(None, 2), 2, 3)
        ]));
    }

    /// Histories generated from a valid order are accepted. Adding one stale read makes them fail.
    #[test]
    fn random_histories() {
        for seed in 0..50 {
            let mut random = Random::new(seed);
            let mut history = Vec::new();
            let mut value = None;
            for n in 1..400_u64 {
                let point = n * 10;
                let action = match random.below(3) {
                    0 => {
                        value = Some(n);
                        Action::Write(n)
                    }
                    1 if random.below(2) == 0 => {
                        let swap = Action::Swap(value, n);
                        value = Some(n);
                        swap
                    }
                    _ => Action::Read(value),
                };
                let called = point - random.below(60).min(point);
                history.push(op(action, called, point + random.below(60)));
            }
            assert!(linearizable(&history), "seed {seed}");
            let last = history
                .iter()
                .map(|operation| operation.returned.unwrap_or(0))
                .max();
            let after = last.unwrap_or(0) + 1;
            history.push(op(Action::Write(9_999), after, after + 1));
            history.push(op(Action::Read(value), after + 2, after + 3));
            assert!(!linearizable(&history), "seed {seed}");
        }
    }
}
