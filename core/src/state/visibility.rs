//! Decides which transactions others may read before they commit. On the active node, requests are
//! planned on such writes, so that conflicting requests can share a commit.
//!
//! A table belongs on this list only if its rows are always read through a [`View`](super::View).
//! Tables that a node mirrors in memory, such as tombstones and the keyring, must stay off it. So
//! do policies, groups and mounts, which are cached by revision.

use super::{
    Accessors, BackendRows, BatchLeases, CleanupQueue, CredentialQueue, Credentials,
    CubbyholeSecrets, Cubbyholes, Dedupes, Entities, EntityKeys, Events, KeyParts, KvDeletions,
    KvMetadatas, KvVersions, LeaseQuotaCreations, LeaseQuotaRemovals, Leases, LeasesByToken, Op,
    OrphansByCreator, RowCounts, SecretEvents, SecretNames, Secrets, Table, TimeIndex,
    TokenChildren, TokenLeases, Tokens, Txn,
};

/// The tables whose rows may be read before they commit.
pub(super) const READABLE_BEFORE_COMMIT: &[u8] = &[
    Accessors::ID,
    BackendRows::ID,
    BatchLeases::ID,
    CleanupQueue::ID,
    CredentialQueue::ID,
    Credentials::ID,
    CubbyholeSecrets::ID,
    Cubbyholes::ID,
    Dedupes::ID,
    Entities::ID,
    EntityKeys::ID,
    Events::ID,
    KvDeletions::ID,
    KvMetadatas::ID,
    KvVersions::ID,
    LeaseQuotaCreations::ID,
    LeaseQuotaRemovals::ID,
    Leases::ID,
    LeasesByToken::ID,
    OrphansByCreator::ID,
    RowCounts::ID,
    SecretEvents::ID,
    SecretNames::ID,
    Secrets::ID,
    TimeIndex::ID,
    TokenChildren::ID,
    TokenLeases::ID,
    Tokens::ID,
];

impl Txn {
    /// Returns whether later transactions may be planned on this one's writes before it commits.
    /// It is all or nothing, because a rule may rely on two rows changing together.
    pub fn is_readable_before_commit(&self) -> bool {
        self.ops().iter().all(|op| match op {
            Op::Put { key, .. } | Op::Delete(key) | Op::PutAtRevision { prefix: key, .. } => {
                KeyParts::parse(key).is_some_and(|key| READABLE_BEFORE_COMMIT.contains(&key.table))
            }
            Op::DeleteRange(..) => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{
        AuditedHeaders, EntityTombstones, GroupMembers, Keyrings, Mounts, OrphanMarkers, Policies,
        PrefixTombstones, RateLimits, TokenPathTombstones, Tombstones, range_of,
    };

    #[test]
    fn tables_that_nodes_hold_in_memory_are_read_only_after_commit() {
        for table in [
            AuditedHeaders::ID,
            EntityTombstones::ID,
            GroupMembers::ID,
            Keyrings::ID,
            Mounts::ID,
            OrphanMarkers::ID,
            Policies::ID,
            PrefixTombstones::ID,
            RateLimits::ID,
            TokenPathTombstones::ID,
            Tombstones::ID,
        ] {
            assert!(!READABLE_BEFORE_COMMIT.contains(&table), "table {table}");
        }
    }

    #[test]
    fn one_write_hides_the_whole_transaction() {
        let mut cluster = crate::token::tests::TestCluster::new(1);
        cluster.namespace = cluster.create_namespace("shop");

        let mut txn = Txn::default();
        txn.delete_in::<RowCounts>(&cluster.view(), &Entities::ID);
        assert!(txn.is_readable_before_commit());
        let mut with_range = txn.clone();
        with_range.delete_range(range_of::<Secrets>(&[]));
        assert!(!with_range.is_readable_before_commit());
        txn.delete_in::<Mounts>(&cluster.view(), &());
        assert!(!txn.is_readable_before_commit());
    }
}
