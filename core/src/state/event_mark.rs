//! Table `event_mark`: one summary ("mark") per segment of consecutive events, with the segment's
//! last revision, size and age. From these summaries, a newly active node learns how many bytes of
//! events are stored and how old they are, without reading the events.
//!
//! - Key: the segment's last revision, big-endian.
//! - Value (encrypted): [`EventMark`].
//! - Lifetime: same as the segment's events, which are deleted together.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::types::UnixMillis;

/// The table of event segments.
pub enum EventMarks {}

/// A summary of one segment of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventMark {
    /// Total size of the segment's keys and values, in bytes.
    pub bytes: u64,
    /// When the segment was closed. None of its events is newer.
    pub closed: UnixMillis,
}

impl Table for EventMarks {
    const ID: u8 = 61;
    const NAME: &'static str = "event_mark";
    const ENCRYPTED: bool = true;
    type Key = u64;
    type Value = EventMark;

    fn write_key(key: &u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&key.to_be_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<u64> {
        bytes.try_into().ok().map(u64::from_be_bytes)
    }

    fn encode(value: &EventMark) -> Zeroizing<Vec<u8>> {
        let plain = proto::EventMark {
            format: FORMAT,
            bytes: value.bytes,
            closed_ms: value.closed.get(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<EventMark> {
        let plain = proto::EventMark::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(EventMark {
            bytes: plain.bytes,
            closed: UnixMillis::new(plain.closed_ms),
        })
    }
}
