//! Reads the CPU time of other processes. `/proc` counts it in ticks of 10 ms, which is too coarse
//! for a command or a few requests.

#![allow(unsafe_code)]

use std::{io, mem, time::Duration};

use tenure_tests::server_cluster::Outcome;

/// Returns the CPU time that a running process has used.
///
/// # Errors
/// Fails if the process does not exist.
pub fn process_time(pid: u32) -> Outcome<Duration> {
    let mut clock = 0;
    let mut time = libc::timespec::default();

    // SAFETY: each call writes only to the local variable that it is given.
    let has_failed = unsafe {
        libc::clock_getcpuclockid(pid.cast_signed(), &raw mut clock) != 0
            || libc::clock_gettime(clock, &raw mut time) != 0
    };
    if has_failed {
        return Err(format!("failed to read the CPU clock of process {pid}"));
    }

    Ok(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

/// Returns the total CPU time of the child processes that have exited and been waited for.
///
/// # Errors
/// Fails if the system call fails.
pub fn exited_children_time() -> Outcome<Duration> {
    // SAFETY: the structure has only integers, and is the type that the call writes.
    let (status, usage) = unsafe {
        let mut usage: libc::rusage = mem::zeroed();
        let status = libc::getrusage(libc::RUSAGE_CHILDREN, &raw mut usage);
        (status, usage)
    };
    if status != 0 {
        let error = io::Error::last_os_error();
        return Err(format!("failed to read the commands' CPU time: {error}"));
    }

    let duration = |time: libc::timeval| {
        Duration::from_secs(time.tv_sec as u64) + Duration::from_micros(time.tv_usec as u64)
    };
    Ok(duration(usage.ru_utime) + duration(usage.ru_stime))
}
