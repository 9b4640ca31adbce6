//! Table `orphan_search`: the progress of the search for database users whose leases were lost in a
//! restore or a recovery.
//!
//! - Key: fixed.
//! - Value (plaintext): an [`OrphanSearch`], which has only IDs and keyed hashes.
//! - Lifetime: from the first search. The next search replaces it.

use std::collections::BTreeSet;

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    ConnectionKey,
    table::{FORMAT, Table, known_format},
};
use crate::types::UnixMillis;

/// The search that follows one restore or recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrphanSearch {
    /// The revision of the row in [`RestoreMarks`](super::RestoreMarks). A record that a restore or
    /// a recovery has carried over has a lower one, and is obsolete.
    pub restore_revision: u64,
    /// When the search began.
    pub started_at: UnixMillis,
    /// The connections that existed then, and have not been searched yet.
    pub pending: BTreeSet<ConnectionKey>,
}

/// The table whose single row describes the latest search.
pub enum OrphanSearches {}

impl Table for OrphanSearches {
    const ID: u8 = 99;
    const NAME: &'static str = "orphan_search";
    const ENCRYPTED: bool = false;
    type Key = ();
    type Value = OrphanSearch;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &OrphanSearch) -> Zeroizing<Vec<u8>> {
        let plain = proto::OrphanSearch {
            format: FORMAT,
            restore_revision: value.restore_revision,
            started_ms: value.started_at.get(),
            pending: value.pending.iter().map(ConnectionKey::bytes).collect(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<OrphanSearch> {
        let plain = proto::OrphanSearch::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let pending = plain
            .pending
            .iter()
            .map(|key| ConnectionKey::from_slice(key));

        Some(OrphanSearch {
            restore_revision: plain.restore_revision,
            started_at: UnixMillis::new(plain.started_ms),
            pending: pending.collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{barrier::NameHash, state::key_of, types::MountId};

    #[test]
    fn the_layout_is_frozen() {
        let search = OrphanSearch {
            restore_revision: 7,
            started_at: UnixMillis::new(9),
            pending: BTreeSet::from([ConnectionKey {
                mount: MountId::from_slice(&[1; 16]).unwrap(),
                name: NameHash::from_slice(&[2; 16]).unwrap(),
            }]),
        };
        let frozen = format!("0801100718092220{}{}", "01".repeat(16), "02".repeat(16));
        let frozen = hex::decode(frozen).unwrap();

        assert_eq!(hex::encode(key_of::<OrphanSearches>(&())), "0263");
        assert_eq!(*OrphanSearches::encode(&search), frozen);
        assert_eq!(OrphanSearches::decode(&frozen), Some(search));
    }

    #[test]
    fn a_later_format_and_a_short_connection_are_rejected() {
        assert_eq!(OrphanSearches::decode(b"\x08\x02"), None);
        assert_eq!(OrphanSearches::decode(b"\x08\x01\x22\x01x"), None);
    }
}
