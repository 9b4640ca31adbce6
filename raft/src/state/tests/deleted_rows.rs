//! Tests of scans across deleted rows, and of their compaction.

use super::*;

const ROWS: u32 = 10_000;

fn key(number: u32) -> Bytes {
    [b"\x02k".as_slice(), &number.to_be_bytes()].concat().into()
}

/// Writes the rows to one table file, and deletes all but the first and the last in another.
async fn state_with_deleted_rows(dir: &Path) -> State {
    let (state, mut machine, _) = open(dir);
    let puts = (0..=ROWS)
        .map(|row| put(&key(row), &[7; 100], None))
        .collect();
    let deletes = (1..ROWS).map(|row| Op::Delete(key(row))).collect();

    for (index, ops) in [(1, puts), (2, deletes)] {
        let entry = command_entry(index, &command(index, index, vec![ops]));
        apply(&mut machine, vec![entry]).await.unwrap();
        state.flush().unwrap();
    }

    state
}

fn is_compacted(state: &State) -> bool {
    let view = state.view().unwrap();
    let files = view.generation().db().unwrap().live_files().unwrap();

    files.iter().map(|file| file.size).sum::<usize>() < 20_000
}

fn scan_all(state: &State) -> Vec<Bytes> {
    let rows = state
        .view()
        .unwrap()
        .scan(&key(0), &key(ROWS + 1), 10)
        .unwrap();

    rows.into_iter().map(|(key, _)| key).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_scan_finds_the_rows_on_both_sides_of_deleted_ones() {
    let dir = TempDir::new().unwrap();
    let state = state_with_deleted_rows(dir.path()).await;

    let keys = tokio::spawn(async move { scan_all(&state) }).await.unwrap();

    assert_eq!(keys, [key(0), key(ROWS)]);
}

#[tokio::test]
async fn a_search_that_gives_up_does_not_report_a_gap() {
    let dir = TempDir::new().unwrap();
    let view = state_with_deleted_rows(dir.path()).await.view().unwrap();
    let end = key(2 * ROWS);

    assert_eq!(view.next_applied_key(&key(1), &end).unwrap(), None);
    assert_eq!(
        view.next_applied_key(&key(ROWS - 2), &end).unwrap(),
        Some(key(ROWS))
    );
    assert_eq!(
        view.next_applied_key(&key(ROWS + 1), &end).unwrap(),
        Some(end)
    );
}

#[tokio::test]
async fn repeated_scans_make_their_range_due_for_compaction() {
    let dir = TempDir::new().unwrap();
    let state = state_with_deleted_rows(dir.path()).await;
    let view = state.view().unwrap();
    let scans = view.generation().slow_scans();

    wait_until("a compaction is due", || {
        scan_all(&state);
        scans.due_range(0).is_some()
    })
    .await;

    assert_eq!(scans.due_range(0), Some((key(0), key(ROWS + 1))));
}

#[tokio::test(start_paused = true)]
async fn space_is_returned_without_any_scan_even_after_a_restart() {
    let dir = TempDir::new().unwrap();
    drop(state_with_deleted_rows(dir.path()).await);
    let (state, ..) = open(dir.path());
    assert!(!is_compacted(&state));

    tokio::select! {
        () = state.compact_deleted_rows() => {}
        () = wait_until("the deleted rows are compacted", || is_compacted(&state)) => {}
    }

    assert!(is_compacted(&state));
    assert_eq!(scan_all(&state), [key(0), key(ROWS)]);
}
