//! The bytes of a tail. The first page is the header, and each record starts on a later page, so
//! writing a record never rewrites a sector of an acknowledged one.
//!
//! Both are a magic number, a checksum, a length and that many bytes, padded with zeros.

use bytes::Bytes;
use prost::Message;
use tenure_proto::internal;

use crate::{
    codec::{self, CodecError},
    limits::{FORMAT, LOG_TAIL_BYTES},
    types::LogId,
};

pub(super) const PAGE_BYTES: usize = 4096;
const HEADER_MAGIC: [u8; 4] = *b"TNTH";
const RECORD_MAGIC: [u8; 4] = *b"TNTR";
/// The magic number, the checksum and the length.
const PREFIX_BYTES: usize = 12;

/// A random seed for the checksums of a file's records, so that no entry's content can pass for a record.
pub(super) type Salt = u32;

/// A batch of appended entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::log) struct Record {
    /// The entry before the first.
    pub previous: Option<LogId>,
    /// The log's commit index when the last entry was appended. It is never after that entry.
    pub committed: Option<LogId>,
    /// The encoded entries.
    pub entries: Vec<Bytes>,
}

impl Record {
    /// Adds the record that follows this one.
    pub fn extend(&mut self, next: Self) {
        self.committed = self.committed.max(next.committed);
        self.entries.extend(next.entries);
    }

    /// Returns whole pages.
    pub(super) fn encode(self, salt: Salt) -> Vec<u8> {
        let message = internal::TailRecord {
            previous: self.previous.as_ref().map(codec::log_id_to_proto),
            committed: self.committed.as_ref().map(codec::log_id_to_proto),
            entries: self.entries,
        };
        frame(RECORD_MAGIC, salt, &message)
    }
}

/// Returns the content of a tail without records.
pub(super) fn empty_file(salt: Salt) -> Vec<u8> {
    let format = FORMAT;
    let mut bytes = frame(HEADER_MAGIC, 0, &internal::TailHeader { format, salt });

    bytes.resize(LOG_TAIL_BYTES, 0);
    bytes
}

/// Returns the salt of a file, or `None` if its header or its length is damaged.
pub(super) fn read_salt(file: &Bytes) -> Result<Option<Salt>, CodecError> {
    let Some(body) = unframe(HEADER_MAGIC, 0, file) else {
        return Ok(None);
    };
    let header: internal::TailHeader = codec::decode("header of a log tail", body)?;
    codec::check_format("log tail", header.format)?;

    Ok((file.len() == LOG_TAIL_BYTES).then_some(header.salt))
}

/// Returns a file's intact records, including those that a checkpoint has made obsolete.
pub(super) fn read_records(file: &Bytes, salt: Salt) -> Result<Vec<Record>, CodecError> {
    let pages = (PAGE_BYTES..file.len()).step_by(PAGE_BYTES);
    let bodies = pages.filter_map(|start| unframe(RECORD_MAGIC, salt, &file.slice(start..)));

    bodies
        .map(|body| {
            let message: internal::TailRecord = codec::decode("record of a log tail", body)?;
            Ok(Record {
                previous: message.previous.as_ref().map(codec::log_id_from_proto),
                committed: message.committed.as_ref().map(codec::log_id_from_proto),
                entries: message.entries,
            })
        })
        .collect()
}

fn frame(magic: [u8; 4], salt: Salt, message: &impl Message) -> Vec<u8> {
    let length = message.encoded_len();
    let padded = (PREFIX_BYTES + length).next_multiple_of(PAGE_BYTES);

    let mut bytes = Vec::with_capacity(padded);
    bytes.extend(magic);
    bytes.extend([0; 4]);
    bytes.extend((length as u32).to_be_bytes());
    // A vector never runs out of capacity.
    let _ = message.encode(&mut bytes);

    let checksum = checksum(salt, &bytes[8..]);
    bytes[4..8].copy_from_slice(&checksum);
    bytes.resize(padded, 0);
    bytes
}

/// Returns the body of the frame at the start of `bytes`, if that is intact.
fn unframe(magic: [u8; 4], salt: Salt, bytes: &Bytes) -> Option<Bytes> {
    let (stored_checksum, rest) = bytes.strip_prefix(&magic)?.split_first_chunk()?;
    let length = u32::from_be_bytes(*rest.first_chunk()?) as usize;
    let end = PREFIX_BYTES.checked_add(length)?;

    let is_intact = checksum(salt, bytes.get(8..end)?) == *stored_checksum;
    is_intact.then(|| bytes.slice(PREFIX_BYTES..end))
}

fn checksum(salt: Salt, bytes: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new_with_initial(salt);
    hasher.update(bytes);
    hasher.finalize().to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SALT: Salt = 0x0102_0304;

    fn record(entry: Vec<u8>) -> Record {
        Record {
            previous: Some(LogId::new(2.into(), 7)),
            committed: Some(LogId::new(1.into(), 5)),
            entries: vec![entry.into()],
        }
    }

    fn file_with(pages: &[u8]) -> Vec<u8> {
        let mut file = empty_file(SALT);
        file[PAGE_BYTES..][..pages.len()].copy_from_slice(pages);
        file
    }

    #[test]
    fn the_bytes_are_frozen() {
        let header = empty_file(SALT);
        let record = record(b"e".to_vec()).encode(SALT);

        assert!(
            header.starts_with(b"TNTH\xf9\xe4\x46\xdf\x00\x00\x00\x07\x08\x01\x15\x04\x03\x02\x01")
        );
        assert!(record.starts_with(b"TNTR\x35\x6a\x03\x81\x00\x00\x00\x0f"));
        assert!(
            record[12..]
                .starts_with(b"\x0a\x04\x08\x02\x10\x07\x12\x04\x08\x01\x10\x05\x1a\x01e\0")
        );
        assert_eq!((header.len(), record.len()), (1 << 20, 4096));
    }

    #[test]
    fn a_record_with_any_reverted_sector_is_skipped() {
        let (torn, next) = (record(vec![1; 8_150]), record(vec![2; 10]));
        let pages = [torn.clone().encode(SALT), next.clone().encode(SALT)].concat();
        let read = |file: Vec<u8>| read_records(&file.into(), SALT).unwrap();
        assert_eq!(read(file_with(&pages)), [torn, next.clone()]);

        for sector in 0..16 {
            let mut file = file_with(&pages);
            file[PAGE_BYTES + sector * 512..][..512].fill(0);
            assert_eq!(read(file), std::slice::from_ref(&next), "sector {sector}");
        }
    }

    #[test]
    fn a_record_with_another_salt_is_skipped() {
        let file = file_with(&record(vec![1]).encode(SALT + 1));
        assert_eq!(read_records(&file.into(), SALT).unwrap(), []);
    }

    #[test]
    fn a_damaged_header_or_length_leaves_no_salt() {
        let intact = empty_file(SALT);
        assert_eq!(read_salt(&intact.clone().into()).unwrap(), Some(SALT));

        for position in 0..19 {
            let mut file = intact.clone();
            file[position] ^= 0x80;
            assert_eq!(read_salt(&file.into()).unwrap(), None, "byte {position}");
        }
        for length in [0, 5, 12, PAGE_BYTES] {
            let file = Bytes::copy_from_slice(&intact[..length]);
            assert_eq!(read_salt(&file).unwrap(), None, "{length} bytes");
        }
    }

    #[test]
    fn a_newer_format_is_an_error() {
        let (format, salt) = (FORMAT + 1, SALT);
        let file = frame(HEADER_MAGIC, 0, &internal::TailHeader { format, salt });

        let error = read_salt(&file.into()).unwrap_err();
        assert!(matches!(error, CodecError::NewerFormat { .. }), "{error}");
    }
}
