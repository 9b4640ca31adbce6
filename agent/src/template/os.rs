//! The system calls of job control that have no safe wrapper.

#![allow(unsafe_code)]

use std::fs::File;
use std::sync::Arc;
use std::{mem, ptr};

use rustix::process::{
    Pid, Signal, WaitOptions, getpgrp, getpid, kill_current_process_group, kill_process,
    set_parent_process_death_signal, waitpid,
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
        Ok(set_parent_process_death_signal(Some(Signal::TERM))?)
    };
    // SAFETY: `prepare` makes only async-signal-safe system calls, and does not allocate.
    unsafe { command.pre_exec(prepare) };
}

/// Moves this process group to the foreground. Does nothing if the terminal has hung up.
pub(super) fn take_terminal(terminal: &File) {
    // SAFETY: Zero is a valid signal set, and the pointers refer to local variables.
    unsafe {
        // From the background, the call would otherwise suspend this process.
        let (mut blocked, mut previous) = (mem::zeroed(), mem::zeroed());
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
    // SAFETY: A zeroed `sigaction` selects the default action, and the previous one is restored.
    unsafe {
        let (default, mut previous) = (mem::zeroed(), mem::zeroed());
        libc::sigaction(signal.as_raw(), &raw const default, &raw mut previous);
        let _ = kill_current_process_group(signal);
        libc::sigaction(signal.as_raw(), &raw const previous, ptr::null_mut());
    }
}

/// Sends `signal` to this process or its whole group, with the default action restored.
pub(super) fn die_of(signal: Signal, includes_group: bool) {
    // SAFETY: A zeroed `sigaction` selects the default action.
    unsafe {
        let default = mem::zeroed();
        libc::sigaction(signal.as_raw(), &raw const default, ptr::null_mut());
    }
    let _ = match includes_group {
        true => kill_current_process_group(signal),
        false => kill_process(getpid(), signal),
    };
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
