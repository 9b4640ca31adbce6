//! One template that is read and ready to be rendered. Nothing here fetches a secret or writes a file.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::command::Command;
use super::config::{Body, Destination, TemplateConfig, Text};
use super::language::{Program, Query};
use super::store::backoff;
use crate::wait::Backoff;

/// Where the text of a template goes.
pub(super) enum Target {
    File(Destination),
    Variable(String),
}

/// A template, and how far it has come.
pub(super) struct Job {
    pub name: String,
    pub program: Arc<Program>,
    pub sandbox: Option<std::path::PathBuf>,
    pub target: Target,
    pub command: Option<Command>,
    pub wait: Option<(Duration, Duration)>,
    pub fatal: bool,
    pub asked: BTreeSet<Query>,
    /// When it is rendered next, if something has changed.
    pub due: Option<Instant>,
    /// When the first change came that isn't written yet.
    pub changed: Option<Instant>,
    /// Whether there is a text.
    pub done: bool,
    /// The waits while it fails.
    pub backoff: Backoff,
}

/// Reads all templates of a configuration, or says what is wrong with one.
pub(super) fn jobs(config: &TemplateConfig) -> Result<Vec<Job>, String> {
    let files = config.files.iter().map(|one| {
        let target = Target::File(one.file.clone());
        let mut job = job(&one.body, target, &one.file.path)?;
        job.command = one.command.clone();
        job.wait = one.wait;
        Ok(job)
    });
    let variables = config.variables.iter().map(|(name, body)| {
        let target = Target::Variable(name.clone());
        job(body, target, Path::new(name))
    });
    files.chain(variables).collect()
}

fn job(body: &Body, target: Target, to: &Path) -> Result<Job, String> {
    let (name, text) = match &body.text {
        Text::Here(text) => ("(dynamic)".to_owned(), text.clone()),
        Text::File(path) => {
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
        asked: BTreeSet::new(),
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

    /// Is rendered now, or once nothing has changed for a while.
    pub fn change(&mut self, now: Instant) {
        let first = *self.changed.get_or_insert(now);
        self.due = Some(match self.wait {
            Some((min, max)) if self.done => (now + min).min(first + max),
            _ => now,
        });
    }
}
