//! Runs the child process of `exec` and `tenure run`, which gets secrets in its environment, and
//! restarts it when a variable changes. The agent exits when the child does.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::future::pending;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::command::process_group_id;
use super::config::Exec;
use super::os;
use super::supervisor::Supervisor;
use crate::wait::jitter;

/// The rendered environment variables. They are published only once all are available.
pub(crate) type Variables = BTreeMap<String, OsString>;

pub(super) const LOG: &str = "tenure_agent::exec::server";

/// A program to supervise.
pub(crate) struct Program {
    /// The executable. A bare name is looked up in the child's `PATH`.
    pub path: PathBuf,
    /// The program's name, followed by its arguments.
    pub words: Vec<OsString>,
    /// The variables that it must not inherit.
    pub hidden_variables: Vec<String>,
    /// Whether this process is only a wrapper of the program. The program then gets the terminal, and
    /// does not outlive this process. The supervisor must run on the main thread.
    pub is_attached: bool,
    pub restart_on_change: bool,
    /// The longest random delay between a change and the restart.
    pub splay: watch::Receiver<Duration>,
    pub stop_signal: Signal,
    pub stdout: Option<PathBuf>,
    pub stderr: Option<PathBuf>,
}

impl From<Exec> for Program {
    fn from(exec: Exec) -> Self {
        Self {
            path: exec.command.first().map(PathBuf::from).unwrap_or_default(),
            words: exec.command.into_iter().map(OsString::from).collect(),
            hidden_variables: Vec::new(),
            is_attached: false,
            restart_on_change: exec.restart_on_change,
            splay: watch::channel(Duration::ZERO).1,
            stop_signal: exec.stop_signal,
            stdout: exec.stdout,
            stderr: exec.stderr,
        }
    }
}

/// The result of supervising a program.
pub(crate) struct Exit {
    /// The exit code, or 128 plus the signal number, as in a shell.
    pub code: i32,
    /// The keyboard signal that killed the program.
    pub(super) interrupt: Option<Signal>,
}

impl Exit {
    fn from_code(code: i32) -> Self {
        Self {
            code,
            interrupt: None,
        }
    }

    /// Returns the result for a signal that arrived while no program was serving.
    fn from_signal(signal: Signal) -> Self {
        Self::from_code(128 + signal.as_raw())
    }

    /// Dies of the keyboard signal that killed the program, if any. A shell stops its script only if
    /// it receives the signal and its command dies of it.
    pub fn propagate_interrupt(&self) {
        if let Some(signal) = self.interrupt {
            os::die_of(signal);
        }
    }
}

/// Runs the child process until it exits or the agent stops.
pub(crate) async fn supervise(
    program: Program,
    mut variables: watch::Receiver<Option<Variables>>,
    stop: CancellationToken,
) -> Result<Exit, String> {
    let is_attached = program.is_attached;
    let splay = program.splay.clone();
    let splay = program.restart_on_change.then_some(&splay);
    let mut supervisor = Supervisor::new(program)
        .map_err(|error| format!("failed to install signal handlers: {error}"))?;

    let mut is_first = true;
    loop {
        let current = tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(Exit::from_code(0)),
            signal = supervisor.next_fatal_signal(), if is_attached && is_first => {
                return Ok(Exit::from_signal(signal));
            }
            rendered = variables.wait_for(Option::is_some) => match rendered {
                Ok(rendered) => rendered.clone().unwrap_or_default(),
                Err(_) => return Ok(Exit::from_code(0)),
            },
        };
        variables.mark_unchanged();
        is_first = false;

        let mut child = supervisor.start(&current)?;
        tracing::info!(target: LOG, "started the child process: pid={}", child.id().unwrap_or_default());
        let group = process_group_id(&child);

        loop {
            let changed = wait_for_change(&mut variables, &current, splay);
            if let Some(exit) = supervisor
                .run_until(&mut child, group, &stop, changed)
                .await?
            {
                return Ok(exit);
            }

            // A program that is shutting down must not come back.
            match supervisor.terminating {
                None => break,
                Some(signal) if is_attached => tracing::warn!(
                    target: LOG,
                    "an environment variable changed, but the program is not restarted because it \
                     was asked to stop with signal {}; restart `tenure run` to apply the change",
                    signal.as_raw()
                ),
                Some(_) => {
                    tracing::info!(target: LOG, "an environment variable changed, but the child process is stopping");
                }
            }
        }

        tracing::info!(target: LOG, "an environment variable changed; restarting the child process");
        if let Some(signal) = supervisor.stop_for_restart(&mut child, group).await? {
            let mut exit = Exit::from_signal(signal);
            exit.interrupt = supervisor.typed_interrupt(signal);
            return Ok(exit);
        }
    }
}

/// Waits until the variables differ from `current`, and then for a random part of `splay`, so that
/// replicas do not restart together. Without `splay`, it waits forever.
async fn wait_for_change(
    variables: &mut watch::Receiver<Option<Variables>>,
    current: &Variables,
    splay: Option<&watch::Receiver<Duration>>,
) {
    while let Some(splay) = splay
        && variables.changed().await.is_ok()
    {
        let longest = *splay.borrow();
        if longest.is_zero() {
            return;
        }
        sleep(jitter(longest)).await;
        if variables.borrow_and_update().as_ref() != Some(current) {
            return;
        }
    }
    pending().await
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, timeout};

    use super::*;

    const SPLAY: Duration = Duration::from_secs(60);

    fn variables(value: &str) -> Variables {
        [("A".to_owned(), value.into())].into()
    }

    #[tokio::test(start_paused = true)]
    async fn restarts_are_spread_over_the_splay() {
        let (splay, mut delays) = (watch::channel(SPLAY).1, Vec::new());
        for _ in 0..64 {
            let ((sender, mut receiver), start) = (watch::channel(None), Instant::now());
            sender.send_replace(Some(variables("new")));
            wait_for_change(&mut receiver, &variables("old"), Some(&splay)).await;
            delays.push(start.elapsed());
        }
        delays.sort();
        assert!(
            delays[0] < SPLAY / 3 && delays[63] > SPLAY * 2 / 3,
            "{delays:?}"
        );
        assert!(delays[63] <= SPLAY, "{delays:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_that_is_undone_in_time_restarts_nothing() {
        let ((sender, mut receiver), splay) = (watch::channel(None), watch::channel(SPLAY).1);
        let old = variables("old");
        sender.send_replace(Some(variables("new")));
        sender.send_replace(Some(old.clone()));
        let changed = wait_for_change(&mut receiver, &old, Some(&splay));
        assert!(timeout(SPLAY * 2, changed).await.is_err());
    }
}
