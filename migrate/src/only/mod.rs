//! `-only`: copies selected kv secrets, and the mounts that Tenure lacks for them.

mod mount;
mod selection;

use std::collections::HashSet;

use self::selection::Selection;
use crate::{
    error::{Error, SetupError},
    http::check_path,
    kv,
    migration::{Migration, Options},
    mounts,
    report::{Level, Outcome},
};

/// Rejects invalid paths, and options that would have no effect with `-only`.
pub(crate) fn check_options(options: &Options) -> Result<(), SetupError> {
    for path in &options.only {
        let path = path.trim_start_matches('/');
        if check_path(path.strip_suffix('/').unwrap_or(path)).is_err() {
            let message = "Error: -only requires a path such as secret/app, with no empty, `.` or \
                `..` segment";
            return Err(SetupError::Local(message.to_owned()));
        }
    }

    if !options.only.is_empty() && (options.prune || options.allow_missing_mfa) {
        let message = "Error: -only cannot be used with -prune or -allow-missing-mfa";
        return Err(SetupError::Local(message.to_owned()));
    }

    Ok(())
}

/// Copies the selected secrets. Writes nothing unless every path is valid on both servers.
pub(crate) async fn copy(migration: &Migration) {
    let read = mounts::read_tables(migration, "sys/mounts", "");
    let Some((mut sources, targets)) = migration.step(mounts::LIST_STEP, read).await else {
        return;
    };

    let mut selections: Vec<Selection> = Vec::new();
    for path in &migration.options.only {
        let path = path.trim_start_matches('/');
        let find = Selection::find(migration, &sources, path);
        selections.extend(migration.step(&step_name(path), find).await);
    }

    sources.retain(|source| selections.iter().any(|one| one.mount == source.path));
    for source in &sources {
        let check = async { mount::check_destination(migration, source, &targets) };
        migration.step(&source.path, check).await;
    }

    check_exclusions(migration).await;
    if migration.failure_under("").is_some() {
        return;
    }

    for source in &mut sources {
        let name = source.path.clone();
        let existing = targets.iter().find(|target| target.path == name);
        let prepare = Box::pin(mount::prepare(migration, source, existing));

        if migration.step(&name, prepare).await == Some(true) {
            kv::copy_secrets(migration, source, &secrets_in(&name, &selections)).await;
        }
    }

    report_unfulfilled(migration, &selections);
}

/// Fails each exclusion that skipped no secret. A mistyped one would copy what it should keep out.
async fn check_exclusions(migration: &Migration) {
    // After a failure, some paths may not have been visited.
    if migration.failure_under("").is_some() {
        return;
    }

    // The steps for a mount's settings have not run yet.
    let unused = migration.unused_exclusions().into_iter();
    for path in unused.filter(|path| !path.starts_with("sys/mounts")) {
        let error = Error::new(
            "The path matches none of the secrets that -only selects.",
            "Write it as for `tenure kv get`, without data/ or wildcards, or omit it.",
        );
        let name = format!("-exclude={path}");
        migration.step::<()>(&name, async { Err(error) }).await;
    }
}

/// Returns the report's name for an argument. It is not a path, so `-exclude` cannot skip it.
fn step_name(path: &str) -> String {
    format!("-only={path}")
}

/// Returns each selected secret of a mount once, even if the selections overlap.
fn secrets_in(mount: &str, selections: &[Selection]) -> Vec<String> {
    let mut secrets: Vec<String> = selections
        .iter()
        .filter(|selection| selection.mount == mount)
        .flat_map(|selection| selection.secrets.iter().cloned())
        .collect();

    secrets.sort_unstable();
    secrets.dedup();
    secrets
}

/// Fails each path that names a skipped secret, or a directory with only skipped secrets.
fn report_unfulfilled(migration: &Migration, selections: &[Selection]) {
    let mut skipped = HashSet::new();
    migration.visit_seen(|name, _, outcome| {
        if outcome == Some(Outcome::Skipped) {
            skipped.insert(name.to_owned());
        }
    });

    for selection in selections {
        let are_all_skipped = selection
            .secrets
            .iter()
            .all(|secret| skipped.contains(&format!("{}{secret}", selection.mount)));

        if skipped.contains(&selection.path) || are_all_skipped && !selection.secrets.is_empty() {
            migration.note(
                Level::Failed,
                &step_name(&selection.path),
                "The requested secrets were skipped.",
                "See the other findings for this path.",
            );
        }
    }
}
