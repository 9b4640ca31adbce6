//! What is left of a node's files after its process or its machine has died.
//!
//! The simulator replaces `fsync` and `fdatasync` to record each file's length. A power loss cuts
//! off the bytes that were appended since.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::{fd::BorrowedFd, unix::fs::MetadataExt as _},
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The synced length of each file, by inode. The open file keeps the inode from being reused.
/// RocksDB syncs from its own threads too.
static SYNCED: Mutex<BTreeMap<u64, (File, u64)>> = Mutex::new(BTreeMap::new());

fn synced() -> MutexGuard<'static, BTreeMap<u64, (File, u64)>> {
    SYNCED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records that a file's current content survives a power loss.
pub fn record_sync(file: BorrowedFd<'_>) -> io::Result<()> {
    let file = File::from(file.try_clone_to_owned()?);
    let metadata = file.metadata()?;
    if metadata.is_file() {
        set_synced(file, metadata.ino(), metadata.len());
    }
    Ok(())
}

fn set_synced(file: File, inode: u64, length: u64) {
    let mut synced = synced();
    if synced.insert(inode, (file, length)).is_none() {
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
    let synced = synced().get(&inode).map_or(0, |(_, length)| *length);
    let length = fs::copy(from, to)?;
    let synced = synced.min(length);
    let copy = File::options().write(true).open(to)?;
    let surviving = synced + (length - synced) * unsynced_percent / 100;
    copy.set_len(surviving)?;
    // After a crash, the unsynced bytes are still only in the page cache.
    let durable = if unsynced_percent < 100 {
        surviving
    } else {
        synced
    };
    let inode = copy.metadata()?.ino();
    set_synced(copy, inode, durable);
    Ok(())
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
}
