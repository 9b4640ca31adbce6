//! Finds the damage on which RocksDB would hang while it opens a database.
//!
//! A manifest and a write-ahead file are sequences of records. RocksDB examines a record's type before
//! its checksum. If one flipped bit turns that into a type for recycled files, which Tenure never
//! writes, it parses the same header forever.

use std::{
    io::{self, Read},
    path::Path,
};

use crate::{database_dir, files};

/// No record spans two blocks.
const BLOCK_BYTES: u64 = 32 << 10;

/// Fails if a database's manifest or write-ahead files have such a record. Leaves every other fault
/// for RocksDB to report. Blocks.
pub(crate) fn check_record_types(dir: &Path) -> io::Result<()> {
    let manifest = std::fs::read_to_string(dir.join("CURRENT")).unwrap_or_default();

    for name in files::names_in(dir).unwrap_or_default() {
        let path = dir.join(&name);
        let is_read = name == manifest.trim_end() || database_dir::is_write_ahead_file(&name);

        if is_read && has_recycled_record(&path).unwrap_or(false) {
            return Err(io::Error::other(format!(
                "Corruption: a record in {} has an invalid type",
                path.display()
            )));
        }
    }

    Ok(())
}

fn has_recycled_record(path: &Path) -> io::Result<bool> {
    let mut file = std::fs::File::open(path)?;
    let mut block = Vec::new();

    while file.by_ref().take(BLOCK_BYTES).read_to_end(&mut block)? > 0 {
        let mut rest = block.as_slice();

        // A header has a checksum, a length and a type.
        while let [_, _, _, _, low, high, kind, after @ ..] = rest {
            if matches!(kind, 5..=8 | 11 | 131) {
                return Ok(true);
            }

            let length = usize::from(u16::from_le_bytes([*low, *high]));
            let is_padding = *kind == 0 && length == 0;
            rest = after
                .get(length..)
                .filter(|_| !is_padding)
                .unwrap_or_default();
        }
        block.clear();
    }

    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rocksdb::DB;

    use crate::{damage::is_damage, files, rocks};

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
            fs::write(&path, damaged).unwrap();
            assert!(is_damage(&rocks::open_read_only(dir.path()).unwrap_err()));

            fs::write(&path, intact).unwrap();
            rocks::open_read_only(dir.path()).unwrap();
        }
    }
}
