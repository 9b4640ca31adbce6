//! Table `time_index`: expiring records, ordered by expiry time.
//!
//! - Key: the expiry time (ms, big-endian), the record's kind and the record's key.
//! - Value: none.
//! - Lifetime: until the record expires, is renewed or is deleted.
//!
//! A consumer reads the record first, and ignores the row if the record's expiry time differs. A
//! stale row therefore never expires a renewed record.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::table::{Table, key_of, range_of, strip_table_prefix};
use crate::{
    barrier::{NameChain, RequestHash, TokenHash},
    types::UnixMillis,
};

/// The index of records by expiry time.
pub enum TimeIndex {}

/// The kind and key of the record that an index row refers to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DueKind {
    /// A token.
    Token(TokenHash),
    /// An idempotency record, which is a row of table `dedupe`.
    Dedupe(RequestHash),
    /// A lease.
    Lease(NameChain),
}

/// An index row: a record and its expiry time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Due {
    /// The expiry time.
    pub at: UnixMillis,
    /// The expiring record.
    pub kind: DueKind,
}

const TOKEN: u8 = 1;
const DEDUPE: u8 = 2;
const LEASE: u8 = 3;

/// A position in the index. All rows before the position have been processed, except rows that were
/// inserted after the cursor passed their position. The cursor's owner is notified of such inserts
/// and [rewinds](Self::rewind) the cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCursor(Bytes);

impl Default for DueCursor {
    /// Returns the start of the index.
    fn default() -> Self {
        Self(range_of::<TimeIndex>(&[]).0)
    }
}

impl DueCursor {
    /// Returns the position before all rows that expire at `at`.
    pub fn at(at: UnixMillis) -> Self {
        Self(range_of::<TimeIndex>(&at.get().to_be_bytes()).0)
    }

    /// Returns the position just after a row.
    pub fn after(due: &Due) -> Self {
        Self(super::successor(&key_of::<TimeIndex>(due)))
    }

    /// Moves forward, if necessary, to after all rows that expire before `at`.
    pub fn advance(&mut self, at: UnixMillis) {
        let position = Self::at(at);
        if position.0 > self.0 {
            *self = position;
        }
    }

    /// Moves back, if necessary, to before all rows that expire at `at`.
    pub fn rewind(&mut self, at: UnixMillis) {
        let position = Self::at(at);
        if position.0 < self.0 {
            *self = position;
        }
    }
}

impl TimeIndex {
    /// Returns the range of rows, starting at `from`, that are due at `now`.
    pub fn due_range(from: &DueCursor, now: UnixMillis) -> (Bytes, Bytes) {
        // Rows that expire exactly at `now` are due.
        let end = match now.get().checked_add(1) {
            Some(after) => range_of::<Self>(&after.to_be_bytes()).0,
            None => range_of::<Self>(&[]).1,
        };
        (from.0.clone().min(end.clone()), end)
    }

    /// Returns the range of rows, starting at `from`, that expire before `end`.
    pub fn range_before(from: &DueCursor, end: UnixMillis) -> (Bytes, Bytes) {
        let end = DueCursor::at(end).0;
        (from.0.clone().min(end.clone()), end)
    }

    /// Returns the expiry time in a storage key, or `None` if the key belongs to another table.
    pub fn time_of(key: &[u8]) -> Option<UnixMillis> {
        let (at, _) = strip_table_prefix::<Self>(key)?.split_first_chunk::<8>()?;
        Some(UnixMillis::new(u64::from_be_bytes(*at)))
    }
}

impl Table for TimeIndex {
    const ID: u8 = 21;
    const NAME: &'static str = "time_index";
    const ENCRYPTED: bool = false;
    type Key = Due;
    type Value = ();

    fn write_key(key: &Due, out: &mut Vec<u8>) {
        out.extend_from_slice(&key.at.get().to_be_bytes());
        let (kind, record) = match &key.kind {
            DueKind::Token(hash) => (TOKEN, hash.as_bytes().as_slice()),
            DueKind::Dedupe(hash) => (DEDUPE, hash.as_bytes().as_slice()),
            DueKind::Lease(key) => (LEASE, key.as_bytes()),
        };
        out.push(kind);
        out.extend_from_slice(record);
    }

    fn read_key(bytes: &[u8]) -> Option<Due> {
        let (at, rest) = bytes.split_first_chunk::<8>()?;
        let (&kind, record) = rest.split_first()?;
        let kind = match kind {
            TOKEN => DueKind::Token(TokenHash::from_slice(record)?),
            DEDUPE => DueKind::Dedupe(RequestHash::from_slice(record)?),
            LEASE => DueKind::Lease(NameChain::from_slice(record)?),
            _ => return None,
        };
        Some(Due {
            at: UnixMillis::new(u64::from_be_bytes(*at)),
            kind,
        })
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
