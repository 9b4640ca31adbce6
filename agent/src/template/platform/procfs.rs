//! Reads the state of other processes from `/proc`.

use std::fs;

use rustix::process::Pid;

/// Returns the mask of the signals that a process catches or ignores, or 0 if it is unknown.
pub(crate) fn handled_signals(process: Pid) -> u64 {
    let status = fs::read(format!("/proc/{}/status", process.as_raw_pid())).unwrap_or_default();

    String::from_utf8_lossy(&status)
        .lines()
        .filter_map(|line| {
            line.strip_prefix("SigCgt:")
                .or_else(|| line.strip_prefix("SigIgn:"))
        })
        .filter_map(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .fold(0, |all, mask| all | mask)
}

/// Detects exited members that nobody reaps, as in a container without an init process.
pub(crate) fn has_only_zombies(group: Pid) -> bool {
    let group = group.as_raw_nonzero().to_string();
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let members = processes.filter_map(|process| {
        let stat = fs::read(process.path().join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let state = *fields.first()?;
        let member_of = *fields.get(2)?;
        let threads = *fields.get(17)?;
        // A process is also reported as a zombie if only its main thread has exited.
        (member_of == group).then_some(state == "Z" && threads == "1")
    });
    members
        .reduce(|all, is_zombie| all && is_zombie)
        .unwrap_or(false)
}
