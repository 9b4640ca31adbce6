//! The context of a run, which executes steps, records their results and shows progress.

use std::{
    cell::{Cell, RefCell},
    collections::HashSet,
    time::{Duration, Instant},
};

use clap::Args;
use futures_util::{StreamExt, stream};

use super::{
    decision::{Decision, Observed},
    error::Result,
    http::check_path,
    id_map::IdMap,
    report::{Kind, Level, Outcome, Summary},
    source::Source,
    state::{Entry, State},
    target::Target,
};
use crate::{console::Console, output::escape_controls};

/// The time between progress lines of one stage.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The flags that control what is written.
#[derive(Args, Debug)]
pub(super) struct Options {
    /// Report what would be copied, and write nothing
    #[arg(long)]
    pub dry_run: bool,

    /// Also replace objects that were created, changed or deleted in Tenure. Mounts and transit key
    /// versions are never replaced
    #[arg(long)]
    pub overwrite: bool,

    /// Delete unchanged copies of objects that have since been deleted on the source, except mounts
    /// and transit keys
    #[arg(long)]
    pub prune: bool,

    /// Skip this path and everything under it, as the report names it. Can be repeated
    #[arg(long, value_name = "PATH")]
    exclude: Vec<String>,

    /// Number of objects to copy at a time, from 1 to 256
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=256))]
    parallel: u16,
}

/// One run. Its steps are concurrent, but all run on one thread.
pub(super) struct Migration {
    pub source: Source,
    pub target: Target,
    pub state: State,
    pub options: Options,
    pub ids: RefCell<IdMap>,
    summary: RefCell<Summary>,
    /// The objects that this run found on the source.
    seen: RefCell<HashSet<String>>,
    is_stopped: Cell<bool>,
}

impl Migration {
    pub fn new(source: Source, target: Target, state: State, options: Options) -> Self {
        Self {
            source,
            target,
            state,
            options,
            ids: RefCell::default(),
            summary: RefCell::default(),
            seen: RefCell::default(),
            is_stopped: Cell::new(false),
        }
    }

    pub fn finish(self) -> Summary {
        let mut summary = self.summary.into_inner();
        summary.dry_run = self.options.dry_run;
        summary
    }

    /// Returns whether steps for this object are not run.
    pub fn skips(&self, name: &str) -> bool {
        let covers = |excluded: &String| {
            let rest = name.strip_prefix(excluded.trim_matches('/'));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.is_stopped.get() || self.options.exclude.iter().any(covers)
    }

    pub fn has_seen(&self, name: &str) -> bool {
        self.seen.borrow().contains(name)
    }

    /// Runs a step for an object unless it is excluded, and reports its failure.
    pub async fn step<T>(&self, name: &str, step: impl Future<Output = Result<T>>) -> Option<T> {
        if self.skips(name) {
            return None;
        }
        let error = match step.await {
            Ok(value) => return Some(value),
            Err(error) => error,
        };
        // Concurrent steps fail for the same reason, which is reported once.
        if !(error.is_fatal && self.is_stopped.replace(true)) {
            let mut summary = self.summary.borrow_mut();
            summary.add(Level::Failed, name, &error.problem, &error.remedy);
        }
        None
    }

    /// Runs the step that copies an object, and counts its outcome.
    pub async fn copy(
        &self,
        kind: Kind,
        name: &str,
        step: impl Future<Output = Result<Outcome>>,
    ) -> Option<Outcome> {
        self.seen.borrow_mut().insert(name.to_owned());
        if self.skips(name) {
            return None;
        }
        let checked = async {
            // Only a mount's name ends in a slash, and an object with an empty name would too.
            if kind != Kind::Mounts {
                check_path(name)?;
            }
            step.await
        };
        let outcome = self.step(name, checked).await;
        self.summary.borrow_mut().count(kind, outcome);
        outcome
    }

    /// Applies the decision for an object. Returns its outcome, or `None` if the caller must write
    /// it. `paths` are those of [`Entry`].
    pub fn resolve(
        &self,
        name: &str,
        observed: &Observed<'_>,
        paths: Option<(String, String)>,
    ) -> Result<Option<Outcome>> {
        let last = self.state.get(name);
        Ok(
            match observed.decide(last.as_ref(), self.options.overwrite)? {
                Decision::Skip => Some(Outcome::Unchanged),
                Decision::Adopt => {
                    self.remember(name, observed.source, observed.target, paths)?;
                    Some(Outcome::Unchanged)
                }
                Decision::Keep => {
                    self.differs(
                    name,
                    "It was changed or deleted in Tenure after it was copied, and stays that way.",
                    "To copy it again, use -overwrite.",
                );
                    Some(Outcome::Skipped)
                }
                Decision::Write => {
                    (self.options.dry_run).then(|| Outcome::written(!observed.target.is_empty()))
                }
            },
        )
    }

    /// Records the fingerprints of a verified copy.
    pub fn remember(
        &self,
        name: &str,
        source: &str,
        target: &str,
        paths: Option<(String, String)>,
    ) -> Result<()> {
        let entry = Entry {
            source: source.to_owned(),
            target: target.to_owned(),
            paths,
            ..Entry::default()
        };
        self.state.set(name, Some(entry))
    }

    pub fn count_pruned(&self) {
        self.summary.borrow_mut().pruned += 1;
    }

    /// Reports that an object behaves differently in Tenure.
    pub fn differs(&self, name: &str, problem: &str, remedy: &str) {
        self.note(Level::Differs, name, problem, remedy);
    }

    /// Reports a warning from Tenure.
    pub fn report_warning(&self, name: &str, warning: &str) {
        self.differs(name, warning, "Check whether your clients depend on this.");
    }

    /// Reports that an object, or a part of it, cannot be copied.
    pub fn not_copied(&self, name: &str, problem: &str, remedy: &str) {
        self.note(Level::NotCopied, name, problem, remedy);
    }

    fn note(&self, level: Level, name: &str, problem: &str, remedy: &str) {
        if !self.skips(name) {
            self.summary.borrow_mut().add(level, name, problem, remedy);
        }
    }

    /// Runs `step` for each item, several at a time, and prints the progress to standard error.
    pub async fn for_each<T>(&self, label: &str, items: &[T], step: impl AsyncFn(&T)) {
        let print = |done| {
            let line = format!("{}: {done} of {}", escape_controls(label), items.len());
            Console::new().error(&line);
        };
        let steps = stream::iter(items).map(|item| step(item));
        let mut steps = steps.buffer_unordered(self.options.parallel.into());
        let (mut done, mut printed) = (0, Instant::now());
        while steps.next().await.is_some() && !self.is_stopped.get() {
            done += 1;
            if done == items.len() || printed.elapsed() >= PROGRESS_INTERVAL {
                print(done);
                printed = Instant::now();
            }
        }
    }

    /// Returns the source's objects under `path` at any depth, relative to it. The report calls
    /// that directory `name`. Both end in a slash.
    pub async fn walk(&self, name: &str, path: &str) -> Vec<String> {
        let (mut objects, mut directories) = (Vec::new(), vec![String::new()]);
        let mut printed = Instant::now();
        while !directories.is_empty() {
            let listings =
                stream::iter(std::mem::take(&mut directories)).map(|directory| async move {
                    let (name, path) = (format!("{name}{directory}"), format!("{path}{directory}"));
                    (self.step(&name, self.source.list(&path)).await, directory)
                });
            let mut listings = listings.buffer_unordered(self.options.parallel.into());
            while let Some((children, directory)) = listings.next().await {
                for child in children.into_iter().flatten() {
                    match child.ends_with('/') {
                        true => directories.push(format!("{directory}{child}")),
                        false => objects.push(format!("{directory}{child}")),
                    }
                }
                if printed.elapsed() >= PROGRESS_INTERVAL {
                    let line = format!("{}: {} found", escape_controls(name), objects.len());
                    Console::new().error(&line);
                    printed = Instant::now();
                }
            }
        }
        objects.sort_unstable();
        objects
    }
}
