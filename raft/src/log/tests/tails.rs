//! Tests of the tails, on copies of an open log's files.

use std::os::unix::fs::FileExt;

use proptest::prelude::*;

use super::*;
use crate::{
    limits::{LOG_TAIL_BATCH_BYTES_MAX, TAILS_CLUSTER_VERSION},
    state::AppliedInfo,
};

const PAGE_BYTES: usize = 4096;
const RECORDS_MAX: u64 = 255;

fn at_version(cluster_version: u32) -> AppliedInfo {
    AppliedInfo {
        cluster_version,
        ..AppliedInfo::default()
    }
}

impl LogStore {
    /// Returns once the tails exist. The next append is a checkpoint.
    pub(crate) async fn create_tails(&self) {
        self.observe_state(watch::channel(at_version(TAILS_CLUSTER_VERSION)).1);

        // The thread creates them between two jobs.
        self.sync().await.unwrap();
        self.sync().await.unwrap();
    }

    /// Returns a copy of the log's files as the worst power loss would leave them: the database lacks
    /// everything that only the tails have made durable.
    pub(crate) fn crash_image(&self) -> TempDir {
        let image = self.kill_image();
        let marked = marker(image.path()).last;

        if tail::read_mark(image.path(), tail::FILES[0]).unwrap().last != marked {
            let mut batch = WriteBatch::default();
            let first_lost = keys::entry(marked.unwrap().index() + 1);
            batch.delete_range(first_lost.as_slice(), keys::ENTRIES_END);
            batch.delete(keys::COMMITTED);

            let path = image.path().join(LOG_DIR);
            let db = rocksdb::DB::open(&rocks::log_options().unwrap(), path).unwrap();
            db.write(batch).unwrap();
            db.flush_wal(true).unwrap();
        }
        image
    }

    /// Returns a copy of the log's files as a killed process would leave them.
    fn kill_image(&self) -> TempDir {
        let image = TempDir::new().unwrap();

        self.db().disable_file_deletions().unwrap();
        copy_log(&self.inner.data_dir, image.path());
        self.db().enable_file_deletions().unwrap();
        image
    }
}

fn copy_log(from: &Path, to: &Path) {
    copy_dir(&from.join(LOG_DIR), &to.join(LOG_DIR));

    for name in [MARKER_FILE].into_iter().chain(tail::FILES) {
        if from.join(name).exists() {
            fs::copy(from.join(name), to.join(name)).unwrap();
        }
    }
}

async fn append_singly(log: &mut LogStore, term: u64, indexes: std::ops::Range<u64>) {
    for index in indexes {
        append(log, term, index..index + 1).await;
    }
}

/// Returns a log whose marker has entry 0, and whose tails have the entries up to `last`.
async fn log_up_to(last: u64) -> (TempDir, LogStore) {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    log.create_tails().await;

    append_singly(&mut log, 1, 0..last + 1).await;
    (dir, log)
}

fn overwrite(path: &Path, offset: usize, bytes: &[u8]) {
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(bytes, offset as u64).unwrap();
}

fn has_records(dir: &Path) -> bool {
    let has_record = |name: &&str| {
        let bytes = fs::read(dir.join(name)).unwrap();
        bytes[PAGE_BYTES..]
            .chunks(PAGE_BYTES)
            .any(|page| page[0] != 0)
    };
    tail::FILES.iter().any(has_record)
}

fn loss(dir: &Path) -> Loss {
    let surveyed = StoredLog::open(dir).unwrap().loss;

    match LogStore::open_unchecked(dir) {
        Err(LogError::Lost(loss)) if Some(&loss) == surveyed.as_ref() => loss,
        opened => panic!("{surveyed:?}, then {:?}", opened.err()),
    }
}

#[tokio::test]
async fn tails_are_created_only_after_the_raise() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path());
    let (state, applied) = watch::channel(at_version(TAILS_CLUSTER_VERSION - 1));
    log.observe_state(applied);

    append_singly(&mut log, 1, 0..3).await;
    assert_eq!(marker(dir.path()).last, Some(log_id(1, 2)));
    assert!(!marker(dir.path()).has_tails);
    assert_eq!(files::names_in(dir.path()).unwrap(), ["log", "marker"]);

    state.send_replace(at_version(TAILS_CLUSTER_VERSION));
    append_singly(&mut log, 1, 3..6).await;
    assert!(marker(dir.path()).has_tails);
    assert!(marker(dir.path()).last <= Some(log_id(1, 3)));
    assert_eq!(open(log.crash_image().path()).last_index(), 5);
}

#[tokio::test]
async fn a_log_that_cannot_create_tails_keeps_committing() {
    let dir = TempDir::new().unwrap();
    fs::create_dir(dir.path().join("tail-1.new")).unwrap();
    let mut log = open(dir.path());
    log.create_tails().await;

    append_singly(&mut log, 1, 0..3).await;
    assert_eq!(marker(dir.path()).last, Some(log_id(1, 2)));
    assert!(!marker(dir.path()).has_tails);
}

#[tokio::test]
async fn each_tail_covers_an_append_that_leaves_the_marker_alone() {
    let (dir, _log) = log_up_to(5).await;

    assert_eq!(marker(dir.path()).last, Some(log_id(1, 0)));
    for name in tail::FILES {
        let mark = tail::read_mark(dir.path(), name).unwrap();
        assert_eq!(mark.last, Some(log_id(1, 5)));
    }
}

#[tokio::test]
async fn a_start_replays_entries_and_the_commit_index_and_then_zeroes_the_tails() {
    let (_dir, mut log) = log_up_to(3).await;
    log.save_committed(Some(log_id(1, 2))).await.unwrap();
    append(&mut log, 1, 4..6).await;
    let image = log.crash_image();

    let stored = StoredLog::open(image.path()).unwrap();
    stored.verify().unwrap();
    let entries = stored.reader().try_get_log_entries(..).await.unwrap();
    assert_eq!(entries, Vec::from_iter((0..6).map(|i| entry(1, i, 100))));
    drop(stored);

    // A job that writes nothing, to wait for the thread.
    let mut restarted = open(image.path());
    restarted.truncate_after(Some(log_id(1, 5))).await.unwrap();
    assert!(!has_records(image.path()));

    let second_image = restarted.crash_image();
    let mut log = open(second_image.path());
    assert_eq!(terms_and_indexes(&mut log).await.len(), 6);
    assert_eq!(log.committed(), Some(log_id(1, 2)));
}

#[tokio::test]
async fn a_start_survives_any_one_damaged_tail_and_replaces_it() {
    let (dir, mut log) = log_up_to(2).await;
    let stale = fs::read(dir.path().join(tail::FILES[0])).unwrap();
    append_singly(&mut log, 1, 3..6).await;

    let damages: [&dyn Fn(&Path); 6] = [
        &|path| fs::remove_file(path).unwrap(),
        &|path| fs::write(path, b"").unwrap(),
        &|path| fs::write(path, &stale).unwrap(),
        &|path| overwrite(path, 14, b"header"),
        &|path| overwrite(path, 2 * PAGE_BYTES + 50, b"an earlier record"),
        &|path| overwrite(path, 5 * PAGE_BYTES + 50, b"the last record"),
    ];
    for (damage, name) in damages.iter().flat_map(|d| tail::FILES.map(|n| (d, n))) {
        let image = log.crash_image();
        damage(&image.path().join(name));

        let mut restarted = open(image.path());
        append_singly(&mut restarted, 1, 6..8).await;
        assert_eq!(marker(image.path()).last, Some(log_id(1, 6)));
        let mark = tail::read_mark(image.path(), name).unwrap();
        assert_eq!(mark.last, Some(log_id(1, 7)));
    }
}

#[tokio::test]
async fn a_start_refuses_when_both_tails_lack_something() {
    let (_dir, log) = log_up_to(5).await;

    let image = log.crash_image();
    for name in tail::FILES {
        overwrite(&image.path().join(name), 2 * PAGE_BYTES + 50, b"damage");
    }
    let (marker, found) = (5, Some(1));
    assert_eq!(loss(image.path()), Loss::Shorter { marker, found });

    let image = log.crash_image();
    for name in tail::FILES {
        fs::remove_file(image.path().join(name)).unwrap();
    }
    assert_eq!(loss(image.path()), Loss::Tails);
}

#[tokio::test]
async fn a_killed_process_leaves_a_third_copy() {
    let (_dir, log) = log_up_to(5).await;

    let image = log.kill_image();
    for name in tail::FILES {
        overwrite(&image.path().join(name), PAGE_BYTES, &[0; 5 * PAGE_BYTES]);
    }
    assert_eq!(open(image.path()).last_index(), 5);
}

#[tokio::test]
async fn a_record_that_contradicts_the_log_is_refused() {
    let (dir, _log) = log_up_to(3).await;
    let (other_dir, mut other) = log_up_to(1).await;
    append_singly(&mut other, 2, 2..3).await;
    other.close();

    for name in [MARKER_FILE].into_iter().chain(tail::FILES) {
        fs::copy(dir.path().join(name), other_dir.path().join(name)).unwrap();
    }
    let (index, marker, found) = (2, 1, 2);
    let mismatch = Loss::Mismatch {
        index,
        marker,
        found,
    };
    assert_eq!(loss(other_dir.path()), mismatch);
}

#[tokio::test]
async fn full_tails_are_overwritten_only_after_a_checkpoint() {
    let (dir, mut log) = log_up_to(RECORDS_MAX).await;
    assert_eq!(marker(dir.path()).last, Some(log_id(1, 0)));

    append_singly(&mut log, 1, RECORDS_MAX + 1..RECORDS_MAX + 4).await;
    assert_eq!(marker(dir.path()).last, Some(log_id(1, RECORDS_MAX + 1)));
    assert_eq!(open(log.crash_image().path()).last_index(), RECORDS_MAX + 3);
}

#[tokio::test]
async fn a_large_batch_is_a_checkpoint() {
    let (dir, mut log) = log_up_to(2).await;

    let large = entry(1, 3, LOG_TAIL_BATCH_BYTES_MAX);
    log.blocking_append([large]).await.unwrap();
    append(&mut log, 1, 4..5).await;

    assert_eq!(marker(dir.path()).last, Some(log_id(1, 3)));
    assert_eq!(open(log.crash_image().path()).last_index(), 4);
}

#[tokio::test]
async fn every_other_job_and_the_append_after_it_are_checkpoints() {
    let (dir, mut log) = log_up_to(0).await;

    for job in 0..5 {
        let next = log.last_index() + 1;
        append_singly(&mut log, 1, next..next + 2).await;
        match job {
            0 => log.sync().await.unwrap(),
            1 => log.save_vote(&Vote::new(1, 1)).await.unwrap(),
            2 => log.truncate_after(Some(log_id(1, next))).await.unwrap(),
            3 => log.rewrite().await.unwrap(),
            _ => log.purge(log_id(1, 50)).await.unwrap(),
        }

        let last = log.last_index();
        assert_eq!(marker(dir.path()).last, Some(log_id(1, last)), "job {job}");
        append(&mut log, 1, last + 1..last + 2).await;
        let marked = marker(dir.path()).last;
        assert_eq!(marked, Some(log_id(1, last + 1)), "after job {job}");
    }

    append(&mut log, 1, 52..53).await;
    log.close();
    assert_eq!(marker(dir.path()).last, Some(log_id(1, 52)));
}

#[tokio::test]
async fn a_truncation_zeroes_the_tails_and_a_tail_that_missed_it_is_ignored() {
    let (dir, mut log) = log_up_to(5).await;
    let stale = fs::read(dir.path().join(tail::FILES[0])).unwrap();

    log.truncate_after(Some(log_id(1, 2))).await.unwrap();
    assert!(!has_records(dir.path()));
    append_singly(&mut log, 2, 3..5).await;

    let image = log.crash_image();
    fs::write(image.path().join(tail::FILES[0]), stale).unwrap();
    let entries = terms_and_indexes(&mut open(image.path())).await;
    assert_eq!(entries, [(1, 0), (1, 1), (1, 2), (2, 3), (2, 4)]);
}

#[tokio::test]
async fn a_truncation_zeroes_the_tails_only_after_its_checkpoint() {
    let (dir, mut log) = log_up_to(5).await;

    // Without a database, the checkpoint fails.
    let _db = log.inner.db.write().unwrap().take();
    log.truncate_after(Some(log_id(1, 2))).await.unwrap_err();

    for name in tail::FILES {
        let mark = tail::read_mark(dir.path(), name).unwrap();
        assert_eq!(mark.last, Some(log_id(1, 5)));
    }
}

#[tokio::test]
async fn a_stale_record_never_continues_another_purge_point() {
    let (dir, mut log) = log_up_to(2).await;
    append_singly(&mut log, 3, 3..5).await;
    let stale = fs::read(dir.path().join(tail::FILES[0])).unwrap();

    log.truncate_after(Some(log_id(1, 2))).await.unwrap();
    log.purge(log_id(2, 3)).await.unwrap();
    let image = log.crash_image();
    fs::write(image.path().join(tail::FILES[0]), stale).unwrap();

    let loss = loss(image.path());
    assert!(matches!(loss, Loss::Mismatch { index: 3, .. }), "{loss}");
}

#[tokio::test]
async fn the_recovery_of_a_forked_log_ignores_a_stale_tail() {
    let (dir, mut log) = log_up_to(5).await;
    let stale = fs::read(dir.path().join(tail::FILES[0])).unwrap();
    log.truncate_after(Some(log_id(1, 2))).await.unwrap();
    append_singly(&mut log, 2, 3..9).await;
    log.mark_forked(log_id(2, 4)).await.unwrap();

    let image = log.crash_image();
    fs::write(image.path().join(tail::FILES[0]), stale).unwrap();
    let stored = StoredLog::open(image.path()).unwrap();
    for index in 3..9 {
        assert_eq!(stored.read_entry(index).unwrap().log_id, log_id(2, index));
    }
}

#[tokio::test]
async fn a_purge_leaves_no_copy_in_the_tails() {
    let (dir, mut log) = log_up_to(5).await;

    log.purge(log_id(1, 3)).await.unwrap();
    log.sync().await.unwrap();
    assert!(!has_records(dir.path()));
}

#[tokio::test]
async fn a_gap_above_the_marker_is_no_damage() {
    let (_dir, log) = log_up_to(5).await;
    log.delete_entry(3);
    log.db().flush_wal(true).unwrap();
    let image = log.kill_image();

    StoredLog::open(image.path()).unwrap().verify().unwrap();
    assert_eq!(terms_and_indexes(&mut open(image.path())).await.len(), 6);
}

#[tokio::test]
async fn damage_to_the_write_ahead_file_above_the_marker_is_healed() {
    let (_dir, log) = log_up_to(9).await;
    let image = log.kill_image();

    let wal = write_ahead_log(image.path());
    let middle = fs::metadata(&wal).unwrap().len() as usize / 2;
    overwrite(&wal, middle, b"damage");

    assert_eq!(terms_and_indexes(&mut open(image.path())).await.len(), 10);
}

#[tokio::test]
async fn a_running_log_finds_and_replaces_a_lost_tail() {
    let (dir, mut log) = log_up_to(3).await;
    assert_eq!(log.find_damage().await.unwrap(), None);

    fs::remove_file(dir.path().join(tail::FILES[1])).unwrap();
    let damage = log.find_damage().await.unwrap();
    assert!(damage.is_some_and(|damage| damage.contains("tail file")));

    log.rewrite().await.unwrap();
    assert_eq!(log.find_damage().await.unwrap(), None);
    append_singly(&mut log, 1, 4..6).await;
    let mark = tail::read_mark(dir.path(), tail::FILES[1]).unwrap();
    assert_eq!(mark.last, Some(log_id(1, 5)));
}

#[derive(Clone, Debug)]
enum Step {
    Append {
        count: u64,
        bytes: usize,
    },
    Commit,
    Sync,
    Truncate(u64),
    Purge,
    Install,
    /// Crashes, loses this tail if there is one with the number, and continues on the image.
    Crash(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let bytes = prop_oneof![8 => Just(100), 1 => Just(120 << 10)];
    prop_oneof![
        12 => (1..4u64, bytes).prop_map(|(count, bytes)| Step::Append { count, bytes }),
        3 => Just(Step::Commit),
        1 => Just(Step::Sync),
        2 => (1..4u64).prop_map(Step::Truncate),
        1 => Just(Step::Purge),
        1 => Just(Step::Install),
        4 => (0..4usize).prop_map(Step::Crash),
    ]
}

/// Runs the steps, and checks after each crash that the log has exactly what it acknowledged.
async fn run_steps(steps: Vec<Step>) {
    let (mut dir, mut log) = log_up_to(0).await;
    let mut term = 1;
    let mut ids = vec![log_id(1, 0)];
    let mut synced_commit = None;

    for step in steps.into_iter().chain([Step::Crash(2)]) {
        let last = ids[ids.len() - 1].index();
        let committed = log.committed();
        let mut appended = (0, 100);

        match step {
            Step::Append { count, bytes } => appended = (count, bytes),
            Step::Commit => log.save_committed(ids.last().copied()).await.unwrap(),
            Step::Sync => log.sync().await.unwrap(),
            // A crash may undo a truncation until the next append.
            Step::Truncate(count) => {
                let kept = last.saturating_sub(count);
                let kept = kept.max(committed.map_or(0, |id| id.index()));
                ids.truncate(ids.partition_point(|id| id.index() <= kept).max(1));
                log.truncate_after(ids.last().copied()).await.unwrap();
                term += 1;
                appended.0 = 1;
            }
            Step::Purge => {
                if let Some(upto) = committed {
                    log.purge(upto).await.unwrap();
                    log.sync().await.unwrap();
                }
            }
            Step::Install => {
                ids = vec![log_id(term, last + 10)];
                log.purge(ids[0]).await.unwrap();
            }
            Step::Crash(lost) => {
                let image = log.crash_image();
                if let Some(name) = tail::FILES.get(lost) {
                    fs::remove_file(image.path().join(name)).unwrap();
                }
                log = open(image.path());
                dir = image;
                log.mark_all().await.unwrap();

                let live = ids.iter().filter(|id| Some(**id) > log.purged());
                let expected = Vec::from_iter(live.map(|id| (id.leader_id.term, id.index())));
                assert_eq!(terms_and_indexes(&mut log).await, expected);
                assert!(log.committed() >= synced_commit);
            }
        }

        if let (count @ 1.., bytes) = appended {
            let first = log.last_index() + 1;
            let entries = Vec::from_iter((first..first + count).map(|i| entry(term, i, bytes)));
            ids.extend(entries.iter().map(|entry| entry.log_id));
            log.blocking_append(entries).await.unwrap();
            synced_commit = committed;
        }
    }

    log.close();
    drop(dir);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn repeated_crashes_lose_nothing(steps in proptest::collection::vec(step(), 10..40)) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(run_steps(steps));
    }
}
