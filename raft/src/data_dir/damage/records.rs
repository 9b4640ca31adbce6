//! Finds the damage on which RocksDB would hang while it opens a database.
//!
//! A manifest and a write-ahead file are sequences of records. RocksDB examines a record's type before
//! its checksum. If one flipped bit turns that into a type for recycled files, which Tenure never
//! writes, it parses the same header forever.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use crate::data_dir::{database_dir, fault::Fault, files};

/// No record spans two blocks.
const BLOCK_BYTES: u64 = 32 << 10;
/// A header has a checksum, a length and a type.
const HEADER_BYTES: usize = 7;
/// A type that RocksDB treats like any other damage.
const UNKNOWN_TYPE: u8 = 127;

/// Fails if a database's manifest or write-ahead files have such a record. Leaves every other fault
/// for RocksDB to report. Blocks.
pub(crate) fn check_record_types(dir: &Path) -> io::Result<()> {
    for path in record_files(dir) {
        if find_recycled_types(&path).is_ok_and(|offsets| !offsets.is_empty()) {
            let cause = format!("a record in {} has an invalid type", path.display());
            return Err(Fault::Checksum(cause).into());
        }
    }

    Ok(())
}

/// Changes the types of such records, so that RocksDB skips them. `dir` must be a copy. Blocks.
pub(crate) fn invalidate_record_types(dir: &Path) -> io::Result<()> {
    for path in record_files(dir) {
        for offset in find_recycled_types(&path)? {
            let file = File::options().write(true).open(&path)?;
            file.write_all_at(&[UNKNOWN_TYPE], offset)?;
        }
    }

    Ok(())
}

/// Returns whether the last record of a database's manifest is incomplete. Blocks.
pub(crate) fn is_manifest_torn(dir: &Path) -> io::Result<bool> {
    let name = fs_err::read_to_string(dir.join("CURRENT"))?;
    let manifest = fs_err::read(dir.join(name.trim_end()))?;
    let mut rest = manifest
        .chunks(BLOCK_BYTES as usize)
        .last()
        .unwrap_or_default();

    while let [_, _, _, _, low, high, _, ..] = rest {
        match rest.get(HEADER_BYTES + usize::from(u16::from_le_bytes([*low, *high]))..) {
            Some(after) => rest = after,
            None => break,
        }
    }
    Ok(!rest.is_empty())
}

fn record_files(dir: &Path) -> Vec<PathBuf> {
    let manifest = fs::read_to_string(dir.join("CURRENT")).unwrap_or_default();

    let mut names = files::names_in(dir).unwrap_or_default();
    names.retain(|name| name == manifest.trim_end() || database_dir::is_write_ahead_file(name));
    names.iter().map(|name| dir.join(name)).collect()
}

/// Returns the offsets of the types on which RocksDB would hang.
fn find_recycled_types(path: &Path) -> io::Result<Vec<u64>> {
    let mut file = File::open(path)?;
    let mut block = Vec::new();
    let mut start = 0;
    let mut offsets = Vec::new();

    while file.by_ref().take(BLOCK_BYTES).read_to_end(&mut block)? > 0 {
        offsets.extend(find_in_block(&block).map(|offset| start + offset as u64));
        start += BLOCK_BYTES;
        block.clear();
    }

    Ok(offsets)
}

fn find_in_block(block: &[u8]) -> Option<usize> {
    let mut earlier = Vec::new();
    let mut rest = block;

    while let [_, _, _, _, low, high, kind, ..] = rest {
        if matches!(kind, 5..=8 | 11 | 131) {
            // RocksDB skips the rest of a block after a bad checksum, as in a torn write.
            let is_reached = earlier.into_iter().all(has_valid_checksum);
            return is_reached.then_some(block.len() - rest.len() + HEADER_BYTES - 1);
        }

        let length = usize::from(u16::from_le_bytes([*low, *high]));
        let record;
        (record, rest) = rest.split_at_checked(HEADER_BYTES + length)?;
        earlier.push(record);
    }

    None
}

/// Checks a record's masked CRC-32C, which covers its type and its content. This is slow, but runs
/// only for a damaged block.
fn has_valid_checksum(record: &[u8]) -> bool {
    let mut crc = u32::MAX;
    for byte in record.iter().skip(HEADER_BYTES - 1) {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ (0x82f6_3b78 * (crc & 1));
        }
    }

    let masked = (!crc).rotate_right(15).wrapping_add(0xa282_ead8);
    record.starts_with(&masked.to_le_bytes())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rocksdb::DB;

    use crate::{
        data_dir::{fault::is_damage, files},
        rocks,
    };

    #[test]
    fn a_flipped_record_type_is_damage_instead_of_a_hang() {
        let dir = tempfile::tempdir().unwrap();
        let db = DB::open(&rocks::log_options().unwrap(), dir.path()).unwrap();
        db.put("first", "").unwrap();
        db.put("second", "").unwrap();
        drop(db);

        let mut names = files::names_in(dir.path()).unwrap();
        names.retain(|name| name.starts_with("MANIFEST") || name.ends_with(".log"));
        assert_eq!(names.len(), 2);

        for name in names {
            let path = dir.path().join(name);
            let intact = fs::read(&path).unwrap();
            let second_record = 7 + usize::from(u16::from_le_bytes([intact[4], intact[5]]));

            let mut damaged = intact.clone();
            damaged[second_record + 6] ^= 4;
            fs::write(&path, &damaged).unwrap();
            assert!(is_damage(&rocks::open_read_only(dir.path()).unwrap_err()));

            // RocksDB does not get that far after a bad checksum.
            damaged[0] ^= 1;
            fs::write(&path, damaged).unwrap();
            super::check_record_types(dir.path()).unwrap();

            fs::write(&path, intact).unwrap();
            rocks::open_read_only(dir.path()).unwrap();
        }
    }
}
