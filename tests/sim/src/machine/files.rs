//! What is left of a node's files after its process or its machine has died.
//!
//! The simulator replaces `fsync` and `fdatasync` to record each file's length, and `pwrite64` to
//! record the bytes that it overwrites. In a power loss, each file keeps a part of its new length, and
//! then keeps or reverts each unsynced sector. No file's loss depends on another's.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::{self, File},
    io,
    ops::Range,
    os::{
        fd::{AsRawFd as _, BorrowedFd},
        unix::fs::{FileExt as _, MetadataExt as _},
    },
    path::Path,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use rustix::fs::{FileType, fstat};

use crate::random::Random;

/// The unit that a disk writes atomically.
pub const SECTOR_BYTES: u64 = 512;

/// How much of the unsynced data is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The process has died, and the data is still in the page cache.
    Nothing,
    Everything,
    /// The parts that this seed chooses.
    Seeded(u64),
}

/// The bytes that a write has replaced.
#[derive(Clone)]
pub struct Overwritten {
    pub offset: u64,
    pub bytes: Vec<u8>,
}

/// The synced and unsynced changes of a file.
#[derive(Clone, Default)]
pub struct Changes {
    /// The bytes that the last sync appended. They end at the durable length.
    pub last_appended: Range<u64>,
    /// The overwrites that the last sync made durable, oldest first.
    pub last_overwritten: Vec<Overwritten>,
    /// The position of the last sync among those of all files.
    pub sync_order: u64,
    /// The overwrites since the last sync, oldest first.
    pub unsynced: Vec<Overwritten>,
}

/// The synced files, by inode. The open file keeps the inode from being reused. RocksDB syncs from
/// its own threads too.
static SYNCED: Mutex<BTreeMap<u64, (File, Changes)>> = Mutex::new(BTreeMap::new());
static SYNC_COUNT: AtomicU64 = AtomicU64::new(0);

fn synced() -> MutexGuard<'static, BTreeMap<u64, (File, Changes)>> {
    SYNCED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records that a file's current content survives a power loss.
pub fn record_sync(file: BorrowedFd<'_>) -> io::Result<()> {
    let status = fstat(file)?;
    if !FileType::from_raw_mode(status.st_mode).is_file() {
        return Ok(());
    }

    let mut synced = synced();
    if !synced.contains_key(&status.st_ino) {
        synced.retain(|_, (file, _)| file.metadata().is_ok_and(|file| file.nlink() > 0));
    }

    let (_, changes) = match synced.entry(status.st_ino) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(unknown) => {
            // The caller's descriptor may be write-only.
            let readable = File::open(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
            unknown.insert((readable, Changes::default()))
        }
    };

    *changes = Changes {
        last_appended: changes.last_appended.end..status.st_size.cast_unsigned(),
        last_overwritten: std::mem::take(&mut changes.unsynced),
        sync_order: SYNC_COUNT.fetch_add(1, Ordering::Relaxed) + 1,
        unsynced: Vec::new(),
    };
    Ok(())
}

/// Saves the durable part of the range that a write is about to replace.
pub fn record_write(file: BorrowedFd<'_>, range: Range<u64>) -> io::Result<()> {
    let mut synced = synced();
    let Some((readable, changes)) = synced.get_mut(&fstat(file)?.st_ino) else {
        return Ok(());
    };

    let offset = range.start;
    let end = range.end.min(changes.last_appended.end);
    if offset < end {
        let mut bytes = vec![0; (end - offset) as usize];
        readable.read_exact_at(&mut bytes, offset)?;
        changes.unsynced.push(Overwritten { offset, bytes });
    }

    Ok(())
}

/// Returns the recorded changes of a file.
pub fn changes(path: &Path) -> io::Result<Changes> {
    let inode = fs::metadata(path)?.ino();
    let changes = synced().get(&inode).map(|(_, changes)| changes.clone());

    Ok(changes.unwrap_or_default())
}

/// Copies the part of a directory that survives.
pub fn copy_surviving(from: &Path, to: &Path, loss: Loss) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        let copied = if from.is_dir() {
            copy_surviving(&from, &to, loss)
        } else {
            copy_file(&from, &to, loss)
        };
        match copied {
            // RocksDB deletes obsolete files in the background.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            copied => copied?,
        }
    }
    Ok(())
}

fn copy_file(from: &Path, to: &Path, loss: Loss) -> io::Result<()> {
    let mut changes = changes(from)?;
    let length = fs::copy(from, to)?;
    changes.last_appended.end = changes.last_appended.end.min(length);

    // The copy is not recorded yet, so these writes do not count as unsynced.
    let copy = File::options().read(true).write(true).open(to)?;
    match loss {
        Loss::Nothing => {}
        Loss::Everything => lose_unsynced(&copy, &mut changes, length, 0, |_| true)?,
        Loss::Seeded(seed) => {
            let random = file_random(to, seed);
            let appended_percent = random.pick(&[0, 0, 25, 50, 100]);
            let reverted_percent = random.pick(&[0, 10, 50, 100, 100]);

            let sector_seed = random.next();
            let is_reverted = |sector| Random::new(sector_seed ^ sector).chance(reverted_percent);
            lose_unsynced(&copy, &mut changes, length, appended_percent, is_reverted)?;
        }
    }

    synced().insert(copy.metadata()?.ino(), (copy, changes));
    Ok(())
}

/// Returns a generator that depends on neither the order nor the numbers of RocksDB's files, which
/// its threads choose.
fn file_random(path: &Path, seed: u64) -> Random {
    let kind = path.extension().or(path.file_name()).unwrap_or_default();

    Random::new(seed ^ u64::from(crc32fast::hash(kind.as_encoded_bytes())))
}

/// Keeps a share of the appended bytes, and reverts the chosen unsynced sectors. The result is durable.
fn lose_unsynced(
    file: &File,
    changes: &mut Changes,
    length: u64,
    appended_percent: u64,
    is_reverted: impl Fn(u64) -> bool,
) -> io::Result<()> {
    let durable = changes.last_appended.end;
    let appended = (length - durable) * appended_percent / 100;
    file.set_len(durable + appended)?;
    changes.last_appended.end += appended;

    // An appended sector that did not reach the disk reads as zeros.
    let mut unsynced = std::mem::take(&mut changes.unsynced);
    unsynced.push(Overwritten {
        offset: durable,
        bytes: vec![0; appended as usize],
    });

    revert(file, &unsynced, is_reverted)
}

/// Undoes `writes` in the sectors with the chosen numbers.
pub fn revert(
    file: &File,
    writes: &[Overwritten],
    is_reverted: impl Fn(u64) -> bool,
) -> io::Result<()> {
    for write in writes.iter().rev() {
        let mut offset = write.offset;
        let mut rest = write.bytes.as_slice();

        while !rest.is_empty() {
            let in_sector = (SECTOR_BYTES - offset % SECTOR_BYTES) as usize;
            let (part, later) = rest.split_at(in_sector.min(rest.len()));
            if is_reverted(offset / SECTOR_BYTES) {
                file.write_all_at(part, offset)?;
            }

            offset += part.len() as u64;
            rest = later;
        }
    }

    Ok(())
}

/// Changes a file as a faulty disk would, so that no power loss undoes the change.
pub fn change_durably(path: &Path, change: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;

    change(&file)?;
    file.sync_data()
}
