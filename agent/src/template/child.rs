//! Supervises the child process of `exec` and `tenure run`, which gets secrets in its environment.
//! It receives the agent's signals and is restarted when a variable changes. The agent exits when it
//! does.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures_util::FutureExt as _;
use rustix::process::{Pid, Signal};
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as Signals, SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::command::{process_group_id, signal_group};
use super::config::Exec;
use super::os;
use super::terminal::Terminal;
use crate::limits::EXEC_STOP_MS_MAX;

/// The rendered environment variables. They are published only once all are available.
pub(crate) type Variables = BTreeMap<String, OsString>;

const LOG: &str = "tenure_agent::exec::server";

/// Signals that request termination.
const TERMINATING: [Signal; 3] = [Signal::INT, Signal::QUIT, Signal::TERM];
/// The other signals that are forwarded to the child.
const FORWARDED: [Signal; 5] = [
    Signal::HUP,
    Signal::USR1,
    Signal::USR2,
    Signal::WINCH,
    Signal::CONT,
];

/// A program to supervise.
pub(crate) struct Program {
    /// The executable. A bare name is looked up in the child's `PATH`.
    pub path: PathBuf,
    /// The program's name, followed by its arguments.
    pub words: Vec<OsString>,
    /// The variables that it must not inherit.
    pub hidden_variables: Vec<String>,
    /// Whether this process only stands in for the program. The program then gets the terminal, and
    /// does not outlive this process. The supervisor must run on the main thread.
    pub is_attached: bool,
    pub restart_on_change: bool,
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
            stop_signal: exec.stop_signal,
            stdout: exec.stdout,
            stderr: exec.stderr,
        }
    }
}

/// Runs the child process until it exits or the agent stops, and returns its exit code.
pub(crate) async fn supervise(
    program: Program,
    mut variables: watch::Receiver<Option<Variables>>,
    stop: CancellationToken,
) -> Result<i32, String> {
    let mut supervisor = Supervisor::new(program)
        .map_err(|error| format!("failed to install signal handlers: {error}"))?;
    let (is_attached, restarts) = (
        supervisor.program.is_attached,
        supervisor.program.restart_on_change,
    );
    loop {
        let current = tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(0),
            signal = supervisor.next_fatal_signal(), if is_attached => return Ok(128 + signal.as_raw()),
            rendered = variables.wait_for(Option::is_some) => match rendered {
                Ok(rendered) => rendered.clone().unwrap_or_default(),
                Err(_) => return Ok(0),
            },
        };
        variables.mark_unchanged();
        let mut child = supervisor.start(current)?;
        tracing::info!(target: LOG, "started the child process: pid={}", child.id().unwrap_or_default());
        tokio::select! {
            exited = supervisor.forward_signals_until_exit(&mut child, &stop) => return exited,
            () = wait_for_restart(&mut variables, restarts) => {}
        }
        // A program that is shutting down must not come back.
        if supervisor.has_sent_sigterm {
            return supervisor
                .forward_signals_until_exit(&mut child, &stop)
                .await;
        }
        tracing::info!(target: LOG, "an environment variable changed; restarting the child process");
        terminate(&mut child, Some(supervisor.program.stop_signal)).await?;
        if let Some(terminal) = &mut supervisor.terminal {
            terminal.reclaim();
        }
    }
}

struct Supervisor {
    program: Program,
    signals: Vec<(Signal, Signals)>,
    terminal: Option<Terminal>,
    has_sent_sigterm: bool,
}

impl Supervisor {
    fn new(program: Program) -> std::io::Result<Self> {
        let terminal = program.is_attached.then(Terminal::open).flatten();
        let job_control = [Signal::TSTP, Signal::CHILD].into_iter();
        let signals = (TERMINATING.into_iter().chain(FORWARDED))
            .chain(job_control.filter(|_| terminal.is_some()))
            // With a handler, the child would not inherit the effect of `nohup`.
            .filter(|number| {
                !(program.is_attached && *number == Signal::HUP && os::is_ignored(*number))
            })
            .map(|number| Ok((number, signal(SignalKind::from_raw(number.as_raw()))?)))
            .collect::<std::io::Result<_>>()?;
        Ok(Self {
            program,
            signals,
            terminal,
            has_sent_sigterm: false,
        })
    }

    fn start(&mut self, variables: Variables) -> Result<Child, String> {
        let program = &self.program;
        let (name, arguments) = program.words.split_first().ok_or("the command is empty")?;
        let mut command = Command::new(&program.path);
        for hidden in &program.hidden_variables {
            command.env_remove(hidden);
        }
        command.arg0(name).args(arguments).envs(variables);
        command.stdout(open_output(program.stdout.as_deref())?);
        command.stderr(open_output(program.stderr.as_deref())?);
        // Use a separate process group, so that the child and its descendants get each signal once.
        command.process_group(0).kill_on_drop(true);
        if program.is_attached {
            let terminal = self.terminal.as_mut().and_then(Terminal::lend_at_start);
            os::attach(&mut command, terminal);
        }
        command
            .spawn()
            .map_err(|error| format!("{}: {error}", program.path.display()))
    }

    /// Forwards signals until the child exits.
    async fn forward_signals_until_exit(
        &mut self,
        child: &mut Child,
        stop: &CancellationToken,
    ) -> Result<i32, String> {
        let mut termination_sent = false;
        loop {
            let group = process_group_id(child);
            tokio::select! {
                status = child.wait() => return status.map(exit_code).map_err(|error| error.to_string()),
                signal = self.next_signal() => termination_sent |= self.forward(group, signal),
                () = stop.cancelled() => {
                    // The signal that stopped the agent may not have been forwarded yet.
                    while let Some(signal) = self.next_signal().now_or_never() {
                        termination_sent |= self.forward(group, signal);
                    }
                    return terminate(child, (!termination_sent).then_some(Signal::TERM)).await;
                }
            }
        }
    }

    /// Forwards a signal, and returns whether it requests termination.
    fn forward(&mut self, group: Option<Pid>, signal: Signal) -> bool {
        match (&mut self.terminal, group) {
            (Some(terminal), Some(group)) if signal == Signal::CHILD => {
                terminal.follow_suspension(group)
            }
            (Some(terminal), Some(group)) if signal == Signal::CONT => {
                terminal.lend(group);
                signal_group(Some(group), signal);
            }
            _ => signal_group(group, signal),
        }
        self.has_sent_sigterm |= signal == Signal::TERM;
        TERMINATING.contains(&signal)
    }

    async fn next_signal(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            for (number, signals) in &mut self.signals {
                if signals.poll_recv(context).is_ready() {
                    return std::task::Poll::Ready(*number);
                }
            }
            std::task::Poll::Pending
        })
        .await
    }

    /// Waits for a signal that ends this process while it has no child to forward it to.
    async fn next_fatal_signal(&mut self) -> Signal {
        loop {
            match self.next_signal().await {
                signal if signal == Signal::HUP || TERMINATING.contains(&signal) => return signal,
                Signal::TSTP => os::suspend_job(Signal::TSTP),
                _ => {}
            }
        }
    }
}

/// Opens a file for appending, or else inherits the agent's stream.
fn open_output(path: Option<&Path>) -> Result<Stdio, String> {
    let Some(path) = path else {
        return Ok(Stdio::inherit());
    };
    let file = File::options().create(true).append(true).open(path);
    file.map(Stdio::from)
        .map_err(|error| format!("{}: {error}", path.display()))
}

async fn wait_for_restart(variables: &mut watch::Receiver<Option<Variables>>, restarts: bool) {
    if !restarts || variables.changed().await.is_err() {
        std::future::pending().await
    }
}

/// Sends `signal` and waits for the child to exit, killing it after a timeout.
async fn terminate(child: &mut Child, signal: Option<Signal>) -> Result<i32, String> {
    let group = process_group_id(child);
    if let Some(signal) = signal {
        signal_group(group, signal);
    }
    let timeout = Duration::from_millis(EXEC_STOP_MS_MAX);
    let status = match tokio::time::timeout(timeout, child.wait()).await {
        Ok(status) => status,
        Err(_) => {
            tracing::warn!(target: LOG, "the child process did not exit within {} s; killing it", timeout.as_secs());
            signal_group(group, Signal::KILL);
            child.wait().await
        }
    };
    status.map(exit_code).map_err(|error| error.to_string())
}

/// Returns the exit code, or 128 plus the signal number, as shells do.
fn exit_code(status: ExitStatus) -> i32 {
    let by_signal = || status.signal().map(|signal| 128 + signal);
    status.code().or_else(by_signal).unwrap_or(1)
}
