//! Reports from audit files who used a path, or what an entity or a token used.
//!
//! ```text
//! AuditFiles ─▶ Record ─▶ Lineage (by whom) ─▶ PathFilter (where) ─▶ Tally ─▶ Usage
//! ```

mod activity;
mod lineage;
mod login_trace;
mod namesakes;
mod path_filter;
mod person;
#[cfg(test)]
mod person_tests;
mod subject;
mod tally;
#[cfg(test)]
mod tests;

use serde::Serialize;

pub(super) use self::person::is_id;
pub use self::{
    activity::Activity,
    lineage::CreatedToken,
    namesakes::Namesake,
    subject::{ResolvedSubject, Subject},
    tally::UsageRow,
};
use self::{lineage::Lineage, path_filter::PathFilter, tally::Tally};
use crate::{
    error::Result,
    limits::AUDIT_PASSES_MAX,
    model::audit_record::sanitized,
    reading::audit_files::{AuditFiles, Coverage},
};

/// The requests that match a query. Each list of requests is sorted by path.
#[derive(Default, Serialize)]
pub struct Usage {
    /// The path that was searched, from the root namespace.
    pub path: Option<String>,
    /// The reasons for which the query may not be the intended one.
    pub warnings: Vec<String>,
    /// Reads, watches, and writes that issue a credential or use a key.
    pub reads: Vec<UsageRow>,
    /// Lists, lookups and event subscriptions, which return no secret values.
    pub lists: Vec<UsageRow>,
    /// All other writes, and deletions.
    pub changes: Vec<UsageRow>,
    /// Requests that were denied or failed.
    pub failures: Vec<UsageRow>,
    /// The tokens that the subject or its descendants created or unwrapped, at any time.
    pub tokens: Vec<CreatedToken>,
    /// The IDs of an entity, including merged and earlier ones, whose requests are reported.
    pub entity_ids: Vec<String>,
    /// The entities of descendants with the same name or alias. Their own logins are not reported.
    pub namesakes: Vec<Namesake>,
    /// The files and their limits.
    #[serde(flatten)]
    pub coverage: Coverage,
}

impl Usage {
    /// Adds a warning if the selected namespace may be the reason that a path has no reads.
    pub fn check_namespace(&mut self, selected: &str) {
        let Some(local) = self
            .path
            .as_ref()
            .and_then(|path| path.strip_prefix(selected))
        else {
            return;
        };
        if selected.is_empty() || !self.reads.is_empty() {
            return;
        }

        if !self
            .coverage
            .namespaces
            .iter()
            .any(|path| path.starts_with(selected))
        {
            self.warnings.push(format!(
                "the files have no request in the namespace {selected}; check its spelling"
            ));
        }
        if local.starts_with(selected) {
            self.warnings.push(format!("the path is relative to the selected namespace; for {local} from the root, use -namespace=root"));
        }
    }
}

/// Lists the requests at or under `path` by `subject` and its descendants. `None` matches everything.
/// The path starts at the root namespace.
///
/// # Errors
/// Fails if the path or the period is invalid, or if a file cannot be opened.
pub fn used(
    files: &AuditFiles,
    path: Option<&str>,
    subject: Option<ResolvedSubject>,
) -> Result<Usage> {
    let filter = path.map(PathFilter::parse).transpose()?;
    let mut lineage = subject.map(Lineage::new);
    let mut passes = 0;

    // A token's requests can precede its creation in the files. Reading until no new token appears
    // avoids storing the tokens of everyone else.
    let mut usage = loop {
        let known = lineage.as_ref().map(Lineage::size);
        let mut tally = Tally::default();
        let mut coverage = files.scan(|record| {
            if lineage
                .as_mut()
                .is_none_or(|lineage| lineage.follow(record))
                && files.includes(record.time)
                && filter
                    .as_ref()
                    .is_none_or(|filter| filter.matches(&record.request))
            {
                tally.add(record);
            }
        })?;
        passes += 1;

        if known == lineage.as_ref().map(Lineage::size) {
            break tally.finish(coverage);
        }
        if passes == AUDIT_PASSES_MAX {
            coverage.incomplete.push(format!(
                "new tokens still appeared after {passes} passes over the files"
            ));
            break tally.finish(coverage);
        }
    };

    usage.path = path.map(sanitized);
    if filter.is_some() {
        usage.coverage.not_covered.extend([
            "access under another path: the earlier path of a mount or a secret, a snapshot, or the unwrapping of a response",
            "the secrets that an event subscription reported; events have no values, and are not recorded",
        ]);
    }
    if let Some(lineage) = lineage {
        usage.namesakes.clone_from(&lineage.subject.namesakes);
        usage.entity_ids = lineage.entity_ids();
        usage.tokens = lineage.finish(files, &mut usage.coverage);
    }

    Ok(usage)
}
