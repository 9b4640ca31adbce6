//! Checks that every member has the disk space for a restore.

use super::{Restore, RestoreError};
use crate::limits::RESTORE_DISK_FREE_BYTES;

/// Number of chunks between free space checks.
pub(super) const CHUNKS_PER_SPACE_CHECK: u64 = 16;
/// Disk space reserved for RocksDB's background writes, as a multiple of the staged bytes. Each
/// staged byte may still be flushed and compacted, in both the log and the old state.
const BACKGROUND_WRITE_FACTOR: u64 = 4;
/// Upper bound for that space: RocksDB flushes and compacts a limited number of files at a time.
const BACKGROUND_WRITE_BYTES_MAX: u64 = 2 << 30;

impl Restore {
    /// Checks every member's free space, because a node stops when its disk is full. Activating the
    /// restore writes a second copy of all records, while the log and the old state keep their
    /// files for a while.
    pub(super) async fn check_disk_space(&self) -> Result<(), RestoreError> {
        let needed = space_needed(self.bytes);
        let free = self
            .node
            .free_space_by_member(self.draft_bytes)
            .await
            .map_err(|error| RestoreError::Failed(error.to_string()))?;
        match member_short_of_space(free, needed) {
            None => Ok(()),
            Some((member, free)) => Err(RestoreError::DiskFull {
                member,
                free,
                needed,
            }),
        }
    }
}

/// Returns the free space that a node needs once it has staged a snapshot of `bytes`.
///
/// A committed restore cannot be undone, and a node that fills its disk while applying it fails again
/// at every start. Besides the new state, the disk must therefore hold the flushes and compactions
/// that staging has set off in the log and in the old state. Their input files stay until they finish.
fn space_needed(bytes: u64) -> u64 {
    let background = bytes.saturating_mul(BACKGROUND_WRITE_FACTOR);
    let background = background.min(BACKGROUND_WRITE_BYTES_MAX);
    bytes.saturating_add(background + RESTORE_DISK_FREE_BYTES)
}

/// Returns the member with the least free space, if that is less than `needed`.
fn member_short_of_space(free: Vec<(String, u64)>, needed: u64) -> Option<(String, u64)> {
    free.into_iter()
        .min_by_key(|(_, free)| *free)
        .filter(|(_, free)| *free < needed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_space_needed_includes_background_writes() {
        const MIB: u64 = 1 << 20;
        assert_eq!(space_needed(0), 64 * MIB);
        assert_eq!(space_needed(128 * MIB), (128 + 512 + 64) * MIB);
        assert_eq!(space_needed(10_240 * MIB), (10_240 + 2_048 + 64) * MIB);
    }

    /// Guards against checking only this node's disk.
    #[test]
    fn any_member_short_of_space_is_reported() {
        let free = |members: &[(&str, u64)]| -> Vec<(String, u64)> {
            members
                .iter()
                .map(|(name, free)| ((*name).to_owned(), *free))
                .collect()
        };
        assert_eq!(
            member_short_of_space(free(&[("a", 10), ("b", 10)]), 10),
            None
        );
        assert_eq!(member_short_of_space(free(&[]), 10), None);
        let short = member_short_of_space(free(&[("a", 99), ("b", 9), ("c", 8)]), 10);
        assert_eq!(short, Some(("c".to_owned(), 8)));
    }
}
