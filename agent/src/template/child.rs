//! Supervises the child process of `exec` and `tenure run`, which gets secrets in its environment.
//! It receives the agent's signals and is restarted when a variable changes. The agent exits when it
//! does.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures_util::FutureExt as _;
use rustix::process::{Pid, Signal, getpid};
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as Signals, SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::command::{process_group_id, signal_group};
use super::config::Exec;
use super::group::wait_or_kill;
use super::os;
use super::terminal::Terminal;
use crate::limits::EXEC_STOP_MS_MAX;

/// The rendered environment variables. They are published only once all are available.
pub(crate) type Variables = BTreeMap<String, OsString>;

pub(super) const LOG: &str = "tenure_agent::exec::server";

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
    /// Whether this process is only a wrapper of the program. The program then gets the terminal, and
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

/// The result of supervising a program.
pub(crate) struct Exit {
    /// The exit code, or 128 plus the signal number, as in a shell.
    pub code: i32,
    /// The keyboard signal that killed the program, and whether this process group missed it.
    interrupt: Option<(Signal, bool)>,
}

impl Exit {
    fn from_code(code: i32) -> Self {
        Self {
            code,
            interrupt: None,
        }
    }

    /// Dies of the keyboard signal that killed the program, if any. A shell stops its script only if
    /// it receives the signal and its command dies of it.
    pub fn propagate_interrupt(&self) {
        if let Some((signal, includes_group)) = self.interrupt {
            os::die_of(signal, includes_group);
        }
    }
}

/// Runs the child process until it exits or the agent stops.
pub(crate) async fn supervise(
    program: Program,
    mut variables: watch::Receiver<Option<Variables>>,
    stop: CancellationToken,
) -> Result<Exit, String> {
    let mut supervisor = Supervisor::new(program)
        .map_err(|error| format!("failed to install signal handlers: {error}"))?;
    let (is_attached, restarts) = (
        supervisor.program.is_attached,
        supervisor.program.restart_on_change,
    );
    loop {
        let current = tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(Exit::from_code(0)),
            signal = supervisor.next_fatal_signal(), if is_attached => return Ok(Exit::from_code(128 + signal.as_raw())),
            rendered = variables.wait_for(Option::is_some) => match rendered {
                Ok(rendered) => rendered.clone().unwrap_or_default(),
                Err(_) => return Ok(Exit::from_code(0)),
            },
        };
        variables.mark_unchanged();
        let mut child = supervisor.start(current)?;
        tracing::info!(target: LOG, "started the child process: pid={}", child.id().unwrap_or_default());
        let group = process_group_id(&child);
        tokio::select! {
            exited = supervisor.forward_signals_until_exit(&mut child, group, &stop) => return exited,
            () = wait_for_restart(&mut variables, restarts) => {}
        }
        // A program that is shutting down must not come back.
        if supervisor.is_terminating {
            tracing::info!(target: LOG, "an environment variable changed, but the child process is stopping");
            return supervisor
                .forward_signals_until_exit(&mut child, group, &stop)
                .await;
        }
        tracing::info!(target: LOG, "an environment variable changed; restarting the child process");
        signal_group(group, supervisor.program.stop_signal);
        wait_for_group(&mut child, group).await?;
        if let Some(terminal) = &mut supervisor.terminal {
            terminal.reclaim();
        }
    }
}

struct Supervisor {
    program: Program,
    signals: Vec<(Signal, Signals)>,
    terminal: Option<Terminal>,
    /// Whether the child was sent a terminating signal, other than for a restart.
    is_terminating: bool,
    /// Whether this process adopts orphans, and has no other children than them and the program.
    is_init: bool,
}

impl Supervisor {
    fn new(program: Program) -> std::io::Result<Self> {
        let terminal = program.is_attached.then(Terminal::open).flatten();
        let is_init = program.is_attached && getpid().is_init();
        let signals = (TERMINATING.into_iter().chain(FORWARDED))
            .chain(terminal.is_some().then_some(Signal::TSTP))
            .chain((terminal.is_some() || is_init).then_some(Signal::CHILD))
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
            is_terminating: false,
            is_init,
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

    /// Forwards signals until the child exits. After a terminating signal, this includes its group.
    async fn forward_signals_until_exit(
        &mut self,
        child: &mut Child,
        group: Option<Pid>,
        stop: &CancellationToken,
    ) -> Result<Exit, String> {
        tokio::select! {
            _ = child.wait() => {}
            () = stop.cancelled() => {}
            never = self.forward_signals(group) => match never {},
        }
        if stop.is_cancelled() {
            // The signal that stopped the agent may not have been forwarded yet.
            self.forward_signals(group).now_or_never();
            if !self.is_terminating {
                self.forward(group, Signal::TERM);
            }
        }
        let status = match self.is_terminating {
            true => tokio::select! {
                status = wait_for_group(child, group) => status?,
                never = self.forward_signals(group) => match never {},
            },
            false => child.wait().await.map_err(|error| error.to_string())?,
        };
        Ok(Exit {
            code: exit_code(status),
            interrupt: self.interrupt(status),
        })
    }

    /// Returns the value of [`Exit::interrupt`].
    fn interrupt(&self, status: ExitStatus) -> Option<(Signal, bool)> {
        let terminal = self.terminal.as_ref()?;
        let signal = Signal::from_named_raw(status.signal()?)?;
        // The terminal signals only its foreground group.
        let is_typed = match self.is_terminating {
            true => terminal.is_foreground(),
            false => terminal.is_lent(),
        };
        (is_typed && matches!(signal, Signal::INT | Signal::QUIT))
            .then_some((signal, !self.is_terminating))
    }

    async fn forward_signals(&mut self, group: Option<Pid>) -> Infallible {
        loop {
            let signal = self.next_signal().await;
            self.forward(group, signal);
        }
    }

    fn forward(&mut self, group: Option<Pid>, signal: Signal) {
        if signal == Signal::CHILD && self.is_init {
            os::reap_adopted_children(group);
        }
        match (self.terminal.as_mut().zip(group), signal) {
            (Some((terminal, group)), Signal::CHILD) => terminal.follow_suspension(group),
            (None, Signal::CHILD) => {}
            (Some((terminal, group)), Signal::CONT) => {
                terminal.lend(group);
                signal_group(Some(group), signal);
            }
            _ => signal_group(group, signal),
        }
        self.is_terminating |= TERMINATING.contains(&signal);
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

/// Waits for the child and its group to exit, killing them after a timeout.
async fn wait_for_group(child: &mut Child, group: Option<Pid>) -> Result<ExitStatus, String> {
    let status = wait_or_kill(child, group, Duration::from_millis(EXEC_STOP_MS_MAX)).await;
    status.map_err(|error| error.to_string())
}

/// Returns the exit code, or 128 plus the signal number, as shells do.
fn exit_code(status: ExitStatus) -> i32 {
    let by_signal = || status.signal().map(|signal| 128 + signal);
    status.code().or_else(by_signal).unwrap_or(1)
}
