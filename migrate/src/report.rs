//! The report of a migration: counts, and findings with their remedies.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

/// The kinds of objects that the report counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the names are the labels in the report")]
pub enum Kind {
    Namespaces,
    Mounts,
    Settings,
    Entities,
    Groups,
    Aliases,
    Policies,
    Roles,
    Secrets,
    Keys,
}

/// What happened to an object. In a dry run, what would happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Created,
    Updated,
    Unchanged,
    /// Not copied, for a reason that a finding gives.
    Skipped,
}

impl Outcome {
    pub fn written(existed: bool) -> Self {
        if existed {
            Self::Updated
        } else {
            Self::Created
        }
    }

    pub fn is_write(self) -> bool {
        matches!(self, Self::Created | Self::Updated)
    }
}

/// The sections of the report, least urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// The object behaves differently in Tenure.
    Differs,
    /// The object, or a part of it, cannot be copied.
    NotCopied,
    /// An entity, user or role has less access in Tenure, or its MFA was waived.
    DifferentAccess,
    /// Access could not be compared, so someone may have more of it in Tenure.
    UnverifiedAccess,
    /// An entity, user, role or policy has access in Tenure that it lacks on the source.
    MoreAccess,
    /// The object should have been copied.
    Failed,
}

/// The number of objects with each outcome.
#[derive(Default, Serialize)]
#[expect(missing_docs, reason = "the names are the labels in the report")]
pub struct Counts {
    pub created: u64,
    pub updated: u64,
    pub unchanged: u64,
    pub skipped: u64,
    pub failed: u64,
}

/// The results of a run in progress.
#[derive(Default)]
pub(crate) struct Summary {
    pub dry_run: bool,
    /// The number of copies that `-prune` deleted.
    pub pruned: u64,
    /// The number of entities, users and roles whose access was compared.
    pub compared: u64,
    counts: BTreeMap<Kind, Counts>,
    /// The affected paths, by level, problem and remedy.
    findings: BTreeMap<(Level, String, String), BTreeSet<String>>,
}

/// The results of a finished run. Its strings can contain control characters from the servers.
#[derive(Serialize)]
pub struct Report {
    /// Whether this is a prediction.
    pub dry_run: bool,
    /// Whether nothing failed, and nobody has, or may have, more access than on the source.
    pub success: bool,
    /// Whether every copy was read back, and any compared access is the same on both servers.
    pub verified: bool,
    /// The number of entities, users and roles whose access was compared.
    pub access_compared: u64,
    /// The outcomes for each kind of object.
    pub counts: BTreeMap<Kind, Counts>,
    /// The number of copies that `-prune` deleted.
    pub pruned: u64,
    /// The findings, least urgent first.
    pub findings: Vec<Finding>,
}

/// A problem that one or more objects have.
#[derive(Serialize)]
pub struct Finding {
    /// The section of the report.
    pub level: Level,
    /// The problem, as a sentence.
    pub problem: String,
    /// How to fix the problem.
    pub remedy: String,
    /// The affected objects.
    pub paths: BTreeSet<String>,
}

impl Summary {
    /// Counts an object. `None` is a failure.
    pub fn count(&mut self, kind: Kind, outcome: Option<Outcome>) {
        let counts = self.counts.entry(kind).or_default();
        *match outcome {
            Some(Outcome::Created) => &mut counts.created,
            Some(Outcome::Updated) => &mut counts.updated,
            Some(Outcome::Unchanged) => &mut counts.unchanged,
            Some(Outcome::Skipped) => &mut counts.skipped,
            None => &mut counts.failed,
        } += 1;
    }

    pub fn add(&mut self, level: Level, path: &str, problem: &str, remedy: &str) {
        let key = (level, problem.to_owned(), remedy.to_owned());
        self.findings
            .entry(key)
            .or_default()
            .insert(path.to_owned());
    }

    pub fn into_report(self) -> Report {
        let worst = self.findings.keys().map(|(level, ..)| *level).max();
        let findings = self
            .findings
            .into_iter()
            .map(|((level, problem, remedy), paths)| Finding {
                level,
                problem,
                remedy,
                paths,
            });

        // Keep the findings about one object together.
        let mut findings: Vec<_> = findings.collect();
        findings.sort_by(|a, b| (a.level, &a.paths).cmp(&(b.level, &b.paths)));

        Report {
            dry_run: self.dry_run,
            success: worst < Some(Level::UnverifiedAccess),
            verified: !self.dry_run && worst < Some(Level::DifferentAccess),
            access_compared: self.compared,
            counts: self.counts,
            pruned: self.pruned,
            findings,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn less_access_succeeds_and_unknown_access_fails() {
        for (level, expected) in [
            (Level::NotCopied, (true, true)),
            (Level::DifferentAccess, (true, false)),
            (Level::UnverifiedAccess, (false, false)),
            (Level::MoreAccess, (false, false)),
        ] {
            let mut summary = Summary::default();
            summary.add(level, "path", "problem", "remedy");

            let report = summary.into_report();
            assert_eq!((report.success, report.verified), expected, "{level:?}");
        }
    }
}
