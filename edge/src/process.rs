//! Process-level settings: keeps keys out of core dumps and swap, and reserves file descriptors so
//! that connections cannot exhaust them.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::platform;

/// Raises the open file limit to its hard limit. Returns how many client connections fit after
/// reserving `reserved_files` descriptors.
pub fn connections_allowed(reserved_files: u64) -> usize {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        ..limit
    };
    let files = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(_) => limit.current,
    };
    files.map_or(usize::MAX, |files| {
        connections_within(files, reserved_files)
    })
}

fn connections_within(files: u64, reserved: u64) -> usize {
    let available = files.saturating_sub(reserved).max(files / 4);
    usize::try_from(available).unwrap_or(usize::MAX)
}

/// Disables core dumps, and locks memory where that is possible.
pub fn harden() {
    let zero = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    if setrlimit(Resource::Core, zero).is_err() {
        tracing::warn!("failed to set the core dump size limit to 0");
    }

    platform::protect_memory();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_reserved_for_storage() {
        assert_eq!(connections_within(1_024, 2_400), 256);
        assert_eq!(connections_within(2_400 + 4_096, 2_400), 4_096);
        assert!(connections_within(1 << 20, 2_400) > 1_000_000);
    }
}
