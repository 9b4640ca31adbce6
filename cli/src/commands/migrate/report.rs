//! Renders the report of a migration as text.

use tenure_migrate::{Counts, Finding, Level, Report};

use crate::output::{columns, escape_controls};

/// `is_full` is false with `-only`, which neither compares access nor prunes.
pub(super) fn render(report: &Report, is_full: bool) -> String {
    format!(
        "{}{}\n{}\n",
        finding_sections(&report.findings),
        count_table(report, is_full),
        verdict(report, is_full)
    )
}

fn count_table(report: &Report, is_full: bool) -> String {
    let rows = report.counts.iter().map(|(kind, counts)| {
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

    let (create, update, prune) = if report.dry_run {
        ("To Create", "To Update", "To prune")
    } else {
        ("Created", "Updated", "Pruned")
    };
    let header = ["Kind", create, update, "Unchanged", "Skipped", "Failed"];
    let table = columns(&header, &rows.collect::<Vec<_>>());
    if !is_full {
        return table;
    }

    let table = format!(
        "{table}\nEntities, users and roles whose access was compared: {}\n",
        report.access_compared
    );
    match report.pruned {
        0 => table,
        count => format!("{table}{prune}: {count}\n"),
    }
}

fn verdict(report: &Report, is_full: bool) -> &'static str {
    match (
        report.dry_run,
        report.findings.last().map(|finding| finding.level),
    ) {
        (true, _) if !report.success => {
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
        (false, Some(Level::UnverifiedAccess)) => {
            "The data was copied, but Tenure may grant access that the source denies. Resolve \
             the unverified access above, and run the migration again."
        }
        (false, Some(Level::DifferentAccess)) => {
            "The data was copied, but access differs. Review the lists above before you move \
             clients."
        }
        (false, None) if !is_full => "Success! Every copy was verified.",
        (false, _) if !is_full => "Every copy was verified, but review the lists above.",
        (false, _) => {
            "Success! Every copy was verified. Review the lists above before you move clients."
        }
    }
}

/// Renders the findings. Names and messages come from the servers, so they are escaped.
fn finding_sections(findings: &[Finding]) -> String {
    let mut text = String::new();
    for section in findings.chunk_by(|a, b| a.level == b.level) {
        text.push_str(match section.first().map(|finding| finding.level) {
            Some(Level::Differs) => "== Different in Tenure ==\n\n",
            Some(Level::NotCopied) => "== Not copied ==\n\n",
            Some(Level::DifferentAccess) => "== Different access ==\n\n",
            Some(Level::UnverifiedAccess) => "== Unverified access ==\n\n",
            Some(Level::MoreAccess) => "== More access than on the source ==\n\n",
            _ => "== Failed ==\n\n",
        });
        for finding in section {
            for path in &finding.paths {
                text.push_str(&format!("{}\n", escape_controls(path)));
            }
            let problem = escape_controls(&finding.problem);
            let remedy = escape_controls(&finding.remedy);
            text.push_str(&format!("    {problem}\n    Remedy: {remedy}\n\n"));
        }
    }
    text
}
