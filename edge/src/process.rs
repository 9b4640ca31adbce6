//! Process-level settings: keeps keys out of core dumps and swap, and reserves file descriptors so
//! that connections cannot exhaust them.

use rustix::{
    mm::{MlockAllFlags, mlockall},
    process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit},
};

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

/// Disables core dumps, and locks memory if `RLIMIT_MEMLOCK` is unlimited. With a finite limit,
/// locking would make later allocations fail.
pub fn harden() {
    if set_dumpable_behavior(DumpableBehavior::NotDumpable).is_err() {
        tracing::warn!("failed to disable core dumps");
    }
    let zero = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    if setrlimit(Resource::Core, zero).is_err() {
        tracing::warn!("failed to set the core dump size limit to 0");
    }
    let unlimited = getrlimit(Resource::Memlock).current.is_none();
    let flags = MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT;
    if !unlimited || mlockall(flags).is_err() {
        tracing::info!(
            "memory is not locked; disable swap, or raise the locked memory limit \
             (LimitMEMLOCK=infinity)"
        );
    }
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
