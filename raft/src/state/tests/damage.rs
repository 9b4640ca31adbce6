//! A flipped bit is found by whatever reads it, is remembered, and does not stop apply.

use super::*;
use crate::data_dir::database_dir::is_table;

const ROWS: u8 = 9;
const MIDDLE_KEY: &[u8] = &[2, 5];

/// Opens a state with one table file, in which each row fills a block.
async fn filled(dir: &Path) -> (State, StateMachine) {
    let (state, mut machine, _) = open(dir);
    let rows = (1..=ROWS).map(|row| put(&[2, row], &[row; 16 << 10], None));

    apply(
        &mut machine,
        vec![command_entry(1, &command(1, 1, vec![rows.collect()]))],
    )
    .await
    .unwrap();
    state.flush().unwrap();
    (state, machine)
}

fn flip(dir: &Path, is_wanted: fn(&str) -> bool, offset: impl Fn(usize) -> usize) {
    let dir = dir.join("state/gen-1");
    let name = files::names_in(&dir)
        .unwrap()
        .into_iter()
        .find(|name| is_wanted(name));
    let path = dir.join(name.unwrap());

    let bytes = fs::read(&path).unwrap();
    let at = offset(bytes.len());
    let file = fs_err::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
}

fn flip_middle_row(dir: &Path) {
    flip(dir, is_table, |size| size / 2);
}

fn is_manifest(name: &str) -> bool {
    name.starts_with("MANIFEST")
}

#[tokio::test]
async fn every_kind_of_read_records_damage_across_restarts() {
    let reads: [fn(&View) -> bool; 9] = [
        |view| view.get(MIDDLE_KEY).is_err(),
        |view| view.mod_revision(MIDDLE_KEY).is_err(),
        |view| view.contains_key(MIDDLE_KEY).is_err(),
        |view| view.get_uncached(MIDDLE_KEY).is_err(),
        |view| view.scan(&[2], &[3], 100).is_err(),
        |view| view.scan_keys(&[2], &[3], 100).is_err(),
        |view| view.for_each_raw(&[2], |_, _| true).is_err(),
        |view| {
            view.for_each_record::<ViewError>(&[2], &[3], |_, _| Ok(()))
                .is_err()
        },
        |view| view.generation().verify_blocks().is_err(),
    ];

    for (number, fails) in reads.into_iter().enumerate() {
        let dir = TempDir::new().unwrap();
        let (state, machine) = filled(dir.path()).await;
        flip_middle_row(dir.path());
        assert!(!state.is_damaged());

        assert!(fails(&state.view().unwrap()), "read {number}");
        assert!(state.is_damaged(), "read {number}");

        drop((state, machine));
        assert!(open(dir.path()).0.is_damaged(), "read {number}");
    }
}

#[tokio::test]
async fn apply_and_snapshots_continue_after_a_compaction_finds_damage() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine) = filled(dir.path()).await;
    let generation = Arc::clone(state.view().unwrap().generation());
    flip_middle_row(dir.path());

    apply(&mut machine, vec![one_put(2)]).await.unwrap();
    generation
        .db()
        .unwrap()
        .compact_range::<&[u8], &[u8]>(None, None);
    assert!(state.is_damaged());
    assert!(generation.pause_failing_compactions().unwrap());

    // With compactions enabled, RocksDB would stop writes at 36 files.
    for index in 3..=45 {
        apply(&mut machine, vec![one_put(index)]).await.unwrap();
        state.flush().unwrap();
    }

    let built = machine
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();
    assert_eq!(built.meta.last_log_id.unwrap().index(), 45);
}

#[tokio::test]
async fn a_verification_finds_damage_that_the_cache_hides() {
    let dir = TempDir::new().unwrap();
    let (state, _) = filled(dir.path()).await;
    let view = state.view().unwrap();
    view.get(MIDDLE_KEY).unwrap();

    flip_middle_row(dir.path());
    view.get(MIDDLE_KEY).unwrap();
    assert!(!state.is_damaged());

    view.generation().verify_blocks().unwrap_err();
    assert!(state.is_damaged());
}

#[tokio::test]
async fn only_a_full_verification_clears_damage() {
    let dir = TempDir::new().unwrap();
    let (state, _) = filled(dir.path()).await;
    let generation = Arc::clone(state.view().unwrap().generation());
    flip_middle_row(dir.path());
    generation.verify_blocks().unwrap_err();

    flip_middle_row(dir.path());
    generation.verify_metadata().unwrap();
    assert!(state.is_damaged());

    generation.verify_blocks().unwrap();
    assert!(!state.is_damaged());
    assert!(!dir.path().join("state/gen-1/damaged").exists());
}

#[tokio::test]
async fn damage_to_the_metadata_of_an_open_database_is_found() {
    for is_wanted in [is_table, is_manifest] {
        let dir = TempDir::new().unwrap();
        let (state, _) = filled(dir.path()).await;
        flip(dir.path(), is_wanted, |size| size - 1);

        state
            .view()
            .unwrap()
            .generation()
            .verify_metadata()
            .unwrap_err();

        assert!(state.is_damaged());
    }
}

/// A wrong length makes the last record look like an incomplete write.
#[tokio::test]
async fn a_manifest_that_seems_to_end_early_is_damaged() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine) = filled(dir.path()).await;
    let generation = Arc::clone(state.view().unwrap().generation());

    // A compaction would delete a table of the older state, which would then not open at all.
    crate::rocks::set_compactions_paused(generation.db().unwrap(), true).unwrap();
    apply(&mut machine, vec![one_put(2)]).await.unwrap();
    generation.verify_blocks().unwrap();

    let database = generation.db().unwrap().path();
    let manifest = database.join(fs::read_to_string(database.join("CURRENT")).unwrap().trim());
    let last_record = fs::metadata(manifest).unwrap().len() as usize;
    state.flush().unwrap();
    flip(dir.path(), is_manifest, |_| last_record + 5);

    let error = generation.verify_blocks().unwrap_err();
    assert!(matches!(error, StateError::Damaged(_)), "{error}");
    assert!(state.is_damaged());
}

#[tokio::test]
async fn a_damaged_manifest_fails_a_snapshot_without_stopping_raft() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine) = filled(dir.path()).await;
    flip(dir.path(), is_manifest, |_| 10);

    let built = machine
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();

    assert_eq!(built.meta.last_log_id, None);
    assert!(state.is_damaged());
    assert!(
        files::names_in(&dir.path().join("snapshots"))
            .unwrap()
            .is_empty()
    );
}
