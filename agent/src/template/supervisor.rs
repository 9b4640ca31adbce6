//! Starts and stops a child process, and forwards signals to it. A signal is handled in the state in
//! which it arrives, and is never left for the next child.

use std::convert::Infallible;
use std::fs::File;
use std::future::pending;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures_util::FutureExt as _;
use rustix::process::{Pid, Signal, getpid, kill_process};
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as Signals, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::child::{Exit, LOG, Program, Variables};
use super::command::{process_group_id, signal_group};
use super::group::wait_or_kill;
use super::os::{self, HandledSignals};
use super::platform::{Relay, start_relay};
use super::terminal::Terminal;
use crate::limits::EXEC_STOP_MS_MAX;

/// Signals that request termination.
const TERMINATING: [Signal; 3] = [Signal::INT, Signal::QUIT, Signal::TERM];
/// Signals with which daemons are told to reload or to reopen their logs. They kill a process that
/// does not handle them.
const RELOADING: [Signal; 3] = [Signal::HUP, Signal::USR1, Signal::USR2];
/// The other signals that are forwarded to the child.
const FORWARDED: [Signal; 2] = [Signal::WINCH, Signal::CONT];

/// The signal handlers and the terminal, which outlast each child.
pub(super) struct Supervisor {
    program: Program,
    signals: Vec<(Signal, Signals)>,
    terminal: Option<Terminal>,
    /// Runs while there is both a terminal and a child.
    relay: Option<Relay>,
    /// The first terminating signal that the child was sent, other than for a restart.
    pub terminating: Option<Signal>,
    /// Whether the child is being stopped for a restart.
    is_restarting: bool,
    /// The signals that the previous child handled when it was stopped.
    previously_handled: HandledSignals,
    /// Whether this process adopts orphans, and has no other children than them and the program.
    is_init: bool,
}

impl Supervisor {
    pub fn new(program: Program) -> std::io::Result<Self> {
        let terminal = program.is_attached.then(Terminal::open).flatten();
        let is_init = program.is_attached && getpid().is_init();

        let signals = TERMINATING
            .into_iter()
            .chain(RELOADING)
            .chain(FORWARDED)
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
            relay: None,
            terminating: None,
            is_restarting: false,
            previously_handled: HandledSignals::default(),
            is_init,
        })
    }

    pub fn start(&mut self, variables: &Variables) -> Result<Child, String> {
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

        let relay = self.terminal.as_ref().and_then(|_| {
            let relay = start_relay(&mut command).inspect_err(|error| {
                tracing::warn!(target: LOG, %error, "failed to start a helper process; Ctrl-C will reach only the program");
            });
            relay.ok().flatten()
        });
        if program.is_attached {
            let terminal = self.terminal.as_mut().and_then(Terminal::lend_at_start);
            os::attach(&mut command, terminal);
        }

        let child = command
            .spawn()
            .map_err(|error| format!("{}: {error}", program.path.display()))?;
        if let Some((terminal, group)) = self.terminal.as_mut().zip(process_group_id(&child)) {
            terminal.set_borrower(group);
            self.relay = relay;
        }

        Ok(child)
    }

    /// Forwards signals until `changed` resolves, or else returns the child's result. After a
    /// terminating signal, it also waits for the child's group.
    pub async fn run_until(
        &mut self,
        child: &mut Child,
        group: Option<Pid>,
        stop: &CancellationToken,
        changed: impl Future<Output = ()>,
    ) -> Result<Option<Exit>, String> {
        tokio::select! {
            biased;
            never = self.forward_signals(group) => match never {},
            _ = child.wait() => {}
            () = stop.cancelled() => {}
            () = changed => return Ok(None),
        }

        if stop.is_cancelled() {
            // The signal that stopped the agent may not have been forwarded yet.
            self.forward_signals(group).now_or_never();
            if self.terminating.is_none() {
                self.forward(group, Signal::TERM);
            }
        }

        let status = match self.terminating {
            Some(_) => self.wait_for_group(child, group).await?,
            None => child.wait().await.map_err(|error| error.to_string())?,
        };
        self.finish_relay().await;

        let signal = status.signal().and_then(Signal::from_named_raw);
        // The signal was no reload after all, so it must not leave the program's workers behind.
        if let Some(signal) = signal.filter(|signal| RELOADING.contains(signal))
            && self.program.is_attached
        {
            signal_group(group, signal);
        }

        Ok(Some(Exit {
            code: exit_code(status),
            interrupt: signal.and_then(|signal| self.typed_interrupt(signal)),
        }))
    }

    /// Stops the child and its group. Returns the terminating signal that arrived meanwhile, if any.
    pub async fn stop_for_restart(
        &mut self,
        child: &mut Child,
        group: Option<Pid>,
    ) -> Result<Option<Signal>, String> {
        if !self.program.is_attached {
            signal_group(group, self.program.stop_signal);
            return wait_for_group(child, group, None).await.map(|_| None);
        }
        self.previously_handled.extend(HandledSignals::read(group));
        self.is_restarting = true;
        signal_group(group, self.program.stop_signal);
        self.wait_for_group(child, group).await?;
        self.finish_relay().await;
        self.forward_signals(None).now_or_never();
        self.is_restarting = false;
        if let Some(terminal) = &mut self.terminal {
            terminal.reclaim();
        }
        Ok(self.terminating)
    }

    /// Returns `signal` if it is a keyboard signal that the terminal may have sent.
    pub fn typed_interrupt(&self, signal: Signal) -> Option<Signal> {
        let terminal = self.terminal.as_ref()?;
        // The terminal signals only its foreground group.
        let is_typed = match self.terminating {
            Some(_) => terminal.is_foreground(),
            None => terminal.is_lent(),
        };
        (is_typed && matches!(signal, Signal::INT | Signal::QUIT)).then_some(signal)
    }

    /// Forwards signals until the child and its group have exited.
    async fn wait_for_group(
        &mut self,
        child: &mut Child,
        group: Option<Pid>,
    ) -> Result<ExitStatus, String> {
        let helper = self.relay.as_ref().map(|relay| relay.pid);
        tokio::select! {
            status = wait_for_group(child, group, helper) => status,
            never = self.forward_signals(group) => match never {},
        }
    }

    async fn finish_relay(&mut self) {
        if let Some(relay) = self.relay.take() {
            for signal in relay.finish().await {
                self.note_relayed(signal);
            }
        }
    }

    /// Cancels a restart after Ctrl-C, which would otherwise reach only a program that is exiting.
    fn note_relayed(&mut self, signal: Signal) {
        if self.is_restarting && signal != Signal::WINCH {
            self.terminating.get_or_insert(signal);
        }
    }

    async fn forward_signals(&mut self, group: Option<Pid>) -> Infallible {
        loop {
            let relayed = async {
                match &mut self.relay {
                    Some(relay) => relay.next().await,
                    None => pending().await,
                }
            };
            tokio::select! {
                signal = next_signal(&mut self.signals) => self.forward(group, signal),
                signal = relayed => self.note_relayed(signal),
            }
        }
    }

    fn forward(&mut self, group: Option<Pid>, signal: Signal) {
        if signal == Signal::CHILD && self.is_init {
            os::reap_adopted_children(group);
        }

        let is_for_program = self.program.is_attached
            && match signal {
                // In the foreground, it comes from the terminal. nginx also uses it as a command.
                Signal::WINCH => !self.terminal.as_ref().is_some_and(Terminal::is_foreground),
                _ => RELOADING.contains(&signal),
            };
        match (self.terminal.as_mut().zip(group), signal) {
            (Some((terminal, group)), Signal::CHILD) => terminal.follow_suspension(group),
            (None, Signal::CHILD) => {}
            (Some((terminal, group)), Signal::CONT) => {
                terminal.lend(group);
                signal_group(Some(group), signal);
            }
            // Many programs take a second stop signal as an order to exit at once.
            _ if self.is_restarting && signal == self.program.stop_signal => {}
            _ if is_for_program => self.signal_program(group, signal),
            _ => signal_group(group, signal),
        }

        if TERMINATING.contains(&signal) {
            self.terminating.get_or_insert(signal);
        }
    }

    /// Signals only the child, which leads `group`.
    fn signal_program(&self, group: Option<Pid>, signal: Signal) {
        let Some(program) = group else { return };
        // A restart must not turn a reload into a kill. The next program starts afresh anyway.
        if RELOADING.contains(&signal)
            && self.previously_handled.contains(signal)
            && !HandledSignals::read(group).contains(signal)
        {
            let number = signal.as_raw();
            tracing::warn!(target: LOG, "dropped signal {number}: the program is restarting, and has no handler for it");
            return;
        }
        // The child may have exited. Its ID is not reused while its group exists.
        let _ = kill_process(program, signal);
    }

    /// Waits for a signal that ends this process while it has no child to forward it to.
    pub async fn next_fatal_signal(&mut self) -> Signal {
        loop {
            match next_signal(&mut self.signals).await {
                signal if signal == Signal::HUP || TERMINATING.contains(&signal) => return signal,
                Signal::TSTP => os::suspend_job(Signal::TSTP),
                _ => {}
            }
        }
    }
}

async fn next_signal(all: &mut [(Signal, Signals)]) -> Signal {
    std::future::poll_fn(|context| {
        for (number, signals) in &mut *all {
            if signals.poll_recv(context).is_ready() {
                return std::task::Poll::Ready(*number);
            }
        }
        std::task::Poll::Pending
    })
    .await
}

/// Opens a file for appending, or else inherits the agent's stream.
fn open_output(path: Option<&Path>) -> Result<Stdio, String> {
    let Some(path) = path else {
        return Ok(Stdio::inherit());
    };
    File::options()
        .create(true)
        .append(true)
        .open(path)
        .map(Stdio::from)
        .map_err(|error| format!("{}: {error}", path.display()))
}

/// Waits for the child and its group to exit, killing them after a timeout.
async fn wait_for_group(
    child: &mut Child,
    group: Option<Pid>,
    helper: Option<Pid>,
) -> Result<ExitStatus, String> {
    let status = wait_or_kill(
        child,
        group,
        helper,
        Duration::from_millis(EXEC_STOP_MS_MAX),
    )
    .await;
    status.map_err(|error| error.to_string())
}

/// Returns the exit code, or 128 plus the signal number, as shells do.
fn exit_code(status: ExitStatus) -> i32 {
    let by_signal = || status.signal().map(|signal| 128 + signal);
    status.code().or_else(by_signal).unwrap_or(1)
}
