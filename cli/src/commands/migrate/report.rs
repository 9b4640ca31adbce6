//! The report of a migration: counts, and findings with their remedies.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::{
    failure::Failure,
    output::{Report, columns, escape_controls},
};

/// The kinds of objects that the report counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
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
pub(super) enum Outcome {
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
pub(super) enum Level {
    /// The object behaves differently in Tenure.
    Differs,
    /// The object, or a part of it, cannot be copied.
    NotCopied,
    /// An entity, user or role has less access in Tenure, or its access cannot be compared.
    DifferentAccess,
    /// An entity, user or role has access in Tenure that it lacks on the source.
    MoreAccess,
    /// The object should have been copied.
    Failed,
}

#[derive(Default, Serialize)]
struct Counts {
    created: u64,
    updated: u64,
    unchanged: u64,
    skipped: u64,
    failed: u64,
}

/// The results of a run.
#[derive(Default)]
pub(super) struct Summary {
    pub dry_run: bool,
    /// The number of copies that `-prune` deleted.
    pub pruned: u64,
    /// The number of entities, users and roles whose access was compared.
    pub compared: u64,
    counts: BTreeMap<Kind, Counts>,
    /// The affected paths, by level, problem and remedy.
    findings: BTreeMap<(Level, String, String), BTreeSet<String>>,
}

#[derive(Serialize)]
struct Document<'a> {
    dry_run: bool,
    success: bool,
    verified: bool,
    access_compared: u64,
    counts: &'a BTreeMap<Kind, Counts>,
    pruned: u64,
    findings: Vec<Finding<'a>>,
}

#[derive(Serialize)]
struct Finding<'a> {
    level: Level,
    problem: &'a str,
    remedy: &'a str,
    paths: &'a BTreeSet<String>,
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

    /// Returns the most urgent level that has a finding.
    fn worst(&self) -> Option<Level> {
        self.findings.keys().map(|(level, ..)| *level).max()
    }

    pub fn has_failures(&self) -> bool {
        self.worst() >= Some(Level::MoreAccess)
    }

    pub fn report(&self) -> Result<Report<impl Serialize + '_>, Failure> {
        let findings = self.findings.iter();
        let findings = findings.map(|((level, problem, remedy), paths)| Finding {
            level: *level,
            problem,
            remedy,
            paths,
        });
        let findings: Vec<_> = findings.collect();

        let table = format!(
            "{}{}\n{}\n",
            render(&findings),
            self.count_table(),
            self.verdict()
        );
        let document = Document {
            dry_run: self.dry_run,
            success: !self.has_failures(),
            verified: !self.dry_run && self.worst() < Some(Level::DifferentAccess),
            access_compared: self.compared,
            counts: &self.counts,
            pruned: self.pruned,
            findings,
        };
        Report::flat(table, document)
    }

    fn count_table(&self) -> String {
        let rows = self.counts.iter().map(|(kind, counts)| {
            let Counts {
                created,
                updated,
                unchanged,
                skipped,
                failed,
            } = counts;
            let numbers = [created, updated, unchanged, skipped, failed].map(u64::to_string);
            [format!("{kind:?}")].into_iter().chain(numbers).collect()
        });

        let (create, update, prune) = if self.dry_run {
            ("To Create", "To Update", "To prune")
        } else {
            ("Created", "Updated", "Pruned")
        };
        let header = ["Kind", create, update, "Unchanged", "Skipped", "Failed"];
        let table = columns(&header, &rows.collect::<Vec<_>>());

        let table = format!(
            "{table}\nEntities, users and roles whose access was compared: {}\n",
            self.compared
        );
        match self.pruned {
            0 => table,
            count => format!("{table}{prune}: {count}\n"),
        }
    }

    fn verdict(&self) -> &'static str {
        match (self.dry_run, self.worst()) {
            (true, _) if self.has_failures() => {
                "Dry run: nothing was written. The failures above would occur."
            }
            (true, _) => "Dry run: nothing was written.",
            (false, Some(Level::Failed)) => {
                "The migration is incomplete. Fix the failures above, and run it again."
            }
            (false, Some(Level::MoreAccess)) => {
                "Tenure grants access that the source denies. Fix the differences above, and run \
                 the migration again."
            }
            (false, Some(Level::DifferentAccess)) => {
                "The data was copied, but access differs. Review the lists above before you move \
                 clients."
            }
            (false, _) => {
                "Success! Every copy was verified. Review the lists above before you move clients."
            }
        }
    }
}

/// Renders the findings. Names and messages come from the servers, so they are escaped.
fn render(findings: &[Finding<'_>]) -> String {
    let mut text = String::new();
    for section in findings.chunk_by(|a, b| a.level == b.level) {
        text.push_str(match section.first().map(|finding| finding.level) {
            Some(Level::Differs) => "== Different in Tenure ==\n\n",
            Some(Level::NotCopied) => "== Not copied ==\n\n",
            Some(Level::DifferentAccess) => "== Different access ==\n\n",
            Some(Level::MoreAccess) => "== More access than on the source ==\n\n",
            _ => "== Failed ==\n\n",
        });
        for finding in section {
            for path in finding.paths {
                text.push_str(&format!("{}\n", escape_controls(path)));
            }
            let [problem, remedy] = [finding.problem, finding.remedy].map(escape_controls);
            text.push_str(&format!("    {problem}\n    Remedy: {remedy}\n\n"));
        }
    }
    text
}
