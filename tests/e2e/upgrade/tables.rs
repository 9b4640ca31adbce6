//! Checks that the fixtures cover every table. The tests of `snapshot verify` decode their records.

use std::collections::BTreeSet;

use tenure_core::state::{self, KeyParts, StoredRecord, Table};
use tenure_core::testing::MemoryStore;
use tenure_server::backup::{BackupFrame, Decoder};

use super::fixture::Fixture;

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

#[test]
fn every_table_is_in_a_fixture() {
    // A cluster with this table's row is not ready, so it has a frozen-bytes test instead.
    let mut covered = BTreeSet::from([state::SelfInits::ID]);
    for fixture in Fixture::all() {
        let store = load_records(&fixture);
        covered.extend(store.records().keys().map(|key| KeyParts::parse(key).unwrap().table));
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
