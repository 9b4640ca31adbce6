//! Passes the terminal's signals on to the caller of `tenure run`.
//!
//! A terminal signals only its foreground process group, which is the program's. Without the wrapper,
//! a calling script would be in that group too. So a helper process joins the group and reports these
//! signals, and this process sends them to its own group. The program must never get them twice.

#![allow(unsafe_code)]

use std::future::pending;
use std::io::Read as _;
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixStream as BlockingStream;
use std::time::Duration;
use std::{io, mem, ptr};

use rustix::net::{SendFlags, send};
use rustix::process::{Pid, Signal, WaitOptions, getpgrp, setpgid, waitpid};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::time::timeout;

use crate::limits::EXEC_KILL_MS_MAX;
use crate::template::os;

/// The signals that a terminal sends, except those of job control.
const RELAYED: [libc::c_int; 4] = [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGWINCH];

/// The helper process. It exits when its socket is closed.
pub(crate) struct Relay {
    pub pid: Pid,
    /// Receives one byte for each signal.
    socket: UnixStream,
}

impl Relay {
    /// Starts a helper that joins the process group of `program` before that is executed.
    pub fn start(program: &mut Command) -> io::Result<Self> {
        let (socket, theirs) = UnixStream::pair()?;
        let (inviting, invited) = BlockingStream::pair()?;

        // SAFETY: Zero is a valid signal set, and the pointers refer to local variables. The new
        // process runs only `report_signals`.
        let (pid, error) = unsafe {
            // The helper must not run this process's handlers, nor be stopped or killed with the program.
            let mut all = mem::zeroed();
            let mut previous = mem::zeroed();
            libc::sigfillset(&raw mut all);
            libc::pthread_sigmask(libc::SIG_BLOCK, &raw const all, &raw mut previous);

            let pid = libc::fork();
            if pid == 0 {
                drop(inviting);
                join_group(invited);
                report_signals(theirs.as_raw_fd());
            }
            let error = io::Error::last_os_error();

            libc::pthread_sigmask(libc::SIG_SETMASK, &raw const previous, ptr::null_mut());
            (pid, error)
        };
        let pid = Pid::from_raw(pid.max(0)).ok_or(error)?;

        let invite = move || {
            // The helper closes its end once it has joined. Without a helper, the program runs anyway.
            let group = getpgrp().as_raw_pid().to_ne_bytes();
            let _ = send(&inviting, &group, SendFlags::NOSIGNAL);
            let _ = (&inviting).read_exact(&mut [0]);
            Ok(())
        };
        // SAFETY: `invite` makes only async-signal-safe system calls, and does not allocate.
        unsafe { program.pre_exec(invite) };

        Ok(Self { pid, socket })
    }

    /// Passes on the next signal, and returns it. Cancel safe.
    pub async fn next(&mut self) -> Signal {
        match self.pass_on().await {
            Some(signal) => signal,
            None => pending().await,
        }
    }

    /// Stops the helper. Passes on the signals that it has received by now, and returns them.
    pub async fn finish(mut self) -> Vec<Signal> {
        let mut signals = Vec::new();
        let draining = async {
            let _ = self.socket.shutdown().await;
            while let Some(signal) = self.pass_on().await {
                signals.push(signal);
            }
        };
        if timeout(Duration::from_millis(EXEC_KILL_MS_MAX), draining)
            .await
            .is_ok()
        {
            let _ = waitpid(Some(self.pid), WaitOptions::empty());
        }
        signals
    }

    /// Returns `None` once the helper has exited.
    async fn pass_on(&mut self) -> Option<Signal> {
        let signal = Signal::from_named_raw(self.socket.read_u8().await.ok()?.into())?;
        os::signal_rest_of_job(signal);
        Some(signal)
    }
}

/// Moves the helper to the process group whose ID arrives on `socket`.
fn join_group(mut socket: BlockingStream) {
    let mut group = [0; 4];
    if socket.read_exact(&mut group).is_ok() {
        let _ = setpgid(None, Pid::from_raw(i32::from_ne_bytes(group)));
    }
}

/// The body of the helper. All signals must be blocked.
///
/// # Safety
/// Must be called in a forked process, because it closes every file. It makes only async-signal-safe
/// system calls, and does not allocate.
unsafe fn report_signals(socket: RawFd) -> ! {
    /// The files to close on a kernel without `close_range`.
    const FILES_MAX: RawFd = 1024;

    // SAFETY: Zero is a valid signal set and `signalfd_siginfo`, and the pointers refer to local
    // variables of the given sizes.
    unsafe {
        libc::dup2(socket, 0);
        if libc::syscall(libc::SYS_close_range, 1, libc::c_uint::MAX, 0) != 0 {
            (1..FILES_MAX).for_each(|file| _ = libc::close(file));
        }

        let mut relayed = mem::zeroed();
        libc::sigemptyset(&raw mut relayed);
        for signal in RELAYED {
            libc::sigaddset(&raw mut relayed, signal);
        }
        let signals = libc::signalfd(-1, &raw const relayed, libc::SFD_NONBLOCK);

        let mut files = [0, signals].map(|fd| libc::pollfd {
            fd,
            events: libc::POLLIN,
            revents: 0,
        });
        while files[0].revents == 0 {
            libc::poll(files.as_mut_ptr(), 2, -1);
            let mut info: libc::signalfd_siginfo = mem::zeroed();
            while libc::read(signals, (&raw mut info).cast(), size_of_val(&info)) > 0 {
                if let Ok(number) = u8::try_from(info.ssi_signo)
                    && is_for_the_job(&info)
                {
                    libc::write(0, (&raw const number).cast(), 1);
                }
            }
        }

        libc::_exit(0)
    }
}

/// Returns whether a signal came from the terminal, or is an interrupt that a member sent to the whole
/// group, as a nested `tenure run` does.
fn is_for_the_job(info: &libc::signalfd_siginfo) -> bool {
    let is_interrupt = [libc::SIGINT, libc::SIGQUIT].contains(&info.ssi_signo.cast_signed());
    let sender = info.ssi_pid.cast_signed();
    // SAFETY: The call has no pointer arguments.
    let is_member = sender > 0 && unsafe { libc::getpgid(sender) } == getpgrp().as_raw_pid();
    info.ssi_code == libc::SI_KERNEL || is_interrupt && is_member
}
