//! A child process that logs to files, can be signalled, and is killed on drop.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};

use crate::cpu_wait;
use crate::wait::try_eventually;

/// A child process, which may have exited.
pub struct Process {
    name: String,
    child: Child,
    exit_status: Option<ExitStatus>,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl Process {
    /// Starts `command` with its output in `<logs>/<name>.out` and `.err`.
    pub fn spawn(mut command: Command, logs: &Path, name: &str) -> io::Result<Self> {
        fs::create_dir_all(logs)?;
        let stdout = logs.join(format!("{name}.out"));
        let stderr = logs.join(format!("{name}.err"));
        let child = command
            .stdin(Stdio::null())
            .stdout(File::create(&stdout)?)
            .stderr(File::create(&stderr)?)
            .spawn()?;
        // A starved database or mock does not excuse a node that hangs.
        let mut words = command
            .get_args()
            .chain([command.get_program()])
            .map(Path::new);
        if words.any(|word| word.ends_with("tenure") || word.ends_with("raft_node")) {
            cpu_wait::watch(child.id(), name);
        }
        Ok(Self {
            name: name.to_owned(),
            child,
            exit_status: None,
            stdout,
            stderr,
        })
    }

    /// Returns the process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the CPU time that the process has used.
    pub fn cpu_time(&self) -> Result<Duration, String> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid()));
        let stat = stat.map_err(|error| error.to_string())?;
        // User and system time follow the process name, which may contain spaces.
        let fields = stat.rsplit(')').next().unwrap_or_default();
        let times = fields.split_whitespace().skip(11).take(2);
        let ticks: Result<u64, _> = times.map(str::parse::<u64>).sum();
        let ticks = ticks.map_err(|error| error.to_string())?;
        Ok(Duration::from_millis(
            ticks * 1_000 / rustix::param::clock_ticks_per_second(),
        ))
    }

    /// Returns the name used for the log files.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the path of the standard output file.
    pub fn stdout(&self) -> &Path {
        &self.stdout
    }

    /// Returns the path of the standard error file.
    pub fn stderr(&self) -> &Path {
        &self.stderr
    }

    fn signal(&mut self, signal: Signal) {
        // A child keeps its PID until it is reaped, so the signal cannot reach another process.
        if self.exited().is_none()
            && let Some(pid) = Pid::from_raw(self.child.id() as i32)
        {
            let _ = kill_process(pid, signal);
        }
    }

    /// Sends SIGKILL without waiting (to kill several at once).
    pub fn send_kill(&mut self) {
        self.signal(Signal::KILL);
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        self.send_kill();
        if self.exit_status.is_none() {
            self.exit_status = self.child.wait().ok();
        }
        cpu_wait::forget(self.pid());
    }

    /// Pauses the process with SIGSTOP, and waits for it to stop. On a busy machine, its threads
    /// can serve further requests before one of them handles the signal.
    pub fn pause(&mut self) {
        self.signal(Signal::STOP);
        let stat = format!("/proc/{}/stat", self.pid());
        let _ = try_eventually(Duration::from_secs(10), || {
            match fs::read_to_string(&stat) {
                Ok(stat) if !stat.contains(") T ") && !stat.contains(") Z ") => Err(()),
                _ => Ok(()),
            }
        });
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&mut self) {
        self.signal(Signal::CONT);
    }

    /// Limits the size of files that the process can write. A limit of 0 simulates a full disk. The
    /// process must ignore SIGXFSZ to survive this.
    pub fn limit_file_size(&mut self, bytes: u64) -> io::Result<()> {
        let limit = Rlimit {
            current: Some(bytes),
            maximum: Some(bytes),
        };
        // The PID cannot be reused until the child is reaped.
        if self.exited().is_none() {
            let pid = Pid::from_raw(self.child.id() as i32);
            prlimit(pid, Resource::Fsize, limit)?;
        }
        Ok(())
    }

    /// Sends SIGTERM to request a shutdown.
    pub fn terminate(&mut self) {
        self.signal(Signal::TERM);
    }

    /// Sends SIGHUP to reload the configuration. The caller must wait for the reload, as
    /// `ServerNode::reload` does.
    pub fn hang_up(&mut self) {
        self.signal(Signal::HUP);
    }

    /// Sends SIGINT, as Ctrl-C does.
    pub fn interrupt(&mut self) {
        self.signal(Signal::INT);
    }

    /// Returns the exit status if the process has exited.
    pub fn exited(&mut self) -> Option<ExitStatus> {
        if self.exit_status.is_none() {
            self.exit_status = self.child.try_wait().ok().flatten();
        }
        self.exit_status
    }

    /// Waits for the process to exit.
    pub fn wait_exit(&mut self, timeout: Duration) -> Result<ExitStatus, String> {
        try_eventually(timeout, || {
            self.exited()
                .ok_or_else(|| format!("{} is still running", self.name))
        })
    }

    /// Returns whether the process was terminated by SIGKILL.
    pub fn was_killed(&mut self) -> bool {
        self.exited()
            .is_some_and(|status| status.signal() == Some(Signal::KILL.as_raw()))
    }

    /// Returns the last lines of standard output and standard error.
    pub fn log_tail(&self, lines: usize) -> String {
        format!("{}{}", tail(&self.stdout, lines), tail(&self.stderr, lines))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the last `lines` lines of a file under a heading with its name, or an empty string if
/// the file is empty.
pub fn tail(path: &Path, lines: usize) -> String {
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let all: Vec<&str> = text.lines().collect();
    if all.is_empty() {
        return String::new();
    }
    let from = all.len().saturating_sub(lines);
    format!("--- {}\n{}\n", path.display(), all[from..].join("\n"))
}

/// Copies a directory recursively. Skips anything that is not a regular file or directory.
pub fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    fs::set_permissions(to, fs::metadata(from)?.permissions())?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            copy_dir(&entry.path(), &target)?;
        } else if kind.is_file() {
            fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}

/// Runs an installation script in `.ci` and returns the path of the installed program.
pub fn ensure_installed(script: &str, arguments: &[&str]) -> Result<PathBuf, String> {
    tenure_testing::require_system_tier("other programs");

    let script = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../.ci")
        .join(script);
    // Package managers need the user's environment.
    #[allow(clippy::disallowed_methods)]
    let found = Command::new(script).args(arguments).output();
    let found = found.map_err(|error| error.to_string())?;
    let path = String::from_utf8_lossy(&found.stdout).trim().to_owned();
    if found.status.success() {
        Ok(path.into())
    } else {
        Err(String::from_utf8_lossy(&found.stderr).into_owned())
    }
}
