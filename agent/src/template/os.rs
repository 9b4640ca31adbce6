//! The system calls of job control that have no safe wrapper.

#![allow(unsafe_code)]

use std::fs::File;
use std::sync::Arc;
use std::{mem, ptr};

use rustix::process::{
    Pid, Signal, WaitOptions, getpgrp, getpid, kill_current_process_group, kill_process, waitpid,
};
use rustix::termios::tcsetpgrp;
use tokio::process::Command;

/// Makes the child take `terminal` before its program starts, and receive SIGTERM if the calling
/// thread dies.
pub(super) fn attach(command: &mut Command, terminal: Option<Arc<File>>) {
    let prepare = move || {
        if let Some(terminal) = &terminal {
            take_terminal(terminal);
        }
        super::platform::terminate_with_parent()
    };
    // SAFETY: `prepare` makes only async-signal-safe system calls, and does not allocate.
    unsafe { command.pre_exec(prepare) };
}

/// Moves this process group to the foreground. Does nothing if the terminal has hung up.
pub(super) fn take_terminal(terminal: &File) {
    // SAFETY: Zero is a valid signal set, and the pointers refer to local variables.
    unsafe {
        // From the background, the call would otherwise suspend this process.
        let mut blocked = mem::zeroed();
        let mut previous = mem::zeroed();
        libc::sigemptyset(&raw mut blocked);
        libc::sigaddset(&raw mut blocked, libc::SIGTTOU);
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const blocked, &raw mut previous);
        let _ = tcsetpgrp(terminal, getpgrp());
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const previous, ptr::null_mut());
    }
}

/// Suspends this process group with `signal`, even if it has a handler. Called on the main thread,
/// it returns when the job continues, or at once if no shell could continue it.
pub(super) fn suspend_job(signal: Signal) {
    signal_job(signal, libc::SIG_DFL);
}

/// Sends `signal` to the other members of this process group.
#[cfg_attr(target_os = "macos", expect(dead_code, reason = "for the relay"))]
pub(super) fn signal_rest_of_job(signal: Signal) {
    signal_job(signal, libc::SIG_IGN);
}

/// Sends `signal` to this process group, while this process has the disposition `own`.
fn signal_job(signal: Signal, own: libc::sighandler_t) {
    // SAFETY: Zero is a valid `sigaction`, `own` is not a function, and the previous action is restored.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        let mut previous = mem::zeroed();
        action.sa_sigaction = own;
        libc::sigaction(signal.as_raw(), &raw const action, &raw mut previous);
        let _ = kill_current_process_group(signal);
        libc::sigaction(signal.as_raw(), &raw const previous, ptr::null_mut());
    }
}

/// Sends `signal` to this process, with the default action restored.
pub(super) fn die_of(signal: Signal) {
    // SAFETY: A zeroed `sigaction` selects the default action.
    unsafe {
        let default = mem::zeroed();
        libc::sigaction(signal.as_raw(), &raw const default, ptr::null_mut());
    }
    let _ = kill_process(getpid(), signal);
}

/// The signals that a process catches or ignores.
#[derive(Clone, Copy, Default)]
pub(super) struct HandledSignals(u64);

impl HandledSignals {
    /// Returns an empty set if the system does not describe the process.
    pub fn read(process: Option<Pid>) -> Self {
        Self(process.map_or(0, super::platform::handled_signals))
    }

    pub fn extend(&mut self, other: Self) {
        self.0 |= other.0;
    }

    pub fn contains(self, signal: Signal) -> bool {
        self.0 & (1 << (signal.as_raw() - 1)) != 0
    }
}

/// Reaps the children that have exited, up to `program`, whose status its owner collects.
pub(super) fn reap_adopted_children(program: Option<Pid>) {
    loop {
        // SAFETY: Zero is a valid `siginfo_t`, and its process ID stays zero if no child has exited.
        let pid = unsafe {
            let mut info: libc::siginfo_t = mem::zeroed();
            libc::waitid(
                libc::P_ALL,
                0,
                &raw mut info,
                libc::WEXITED | libc::WNOHANG | libc::WNOWAIT,
            );
            Pid::from_raw(info.si_pid())
        };
        if pid.is_none() || pid == program || waitpid(pid, WaitOptions::NOHANG).is_err() {
            return;
        }
    }
}

/// Returns whether this process ignores `signal`, as it ignores SIGHUP under `nohup`.
pub(super) fn is_ignored(signal: Signal) -> bool {
    // SAFETY: Zero is a valid `sigaction`, and without a new action the call only reads.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(signal.as_raw(), ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    }
}
