//! Runs the ssh program with a certificate.

use std::{ffi::OsString, fs, io, os::unix::process::ExitStatusExt, path::Path, process::Stdio};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tempfile::TempDir;
use tokio::{
    process::{Child, Command},
    signal::unix::{SignalKind, signal},
};

use crate::failure::{Failure, code};

/// An invocation of ssh, and the temporary files that it reads.
pub(super) struct Session<'a> {
    program: &'a str,
    /// The options that precede the user's arguments, and so take precedence.
    options: Vec<OsString>,
    arguments: &'a [OsString],
    directory: TempDir,
}

impl<'a> Session<'a> {
    pub fn new(program: &'a str, arguments: &'a [OsString]) -> Result<Self, Failure> {
        let directory = TempDir::with_prefix("tenure-ssh-").map_err(temporary_file_error)?;
        Ok(Self {
            program,
            options: Vec::new(),
            arguments,
            directory,
        })
    }

    /// Returns the name under which ssh logs in. Unless the first argument contains it, ssh resolves
    /// it from its options and configuration.
    pub async fn remote_user(&self) -> Result<String, Failure> {
        let first = self.arguments.first().and_then(|word| word.to_str());
        let first = first.filter(|word| !word.starts_with('-') && !word.starts_with("ssh://"));
        if let Some((user, _)) = first.and_then(|word| word.rsplit_once('@'))
            && !user.is_empty()
        {
            return Ok(user.to_owned());
        }

        let mut command = Command::new(self.program);
        command.arg("-G").args(self.arguments).stdin(Stdio::null());
        let output = command
            .output()
            .await
            .map_err(|error| self.failure(&error))?;

        let settings = String::from_utf8_lossy(&output.stdout);
        let user = settings.lines().find_map(|line| line.strip_prefix("user "));
        user.map(str::to_owned).ok_or_else(|| {
            Failure::local("Error: failed to find the remote user's name; write user@host")
                .with_note(String::from_utf8_lossy(&output.stderr).trim())
        })
    }

    pub fn set_option(&mut self, name: &str, value: &str) {
        self.options
            .extend(["-o".into(), format!("{name}={value}").into()]);
    }

    /// Sets an option to the path of a temporary file with this content.
    fn set_file_option(&mut self, name: &str, content: &str) -> Result<(), Failure> {
        let path = self.directory.path().join(name);
        fs::write(&path, content).map_err(temporary_file_error)?;
        // ssh splits the value at spaces, and expands `%`.
        let path = path.display().to_string().replace('%', "%%");
        self.set_option(name, &format!("\"{path}\""));
        Ok(())
    }

    pub fn authenticate_with(&mut self, key: &Path, certificate: &str) -> Result<(), Failure> {
        self.options.extend(["-i".into(), key.into()]);
        self.set_file_option("CertificateFile", certificate)
    }

    /// Accepts only hosts that match `patterns` and have a certificate from this CA.
    pub fn trust_only(&mut self, patterns: &str, ca: &str) -> Result<(), Failure> {
        self.set_option("StrictHostKeyChecking", "yes");
        self.set_option("GlobalKnownHostsFile", "/dev/null");
        let line = format!("@cert-authority {patterns} {}\n", ca.trim());
        self.set_file_option("UserKnownHostsFile", &line)
    }

    /// Runs ssh and returns its exit code. SIGTERM and SIGHUP are forwarded to it. Dropping the
    /// future, as SIGINT does, stops it.
    pub async fn run(&self) -> Result<u8, Failure> {
        let status = async {
            let mut terminate = signal(SignalKind::terminate())?;
            let mut hangup = signal(SignalKind::hangup())?;
            let mut command = Command::new(self.program);
            let mut ssh = Process(command.args(&self.options).args(self.arguments).spawn()?);

            loop {
                let received = tokio::select! {
                    status = ssh.0.wait() => return status,
                    _ = terminate.recv() => Signal::TERM,
                    _ = hangup.recv() => Signal::HUP,
                };
                if let Some(pid) = ssh.pid() {
                    kill_process(pid, received)?;
                }
            }
        };

        let status = status.await.map_err(|error| self.failure(&error))?;
        let status = status.code().or(status.signal().map(|number| 128 + number));
        Ok(status
            .and_then(|status| u8::try_from(status).ok())
            .unwrap_or(code::LOCAL))
    }

    fn failure(&self, error: &io::Error) -> Failure {
        Failure::local(format!("Error running {}: {error}", self.program))
    }
}

/// The ssh process. Dropping it stops the process, and waits until it has exited.
struct Process(Child);

impl Process {
    /// Returns the process ID, unless the exit status has been collected.
    fn pid(&self) -> Option<Pid> {
        Pid::from_raw(self.0.id()?.try_into().ok()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // After SIGKILL, ssh could not restore the terminal's mode.
        if let Some(pid) = self.pid()
            && kill_process(pid, Signal::TERM).is_ok()
        {
            let _ = waitpid(Some(pid), WaitOptions::empty());
        }
    }
}

fn temporary_file_error(error: io::Error) -> Failure {
    Failure::local(format!("Error writing a temporary file: {error}"))
}
