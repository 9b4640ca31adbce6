//! Job control for a child process in its own process group: lends it the controlling terminal, and
//! suspends this process when the child is suspended, so that a shell sees one job.

use std::fs::File;
use std::io::{IsTerminal as _, stdin, stdout};
use std::os::fd::AsFd as _;
use std::sync::Arc;

use rustix::fs::{FileType, fstat};
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getpgrp, test_kill_process_group, waitid,
};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

use super::command::signal_group;
use super::os;

/// The controlling terminal.
pub(super) struct Terminal {
    device: Arc<File>,
    /// Whether the child gets the terminal whenever this job is in the foreground.
    is_wanted: bool,
    is_lent: bool,
    /// The process group of the current child.
    borrower: Option<Pid>,
}

impl Terminal {
    /// Returns `None` if this process has no controlling terminal.
    pub fn open() -> Option<Self> {
        let device = Arc::new(File::open("/dev/tty").ok()?);
        let is_piped = fstat(stdout().as_fd())
            .is_ok_and(|output| FileType::from_raw_mode(output.st_mode) == FileType::Fifo);
        Some(Self {
            device,
            // In a pipeline, another program such as a pager may need the terminal. The child then
            // gets it only when it tries to use it.
            is_wanted: stdin().is_terminal() && !is_piped,
            is_lent: false,
            borrower: None,
        })
    }

    pub fn is_lent(&self) -> bool {
        self.is_lent
    }

    pub fn is_foreground(&self) -> bool {
        tcgetpgrp(&self.device) == Ok(getpgrp())
    }

    pub fn set_borrower(&mut self, group: Pid) {
        self.borrower = Some(group);
    }

    /// Returns the device if a child that starts now must take it.
    pub fn lend_at_start(&mut self) -> Option<Arc<File>> {
        self.is_lent = self.is_wanted && self.is_foreground();
        self.is_lent.then(|| Arc::clone(&self.device))
    }

    /// Lends the terminal to a running child, if it wants it and this job is in the foreground.
    pub fn lend(&mut self, group: Pid) {
        if self.is_wanted && self.is_foreground() {
            self.is_lent = tcsetpgrp(&self.device, group).is_ok();
        }
    }

    pub fn reclaim(&mut self) {
        // If Ctrl-C stopped the calling script, its shell has already taken the terminal back.
        let is_taken = tcgetpgrp(&self.device).is_ok_and(|group| {
            Some(group) != self.borrower && test_kill_process_group(group) != Err(Errno::SRCH)
        });
        if std::mem::take(&mut self.is_lent) && !is_taken {
            os::take_terminal(&self.device);
        }
    }

    /// Handles a suspension of the child, if there is one to report.
    pub fn follow_suspension(&mut self, child: Pid) {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG;
        let status = waitid(WaitId::Pid(child), options).ok().flatten();
        let signal = status.and_then(|status| status.stopping_signal());
        let Some(signal) = signal.and_then(Signal::from_named_raw) else {
            return;
        };

        let needs_terminal = signal == Signal::TTIN || signal == Signal::TTOU;
        // If the child lacks the terminal, the sender of SIGSTOP must continue it.
        if signal == Signal::STOP && !self.is_lent {
            return;
        }

        self.is_wanted |= needs_terminal;
        self.reclaim();
        if !needs_terminal {
            os::suspend_job(Signal::TSTP);
        } else if !self.is_foreground() {
            os::suspend_job(signal);
        }

        // In the background, the child continues with the SIGCONT that this process forwards.
        if self.is_foreground() {
            self.lend(child);
            signal_group(Some(child), Signal::CONT);
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.reclaim();
    }
}
