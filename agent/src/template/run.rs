//! The render loop. When a template's secrets change, it is rendered again. If the output differs,
//! the file is written and the template's command runs.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::LOG;
use super::child::{Variables, supervise};
use super::command::Command;
use super::config::TemplateConfig;
use super::fetch::Upstream;
use super::job::build_jobs;
use super::output::{Attempt, Completion, Output, render_all};
use super::schedule::{Schedule, earlier};
use super::store::{FetchEvent, Store};
use super::watcher::Watcher;
use crate::session::Sessions;
use crate::wait::until;

/// The reason that rendering stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenderExit {
    /// The agent is shutting down.
    Stopped,
    /// `exit_after_auth`: all files are written and all commands have run.
    Rendered,
    /// The `exec` child process exited with this code.
    Exited(i32),
}

/// A template error that stops the agent.
#[derive(Debug, thiserror::Error)]
pub enum TemplateError {
    /// A template is invalid, or it failed and `exit_on_retry_failure` is set.
    #[error("{0}")]
    Failed(String),
    /// The `exec` child process could not be run.
    #[error("exec: {0}")]
    Exec(String),
}

type CommandFuture = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;

struct Renderer<U> {
    schedule: Schedule,
    /// Whether the templates' queries may differ from those that the store tracks.
    has_new_queries: bool,
    store: Store<U>,
    config_updates: watch::Receiver<TemplateConfig>,
    queued_commands: VecDeque<Command>,
    running_command: Option<(Command, CommandFuture)>,
    variables: Variables,
    variables_sender: watch::Sender<Option<Variables>>,
    failure: Option<String>,
}

/// Reads and parses all templates, so that an invalid one stops the agent before it logs in.
///
/// # Errors
/// A template is unreadable or invalid, or calls a function that is not available.
pub fn validate(config: &TemplateConfig) -> Result<(), TemplateError> {
    build_jobs(config).map(drop).map_err(TemplateError::Failed)
}

/// Renders templates until `stop` is cancelled or, if `exit_after_render` is set, until all are
/// written. `terminations` reports the IDs of leases and the accessors of tokens that expired or
/// were revoked. A reloaded configuration replaces the file templates and settings.
///
/// # Errors
/// A template is invalid, or a fatal error occurred.
pub async fn run<U: Upstream>(
    mut config_updates: watch::Receiver<TemplateConfig>,
    upstream: U,
    sessions: Sessions,
    terminations: broadcast::Receiver<Arc<str>>,
    exit_after_render: bool,
    stop: CancellationToken,
) -> Result<RenderExit, TemplateError> {
    let config = config_updates.borrow_and_update().clone();
    let jobs = build_jobs(&config).map_err(TemplateError::Failed)?;

    let (variables_sender, variables) = watch::channel(None);
    let stop_child = stop.child_token();
    let exec = config.exec.clone();
    let has_exec = exec.is_some();
    let child = async {
        match exec {
            Some(exec) => supervise(exec.into(), variables, stop_child.clone())
                .await
                .map(|exit| exit.code),
            None => std::future::pending().await,
        }
    };

    let mut renderer = Renderer {
        schedule: Schedule::new(jobs),
        has_new_queries: false,
        config_updates,
        store: Store::new(upstream, config.settings),
        queued_commands: VecDeque::new(),
        running_command: None,
        variables: Variables::new(),
        variables_sender,
        failure: None,
    };
    let exits_after_render = exit_after_render && !has_exec;
    renderer.store.watcher = (!exits_after_render).then(|| Watcher::new(sessions.clone()));

    tokio::pin!(child);
    tracing::info!(target: LOG, "starting template server");
    let code = tokio::select! {
        code = &mut child => code,
        rendered = renderer.render(sessions, terminations, exits_after_render, &stop) => {
            if !has_exec {
                return rendered;
            }
            // Stop the child process together with the agent.
            stop_child.cancel();
            let code = child.await;
            rendered?;
            code
        }
    };

    code.map(RenderExit::Exited).map_err(TemplateError::Exec)
}

impl<U: Upstream> Renderer<U> {
    async fn render(
        &mut self,
        mut sessions: Sessions,
        mut terminations: broadcast::Receiver<Arc<str>>,
        exit_after_render: bool,
        stop: &CancellationToken,
    ) -> Result<RenderExit, TemplateError> {
        // Wait for a token, without which every read would be denied.
        tokio::select! {
            () = stop.cancelled() => return Ok(RenderExit::Stopped),
            session = sessions.wait_for(Option::is_some) => {
                if session.is_err() {
                    return Ok(RenderExit::Stopped);
                }
            }
        }

        let mut current_session = sessions.borrow_and_update().clone();
        let mut terminations_open = true;
        loop {
            let now = Instant::now();
            if self.next_rendering(now).is_some_and(|due| due <= now) {
                self.render_due(exit_after_render).await;
            }
            self.start_command();

            if let Some(failure) = self.failure.take() {
                return Err(TemplateError::Failed(failure));
            }
            let all_rendered = self.schedule.has_rendered_all();
            if exit_after_render && all_rendered && self.running_command.is_none() {
                return Ok(RenderExit::Rendered);
            }

            let now = Instant::now();
            let next_fetch = self.store.start_due_fetches(now);
            let next_wakeup = earlier(next_fetch, self.next_rendering(now));

            tokio::select! {
                () = stop.cancelled() => return Ok(RenderExit::Stopped),
                event = self.store.next_event() => self.handle_event(event, exit_after_render),
                result = wait_for_command(&mut self.running_command) => self.finish_command(result, exit_after_render),
                Ok(()) = self.config_updates.changed() => self.reload(),
                Ok(()) = sessions.changed() => {
                    let old = std::mem::replace(&mut current_session, sessions.borrow().clone());
                    if let Some(new) = &current_session && old.is_none_or(|old| !old.has_same_token(new)) {
                        self.store.refresh(Instant::now());
                    }
                }
                lease = terminations.recv(), if terminations_open => match lease {
                    Ok(lease) => self.store.lease_terminated(&lease, Instant::now()),
                    // Events were missed, so recheck all leases.
                    Err(RecvError::Lagged(_)) => self.store.refresh(Instant::now()),
                    Err(RecvError::Closed) => terminations_open = false,
                },
                () = until(next_wakeup) => {}
            }
        }
    }

    /// Replaces the file templates with the reloaded ones. Secrets that are still used keep their
    /// leases.
    fn reload(&mut self) {
        let mut config = self.config_updates.borrow().clone();
        config.variables.clear();
        match build_jobs(&config) {
            Ok(files) => {
                let triggers_rendering = !files.is_empty();
                self.schedule.replace_files(files);

                // Unused secrets are dropped after the rendering, or now if there is none.
                self.has_new_queries = true;
                if !triggers_rendering {
                    self.update_tracked_queries();
                }

                self.store.set_settings(config.settings, Instant::now());
                tracing::info!(target: LOG, "reloaded the templates");
            }
            Err(problem) => {
                tracing::error!(target: LOG, "failed to reload the templates; keeping the previous ones: {problem}")
            }
        }
    }

    fn handle_event(&mut self, event: FetchEvent, exit_after_render: bool) {
        let now = Instant::now();

        match event {
            FetchEvent::Unchanged => {}
            FetchEvent::Changed {
                query,
                switches_user,
            } => self.schedule.record_change(&query, switches_user, now),
            FetchEvent::Polled { query, interval } => {
                self.schedule.record_poll(&query, interval, now);
            }
            FetchEvent::Failed(query, failures, problem) => {
                tracing::warn!(target: LOG, "{query}: {problem} (attempt {failures})");

                if self.store.settings.exit_on_failure
                    && failures >= self.store.settings.attempts
                    && self.schedule.is_fatal(&query)
                {
                    let plural = if failures == 1 { "" } else { "s" };
                    let failure = format!("{query}: {problem}, after {failures} attempt{plural}");
                    self.failure = Some(failure);
                } else if exit_after_render && failures == 1 {
                    tracing::info!(target: LOG, "waiting for {query} before exiting");
                }
            }
        }
    }

    fn next_rendering(&self, now: Instant) -> Option<Instant> {
        let due = self.schedule.next_due_time()?;
        Some(self.store.after_batch(due, now))
    }

    /// Renders the templates that are due, and updates the set of secrets to fetch. They are always
    /// rendered together, because they may hold parts of one credential.
    async fn render_due(&mut self, exit_after_render: bool) {
        let due = self.schedule.take_due(Instant::now());
        if due.is_empty() {
            // A `wait` has postponed the rendering.
            self.schedule.summarize();
            return;
        }

        #[cfg(test)]
        super::tests::PASSES.with(|passes| passes.update(|count| count + 1));

        let jobs = due.iter().filter_map(|at| self.schedule.jobs.get(*at));
        let has_variable = jobs.clone().any(|job| job.is_variable());
        let templates = jobs.map(|job| (Arc::clone(&job.program), job.target.clone()));
        let attempts = render_all(templates.collect(), self.store.fetched_values()).await;

        for (job_index, attempt) in due.into_iter().zip(attempts) {
            match attempt {
                Some(attempt) => self.record_attempt(job_index, attempt, exit_after_render),
                None => self.record_failure(job_index, "rendering was aborted", true),
            }
        }

        self.schedule.summarize();
        self.store.start_batch(Instant::now());
        self.update_tracked_queries();
        if has_variable {
            self.publish_variables();
        }
    }

    fn record_attempt(&mut self, job_index: usize, attempt: Attempt, exit_after_render: bool) {
        let Some(job) = self.schedule.jobs.get_mut(job_index) else {
            return;
        };

        self.store
            .certificate_files
            .extend(attempt.certificate_files);
        self.has_new_queries |= job.queries != attempt.queries;
        job.queries = attempt.queries;

        if let Some(completion) = attempt.completion {
            self.record_completion(job_index, completion, exit_after_render);
        }
    }

    fn record_completion(
        &mut self,
        job_index: usize,
        completion: Completion,
        exit_after_render: bool,
    ) {
        let Some(job) = self.schedule.jobs.get_mut(job_index) else {
            return;
        };

        job.first_change_at = None;
        if let Some(warning) = completion.warning {
            tracing::warn!(target: LOG, "{}: {warning}; it is rendered because error_on_missing_key is false", job.name);
        }

        match completion.output {
            Ok(Output::File { changed }) => {
                job.record_success();
                if changed {
                    tracing::info!(target: LOG, "rendered {}", job.name);
                    let command = job
                        .command
                        .clone()
                        .filter(|one| !self.queued_commands.contains(one));
                    self.queued_commands.extend(command);
                }
            }
            Ok(Output::Variable(name, value)) => {
                job.record_success();
                self.variables.insert(name, value);
            }
            Err(problem) => {
                // One incomplete write of a secret must not stop every agent that watches it.
                let keeps_running =
                    completion.lacks_value && !exit_after_render && job.has_output();
                self.record_failure(job_index, &problem, !keeps_running);
            }
        }
    }

    /// Passes changed variables to the child process, all at once. They are held back while one of
    /// them is missing, or still belongs to a static role's previous user.
    fn publish_variables(&self) {
        let mut jobs = self.schedule.jobs.iter().filter(|job| job.is_variable());
        let is_complete = jobs.all(|job| job.has_rendered && !job.has_stale_user);
        let is_published = self.variables_sender.borrow().as_ref() == Some(&self.variables);

        if is_complete && !is_published && !self.variables.is_empty() {
            self.variables_sender
                .send_replace(Some(self.variables.clone()));
        }
    }

    fn update_tracked_queries(&mut self) {
        if std::mem::take(&mut self.has_new_queries) {
            self.schedule.index();
            self.store
                .set_tracked_queries(&self.schedule.queries(), Instant::now());
        }
    }

    fn record_failure(&mut self, job_index: usize, problem: &str, may_exit: bool) {
        let Some(job) = self.schedule.jobs.get_mut(job_index) else {
            return;
        };
        job.next_render_at = Some(Instant::now() + job.backoff.next_delay());
        tracing::error!(target: LOG, "{}: {problem}", job.name);
        if may_exit && self.store.settings.exit_on_failure && job.fatal {
            self.failure = Some(format!("{}: {problem}", job.name));
        }
    }

    /// Starts the next queued command. Commands run one at a time, after the due templates are
    /// written.
    fn start_command(&mut self) {
        if self.running_command.is_none()
            && let Some(command) = self.queued_commands.pop_front()
        {
            tracing::info!(target: LOG, "executing command: {}", command.name());
            let run = command.clone();
            let run = Box::pin(async move { run.run().await });
            self.running_command = Some((command, run));
        }
    }

    fn finish_command(&mut self, result: Result<(), String>, exit_after_render: bool) {
        let Some((command, _)) = self.running_command.take() else {
            return;
        };
        if let Err(problem) = result {
            let name = command.name();
            tracing::error!(target: LOG, "command {name}: {problem}");
            if exit_after_render {
                // Report the failure through the agent's exit status.
                self.failure = Some(format!("command {name}: {problem}"));
            }
        }
    }
}

async fn wait_for_command(
    running_command: &mut Option<(Command, CommandFuture)>,
) -> Result<(), String> {
    match running_command {
        Some((_, running_command)) => running_command.await,
        None => std::future::pending().await,
    }
}
