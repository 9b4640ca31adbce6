//! Damages one file after a power loss. The log must heal each kind of damage here, so the node must
//! start and lose nothing. Damage that a start may refuse is left to other tests.

use std::{
    fs::{self, File},
    io,
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use tenure_raft::log::{marker::Marker, tail};

use super::files::{self, SECTOR_BYTES};
use crate::world::{random, world};

const MARKER: &str = "marker";
const LOG_DIR: &str = "log";
/// The share of power losses that damage a tail, among those that spare the write-ahead file.
const TAIL_DAMAGE_PERCENT: u64 = 40;

/// A damaged file that the next start must repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damaged {
    Tail(&'static str),
    WriteAheadFile,
}

/// May damage a file in `data`, which is the surviving copy of `before`, if the node has tails.
pub fn maybe_damage_file(before: &Path, data: &Path) -> io::Result<Option<Damaged>> {
    if !tail::FILES.iter().all(|name| data.join(name).exists()) {
        return Ok(None);
    }

    if let Some((path, unmarked)) = find_unmarked_records(before, data)?
        && random().chance(50)
    {
        files::change_durably(&path, |file| flip_bit(file, unmarked))?;
        record("write-ahead file damaged");
        return Ok(Some(Damaged::WriteAheadFile));
    }

    if !random().chance(TAIL_DAMAGE_PERCENT) {
        return Ok(None);
    }

    let name = random().pick(&tail::FILES);
    damage_tail(&data.join(name))?;
    Ok(Some(Damaged::Tail(name)))
}

fn record(fault: &str) {
    world().trace(format_args!("DAMAGE {fault}"));
    world().count("fault", fault);
}

/// Returns the bytes of the log's last fsync, if the marker does not depend on them. That fsync was
/// behind the tails, or the power loss has undone its checkpoint's write to the marker.
fn find_unmarked_records(before: &Path, data: &Path) -> io::Result<Option<(PathBuf, Range<u64>)>> {
    let marker = files::changes(&before.join(MARKER))?;
    let is_marker_behind = match marker.unsynced.as_slice() {
        [] => {
            let tail_mark = tail::read_mark(data, tail::FILES[0]).map_err(io::Error::other)?;
            tail_mark != Marker::read(&data.join(MARKER)).map_err(io::Error::other)?
        }
        [write] => fs::read(data.join(MARKER))?[write.offset as usize..].starts_with(&write.bytes),
        _ => false,
    };
    if !is_marker_behind {
        return Ok(None);
    }

    let mut paths = Vec::new();
    for entry in fs::read_dir(data.join(LOG_DIR))? {
        paths.push(entry?.path());
    }
    let is_write_ahead_file = |path: &PathBuf| path.extension() == Some("log".as_ref());
    let Some(newest) = paths.into_iter().filter(is_write_ahead_file).max() else {
        return Ok(None);
    };

    let log = files::changes(&newest)?;
    let is_unmarked = log.sync_order > marker.sync_order && !log.last_appended.is_empty();
    Ok(is_unmarked.then_some((newest, log.last_appended)))
}

fn damage_tail(path: &Path) -> io::Result<()> {
    let length = fs::metadata(path)?.len();
    let last_writes = files::changes(path)?.last_overwritten;
    let last_record = last_writes.last().map(|write| write.offset);

    match (random().between(1..=5), last_record) {
        (1, _) => {
            record("tail removed");
            fs::remove_file(path)
        }
        (2, _) => {
            record("tail cut short");
            let lengths = [
                0,
                last_record.unwrap_or(0),
                random().between(1..=length - 1),
            ];
            files::change_durably(path, |file| file.set_len(random().pick(&lengths)))
        }
        // A tail that has lost its zeroing has truncated entries, which a start may refuse.
        (3, Some(offset)) if has_record_at(path, offset)? => {
            record("tail's last write lost");
            files::change_durably(path, |file| files::revert(file, &last_writes, |_| true))
        }
        _ => {
            record("tail corrupted");
            let start = random().pick(&[0, last_record.unwrap_or(0), last_record.unwrap_or(0)]);
            let bytes = random().pick(&[16, 64, SECTOR_BYTES]);
            files::change_durably(path, |file| flip_bit(file, start..start + bytes))
        }
    }
}

/// Returns whether the write at `offset` was a record, and not zeros.
fn has_record_at(path: &Path, offset: u64) -> io::Result<bool> {
    let mut magic = [0; 4];
    File::open(path)?.read_exact_at(&mut magic, offset)?;

    Ok(magic != [0; 4])
}

fn flip_bit(file: &File, range: Range<u64>) -> io::Result<()> {
    let offset = random().between(range.start..=range.end - 1);
    let mut byte = [0];

    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ (1 << random().index(8))], offset)
}
