//! Things that are valid from their creation until they expire or are revoked, and never again:
//! tokens, leases and grants of access. Each is invalid once its parent is.

use std::iter::successors;

use super::{Effect, Span, Violation};

/// Cluster time may run fast or slow by 5% of slewing and 5% of drift.
const RATE_ERROR_PERCENT: u64 = 11;
/// Two leaders may disagree about cluster time by this much.
const TIME_ERROR_MS: u64 = 500;

/// Identifies a token, a lease or a grant of access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subject(usize);

struct Lifetime {
    name: String,
    parent: Option<Subject>,
    /// The TTL of the creation and of every renewal. `None` if it outlasts the run.
    ttl_ms: Option<u64>,
    /// The creation and the renewals.
    extensions: Vec<(Span, Effect)>,
    revocations: Vec<(Span, Effect)>,
    valid: Vec<Span>,
    invalid: Vec<Span>,
}

/// The histories of all subjects.
#[derive(Default)]
pub struct Lifetimes {
    subjects: Vec<Lifetime>,
    pub was_clock_set_back: bool,
    /// Whether a majority of the nodes has restarted. Only then can a leader resume cluster time from
    /// the wall clocks, so that one that was set back extends TTLs.
    pub has_majority_restarted: bool,
    /// How long nodes have had all their clocks stopped. A leader's cluster time stops with them, and
    /// the next leader's may be that far ahead.
    pub frozen_ms: u64,
}

impl Lifetimes {
    pub fn created(
        &mut self,
        name: String,
        parent: Option<Subject>,
        ttl_ms: Option<u64>,
        span: Span,
    ) -> Subject {
        self.subjects.push(Lifetime {
            name,
            parent,
            ttl_ms,
            extensions: vec![(span, Effect::Applied)],
            revocations: Vec::new(),
            valid: vec![span],
            invalid: Vec::new(),
        });
        Subject(self.subjects.len() - 1)
    }

    pub fn renewed(&mut self, subject: Subject, span: Span, effect: Effect) {
        self.subjects[subject.0].extensions.push((span, effect));
        if effect == Effect::Applied {
            self.saw(subject, span, true);
        }
    }

    pub fn revoked(&mut self, subject: Subject, span: Span, effect: Effect) {
        self.subjects[subject.0].revocations.push((span, effect));
        if effect == Effect::Applied {
            self.saw(subject, span, false);
        }
    }

    pub fn saw(&mut self, subject: Subject, span: Span, is_valid: bool) {
        let lifetime = &mut self.subjects[subject.0];
        if is_valid {
            lifetime.valid.push(span)
        } else {
            lifetime.invalid.push(span)
        }
    }

    /// Returns whether a client has seen that the subject or an ancestor is invalid.
    pub fn is_known_invalid(&self, subject: Subject) -> bool {
        self.lineage(subject).any(|one| !one.invalid.is_empty())
    }

    /// Returns the subject and its ancestors.
    fn lineage(&self, subject: Subject) -> impl Iterator<Item = &Lifetime> {
        let parent = |child: &&Lifetime| child.parent.map(|parent| &self.subjects[parent.0]);
        successors(Some(&self.subjects[subject.0]), parent)
    }

    pub fn check(&self) -> Result<(), Violation> {
        let may_expire_late = self.was_clock_set_back && self.has_majority_restarted;
        for (index, lifetime) in self.subjects.iter().enumerate() {
            let (lineage, name) = (|| self.lineage(Subject(index)), &lifetime.name);
            for &valid in &lifetime.valid {
                for other in lineage() {
                    if let Some(invalid) = other.invalid.iter().find(|span| span.precedes(valid)) {
                        let other = &other.name;
                        return Err(format!(
                            "{name} was valid in {valid}, after {other} was invalid in {invalid}"
                        ));
                    }
                    if !may_expire_late
                        && valid.start.ms.saturating_sub(self.frozen_ms) > other.latest_expiry_ms()
                    {
                        let other = &other.name;
                        return Err(format!(
                            "{name} was valid in {valid}, after {other} expired"
                        ));
                    }
                }
            }
            for &invalid in &lifetime.invalid {
                if !lineage().any(|other| other.may_have_ended_in(invalid, self.frozen_ms)) {
                    return Err(format!(
                        "{name} was invalid in {invalid}, but had not expired or been revoked"
                    ));
                }
            }
        }
        Ok(())
    }
}

impl Lifetime {
    fn extensions_with(&self, effect: Effect) -> impl Iterator<Item = Span> {
        let matching = self.extensions.iter().filter(move |one| one.1 == effect);
        matching.map(|one| one.0)
    }

    fn may_have_ended_in(&self, span: Span, frozen_ms: u64) -> bool {
        let may_be_revoked = |&(revocation, effect): &(Span, Effect)| {
            effect != Effect::NotApplied && !span.precedes(revocation)
        };
        self.revocations.iter().any(may_be_revoked)
            || self.earliest_expiry_ms() <= span.end.ms + frozen_ms
    }

    fn earliest_expiry_ms(&self) -> u64 {
        let last = self
            .extensions_with(Effect::Applied)
            .map(|span| span.start.ms);
        let expiry = |(ttl, last)| last + ttl * (100 - RATE_ERROR_PERCENT) / 100;
        let expiry = self.ttl_ms.zip(last.max()).map(expiry);
        expiry.map_or(u64::MAX, |ms: u64| ms.saturating_sub(TIME_ERROR_MS))
    }

    /// A renewal of unknown outcome may be applied at any time before the expiry, so each adds a TTL.
    fn latest_expiry_ms(&self) -> u64 {
        let last = self
            .extensions_with(Effect::Applied)
            .map(|span| span.end.ms);
        let ttls = 1 + self.extensions_with(Effect::Unknown).count() as u64;
        let expiry = |(ttl, last)| last + ttls * ttl * (100 + RATE_ERROR_PERCENT) / 100;
        let expiry = self.ttl_ms.zip(last.max()).map(expiry);
        expiry.map_or(u64::MAX, |ms: u64| ms + TIME_ERROR_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a history of a parent with a TTL of 10 s, and its child.
    fn check(history: impl FnOnce(&mut Lifetimes, Subject, Subject)) -> Violation {
        let mut model = Lifetimes::default();
        let parent = model.created("parent".to_owned(), None, Some(10_000), Span::ms(1, 2));
        let child = model.created("child".to_owned(), Some(parent), None, Span::ms(3, 4));
        history(&mut model, parent, child);
        model.check().err().unwrap_or_default()
    }

    #[test]
    fn a_revocation_counts_according_to_its_outcome() {
        let after = |effect, is_valid| {
            check(|model, parent, child| {
                model.revoked(parent, Span::ms(10, 20), effect);
                model.saw(child, Span::ms(30, 40), is_valid);
            })
        };
        assert!(after(Effect::Applied, true).contains("after parent was invalid"));
        assert!(after(Effect::NotApplied, false).contains("had not expired"));
        assert_eq!(
            after(Effect::Unknown, true) + &after(Effect::Unknown, false),
            ""
        );
    }

    #[test]
    fn a_clock_that_was_set_back_excuses_a_late_expiry_only_with_an_outage() {
        for had_outage in [false, true] {
            let problem = check(|model, parent, _| {
                (model.was_clock_set_back, model.has_majority_restarted) = (true, had_outage);
                model.saw(parent, Span::ms(12_000, 12_000), true);
            });
            assert_eq!(problem.is_empty(), had_outage);
        }
    }

    #[test]
    fn expiry_is_on_time_and_final() {
        let at =
            |ms, is_valid| check(|model, _, child| model.saw(child, Span::ms(ms, ms), is_valid));
        assert!(at(8_000, false).contains("had not expired"));
        assert!(at(12_000, true).contains("after parent expired"));
        assert_eq!(at(10_000, true) + &at(10_000, false), "");
        let revived = check(|model, parent, _| {
            model.renewed(parent, Span::ms(9_000, 9_500), Effect::Unknown);
            model.saw(parent, Span::ms(10_100, 10_200), false);
            model.saw(parent, Span::ms(10_300, 10_400), true);
        });
        assert!(revived.contains("after parent was invalid"));
    }
}
