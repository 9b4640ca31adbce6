//! Renders templates and writes their files, on a blocking thread. It fetches no secrets.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use tenure_core::types::UnixMillis;

use super::file;
use super::job::Target;
use super::language::{ExtraFile, FetchedValues, Program, Query};

/// The result of one template's rendering.
pub(super) struct Attempt {
    /// The queries that the template made.
    pub queries: BTreeSet<Query>,
    /// For each certificate without a value, the files in which an earlier run may have left it.
    pub certificate_files: Vec<(Query, Vec<PathBuf>)>,
    /// `None` while a query has no value.
    pub completion: Option<Completion>,
}

/// The result of a rendering that had all its values.
pub(super) struct Completion {
    pub output: Result<Output, String>,
    /// The first missing value that the output contains.
    pub warning: Option<String>,
    /// Whether the template failed only because it would print a missing value.
    pub lacks_value: bool,
}

/// A file that was written, or the name and value of a variable.
pub(super) enum Output {
    File { changed: bool },
    Variable(String, OsString),
}

/// Renders and writes the templates in order. An aborted rendering has no result.
pub(super) async fn render_all(
    templates: Vec<(Arc<Program>, Target)>,
    values: Arc<FetchedValues>,
) -> Vec<Option<Attempt>> {
    let count = templates.len();
    let attempts = tokio::task::spawn_blocking(move || {
        let attempt = |(program, target): (Arc<Program>, Target)| {
            catch_unwind(AssertUnwindSafe(|| render(&program, target, &values))).ok()
        };
        templates.into_iter().map(attempt).collect()
    });

    let all_aborted = |_| (0..count).map(|_| None).collect();
    attempts.await.unwrap_or_else(all_aborted)
}

fn render(program: &Program, target: Target, values: &FetchedValues) -> Attempt {
    let rendering = program.render(values, wall_clock());
    let queries = rendering.queries;

    let is_complete = queries.iter().all(|query| values.contains_key(query));
    let completion = is_complete.then(|| Completion {
        output: rendering
            .output
            .and_then(|text| write(target, text, rendering.extra_files)),
        warning: rendering.warning,
        lacks_value: rendering.lacks_value,
    });

    Attempt {
        certificate_files: certificate_files(program, &queries, values),
        queries,
        completion,
    }
}

fn certificate_files(
    program: &Program,
    queries: &BTreeSet<Query>,
    values: &FetchedValues,
) -> Vec<(Query, Vec<PathBuf>)> {
    let missing = queries
        .iter()
        .filter(|query| matches!(query, Query::Certificate { .. }) && !values.contains_key(query));

    let mut files = None;
    missing
        .map(|query| {
            let files =
                files.get_or_insert_with(|| program.output_files(values, queries, wall_clock()));
            (query.clone(), files.clone())
        })
        .collect()
}

fn write(target: Target, text: Vec<u8>, extra_files: Vec<ExtraFile>) -> Result<Output, String> {
    let extra_changed = file::write_extra(extra_files)?;

    match target {
        Target::File(destination) => {
            let changed = file::write(&destination, &text)
                .map_err(|error| format!("failed to write the file: {error}"))?;
            Ok(Output::File {
                changed: changed || extra_changed,
            })
        }
        Target::Variable(_) if text.contains(&0) => {
            Err("an environment variable cannot contain a NUL byte".to_owned())
        }
        Target::Variable(name) => Ok(Output::Variable(name, OsString::from_vec(text))),
    }
}

fn wall_clock() -> UnixMillis {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let millis = now.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or_default());
    UnixMillis::new(millis)
}
