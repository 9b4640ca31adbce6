//! Decodes every record in the fixtures' snapshots, including those that no request reads.

use std::collections::BTreeSet;

use tenure_core::barrier::{Barrier, Keyring, RootKey, shamir};
use tenure_core::state::{self, Keyrings, StoredRecord, Table, View, range_of, read_plain};
use tenure_core::testing::MemoryStore;
use tenure_core::types::Secret;
use tenure_server::backup::{BackupFrame, Decoder};

use super::fixture::Fixture;

/// Decodes all records of one table, and returns how many there are.
type DecodeTable = fn(&View<'_>) -> Result<usize, state::ReadError>;

fn decode_table<T: Table>(view: &View<'_>) -> Result<usize, state::ReadError> {
    Ok(view.scan::<T>(range_of::<T>(&[]), usize::MAX)?.len())
}

macro_rules! tables {
    ($($table:ident)*) => {
        vec![$(decode_table::<state::$table> as DecodeTable),*]
    };
}

fn all_tables() -> Vec<DecodeTable> {
    tables!(
        SealConfigs Keyrings RootKeys ExpirationHolds RotationConfigs ShareDigestSets Tokens
        Accessors TokenChildren Tombstones OrphanMarkers TimeIndex Dedupes Leases LeasesByToken
        PrefixTombstones Mounts SecretNames Secrets KvMetadatas KvVersions KvConfigs Cubbyholes
        CubbyholeSecrets Policies TokenRoles TokenLeases TokenPathTombstones TokenTunings
        CleanupQueue RootKeysBefore StoredRootKeys RecoveryKeys SharesBackups Events EventMarks
        EventFloor BatchLeases RestoreMarks RowCounts RateLimits LeaseQuotas LeaseQuotaCreations
        LeaseQuotaRemovals RunVersions BackendRows Entities EntityKeys AuditedHeaders Credentials
        CredentialQueue SecretEvents KvDeletions Groups GroupKeys Memberships MembershipCounts
        GroupMembers SelfInits RecoverableRootKeys EntityTombstones OrphansByCreator MfaEnforcements
        FormerAliases OrphanSearches
    )
}

fn load_records(fixture: &Fixture) -> MemoryStore {
    let (mut store, mut decoder) = (MemoryStore::default(), Decoder::default());
    decoder.push(&fixture.snapshot());
    while let Some(part) = decoder.next_frame().unwrap() {
        let BackupFrame::Records(records) = part else {
            continue;
        };
        for record in records {
            let stored = StoredRecord {
                value: record.value,
                create_revision: record.create_revision,
                mod_revision: record.mod_revision,
            };
            store.tamper(record.key, stored);
        }
    }
    decoder.finish().unwrap();
    store
}

/// Skips the fixtures that use a seal provider. They have few records, which the tests in
/// `stored_data` read.
#[test]
fn every_record_of_every_release_decodes() {
    for fixture in Fixture::all() {
        let Some(share) = fixture.key("unseal_key") else {
            continue;
        };
        let store = load_records(&fixture);
        let root = shamir::combine(&[Secret::new(share)]).unwrap();
        let root = RootKey::from_slice(root.expose()).unwrap();
        let keyring = read_plain::<Keyrings>(&store, &()).unwrap().unwrap();
        let barrier = Barrier::new(&Keyring::open(&root, &keyring).unwrap()).unwrap();
        let view = View::new(&store, &barrier);
        let decoded = all_tables().into_iter().map(|decode| decode(&view));
        let decoded = decoded.sum::<Result<usize, _>>();
        let decoded = decoded.unwrap_or_else(|error| panic!("{}: {error}", fixture.name));
        let name = &fixture.name;
        assert_eq!(decoded, store.records().len(), "{name}: add the new table to `all_tables`");
    }
}

#[test]
fn every_table_is_in_a_fixture() {
    // A cluster with this table's row is not ready, so it has a frozen-bytes test instead.
    let mut covered = BTreeSet::from([state::SelfInits::ID]);
    for fixture in Fixture::all() {
        // The second byte of every key is its table ID.
        covered.extend(load_records(&fixture).records().keys().map(|key| key[1]));
    }
    // The table in the documentation of the `state` module lists every table ID.
    let registry = include_str!("../../../core/src/state/mod.rs").lines();
    let registered: BTreeSet<u8> = registry
        .filter_map(|line| line.strip_prefix("//! | ")?.split(' ').next()?.parse().ok())
        .collect();
    assert_eq!(
        covered, registered,
        "a new table needs a fixture: see docs/internals/storage-format.md"
    );
}
