//! Simulates CPU starvation, by pausing processes repeatedly or by applying a cgroup quota.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, sleep};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::random::Random;

/// Repeatedly pauses a set of processes, each on an independent schedule.
pub struct Stutter {
    done: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Stutter {
    /// Pauses each process for `stopped` in every period of roughly `every`. The processes must
    /// outlive the returned value, which resumes them on drop.
    pub fn start(pids: &[u32], stopped: Duration, every: Duration, seed: u64) -> Self {
        let done = Arc::new(AtomicBool::new(false));
        let spawn_thread = |(number, pid): (usize, &u32)| {
            let (done, pid) = (Arc::clone(&done), Pid::from_raw(*pid as i32));
            let mut random = Random::new(seed.wrapping_add(number as u64));
            std::thread::spawn(move || {
                let Some(pid) = pid else { return };
                while !done.load(Ordering::Relaxed) {
                    let _ = kill_process(pid, Signal::STOP);
                    sleep(stopped);
                    let _ = kill_process(pid, Signal::CONT);
                    // Jitter keeps the processes from pausing in lockstep.
                    let running_ms = (every - stopped).as_millis() as u64;
                    sleep(Duration::from_millis(
                        running_ms * 3 / 4 + random.below(running_ms / 2),
                    ));
                }
            })
        };
        let threads = pids.iter().enumerate().map(spawn_thread).collect();
        Self { done, threads }
    }
}

impl Drop for Stutter {
    fn drop(&mut self) {
        self.done.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

/// A cgroup directory in which the current user can create groups with a CPU quota.
#[derive(Clone, Debug)]
pub struct CpuQuotas {
    parent: PathBuf,
    /// Whether this is cgroup v2.
    is_unified: bool,
}

/// The period over which the quota applies.
const PERIOD_US: u32 = 100_000;
/// The prefix of test cgroup names. The PID follows it.
const PREFIX: &str = "tenure-test-";

impl CpuQuotas {
    /// Returns `None` if this machine does not allow setting quotas.
    pub fn find() -> Option<Self> {
        let candidates = [("/sys/fs/cgroup", true), ("/sys/fs/cgroup/cpu", false)];
        candidates.into_iter().find_map(|(parent, is_unified)| {
            let quotas = Self {
                parent: parent.into(),
                is_unified,
            };
            let probe = quotas
                .parent
                .join(format!("{PREFIX}{}", std::process::id()));
            fs::create_dir(&probe).ok()?;
            let works = probe.join(quotas.quota_file()).is_file();
            let _ = fs::remove_dir(&probe);
            works.then_some(quotas)
        })
    }

    fn quota_file(&self) -> &'static str {
        if self.is_unified {
            "cpu.max"
        } else {
            "cpu.cfs_quota_us"
        }
    }

    /// Returns a command prefix that limits a program to `millicores`. It creates a cgroup, joins
    /// it, and then executes the program.
    pub fn launcher(&self, millicores: u32) -> Vec<String> {
        let quota = PERIOD_US / 1_000 * millicores;
        let value = if self.is_unified {
            format!("{quota} {PERIOD_US}")
        } else {
            quota.to_string()
        };
        let (parent, file) = (self.parent.display(), self.quota_file());
        let script = format!(
            "g={parent}/{PREFIX}$$ && mkdir $g && echo {value} > $g/{file} && \
             echo $$ > $g/cgroup.procs && exec \"$@\""
        );
        ["sh", "-c", &script, "sh"].map(str::to_owned).to_vec()
    }

    /// Removes the cgroups of exited processes, including those left by interrupted tests.
    pub fn clean(&self) {
        let groups = fs::read_dir(&self.parent).into_iter().flatten().flatten();
        for group in groups {
            if group.file_name().to_string_lossy().starts_with(PREFIX) {
                // The kernel refuses to remove a group that still has processes.
                let _ = fs::remove_dir(group.path());
            }
        }
    }
}
