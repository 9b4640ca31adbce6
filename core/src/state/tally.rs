//! A transaction's count of created and removed leases and tokens, for lease count quotas.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Credentials, Leases, Row, Tokens, key_of};
use crate::{
    barrier::{NameChain, TokenHash},
    types::{Namespace, Path},
};

/// The leases and tokens that a transaction creates and removes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// For each created record, the IDs of the quotas that admitted it.
    pub(crate) added: Vec<u64>,
    /// Keyed by storage key, so a record that is removed twice in one transaction counts once.
    pub(crate) removed: BTreeMap<Bytes, RemovedRecord>,
}

/// A removed record's path and creation revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemovedRecord {
    pub(crate) location: CountedPath,
    pub(crate) created: u64,
}

/// The path under which a record is counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CountedPath {
    /// The key of a lease in the root namespace.
    Chain(NameChain),
    /// A token's source path, or a tenant's lease path. It is hashed only if a quota exists.
    Path(Namespace, Path),
}

impl CountedPath {
    /// Returns the location of the lease or credential that has this key and path.
    pub(crate) fn for_lease(namespace: &Namespace, key: &NameChain, path: &Path) -> Self {
        if namespace.is_root() {
            Self::Chain(key.clone())
        } else {
            Self::Path(namespace.clone(), path.clone())
        }
    }
}

impl Tally {
    /// Records the removal of a lease.
    pub(crate) fn record_lease_removal(&mut self, row: &Row<Leases>) {
        let record = RemovedRecord {
            location: CountedPath::for_lease(&row.value.namespace, &row.key, row.value.id.path()),
            created: row.create_revision,
        };
        self.removed.insert(key_of::<Leases>(&row.key), record);
    }

    /// Records that an external service revoked a credential, which counts against quotas until then.
    pub(crate) fn record_credential_removal(&mut self, row: &Row<Credentials>) {
        let record = RemovedRecord {
            location: CountedPath::for_lease(
                &row.value.namespace,
                &row.key,
                row.value.lease.path(),
            ),
            created: row.create_revision,
        };
        self.removed.insert(key_of::<Credentials>(&row.key), record);
    }

    /// Records the removal of a token that `path` issued at revision `created`.
    pub(crate) fn record_token_removal(
        &mut self,
        hash: &TokenHash,
        namespace: Namespace,
        path: Path,
        created: u64,
    ) {
        let location = CountedPath::Path(namespace, path);
        self.removed
            .insert(key_of::<Tokens>(hash), RemovedRecord { location, created });
    }

    /// Merges the tally of a later part of the transaction.
    pub(crate) fn append(&mut self, other: Self) {
        self.added.extend(other.added);
        self.removed.extend(other.removed);
    }
}
