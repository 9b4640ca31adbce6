//! Table `lease_quota_removals`: for each lease count quota, the number of leases and tokens that
//! existed before the quota was created, and the number of counted leases and tokens removed since
//! then.
//!
//! - Key: the quota's numeric ID.
//! - Value (encrypted): two monotonic counters and the progress of the initial scan. The row is
//!   created with the quota, so its create revision identifies the records that predate the quota.
//! - Lifetime: same as the quota.

use bytes::Bytes;
use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};

/// The table of quota removal counters.
pub enum LeaseQuotaRemovals {}

/// A quota's initial count and removal count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseQuotaRemovalRecord {
    /// Number of records found that predate the quota.
    pub found: u64,
    /// Number of counted records that have been removed.
    pub removed: u64,
    /// Progress of the initial scan.
    pub scan: QuotaScan,
}

/// Progress of the scan that counts records which predate a quota. Everything before the stored key
/// has been scanned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuotaScan {
    /// Scanning leases.
    Leases(Bytes),
    /// Leases are done. Scanning external credentials, which are counted in place of their leases.
    Credentials(Bytes),
    /// Leases and credentials are done. Scanning tokens.
    Tokens(Bytes),
    /// The scan is complete.
    Done,
}

impl Table for LeaseQuotaRemovals {
    const ID: u8 = 69;
    const NAME: &'static str = "lease_quota_ended";
    const ENCRYPTED: bool = true;
    /// The quota's ID.
    type Key = u64;
    type Value = LeaseQuotaRemovalRecord;

    fn write_key(key: &u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&key.to_be_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<u64> {
        bytes.try_into().ok().map(u64::from_be_bytes)
    }

    fn encode(value: &LeaseQuotaRemovalRecord) -> Zeroizing<Vec<u8>> {
        let (stage, cursor) = match &value.scan {
            QuotaScan::Leases(at) => (1, at.to_vec()),
            QuotaScan::Credentials(at) => (4, at.to_vec()),
            QuotaScan::Tokens(at) => (2, at.to_vec()),
            QuotaScan::Done => (3, Vec::new()),
        };
        let plain = proto::LeaseQuotaEnded {
            format: FORMAT,
            found: value.found,
            ended: value.removed,
            stage,
            cursor,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<LeaseQuotaRemovalRecord> {
        let plain = proto::LeaseQuotaEnded::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(LeaseQuotaRemovalRecord {
            found: plain.found,
            removed: plain.ended,
            scan: match plain.stage {
                1 => QuotaScan::Leases(plain.cursor.into()),
                4 => QuotaScan::Credentials(plain.cursor.into()),
                2 => QuotaScan::Tokens(plain.cursor.into()),
                3 => QuotaScan::Done,
                _ => return None,
            },
        })
    }
}
