//! Gives the benchmarked servers a disk with a known fsync latency.
//!
//! A seccomp filter passes each `fsync` and `fdatasync` to this process, which reports success after
//! the delay without running the call. Unlike a preloaded library, the filter also applies to static
//! binaries and Go programs. The delays of concurrent calls overlap, as on a network disk.

#![allow(unsafe_code)]

use std::{
    io,
    os::fd::RawFd,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use tenure_tests::server_cluster::Outcome;

/// Delays the fsyncs of this thread, and of every process that it starts from now on. This cannot be
/// undone.
///
/// # Errors
/// Fails if the kernel rejects the filter.
pub fn delay_every_fsync(delay: Duration) -> Outcome<()> {
    let listener = install_filter().map_err(|error| {
        format!("failed to intercept fsync, which needs seccomp and Linux 5.19 or later: {error}")
    })?;
    let (waiting, due) = mpsc::channel();

    thread::spawn(move || {
        loop {
            if let Some(call) = receive(listener) {
                let _ = waiting.send((call, Instant::now() + delay));
            }
        }
    });

    // All calls have the same delay, so they become due in order.
    thread::spawn(move || {
        for (call, time) in due {
            thread::sleep(time.saturating_duration_since(Instant::now()));
            complete(listener, call);
        }
    });

    Ok(())
}

/// Returns the descriptor that receives the intercepted calls. It is never closed.
fn install_filter() -> io::Result<RawFd> {
    let instruction = |code: u32, skip_if_equal, k| libc::sock_filter {
        code: code as u16,
        jt: skip_if_equal,
        jf: 0,
        k,
    };
    let compare = libc::BPF_JMP | libc::BPF_JEQ;
    let mut instructions = [
        // The call's number is at offset 0.
        instruction(libc::BPF_LD | libc::BPF_ABS, 0, 0),
        instruction(compare, 2, libc::SYS_fsync as u32),
        instruction(compare, 1, libc::SYS_fdatasync as u32),
        instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
        instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_USER_NOTIF),
    ];
    let program = libc::sock_fprog {
        len: instructions.len() as u16,
        filter: instructions.as_mut_ptr(),
    };

    // Without the second flag, each signal of Go's scheduler would restart a call and its delay.
    let flags =
        libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;

    // SAFETY: `program` and its instructions outlive the call, which copies them.
    let listener = unsafe {
        // An unprivileged process needs this to install a filter, so a failure is reported below.
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_u64, 0_u64, 0_u64, 0_u64);

        let operation = libc::SECCOMP_SET_MODE_FILTER;
        libc::syscall(libc::SYS_seccomp, operation, flags, &raw const program)
    };

    match RawFd::try_from(listener) {
        Ok(listener @ 0..) => Ok(listener),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Waits for a call, and returns its ID. Returns `None` if a signal interrupted the call or the wait.
fn receive(listener: RawFd) -> Option<u64> {
    // SAFETY: the structure has only integers, and is the type that this request writes.
    unsafe {
        let mut call: libc::seccomp_notif = std::mem::zeroed();
        let status = libc::ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call);
        (status == 0).then_some(call.id)
    }
}

/// Makes a call return 0, unless its process has been killed.
fn complete(listener: RawFd, id: u64) {
    let mut response = libc::seccomp_notif_resp {
        id,
        val: 0,
        error: 0,
        flags: 0,
    };

    // SAFETY: the structure is the type that this request reads.
    unsafe { libc::ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "system: real time"]
    fn both_calls_are_delayed() {
        let delay = Duration::from_millis(200);
        let file = tempfile::tempfile().unwrap();
        delay_every_fsync(delay).unwrap();

        let started = Instant::now();
        file.sync_all().unwrap();
        file.sync_data().unwrap();

        assert!(started.elapsed() >= 2 * delay);
    }
}
