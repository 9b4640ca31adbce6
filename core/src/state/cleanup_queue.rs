//! The queue of cleanup tasks (stored under the table name `leftover`) for revoked paths, revoked
//! entities and deleted tokens, whose remaining rows could not be found otherwise.
//!
//! - Key: the task kind, and the hashes of the path or token.
//! - Value: none. The row's revision is that of the revocation. The task leaves alone any records
//!   that were created after that revision.
//! - Lifetime: until cleanup finds nothing more to delete.

use zeroize::Zeroizing;

use super::{
    Store, StoreError, key_of, range_of,
    table::{Table, strip_table_prefix},
};
use crate::barrier::{NameChain, TokenHash};

/// The queue of cleanup tasks.
pub enum CleanupQueue {}

/// A pending cleanup task.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CleanupTask {
    /// A source path was revoked. Delete the tokens issued under it and the leases of its batch
    /// tokens.
    Path(NameChain),
    /// A token's record was deleted. Delete its cubbyhole secrets.
    Cubbyhole(TokenHash),
    /// Entities were revoked. Delete their tokens and the leases of their batch tokens.
    Entities,
}

const PATH: u8 = 1;
const CUBBYHOLE: u8 = 2;
const ENTITIES: u8 = 3;

/// Bounds the cost of [`CleanupQueue::count_paths`].
const COUNTED_PATHS_MAX: usize = 100;

impl CleanupQueue {
    /// Returns the number of revoked source paths that await cleanup, up to 100.
    pub fn count_paths(store: &dyn Store) -> Result<usize, StoreError> {
        let (start, end) = range_of::<Self>(&[PATH]);
        Ok(store.scan(&start, &end, COUNTED_PATHS_MAX)?.len())
    }

    /// Returns whether any revoked entity awaits cleanup.
    pub fn has_entities(store: &dyn Store) -> Result<bool, StoreError> {
        let key = key_of::<Self>(&CleanupTask::Entities);
        Ok(store.mod_revision(&key)?.is_some())
    }

    /// Returns whether a storage key belongs to this table.
    pub fn owns_key(key: &[u8]) -> bool {
        strip_table_prefix::<Self>(key).is_some()
    }
}

impl Table for CleanupQueue {
    const ID: u8 = 53;
    const NAME: &'static str = "leftover";
    const ENCRYPTED: bool = false;
    type Key = CleanupTask;
    type Value = ();

    fn write_key(key: &CleanupTask, out: &mut Vec<u8>) {
        let (kind, hashes) = match key {
            CleanupTask::Path(path) => (PATH, path.as_bytes()),
            CleanupTask::Cubbyhole(token) => (CUBBYHOLE, token.as_bytes().as_slice()),
            CleanupTask::Entities => (ENTITIES, [].as_slice()),
        };
        out.push(kind);
        out.extend_from_slice(hashes);
    }

    fn read_key(bytes: &[u8]) -> Option<CleanupTask> {
        let (&kind, hashes) = bytes.split_first()?;
        match kind {
            PATH => NameChain::from_slice(hashes).map(CleanupTask::Path),
            CUBBYHOLE => TokenHash::from_slice(hashes).map(CleanupTask::Cubbyhole),
            ENTITIES => hashes.is_empty().then_some(CleanupTask::Entities),
            _ => None,
        }
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
