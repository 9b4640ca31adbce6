//! Linearizability of objects that advance by one position with each write: the versions of a secret,
//! and the spent uses of a token. Responses reveal the position, so no search for an order is needed.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::{Effect, Moment, Span, Violation};

/// A write, which all its attempts share.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    /// A unique value.
    pub value: u64,
    /// For check-and-set, the position that it must follow.
    pub follows: Option<u64>,
}

struct Observation {
    span: Span,
    /// The position was in this range at some instant of the span.
    positions: RangeInclusive<u64>,
    /// The value of the write at that position, if the response has it.
    value: Option<u64>,
}

#[derive(Default)]
struct Sequence {
    /// The writes that may have been applied, each with the start of the first such attempt.
    writes: BTreeMap<u64, (Write, Moment)>,
    observations: Vec<Observation>,
}

/// The histories of such objects, by name.
#[derive(Default)]
pub struct Sequences(BTreeMap<String, Sequence>);

impl Sequences {
    /// Records an attempt to write.
    pub fn attempted(&mut self, name: &str, write: Write, span: Span, effect: Effect) {
        if effect != Effect::NotApplied {
            let writes = &mut self.0.entry(name.to_owned()).or_default().writes;
            let (_, start) = writes.entry(write.value).or_insert((write, span.start));
            *start = span.start.min(*start);
        }
    }

    /// Records that the object was at `position`, and if known, which write put it there.
    pub fn saw(&mut self, name: &str, span: Span, position: u64, value: Option<u64>) {
        self.observe(name, span, position..=position, value);
    }

    /// Records that the object had reached `position`, or a later one.
    pub fn saw_at_least(&mut self, name: &str, span: Span, position: u64) {
        self.observe(name, span, position..=u64::MAX, None);
    }

    /// Returns the highest position that the object is known to have reached.
    pub fn reached(&self, name: &str) -> u64 {
        let seen = self
            .0
            .get(name)
            .into_iter()
            .flat_map(|one| &one.observations);
        seen.map(|seen| *seen.positions.start()).max().unwrap_or(0)
    }

    fn observe(&mut self, name: &str, span: Span, at: RangeInclusive<u64>, value: Option<u64>) {
        let observations = &mut self.0.entry(name.to_owned()).or_default().observations;
        observations.push(Observation {
            span,
            positions: at,
            value,
        });
    }

    pub fn check(&self) -> Result<(), Violation> {
        self.0.iter().try_for_each(|(name, sequence)| {
            let checked = sequence.check_order().and(sequence.check_values());
            checked.map_err(|problem| format!("{name}: {problem}"))
        })
    }
}

impl Sequence {
    /// Checks that the position never goes back, and never exceeds the number of writes.
    fn check_order(&self) -> Result<(), Violation> {
        for seen in &self.observations {
            let (span, position) = (seen.span, *seen.positions.start());
            let is_behind = |later: &&Observation| {
                span.precedes(later.span) && *later.positions.end() < position
            };
            if let Some(later) = self.observations.iter().find(is_behind) {
                let (back_to, later) = (later.positions.end(), later.span);
                return Err(format!(
                    "reached {position} in {span}, but was at {back_to} in {later}"
                ));
            }
            let writes = self.writes.values().filter(|(_, start)| *start < span.end);
            let writes = writes.count() as u64;
            if writes < position {
                return Err(format!(
                    "reached {position} in {span}, but only {writes} writes may have been applied"
                ));
            }
        }
        Ok(())
    }

    /// Checks that each position holds one write, which was applied once, and not before it was sent.
    fn check_values(&self) -> Result<(), Violation> {
        let (mut values, mut positions) = (BTreeMap::new(), BTreeMap::new());
        for seen in &self.observations {
            let Some(value) = seen.value else { continue };
            let (span, position) = (seen.span, *seen.positions.start());
            let problem =
                |problem: String| Err(format!("write {value} at {position} in {span} {problem}"));
            let Some((write, start)) = self.writes.get(&value) else {
                return problem("was reported as not applied".to_owned());
            };
            let other_value = *values.entry(position).or_insert(value);
            if other_value != value {
                return problem(format!("shares its position with write {other_value}"));
            }
            let other_position = *positions.entry(value).or_insert(position);
            if other_position != position {
                return problem(format!("was also applied at {other_position}"));
            }
            if let Some(follows) = write.follows.filter(|follows| follows + 1 != position) {
                return problem(format!("had to follow {follows}"));
            }
            let is_too_early = |other: &&Observation| {
                *other.positions.start() >= position && other.span.end < *start
            };
            if let Some(earlier) = self.observations.iter().find(is_too_early) {
                return problem(format!("began after that was reached in {}", earlier.span));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a history in which write 1 was acknowledged at position 1, and write 2 got `effect`.
    fn history(follows: Option<u64>, effect: Effect) -> Sequences {
        let mut model = Sequences::default();
        let write = |value, follows| Write { value, follows };
        model.attempted("k", write(1, None), Span::ms(1, 2), Effect::Applied);
        model.saw("k", Span::ms(1, 2), 1, Some(1));
        model.attempted("k", write(2, follows), Span::ms(5, 6), effect);
        model
    }

    fn check_read(mut model: Sequences, span: Span, at: u64, value: Option<u64>) -> Violation {
        model.saw("k", span, at, value);
        model.check().err().unwrap_or_default()
    }

    #[test]
    fn a_write_of_unknown_outcome_may_be_applied_late_or_never() {
        let mut model = history(None, Effect::Unknown);
        model.saw("k", Span::ms(7, 8), 1, Some(1));
        assert_eq!(check_read(model, Span::ms(9, 10), 2, Some(2)), "");
    }

    #[test]
    fn invalid_histories_are_rejected() {
        let (unknown, late) = (|| history(None, Effect::Unknown), Span::ms(9, 10));
        for (problem, expected) in [
            (check_read(unknown(), late, 0, None), "but was at 0"),
            (
                check_read(unknown(), Span::ms(3, 4), 2, None),
                "only 1 writes",
            ),
            (check_read(unknown(), late, 2, Some(1)), "also applied at 1"),
            (
                check_read(unknown(), late, 1, Some(2)),
                "shares its position",
            ),
            (
                check_read(unknown(), late, 2, Some(3)),
                "reported as not applied",
            ),
            (
                check_read(history(None, Effect::NotApplied), late, 2, None),
                "only 1 writes",
            ),
            (
                check_read(history(Some(0), Effect::Unknown), late, 2, Some(2)),
                "had to follow 0",
            ),
        ] {
            assert!(problem.contains(expected), "{problem:?} lacks {expected:?}");
        }
    }
}
