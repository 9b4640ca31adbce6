//! Full memtables that wait for others to share their flush.

use rocksdb::properties::NUM_IMMUTABLE_MEM_TABLE;

use super::*;
use crate::rocks;

/// The log is purged behind a snapshot, so a snapshot must leave no row only in memory.
#[tokio::test]
async fn a_snapshot_flushes_the_waiting_memtables() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    let value = vec![0; 1 << 20];
    for key in 1..=20 {
        let index = u64::from(key);
        let transaction = vec![put(&[2, key], &value, None)];
        let entry = command_entry(index, &command(index, index, vec![transaction]));
        apply(&mut machine, vec![entry]).await.unwrap();
    }

    let view = state.view().unwrap();
    let db = view.generation().db().unwrap();
    let waiting = db.property_int_value(NUM_IMMUTABLE_MEM_TABLE).unwrap();
    assert_eq!(waiting, Some(2));

    let mut builder = machine.get_snapshot_builder().await;
    builder.build_snapshot().await.unwrap();

    for key in 1..=20 {
        let flushed = db.get_opt([2, key], &rocks::read_flushed()).unwrap();
        assert!(flushed.is_some(), "row {key}");
    }
}
