//! Supervises the `exec` child process, which gets secrets in its environment. It receives the
//! agent's signals and is restarted when a variable changes. The agent exits when it does.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures_util::FutureExt as _;
use rustix::process::Signal;
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as Signals, SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::command::{process_group_id, signal_group};
use super::config::Exec;
use crate::limits::EXEC_STOP_MS_MAX;

/// The rendered environment variables. They are published only once all are available.
pub(super) type Variables = BTreeMap<String, OsString>;

const LOG: &str = "tenure_agent::exec::server";

/// Signals forwarded to the child, and whether each requests termination.
const FORWARDED_SIGNALS: [(Signal, bool); 8] = [
    (Signal::HUP, false),
    (Signal::USR1, false),
    (Signal::USR2, false),
    (Signal::WINCH, false),
    (Signal::CONT, false),
    (Signal::INT, true),
    (Signal::QUIT, true),
    (Signal::TERM, true),
];

/// Runs the child process until it exits or the agent stops, and returns its exit code.
pub(super) async fn supervise(
    exec: Exec,
    mut variables: watch::Receiver<Option<Variables>>,
    stop: CancellationToken,
) -> Result<i32, String> {
    let mut signals = ForwardedSignals::new()
        .map_err(|error| format!("failed to install signal handlers: {error}"))?;
    loop {
        let current = tokio::select! {
            () = stop.cancelled() => return Ok(0),
            rendered = variables.wait_for(Option::is_some) => match rendered {
                Ok(rendered) => rendered.clone().unwrap_or_default(),
                Err(_) => return Ok(0),
            },
        };
        variables.mark_unchanged();
        let mut child = start(&exec, current)?;
        tracing::info!(target: LOG, "started the child process: pid={}", child.id().unwrap_or_default());
        let exited = tokio::select! {
            exited = forward_signals_until_exit(&mut child, &mut signals, &stop) => Some(exited),
            () = wait_for_restart(&mut variables, exec.restart_on_change) => None,
        };
        match exited {
            Some(exited) => return exited,
            None => {
                tracing::info!(target: LOG, "an environment variable changed; restarting the child process");
                terminate(&mut child, Some(exec.stop_signal)).await?;
            }
        }
    }
}

fn start(exec: &Exec, variables: Variables) -> Result<Child, String> {
    let (program, arguments) = exec.command.split_first().ok_or("the command is empty")?;
    let mut command = Command::new(program);
    command.args(arguments).envs(variables);
    command.stdout(open_output(exec.stdout.as_deref())?);
    command.stderr(open_output(exec.stderr.as_deref())?);
    // Use a separate process group, so that the child and its descendants get signals only through
    // the agent.
    command.process_group(0).kill_on_drop(true);
    command
        .spawn()
        .map_err(|error| format!("{program}: {error}"))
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

/// Forwards signals until the child exits.
async fn forward_signals_until_exit(
    child: &mut Child,
    signals: &mut ForwardedSignals,
    stop: &CancellationToken,
) -> Result<i32, String> {
    let mut termination_sent = false;
    loop {
        let group = process_group_id(child);
        tokio::select! {
            status = child.wait() => return status.map(exit_code).map_err(|error| error.to_string()),
            (signal, terminates) = signals.next() => {
                signal_group(group, signal);
                termination_sent |= terminates;
            }
            () = stop.cancelled() => {
                // The signal that stopped the agent may not have been forwarded yet.
                while let Some((signal, terminates)) = signals.next().now_or_never() {
                    signal_group(group, signal);
                    termination_sent |= terminates;
                }
                return terminate(child, (!termination_sent).then_some(Signal::TERM)).await;
            }
        }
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

struct ForwardedSignals(Vec<(Signal, bool, Signals)>);

impl ForwardedSignals {
    fn new() -> std::io::Result<Self> {
        let listen = |(number, terminates): (Signal, bool)| {
            Ok((
                number,
                terminates,
                signal(SignalKind::from_raw(number.as_raw()))?,
            ))
        };
        FORWARDED_SIGNALS
            .into_iter()
            .map(listen)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Returns the next signal, and whether it requests termination.
    async fn next(&mut self) -> (Signal, bool) {
        std::future::poll_fn(|context| {
            for (number, terminates, signals) in &mut self.0 {
                if signals.poll_recv(context).is_ready() {
                    return std::task::Poll::Ready((*number, *terminates));
                }
            }
            std::task::Poll::Pending
        })
        .await
    }
}
