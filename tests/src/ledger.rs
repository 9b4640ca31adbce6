//! Records the outcome of each write as its client saw it: acknowledged, unknown or rejected. After
//! any fault, acknowledged writes must be present and rejected writes must be absent.

use std::collections::{BTreeMap, BTreeSet};

use crate::control::CallError;
use crate::verdict::note_violation;

/// Maps each key to its value and revision.
pub type Records = BTreeMap<String, (String, u64)>;

/// The write outcomes of one run. Each key is written once, with a unique value.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    acked: BTreeMap<String, (String, u64)>,
    unknown: BTreeMap<String, String>,
    rejected: BTreeSet<String>,
    revisions: BTreeMap<u64, String>,
    violations: Vec<String>,
}

impl Ledger {
    /// Records the outcome of a write.
    pub fn record(&mut self, key: String, value: String, outcome: &Result<u64, CallError>) {
        match outcome {
            Ok(revision) => {
                if let Some(other) = self.revisions.insert(*revision, key.clone()) {
                    note_violation();
                    self.violations.push(format!(
                        "revision {revision} was assigned to both {other} and {key}"
                    ));
                }
                self.acked.insert(key, (value, *revision));
            }
            Err(error) if error.is_unknown() => {
                self.unknown.insert(key, value);
            }
            Err(_) => {
                self.rejected.insert(key);
            }
        }
    }

    /// Merges another client's ledger into this one.
    pub fn merge(&mut self, other: Self) {
        for (revision, key) in other.revisions {
            if let Some(first) = self.revisions.insert(revision, key.clone()) {
                note_violation();
                self.violations.push(format!(
                    "revision {revision} was assigned to both {first} and {key}"
                ));
            }
        }
        self.acked.extend(other.acked);
        self.unknown.extend(other.unknown);
        self.rejected.extend(other.rejected);
        self.violations.extend(other.violations);
    }

    /// Number of acknowledged writes.
    pub fn acked(&self) -> usize {
        self.acked.len()
    }

    /// Number of writes with an unknown outcome.
    pub fn unknown(&self) -> usize {
        self.unknown.len()
    }

    /// The highest acknowledged revision.
    pub fn revision(&self) -> u64 {
        self.revisions
            .keys()
            .next_back()
            .copied()
            .unwrap_or_default()
    }

    /// Checks a state against the ledger. The error lists lost, changed and unexpected records.
    pub fn check(&self, revision: u64, records: &Records) -> Result<(), String> {
        let mut violations = self.violations.clone();
        if revision < self.revision() {
            violations.push(format!(
                "revision decreased: {revision} < {}",
                self.revision()
            ));
        }
        for (key, (value, acked_revision)) in &self.acked {
            match records.get(key) {
                None => violations.push(format!(
                    "acknowledged write lost: {key} (revision {acked_revision})"
                )),
                Some((found, mod_revision)) if found != value || mod_revision != acked_revision => {
                    violations.push(format!(
                        "acknowledged write changed: {key}: {acked_revision} {mod_revision}"
                    ));
                }
                Some(_) => {}
            }
        }
        for (key, (value, _)) in records {
            if self.rejected.contains(key) {
                violations.push(format!("rejected write was applied: {key}"));
            } else if self.unknown.get(key).is_some_and(|sent| sent != value) {
                violations.push(format!("write was corrupted: {key}"));
            } else if !self.acked.contains_key(key) && !self.unknown.contains_key(key) {
                violations.push(format!("unexpected key: {key}"));
            }
        }
        if violations.is_empty() {
            return Ok(());
        }
        let count = violations.len().min(8);
        Err(format!(
            "{} violations: {}",
            violations.len(),
            violations[..count].join("; ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger() -> Ledger {
        let mut ledger = Ledger::default();
        ledger.record("a".into(), "1".into(), &Ok(5));
        ledger.record(
            "b".into(),
            "2".into(),
            &Err(CallError::Unknown(String::new())),
        );
        ledger.record(
            "c".into(),
            "3".into(),
            &Err(CallError::NotApplied(String::new())),
        );
        ledger
    }

    fn state(rows: &[(&str, &str, u64)]) -> Records {
        rows.iter()
            .map(|(k, v, r)| ((*k).to_owned(), ((*v).to_owned(), *r)))
            .collect()
    }

    #[test]
    fn write_with_unknown_outcome_may_be_present_or_absent() {
        assert_eq!(ledger().check(5, &state(&[("a", "1", 5)])), Ok(()));
        assert_eq!(
            ledger().check(6, &state(&[("a", "1", 5), ("b", "2", 6)])),
            Ok(())
        );
    }

    #[test]
    fn detects_every_kind_of_violation() {
        for (revision, rows) in [
            (5, vec![]),
            (4, vec![("a", "1", 5)]),
            (5, vec![("a", "9", 5)]),
            (6, vec![("a", "1", 6)]),
            (6, vec![("a", "1", 5), ("b", "9", 6)]),
            (6, vec![("a", "1", 5), ("c", "3", 6)]),
            (6, vec![("a", "1", 5), ("d", "4", 6)]),
        ] {
            assert!(ledger().check(revision, &state(&rows)).is_err(), "{rows:?}");
        }
    }

    #[test]
    fn detects_a_reused_revision() {
        let mut first = ledger();
        let mut second = Ledger::default();
        second.record("z".into(), "1".into(), &Ok(5));
        first.merge(second);
        assert!(
            first
                .check(5, &state(&[("a", "1", 5), ("z", "1", 5)]))
                .is_err()
        );
    }
}
