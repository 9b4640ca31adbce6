//! The file in which a non-voter records how current it is. The time of its last write would not
//! distinguish an idle cluster from a node that has fallen behind.

use std::{fs, io, path::Path};

use prost::Message;
use tenure_proto::internal as wire;

use crate::{
    codec,
    data_dir::{files, layout::COMPLETENESS_FILE},
    limits::FORMAT,
    types::LogId,
};

/// Records that the entries up to `log_id`, which must be durable, hold every write that was
/// acknowledged before `time_ms`. Blocks.
pub(crate) fn save(data_dir: &Path, time_ms: u64, log_id: &LogId) -> io::Result<()> {
    let record = wire::Completeness {
        format: FORMAT,
        time_ms,
        log_id: Some(codec::log_id_to_proto(log_id)),
    };

    let mut content = record.encode_to_vec();
    content.extend(crc32fast::hash(&content).to_be_bytes());
    files::replace_file(&data_dir.join(COMPLETENESS_FILE), &content)
}

/// Returns the recorded time and entry, unless the file is missing or damaged. Blocks.
pub(crate) fn load(data_dir: &Path) -> Option<(u64, LogId)> {
    let content = fs::read(data_dir.join(COMPLETENESS_FILE)).ok()?;
    let (encoded, checksum) = content.split_last_chunk()?;
    if crc32fast::hash(encoded).to_be_bytes() != *checksum {
        return None;
    }

    let record = wire::Completeness::decode(encoded).ok()?;
    codec::check_format("completeness record", record.format).ok()?;
    Some((record.time_ms, codec::log_id_from_proto(&record.log_id?)))
}

pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
    files::remove_file_if_exists(&data_dir.join(COMPLETENESS_FILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_a_fixed_layout_and_is_ignored_if_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(COMPLETENESS_FILE);
        let log_id = LogId::new(2.into(), 3);

        save(dir.path(), 9, &log_id).unwrap();
        let mut content = fs::read(&path).unwrap();

        assert_eq!(content[..10], [8, 1, 16, 9, 26, 4, 8, 2, 16, 3]);
        assert_eq!(load(dir.path()), Some((9, log_id)));

        content[3] += 1;
        fs::write(&path, content).unwrap();

        assert_eq!(load(dir.path()), None);
    }
}
