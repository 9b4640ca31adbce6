//! A parsed template and its render schedule. This module fetches no secrets and writes no files.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::command::Command;
use super::config::{Destination, TemplateBody, TemplateConfig, TemplateSource};
use super::language::{Program, Query};
use super::store::backoff;
use crate::wait::Backoff;

/// Where a template's output goes.
pub(super) enum Target {
    File(Destination),
    Variable(String),
}

/// A template and its rendering state.
pub(super) struct Job {
    pub name: String,
    pub program: Arc<Program>,
    pub sandbox: Option<std::path::PathBuf>,
    pub target: Target,
    pub command: Option<Command>,
    pub wait: Option<(Duration, Duration)>,
    pub fatal: bool,
    pub queries: BTreeSet<Query>,
    /// The time of the next rendering, or `None` if no change or retry is pending.
    pub due: Option<Instant>,
    /// The time of the first change since the last rendering. The `wait` maximum is measured from
    /// it.
    pub changed: Option<Instant>,
    /// Whether the template has been rendered at least once.
    pub done: bool,
    /// Backoff after failed renderings.
    pub backoff: Backoff,
}

/// Reads and parses all templates of a configuration.
pub(super) fn jobs(config: &TemplateConfig) -> Result<Vec<Job>, String> {
    let files = config.files.iter().map(|template| {
        let target = Target::File(template.file.clone());
        let mut job = job(&template.body, target, &template.file.path)?;
        job.command = template.command.clone();
        job.wait = template.wait;
        Ok(job)
    });
    let variables = config.variables.iter().map(|(name, body)| {
        let target = Target::Variable(name.clone());
        job(body, target, Path::new(name))
    });
    files.chain(variables).collect()
}

fn job(body: &TemplateBody, target: Target, to: &Path) -> Result<Job, String> {
    let (name, text) = match &body.text {
        TemplateSource::Inline(text) => ("(dynamic)".to_owned(), text.clone()),
        TemplateSource::File(path) => {
            let text = std::fs::read_to_string(path);
            let name = path.display().to_string();
            let text = text.map_err(|error| format!("{name}: {error}"))?;
            (name, text)
        }
    };
    let program = Program::parse(&name, &text, &body.rules);
    let program = program.map_err(|problem| format!("{problem} (for {})", to.display()))?;
    Ok(Job {
        name: format!("{name:?} => {:?}", to.display().to_string()),
        program: Arc::new(program),
        sandbox: body.rules.sandbox.clone(),
        target,
        command: None,
        wait: None,
        fatal: body.fatal,
        queries: BTreeSet::new(),
        due: Some(Instant::now()),
        changed: None,
        done: false,
        backoff: backoff(),
    })
}

impl Job {
    pub fn is_variable(&self) -> bool {
        matches!(self.target, Target::Variable(_))
    }

    /// Schedules a rendering, immediately or after the `wait` debounce.
    pub fn schedule(&mut self, now: Instant) {
        let first = *self.changed.get_or_insert(now);
        self.due = Some(match self.wait {
            Some((min, max)) if self.done => (now + min).min(first + max),
            _ => now,
        });
    }
}
