//! Typed tables over the opaque key-value store. A [`View`] reads and records its read set, and a
//! [`Txn`] collects writes. Both pass all data through the barrier. Higher layers never handle raw
//! keys, and this layer contains no business rules.
//!
//! Every key starts with [`TAG`] and its table's ID. Each namespace has its own copy of the *scoped*
//! tables, which `catalog.rs` lists. Outside the root, their keys have the byte 0xf0 and the
//! namespace's ID before the table's ID.
//!
//! | ID | Table | Key | Lifetime |
//! |----|-------|-----|----------|
//! | 1 | [`SealConfigs`] | fixed | from init |
//! | 2 | [`Keyrings`] | fixed | from init |
//! | 3 | [`RootKeys`] | fixed | from init |
//! | 4 | [`ExpirationHolds`] | fixed | from a restore or a recovery until expiration is resumed |
//! | 5 | [`RotationConfigs`] | fixed | from the first change |
//! | 6 | [`ShareDigestSets`] | fixed | from init |
//! | 9 | [`RecoverableRootKeys`] | fixed | while recovery unseal is enabled |
//! | 12 | [`SelfInits`] | fixed | from self-initialization until the cluster is configured |
//! | 16 | [`Tokens`] | token hash | until the token is cleaned up |
//! | 17 | [`Accessors`] | accessor hash | same as its token |
//! | 18 | [`TokenChildren`] | parent hash, child hash | same as the child |
//! | 19 | [`Tombstones`] | token hash | until the revoked tree is cleaned up |
//! | 20 | [`OrphanMarkers`] | token hash | until the token has no children |
//! | 21 | [`TimeIndex`] | time, kind, hash | same as the expiring record |
//! | 22 | [`Dedupes`] | request hash | the deduplication window |
//! | 23 | [`Leases`] | hashes of the ID's segments | until the lease is cleaned up |
//! | 24 | [`LeasesByToken`] | token hash, lease key | same as its lease |
//! | 25 | [`PrefixTombstones`] | hashes of the prefix's segments | until the revoked leases are cleaned up |
//! | 40 | [`Mounts`] | fixed | from the first mount |
//! | 41 | [`SecretNames`] | mount ID, directory hash, name hash | until the last secret using the name is deleted |
//! | 42 | [`Secrets`] | mount ID, name hash | until the secret is deleted |
//! | 43 | [`KvMetadatas`] | mount ID, name hash | until the metadata is deleted |
//! | 44 | [`KvVersions`] | mount ID, name hash, version | until pruned, destroyed or deleted |
//! | 45 | [`KvConfigs`] | mount ID | until unmount |
//! | 46 | [`Cubbyholes`] | token hash | same as its token |
//! | 47 | [`CubbyholeSecrets`] | token hash, name hash | until deleted, or shortly after its token |
//! | 48 | [`Policies`] | name hash | until the policy is deleted |
//! | 49 | [`TokenRoles`] | name hash | until the role is deleted |
//! | 50 | [`TokenLeases`] | hashes of the ID's segments | same as its token |
//! | 51 | [`TokenPathTombstones`] | hashes of the path's segments | the max TTL of a batch token |
//! | 52 | [`TokenTunings`] | fixed | from the first tuning |
//! | 53 | [`CleanupQueue`] | kind, hashes of the path or token | until cleanup is complete |
//! | 56 | [`RootKeysBefore`] | barrier term | a fixed number of rotations |
//! | 57 | [`StoredRootKeys`] | fixed | while the cluster uses auto-unseal |
//! | 58 | [`RecoveryKeys`] | fixed | while the cluster uses auto-unseal |
//! | 59 | [`SharesBackups`] | share kind | from a rekey with backup, or self-initialization, until deleted |
//! | 60 | [`Events`] | revision | limited by age and total size |
//! | 61 | [`EventMarks`] | revision | same as its segment of events |
//! | 62 | [`EventFloor`] | fixed | from the first deletion of events |
//! | 63 | [`BatchLeases`] | hashes of the token's source path, lease key | same as its lease |
//! | 64 | [`RestoreMarks`] | fixed | from the first restore |
//! | 65 | [`RowCounts`] | table ID | from that table's first row |
//! | 66 | [`RateLimits`] | fixed | from the first rate limit |
//! | 67 | [`LeaseQuotas`] | fixed | from the first lease count quota |
//! | 68 | [`LeaseQuotaCreations`] | quota ID | same as the quota |
//! | 69 | [`LeaseQuotaRemovals`] | quota ID | same as the quota |
//! | 70 | [`RunVersions`] | fixed | from the first activation |
//! | 71 | [`BackendRows`] | mount ID, kind, name hash or group and name hashes | until the backend deletes it |
//! | 72 | [`Entities`] | entity ID | until the entity is deleted |
//! | 73 | [`EntityKeys`] | name hash | while the name refers to an entity |
//! | 74 | [`AuditedHeaders`] | fixed | from the first audited header |
//! | 76 | [`Credentials`] | hashes of the lease ID's segments | until the external system revokes the credential |
//! | 77 | [`CredentialQueue`] | mount ID, connection hash, stage, time, lease key | same as the credential |
//! | 80 | [`SecretEvents`] | revision | same as the segment of events that covers it |
//! | 81 | [`KvDeletions`] | time, mount ID, version, hashes of the name's segments | until that time, or until the version is deleted |
//! | 90 | [`Groups`] | group ID | until the group is deleted |
//! | 91 | [`GroupKeys`] | name hash | while the name refers to a group |
//! | 92 | [`Memberships`] | member, group ID | same as the membership, or until the entity's next login |
//! | 93 | [`MembershipCounts`] | member | while the member has a row in table 92 |
//! | 94 | [`GroupMembers`] | group ID, member | same as the membership |
//! | 95 | [`EntityTombstones`] | entity ID, namespace ID | the max TTL of a batch token |
//! | 96 | [`OrphansByCreator`] | entity ID, token hash | same as its token |
//! | 97 | [`MfaEnforcements`] | fixed | while there is an enforcement |
//! | 98 | [`FormerAliases`] | name hash, entity ID | while the entity's history has that login |
//! | 99 | [`OrphanSearches`] | fixed | from the first search after a restore or a recovery |
//! | 100 | [`Namespaces`] | namespace ID | until the namespace's deletion is complete |
//! | 101 | [`NamespaceNames`] | name hash | same as the child namespace |
//! | 102 | [`MountNamespaces`] | mount ID | same as the mount, outside the root namespace |
//! | 103 | [`MountsByType`] | backend type hash, mount ID | same as the row in table 102 |
//! | 104 | [`DeletionQueue`] | kind, namespace or mount ID | until the deletion is complete |
//! | 105 | [`BarredLogins`] | accessor hash, name hash | until the name gets a new alias |
//! | 110 | [`RestoreOrigins`] | cluster ID, revision of a restore | from a restore at cluster version 10 |
//!
//! A mount's rows in tables 41 to 45 and 71 are deleted at the latest when it is unmounted.

mod accessor;
mod alias_history;
mod audited_headers;
mod backend_row;
mod barred_login;
mod batch_lease;
mod catalog;
mod cleanup_queue;
mod credential;
mod credential_queue;
mod cubbyhole;
mod cubbyhole_secret;
mod dedupe;
mod deletion_queue;
mod dependencies;
mod entity;
mod entity_key;
mod event;
mod event_floor;
mod event_mark;
mod expiration_hold;
mod group;
mod group_sizes;
mod keyring;
mod kv_config;
mod kv_deletion;
mod kv_metadata;
mod kv_version;
mod lease;
mod lease_by_token;
mod lease_quota_creations;
mod lease_quota_removals;
mod lease_quotas;
mod membership;
mod mfa_enforcements;
mod mount;
mod mount_by_type;
mod namespace;
mod orphan_by_creator;
mod orphan_search;
mod policy;
mod queue_index;
mod range_revisions;
mod rate_limits;
mod read_set;
mod recoverable_root_key;
mod recovery_key;
mod restore_mark;
mod restore_origin;
mod root_key;
mod root_key_before;
mod rotation_config;
mod row_check;
mod row_count;
mod run_versions;
mod seal_config;
mod secret;
mod secret_event;
mod secret_name;
mod self_init;
mod share_digests;
mod shares_backup;
mod store;
mod stored_root_key;
mod table;
mod tally;
mod time_index;
mod token;
mod token_child;
mod token_lease;
mod token_role;
mod token_tuning;
mod tombstone;
mod txn;
mod urgency;
mod view;
mod visibility;

pub use accessor::{AccessorRecord, Accessors};
pub use alias_history::{AliasHistory, AliasOrigin, FormerAlias, FormerAliases};
pub use audited_headers::AuditedHeaders;
pub use backend_row::{BackendKey, BackendRecord, BackendRows};
pub use barred_login::{BarId, BarredLogin, BarredLogins};
pub use batch_lease::BatchLeases;
pub use catalog::SharedTable;
pub use cleanup_queue::{CleanupQueue, CleanupTask};
pub use credential::{CredentialRecord, Credentials, LeasedCredential};
pub use credential_queue::{ConnectionKey, CredentialQueue, QueuedCredential, RevocationStage};
pub use cubbyhole::{CubbyholeRecord, Cubbyholes};
pub use cubbyhole_secret::{CubbyholeSecretKey, CubbyholeSecretRecord, CubbyholeSecrets};
pub use dedupe::{DedupeRecord, Dedupes, IssueAttempt};
pub use deletion_queue::{DeletionQueue, PendingDeletion};
pub use dependencies::AccessRevisions;
pub(crate) use dependencies::Dependencies;
pub use entity::{AliasRecord, Entities, EntityRecord};
pub use entity_key::EntityKeys;
pub use event::{Event, EventKind, EventSubject, Events};
pub use event_floor::EventFloor;
pub use event_mark::{EventMark, EventMarks};
pub use expiration_hold::ExpirationHolds;
pub use group::{GroupKeys, GroupRecord, Groups};
pub use group_sizes::{GroupSizes, KeyChange};
pub use keyring::Keyrings;
pub use kv_config::{KvConfigRecord, KvConfigs};
pub use kv_deletion::{KvDeletionKey, KvDeletions};
pub use kv_metadata::{KvMetadataRecord, KvMetadatas, KvVersionInfo};
pub use kv_version::{KvVersionKey, KvVersions};
pub(crate) use lease::decode_parent;
pub use lease::{BatchOwner, LeaseRecord, Leases};
pub use lease_by_token::LeasesByToken;
pub use lease_quota_creations::LeaseQuotaCreations;
pub use lease_quota_removals::{LeaseQuotaRemovalRecord, LeaseQuotaRemovals, QuotaScan};
pub use lease_quotas::{LeaseQuotaRecord, LeaseQuotas, LeaseQuotasRecord};
pub use membership::{GroupMembers, Member, MembershipCounts, Memberships};
pub use mfa_enforcements::{MfaEnforcement, MfaEnforcements};
pub use mount::{AuditNonHmacKeys, MountAttributes, MountRecord, Mounts, UserLockout};
pub use mount_by_type::MountsByType;
pub use namespace::{MountNamespaces, NamespaceNames, NamespaceRecord, Namespaces};
pub use orphan_by_creator::OrphansByCreator;
pub use orphan_search::{OrphanSearch, OrphanSearches};
pub use policy::{Policies, PolicyRecord, TemplateOptions};
pub use queue_index::QueueIndex;
pub use range_revisions::RangeRevisions;
pub use rate_limits::{RateLimitRecord, RateLimits, RateLimitsRecord};
pub use read_set::{ReadMark, ViewReadSet};
pub use recoverable_root_key::RecoverableRootKeys;
pub use recovery_key::RecoveryKeys;
pub use restore_mark::RestoreMarks;
pub use restore_origin::{HistoryId, RestoreOrigins};
pub use root_key::RootKeys;
pub use root_key_before::RootKeysBefore;
pub use rotation_config::{RotationConfig, RotationConfigs};
pub use row_check::{CheckedRows, RowCheck, UndecodableRows};
pub use row_count::RowCounts;
pub use run_versions::{RunVersion, RunVersions};
pub use seal_config::{SealConfig, SealConfigs};
pub use secret::{SecretKey, SecretRecord, Secrets};
pub use secret_event::{SecretChange, SecretEvent, SecretEvents, SecretOperation};
pub use secret_name::{SecretNameKey, SecretNameRecord, SecretNames};
pub use self_init::{PendingSelfInit, SelfInitRequest, SelfInits};
pub use share_digests::{ShareDigestSets, ShareDigests};
pub use shares_backup::{EncryptedShare, SharesBackup, SharesBackups};
pub use store::{Store, StoreError, StoredRecord};
pub use stored_root_key::{StoredRootKey, StoredRootKeys};
pub use table::{KeyParts, Row, TAG, Table, key_of, range_of, scoped_range};
pub(crate) use table::{owner, strip_table_prefix};
pub(crate) use tally::{CountedPath, Tally};
pub use time_index::{Due, DueCursor, DueKind, TimeIndex};
pub use token::{LoginRecord, TokenRecord, Tokens};
pub(crate) use token::{decode_entity, decode_meta, decode_role, meta_entries};
pub use token_child::TokenChildren;
pub use token_lease::TokenLeases;
pub use token_role::{RoleTokenType, TokenRoleRecord, TokenRoles};
pub use token_tuning::{TokenTuning, TokenTunings};
pub use tombstone::{
    EntityTombstones, OrphanMarkers, PrefixTombstones, RevokedEntity, TokenPathTombstones,
    Tombstones,
};
pub use txn::{Op, Txn};
pub use urgency::Urgency;
pub use view::{ReadError, View, ViewId, read_plain, successor};

#[cfg(test)]
mod tests;
