//! Table `restore_origin`: the earlier histories from which this state descends through restores.
//!
//! - Key: a [`HistoryId`].
//! - Value (plaintext): the last revision of that history that the state includes. It is not
//!   encrypted, because it is written before the restored keyring can be decrypted.
//! - Lifetime: permanent. From cluster version 10, each restore adds a row to those of its snapshot.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};

/// Identifies a cluster's sequence of writes between two restores or quorum recoveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryId {
    /// The cluster that made the writes.
    pub cluster_id: [u8; 16],
    /// The revision of the row in [`RestoreMarks`](super::RestoreMarks), if there is one.
    pub restore_revision: Option<u64>,
}

/// The table of the histories that restores have continued.
pub enum RestoreOrigins {}

impl Table for RestoreOrigins {
    const ID: u8 = 110;
    const NAME: &'static str = "restore_origin";
    const ENCRYPTED: bool = false;

    type Key = HistoryId;
    type Value = u64;

    fn write_key(key: &HistoryId, out: &mut Vec<u8>) {
        out.extend_from_slice(&key.cluster_id);
        out.extend(key.restore_revision.into_iter().flat_map(u64::to_be_bytes));
    }

    fn read_key(bytes: &[u8]) -> Option<HistoryId> {
        let (cluster_id, revision) = bytes.split_first_chunk()?;
        Some(HistoryId {
            cluster_id: *cluster_id,
            restore_revision: match revision {
                [] => None,
                revision => Some(u64::from_be_bytes(revision.try_into().ok()?)),
            },
        })
    }

    fn encode(revision: &u64) -> Zeroizing<Vec<u8>> {
        let plain = proto::RestoreOrigin {
            format: FORMAT,
            revision: *revision,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<u64> {
        let plain = proto::RestoreOrigin::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(plain.revision)
    }
}
