//! A parsed template and its render schedule. This module fetches no secrets and writes no files.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tenure_core::types::text;
use tokio::time::Instant;

use super::command::Command;
use super::config::{Destination, TemplateBody, TemplateConfig, TemplateSource};
use super::delays::backoff;
use super::language::{Program, Query, TemplateOptions, to_text};
use crate::wait::Backoff;

/// Where a template's output goes.
#[derive(Clone)]
pub(super) enum Target {
    File(Destination),
    Variable(String),
}

/// A template and its rendering state.
pub(super) struct Job {
    pub name: String,
    pub program: Arc<Program>,
    pub target: Target,
    pub command: Option<Command>,
    pub wait: Option<(Duration, Duration)>,
    pub fatal: bool,
    pub queries: BTreeSet<Query>,
    /// The time of the next rendering, or `None` if no change or retry is pending.
    pub next_render_at: Option<Instant>,
    /// The time of the first change since the last rendering. The `wait` maximum is measured from
    /// it.
    pub first_change_at: Option<Instant>,
    /// Whether the template has been rendered at least once.
    pub has_rendered: bool,
    /// Whether a static role in the template has switched users since its output was last written.
    pub has_stale_user: bool,
    /// Whether a poll that found no change still has to schedule a rendering.
    pub is_polled: bool,
    /// Backoff after failed renderings.
    pub backoff: Backoff,
}

impl Job {
    /// Returns whether an earlier rendering is in use, possibly one of an earlier process.
    pub(super) fn has_output(&self) -> bool {
        self.has_rendered || matches!(&self.target, Target::File(file) if file.path.exists())
    }
}

/// Reads and parses all templates of a configuration.
pub(super) fn build_jobs(config: &TemplateConfig) -> Result<Vec<Job>, String> {
    let files = config.files.iter().map(|template| {
        let target = Target::File(template.file.clone());
        let mut job = build_job(&template.body, target, &template.file.path)?;
        job.command = template.command.clone();
        job.wait = template.wait;
        Ok(job)
    });
    let variables = config.variables.iter().map(|(name, body)| {
        let target = Target::Variable(name.clone());
        build_job(body, target, Path::new(name))
    });
    files.chain(variables).collect()
}

fn build_job(body: &TemplateBody, target: Target, to: &Path) -> Result<Job, String> {
    let (name, text) = match &body.text {
        TemplateSource::Inline(text) => ("(dynamic)".to_owned(), to_text(text.as_bytes())),
        TemplateSource::File(path) => {
            let name = path.display().to_string();
            let bytes = std::fs::read(path).map_err(|error| format!("{name}: {error}"))?;
            let text = if text::is_utf16(&bytes) {
                let text = text::decode(&bytes).map_err(|error| format!("{name}: {error}"))?;
                to_text(text.as_bytes())
            } else {
                // The file's reader may need its encoding, such as Latin-1, or its byte order mark.
                to_text(&bytes)
            };
            (name, text)
        }
    };

    let options = TemplateOptions {
        destination: matches!(target, Target::File(_)).then(|| to.to_owned()),
        ..body.options.clone()
    };
    let program = Program::parse(&name, &text, &options)
        .map_err(|problem| format!("{problem} (for {})", to.display()))?;

    Ok(Job {
        name: format!("{name:?} => {:?}", to.display().to_string()),
        program: Arc::new(program),
        target,
        command: None,
        wait: None,
        fatal: body.fatal,
        queries: BTreeSet::new(),
        next_render_at: Some(Instant::now()),
        first_change_at: None,
        has_rendered: false,
        has_stale_user: false,
        is_polled: false,
        backoff: backoff(),
    })
}

impl Job {
    pub fn is_variable(&self) -> bool {
        matches!(self.target, Target::Variable(_))
    }

    pub fn is_due(&self, now: Instant) -> bool {
        self.next_render_at.is_some_and(|due| due <= now)
    }

    /// Records that the output was written.
    pub fn record_success(&mut self) {
        self.has_rendered = true;
        self.has_stale_user = false;
        self.backoff = backoff();
    }

    /// Schedules a rendering, immediately or after the `wait` debounce.
    pub fn schedule(&mut self, now: Instant) {
        let first = *self.first_change_at.get_or_insert(now);
        self.next_render_at = Some(match self.wait {
            Some((min, max)) if self.has_rendered => (now + min).min(first + max),
            _ => now,
        });
    }
}
