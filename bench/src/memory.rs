//! Reads a process's memory usage from `/proc`.

use tenure_tests::server_cluster::Outcome;

/// Resident anonymous memory, which excludes file-backed pages.
pub const ANONYMOUS: &str = "RssAnon:";
/// All resident memory, including the executable.
pub const RESIDENT: &str = "VmRSS:";
/// The most resident memory that the process has had.
pub const PEAK: &str = "VmHWM:";

/// Returns a process's memory usage of the given kind, in MiB.
///
/// # Errors
/// Fails if the process does not exist.
pub fn mib(pid: u32, kind: &str) -> Outcome<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))
        .map_err(|error| error.to_string())?;
    let line = status.lines().find_map(|line| line.strip_prefix(kind));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.map(|kib| kib / 1_024)
        .ok_or_else(|| "the process status contains no memory usage".to_owned())
}
