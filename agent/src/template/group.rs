//! Stops a child process together with the other members of its process group.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions, setpgid, test_kill_process_group, waitpgid};
use tokio::process::Child;
use tokio::time::{sleep, timeout};

use super::child::LOG;
use super::command::signal_group;
use super::platform::has_only_zombies;
use crate::limits::{EXEC_GROUP_POLL_MS, EXEC_KILL_MS_MAX};

/// Waits until the child and its group have exited, and kills them after `limit`. `helper` is a child
/// of this process that is a member of the group, but is not waited for.
pub(super) async fn wait_or_kill(
    child: &mut Child,
    group: Option<Pid>,
    helper: Option<Pid>,
    limit: Duration,
) -> io::Result<ExitStatus> {
    if timeout(limit, wait(child, group, helper)).await.is_err() {
        tracing::warn!(target: LOG, "the child process or its group did not exit within {} s; killing it", limit.as_secs());
        signal_group(group, Signal::KILL);
        // A member that runs as another user survives the signal.
        let _ = timeout(
            Duration::from_millis(EXEC_KILL_MS_MAX),
            wait(child, group, helper),
        )
        .await;
    }
    child.wait().await
}

async fn wait(child: &mut Child, group: Option<Pid>, helper: Option<Pid>) {
    // The child keeps its status, which `is_running` would otherwise consume.
    let _ = child.wait().await;
    while group.is_some_and(|group| is_running_without(helper, group)) {
        sleep(Duration::from_millis(EXEC_GROUP_POLL_MS)).await;
    }
}

/// Takes `helper` out of the group for the check. It returns unless the group is gone.
fn is_running_without(helper: Option<Pid>, group: Pid) -> bool {
    let move_helper = |group| helper.map(|helper| setpgid(Some(helper), group));
    move_helper(helper);
    let is_running = is_running(group);
    move_helper(Some(group));
    is_running
}

fn is_running(group: Pid) -> bool {
    // As PID 1, this process adopts the orphaned members.
    while let Ok(Some(_)) = waitpgid(group, WaitOptions::NOHANG) {}
    test_kill_process_group(group).is_ok() && !has_only_zombies(group)
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use tenure_testing::time_limit;
    use tokio::io::AsyncReadExt as _;
    use tokio::process::Command;

    use super::super::command::process_group_id;
    use super::*;

    #[tokio::test]
    async fn a_member_that_ignores_sigterm_is_killed_after_its_shell_has_exited() {
        let mut command = Command::new("sh");
        command.args(["-c", "(trap '' TERM; echo; exec sleep 600); echo done"]);
        let mut child = command
            .process_group(0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (group, mut output) = (process_group_id(&child), child.stdout.take().unwrap());
        output.read_u8().await.unwrap();
        signal_group(group, Signal::TERM);
        wait_or_kill(&mut child, group, None, Duration::from_millis(200))
            .await
            .unwrap();
        // The pipe closes when its last writer exits.
        let end = timeout(time_limit(Duration::from_secs(60)), output.read(&mut [0])).await;
        assert_eq!(end.unwrap().unwrap(), 0);
    }

    #[tokio::test]
    async fn a_zombie_does_not_count_as_running() {
        let mut command = std::process::Command::new("cat");
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
        let group = Pid::from_child(&child);
        assert!(!has_only_zombies(group));
        drop(child.stdin.take());
        let exited = async {
            while !has_only_zombies(group) {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(time_limit(Duration::from_secs(60)), exited)
            .await
            .unwrap();
        child.wait().unwrap();
    }
}
