//! The rules for a source that is an open snapshot. It is older than the target, so a secret is
//! written only if it is missing, or if it is the untouched result of an interrupted run.

use serde_json::Value;

use crate::{
    compare::is_equivalent,
    decision::Comparison,
    error::{Error, Result, SetupError},
    kv_plan::{History, Plan},
    migration::{Migration, Options},
    report::Outcome,
    state::Entry,
};

/// Rejects the options that would undo changes that were made after the snapshot.
pub(crate) fn check_options(options: &Options) -> std::result::Result<(), SetupError> {
    let problem = if options.overwrite || !options.overwrite_path.is_empty() || options.prune {
        "-overwrite, -overwrite-path and -prune are not allowed: they would delete newer data"
    } else if options.only.is_empty() {
        "-only=PATH is required: a full copy would recreate deleted policies and roles"
    } else {
        return Ok(());
    };

    Err(SetupError::Local(format!(
        "Error: the source is a snapshot, so {problem}"
    )))
}

/// Returns a secret's outcome, or `None` if the caller must write it. Earlier runs do not matter:
/// a secret that was deleted again is copied again.
pub(crate) fn resolve(migration: &Migration, comparison: Comparison) -> Result<Option<Outcome>> {
    match comparison {
        Comparison::Missing => Ok(migration.options.dry_run.then_some(Outcome::Created)),
        Comparison::Equal => Ok(Some(Outcome::Unchanged)),
        Comparison::Incomplete | Comparison::Different => Err(Error::new(
            "Conflict: it exists in Tenure and differs from the snapshot, so it was left unchanged.",
            "Skip it with -exclude=PATH. To get an old value back, use `tenure kv undelete`, or \
             pipe it from `tenure kv get -format=json -field=data` to `tenure kv put PATH -`.",
        )),
    }
}

/// Returns the state entry of an unfinished copy, which identifies the secret by its creation time.
pub(crate) fn unfinished_entry(target: &History) -> Entry {
    Entry {
        target: target.created_time.clone(),
        ..Entry::default()
    }
}

/// Returns whether Tenure's secret is the unfinished copy of this state entry. Fails if that is
/// unknown, because the run stopped before it recorded the creation time.
pub(crate) fn can_resume(entry: Option<Entry>, source: &History, target: &History) -> Result<bool> {
    let Some(entry) = entry.filter(|_| is_partial_copy(source, target)) else {
        return Ok(false);
    };

    match (entry.target.as_str(), target.current_version) {
        ("", 0) => Ok(true),
        ("", 1) if source.current_version > 1 => Err(Error::new(
            "Conflict: it has only its first version, from an interrupted copy or from a client.",
            "Unless a client wrote it, remove it with `tenure kv metadata delete`, and run the \
             command again.",
        )),
        (created_time, _) => Ok(created_time == target.created_time),
    }
}

/// Returns whether Tenure's secret holds only what an interrupted copy could have written.
pub(crate) fn is_partial_copy(source: &History, target: &History) -> bool {
    has_copied_settings(source, target) && Plan::new(source, target).highest_removed == 0
}

/// Returns whether Tenure's secret has only the settings that a copy writes.
pub(crate) fn has_copied_settings(source: &History, target: &History) -> bool {
    source.settings.iter().all(|(name, wanted)| {
        let found = target.settings.get(name).unwrap_or(&Value::Null);

        // A copy raises the limit while it appends versions.
        is_equivalent(wanted, found)
            || name == "max_versions" && found.as_u64() == Some(source.span())
    })
}

/// Reports a secret whose versions are all deleted, and returns whether it is one. Its copy would
/// hold no data, and would be in conflict with a copy from an older snapshot.
pub(crate) fn report_if_unreadable(migration: &Migration, name: &str, source: &History) -> bool {
    let is_unreadable = source.current_version > 0 && source.span() == 0;

    if is_unreadable {
        migration.not_copied(
            name,
            "All its versions were already deleted or destroyed when the snapshot was saved.",
            "If you need it, open an older snapshot.",
        );
    }

    is_unreadable
}

/// Reports that the copy has cancelled the deletions which Tenure scheduled for its versions.
pub(crate) fn report_undeleted(migration: &Migration, name: &str) {
    migration.differs(
        name,
        "It has versions without a deletion time in the snapshot, so delete_version_after does \
         not apply to their copies.",
        "Delete the versions that must not stay readable.",
    );
}

/// Reports the deleted versions and the scheduled deletions of a secret that is being copied.
pub(crate) fn report_deletions(migration: &Migration, name: &str, source: &History) {
    for (number, version) in &source.versions {
        match version.data {
            None if *number == source.current_version => migration.not_copied(
                name,
                "Its current version was already deleted or destroyed when the snapshot was \
                 saved. Only earlier versions can be read.",
                "Read one with `tenure kv get -version=N`, or open an older snapshot.",
            ),
            None if !version.destroyed => migration.not_copied(
                name,
                "It has versions that were already deleted when the snapshot was saved. Their \
                 numbers are destroyed in Tenure.",
                "If you need them, read them from an older snapshot.",
            ),
            Some(_) if !version.deletion_time.is_empty() => migration.differs(
                name,
                "It has versions with a deletion time, which may have passed since the snapshot. \
                 In Tenure, delete_version_after counts from the copy.",
                "Delete the versions that must not be readable.",
            ),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(created_time: &str, current_version: u64) -> History {
        History {
            created_time: created_time.to_owned(),
            current_version,
            ..History::default()
        }
    }

    #[test]
    fn only_the_recorded_secret_is_resumed() {
        let source = history("yesterday", 3);

        for (recorded, versions, expected) in [
            (Some("today"), 1, Some(true)),
            (Some("today"), 4, Some(false)),
            (Some("earlier"), 1, Some(false)),
            (Some(""), 0, Some(true)),
            (Some(""), 1, None),
            (Some(""), 2, Some(false)),
            (None, 1, Some(false)),
        ] {
            let entry = recorded.map(|time| unfinished_entry(&history(time, 0)));
            let result = can_resume(entry, &source, &history("today", versions));

            assert_eq!(result.ok(), expected, "{recorded:?}, {versions}");
        }
    }
}
