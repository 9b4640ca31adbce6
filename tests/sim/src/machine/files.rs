//! What is left of a node's files after its process or its machine has died.
//!
//! The simulator replaces `fsync` and `fdatasync` to record each file's length. A power loss cuts
//! off the bytes that were appended since. Only the log's marker is overwritten in place, so its
//! content is recorded too, and a power loss reverts, tears or keeps its unsynced slot.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::{
        fd::{AsRawFd as _, BorrowedFd},
        unix::fs::{FileExt as _, MetadataExt as _},
    },
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The name of the log's marker in a data directory.
pub const MARKER: &str = "marker";

/// The part of a file that survives a power loss.
#[derive(Clone, Default)]
struct Durable {
    length: u64,
    /// The bytes, if the file is a marker.
    content: Option<Vec<u8>>,
}

/// The synced files, by inode. The open file keeps the inode from being reused. RocksDB syncs from
/// its own threads too.
static SYNCED: Mutex<BTreeMap<u64, (File, Durable)>> = Mutex::new(BTreeMap::new());

fn synced() -> MutexGuard<'static, BTreeMap<u64, (File, Durable)>> {
    SYNCED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records that a file's current content survives a power loss.
pub fn record_sync(file: BorrowedFd<'_>) -> io::Result<()> {
    let file = File::from(file.try_clone_to_owned()?);
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Ok(());
    }

    let link = format!("/proc/self/fd/{}", file.as_raw_fd());
    let is_marker = fs::read_link(&link)?.file_stem() == Some(MARKER.as_ref());
    let durable = Durable {
        length: metadata.len(),
        content: is_marker.then(|| fs::read(&link)).transpose()?,
    };

    set_synced(file, metadata.ino(), durable);
    Ok(())
}

fn set_synced(file: File, inode: u64, durable: Durable) {
    let mut synced = synced();
    if synced.insert(inode, (file, durable)).is_none() {
        synced.retain(|_, (file, _)| file.metadata().is_ok_and(|file| file.nlink() > 0));
    }
}

/// Copies a directory, but only `unsynced_percent` of each file's unsynced bytes.
pub fn copy_surviving(from: &Path, to: &Path, unsynced_percent: u64) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        let copied = if from.is_dir() {
            copy_surviving(&from, &to, unsynced_percent)
        } else {
            copy_file(&from, &to, unsynced_percent)
        };
        match copied {
            // RocksDB deletes obsolete files in the background.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            copied => copied?,
        }
    }
    Ok(())
}

fn copy_file(from: &Path, to: &Path, unsynced_percent: u64) -> io::Result<()> {
    let inode = fs::metadata(from)?.ino();
    let durable = synced().get(&inode).map(|(_, durable)| durable.clone());
    let mut durable = durable.unwrap_or_default();

    let length = fs::copy(from, to)?;
    durable.length = durable.length.min(length);
    let copy = File::options().write(true).open(to)?;

    // After a crash, the unsynced bytes are still only in the page cache.
    if unsynced_percent < 100 {
        durable.length += (length - durable.length) * unsynced_percent / 100;
        copy.set_len(durable.length)?;

        if let Some(content) = &mut durable.content {
            // A disk may store the whole slot, although it loses the end of the log.
            overwrite_partly(content, &fs::read(to)?, 2 * unsynced_percent);
            copy.write_all_at(content, 0)?;
        }
    }

    let inode = copy.metadata()?.ino();
    set_synced(copy, inode, durable);
    Ok(())
}

/// Copies the first `percent` of the bytes that differ.
fn overwrite_partly(old: &mut [u8], new: &[u8], percent: u64) {
    let pairs = old.iter_mut().zip(new);
    let changed: Vec<_> = pairs.filter(|(old, new)| **old != **new).collect();

    let count = changed.len() * percent as usize / 100;
    for (old, new) in changed.into_iter().take(count) {
        *old = *new;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn unsynced_bytes_survive_a_crash_but_not_the_next_power_loss() {
        let root = crate::simulation::directory(std::process::id());
        let [written, crashed, lost] = ["a", "b", "c"].map(|name| root.join(name));
        fs::create_dir_all(&written).unwrap();
        let mut file = File::create(written.join("log")).unwrap();
        file.write_all(b"synced").unwrap();
        file.sync_data().unwrap();
        file.write_all(b" cached").unwrap();
        copy_surviving(&written, &crashed, 100).unwrap();
        copy_surviving(&crashed, &lost, 0).unwrap();
        let contents = [crashed, lost].map(|path| fs::read_to_string(path.join("log")).unwrap());
        fs::remove_dir_all(root).unwrap();
        assert_eq!(contents, ["synced cached", "synced"]);
    }

    #[test]
    fn a_power_loss_reverts_tears_or_keeps_the_unsynced_part_of_a_marker() {
        let root = crate::simulation::directory(std::process::id()).with_extension(MARKER);
        let [written, crashed, kept, torn, lost] =
            ["a", "b", "c", "d", "e"].map(|name| root.join(name));
        fs::create_dir_all(&written).unwrap();

        let file = File::create(written.join(MARKER)).unwrap();
        file.write_all_at(b"1111 2222", 0).unwrap();
        file.sync_data().unwrap();
        file.write_all_at(b"3333", 0).unwrap();

        copy_surviving(&written, &crashed, 100).unwrap();
        copy_surviving(&crashed, &kept, 50).unwrap();
        copy_surviving(&crashed, &torn, 25).unwrap();
        copy_surviving(&crashed, &lost, 0).unwrap();
        let contents =
            [kept, torn, lost].map(|path| fs::read_to_string(path.join(MARKER)).unwrap());
        fs::remove_dir_all(root).unwrap();

        assert_eq!(contents, ["3333 2222", "3311 2222", "1111 2222"]);
    }
}
