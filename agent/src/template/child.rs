//! Supervises the `exec` child process, which gets secrets in its environment. It receives the
//! agent's signals and is restarted when a variable changes. The agent exits when it does.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use futures_util::FutureExt as _;
use rustix::process::Signal;
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as Signals, SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::command::{end_group, group_of};
use super::config::Exec;
use crate::limits::EXEC_END_MS_MAX;

/// The rendered environment variables. They are published only once all are available.
pub(super) type Variables = BTreeMap<String, OsString>;

const LOG: &str = "tenure_agent::exec::server";

/// Signals forwarded to the child, and whether each requests termination.
const PASSED: [(Signal, bool); 8] = [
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
    let mut signals =
        Passed::new().map_err(|error| format!("failed to install signal handlers: {error}"))?;
    loop {
        let current = tokio::select! {
            () = stop.cancelled() => return Ok(0),
            set = variables.wait_for(Option::is_some) => match set {
                Ok(set) => set.clone().unwrap_or_default(),
                Err(_) => return Ok(0),
            },
        };
        variables.mark_unchanged();
        let mut child = start(&exec, current)?;
        tracing::info!(target: LOG, "started the child process: pid={}", child.id().unwrap_or_default());
        let ended = tokio::select! {
            ended = watch(&mut child, &mut signals, &stop) => Some(ended),
            () = changed(&mut variables, exec.restarts) => None,
        };
        match ended {
            Some(ended) => return ended,
            None => {
                tracing::info!(target: LOG, "an environment variable changed; restarting the child process");
                end(&mut child, Some(exec.stop_signal)).await?;
            }
        }
    }
}

fn start(exec: &Exec, variables: Variables) -> Result<Child, String> {
    let (program, arguments) = exec.command.split_first().ok_or("the command is empty")?;
    let mut command = Command::new(program);
    command.args(arguments).envs(variables);
    // Use a separate process group, so that the child and its descendants get signals only through
    // the agent.
    command.process_group(0).kill_on_drop(true);
    command
        .spawn()
        .map_err(|error| format!("{program}: {error}"))
}

async fn changed(variables: &mut watch::Receiver<Option<Variables>>, restarts: bool) {
    if !restarts || variables.changed().await.is_err() {
        std::future::pending().await
    }
}

/// Forwards signals until the child exits.
async fn watch(
    child: &mut Child,
    signals: &mut Passed,
    stop: &CancellationToken,
) -> Result<i32, String> {
    let mut told = false;
    loop {
        let group = group_of(child);
        tokio::select! {
            status = child.wait() => return status.map(code).map_err(|error| error.to_string()),
            (signal, ends) = signals.next() => {
                end_group(group, signal);
                told |= ends;
            }
            () = stop.cancelled() => {
                // The signal that stopped the agent may not have been forwarded yet.
                while let Some((signal, ends)) = signals.next().now_or_never() {
                    end_group(group, signal);
                    told |= ends;
                }
                return end(child, (!told).then_some(Signal::TERM)).await;
            }
        }
    }
}

/// Sends `signal` and waits for the child to exit, killing it after a timeout.
async fn end(child: &mut Child, signal: Option<Signal>) -> Result<i32, String> {
    let group = group_of(child);
    if let Some(signal) = signal {
        end_group(group, signal);
    }
    let time = Duration::from_millis(EXEC_END_MS_MAX);
    let status = match tokio::time::timeout(time, child.wait()).await {
        Ok(status) => status,
        Err(_) => {
            tracing::warn!(target: LOG, "the child process did not exit within {} s; killing it", time.as_secs());
            end_group(group, Signal::KILL);
            child.wait().await
        }
    };
    status.map(code).map_err(|error| error.to_string())
}

/// Returns the exit code, or 128 plus the signal number, as shells do.
fn code(status: ExitStatus) -> i32 {
    let by_signal = || status.signal().map(|signal| 128 + signal);
    status.code().or_else(by_signal).unwrap_or(1)
}

struct Passed(Vec<(Signal, bool, Signals)>);

impl Passed {
    fn new() -> std::io::Result<Self> {
        let one = |(number, ends): (Signal, bool)| {
            Ok((number, ends, signal(SignalKind::from_raw(number.as_raw()))?))
        };
        PASSED
            .into_iter()
            .map(one)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Returns the next signal, and whether it requests termination.
    async fn next(&mut self) -> (Signal, bool) {
        std::future::poll_fn(|context| {
            for (number, ends, signals) in &mut self.0 {
                if signals.poll_recv(context).is_ready() {
                    return std::task::Poll::Ready((*number, *ends));
                }
            }
            std::task::Poll::Pending
        })
        .await
    }
}
