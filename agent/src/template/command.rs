//! Runs a template's command. Its output may contain secrets, so only its exit status is logged.

use std::ffi::OsString;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command as Process};

/// A command to run after a file has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    words: Vec<String>,
    timeout: Duration,
    /// Variables in addition to the agent's own.
    pub(super) environment: Vec<(&'static str, OsString)>,
}

/// A running command. Its whole process group is killed on drop.
struct Running {
    child: Child,
    group: Option<Pid>,
}

impl Drop for Running {
    fn drop(&mut self) {
        signal_group(self.group, Signal::KILL);
    }
}

/// Sends a signal to a process group.
pub(super) fn signal_group(group: Option<Pid>, signal: Signal) {
    if let Some(group) = group {
        // The group may already have exited.
        let _ = kill_process_group(group, signal);
    }
}

pub(super) fn process_group_id(child: &Child) -> Option<Pid> {
    child
        .id()
        .and_then(|id| i32::try_from(id).ok())
        .and_then(Pid::from_raw)
}

impl Command {
    /// Creates a command from a program with its arguments, and a timeout.
    pub fn new(words: Vec<String>, timeout: Duration) -> Self {
        Self {
            words,
            timeout,
            environment: Vec::new(),
        }
    }

    /// Returns the program's name for logs. Arguments are omitted because they may be secrets.
    pub fn name(&self) -> &str {
        let is_shell = self.words.first().is_some_and(|first| first == "sh");
        let program_index = if is_shell { 2 } else { 0 };
        let command = self.words.get(program_index).map_or("", String::as_str);
        let first = command.split_whitespace().next();
        // A leading `KEY=value` may hold a secret, too.
        first.filter(|word| !word.contains('=')).unwrap_or("sh")
    }

    /// Runs the command to completion.
    ///
    /// # Errors
    /// The command failed or timed out. The message does not include its output.
    pub async fn run(&self) -> Result<(), String> {
        let Some((program, arguments)) = self.words.split_first() else {
            return Ok(());
        };

        let mut process = Process::new(program);
        process.args(arguments).process_group(0).kill_on_drop(true);
        process.envs(self.environment.iter().cloned());
        process.stdin(Stdio::null()).stdout(Stdio::null());
        // Do not use a pipe: it would be closed when the command exits, which would kill any daemon
        // that the command started and that still writes to it.
        process.stderr(Stdio::null());

        let child = process
            .spawn()
            .map_err(|error| format!("failed to start: {error}"))?;
        let group = process_group_id(&child);
        let mut running = Running { child, group };

        let result = tokio::time::timeout(self.timeout, running.child.wait()).await;
        let status = result.map_err(|_| {
            format!(
                "did not exit within {} s, and was killed",
                self.timeout.as_secs()
            )
        })?;

        // Leave any daemons that it started running.
        running.group = None;
        match status {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!(
                "failed: {status}; its output is not logged because it may contain secrets"
            )),
            Err(error) => Err(format!("failed to wait for it: {error}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_testing::time_limit;

    use super::*;

    fn shell(text: &str, timeout: Duration) -> Command {
        let words = ["sh", "-c", text].map(str::to_owned);
        Command::new(words.to_vec(), timeout)
    }

    #[tokio::test]
    async fn error_has_exit_status_but_no_output() {
        let long = time_limit(Duration::from_secs(30));
        assert_eq!(shell("exit 0", long).run().await, Ok(()));
        let failed = shell("echo canary >&2; exit 3", long).run().await;
        let failed = failed.unwrap_err();
        assert!(
            failed.contains("exit status: 3") && !failed.contains("canary"),
            "{failed}"
        );
        assert_eq!(shell("reload canary", long).name(), "reload");
        assert_eq!(shell("KEY=canary reload", long).name(), "sh");
        // Background processes are not waited for.
        assert_eq!(shell("sleep 20 &", long).run().await, Ok(()));
    }

    #[tokio::test]
    async fn hung_command_is_killed_with_its_process_group() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        let text = format!("sleep 600 & echo $! > {}; wait", file.display());
        let limit = time_limit(Duration::from_secs(10));
        let running = tokio::spawn(async move { shell(&text, limit).run().await });
        let pid = loop {
            match std::fs::read_to_string(&file) {
                Ok(pid) if pid.ends_with('\n') => break pid,
                _ => assert!(!running.is_finished(), "the command did not start"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };

        // A paused clock skips ahead to the command's timeout.
        tokio::time::pause();
        assert!(running.await.unwrap().unwrap_err().contains("was killed"));
        tokio::time::resume();

        let state = || std::fs::read_to_string(format!("/proc/{}/stat", pid.trim()));
        let deadline = std::time::Instant::now() + limit;
        while state().is_ok_and(|state| !state.contains(") Z ")) {
            assert!(
                std::time::Instant::now() < deadline,
                "the process is still running"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}
