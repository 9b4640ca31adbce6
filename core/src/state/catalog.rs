//! The list of all tables, by how they separate namespaces. A [`Table`] does not compile until it is
//! listed here.

use super::{StoredRecord, Table, row_check::is_valid};
use crate::barrier::Barrier;

/// A table in the catalog. Only `catalog!` may implement it.
#[diagnostic::on_unimplemented(note = "add the table to `catalog!` in `catalog.rs`")]
pub trait CatalogedTable {
    /// Whether each namespace has its own copy of the table.
    const IS_SCOPED: bool;
}

/// A table whose keys mean the same in every namespace. The rows of all other tables can be named only
/// through a [`View`](super::View), which has a namespace.
#[diagnostic::on_unimplemented(
    message = "each namespace has its own `{Self}`",
    note = "use `View::key_of`, `View::range_of` or a `Txn` method that ends in `_in`"
)]
pub trait SharedTable: Table {}

macro_rules! catalog {
    (scoped { $($scoped:ident)* } shared { $($shared:ident)* }) => {
        $(impl CatalogedTable for super::$scoped {
            const IS_SCOPED: bool = true;
        })*

        $(impl CatalogedTable for super::$shared {
            const IS_SCOPED: bool = false;
        })*

        $(impl SharedTable for super::$shared {})*

        catalog!(all { $($scoped)* $($shared)* });
    };
    (all { $($table:ident)* }) => {
        /// Returns the name of the table with this ID, and whether the row is valid in it.
        pub(super) fn check_table_row(
            table: u8,
            barrier: &Barrier,
            key: &[u8],
            row: &StoredRecord,
        ) -> Option<(&'static str, bool)> {
            match table {
                $(<super::$table as Table>::ID => Some((
                    <super::$table as Table>::NAME,
                    is_valid::<super::$table>(barrier, key, row),
                )),)*
                _ => None,
            }
        }
    };
}

catalog! {
    scoped {
        Accessors Mounts Policies TokenRoles TokenTunings RowCounts Entities EntityKeys Groups
        GroupKeys Memberships MembershipCounts GroupMembers MfaEnforcements FormerAliases
        NamespaceNames BarredLogins
    }
    shared {
        // Keyed by a path, whose stored form starts with its namespace.
        Leases LeasesByToken PrefixTombstones TokenLeases TokenPathTombstones CleanupQueue
        BatchLeases Credentials

        // Keyed by a mount, which belongs to one namespace.
        SecretNames Secrets KvMetadatas KvVersions KvConfigs BackendRows CredentialQueue KvDeletions
        MountNamespaces MountsByType

        // Keyed by a token, whose record has its namespace.
        Tokens TokenChildren Tombstones OrphanMarkers Cubbyholes CubbyholeSecrets Dedupes
        OrphansByCreator

        // Each row stores its namespace, or refers to a record that does.
        Namespaces DeletionQueue TimeIndex Events SecretEvents EntityTombstones

        // The cluster's own.
        SealConfigs Keyrings RootKeys ExpirationHolds RotationConfigs ShareDigestSets
        RecoverableRootKeys SelfInits RootKeysBefore StoredRootKeys RecoveryKeys SharesBackups
        EventMarks EventFloor RestoreMarks RateLimits LeaseQuotas LeaseQuotaCreations
        LeaseQuotaRemovals RunVersions AuditedHeaders OrphanSearches RestoreOrigins
    }
}
