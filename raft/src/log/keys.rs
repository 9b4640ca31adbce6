//! Keys of the log database. Each starts with a tag byte.

/// The database's format version, as a big-endian `u32`.
pub const FORMAT: &[u8] = b"\x00format";
/// An encoded `Vote`.
pub const VOTE: &[u8] = b"\x00vote";
/// The last `LogId` known to be committed. Writing it does not trigger an fsync.
pub const COMMITTED: &[u8] = b"\x00committed";
/// The last purged `LogId`.
pub const PURGED: &[u8] = b"\x00purged";
/// Sorts after every entry key.
pub const ENTRIES_END: &[u8] = b"\x02";
const ENTRY: u8 = 1;

/// Returns the key of a `LogEntry`. These keys sort by index.
pub fn entry(index: u64) -> [u8; 9] {
    let mut key = [ENTRY; 9];
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

/// Returns the index in an entry key, or `None` for any other key.
pub fn parse_index(key: &[u8]) -> Option<u64> {
    let index = key.strip_prefix(&[ENTRY])?;
    Some(u64::from_be_bytes(index.try_into().ok()?))
}
