//! Table `lease_quota_creations`: the number of leases and tokens created under a lease count quota
//! since it was set.
//!
//! - Key: the quota's numeric ID.
//! - Value (encrypted): a monotonic counter. It is separate from the removal counter, so that
//!   grants and removals do not conflict.
//! - Lifetime: same as the quota.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};

/// The table of quota creation counters.
pub enum LeaseQuotaCreations {}

impl Table for LeaseQuotaCreations {
    const ID: u8 = 68;
    const NAME: &'static str = "lease_quota_made";
    const ENCRYPTED: bool = true;
    /// The quota's ID.
    type Key = u64;
    /// Number of leases and tokens created.
    type Value = u64;

    fn write_key(key: &u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&key.to_be_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<u64> {
        bytes.try_into().ok().map(u64::from_be_bytes)
    }

    fn encode(created: &u64) -> Zeroizing<Vec<u8>> {
        let plain = proto::LeaseQuotaMade {
            format: FORMAT,
            made: *created,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<u64> {
        let plain = proto::LeaseQuotaMade::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(plain.made)
    }
}
