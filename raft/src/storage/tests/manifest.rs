//! Damage to the log's manifest. RocksDB takes some of it for the manifest's end, and then deletes
//! the table files that the rest lists.

use super::*;

fn manifest(database: &Path) -> PathBuf {
    let name = fs::read_to_string(database.join("CURRENT")).unwrap();
    database.join(name.trim_end())
}

impl Directory {
    /// Appends entries to a new write-ahead file, after moving the earlier ones into a table.
    async fn append_after_restart(&self, entries: &[Entry]) {
        let mut log = LogStore::open_unchecked(self.path()).unwrap();
        let first = entries[0].log_id.index();

        log.truncate_after(Some(log_id(1, first - 1)))
            .await
            .unwrap();
        log.blocking_append(entries.to_vec()).await.unwrap();
    }

    /// Returns the IDs of all entries in the log.
    async fn log_ids(&self) -> Result<Vec<LogId>, OpenError> {
        let mut reader = self.open().await?.log.get_log_reader().await;
        let entries = reader.try_get_log_entries(..).await?;

        Ok(entries.iter().map(|entry| entry.log_id).collect())
    }
}

fn ids(entries: &[Entry]) -> Vec<LogId> {
    entries.iter().map(|entry| entry.log_id).collect()
}

/// Only the log has these entries: some in each of two tables, and the rest in the write-ahead file.
async fn directory_with_two_tables() -> (Directory, Vec<LogId>) {
    let entries = history("11111111");
    let dir = Directory::new(entries[..3].to_vec(), Vec::new()).await;

    dir.append_after_restart(&entries[3..6]).await;
    dir.append_after_restart(&entries[6..]).await;
    (dir, ids(&entries))
}

/// Copies a directory into memory, where its fsyncs are free.
fn copy_of(original: &Directory) -> Directory {
    let dir = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new());
    let dir = Directory(dir.unwrap());

    for (path, content) in contents(original.path()) {
        let copy = dir.path().join(path.strip_prefix(original.path()).unwrap());
        if path.is_dir() {
            fs::create_dir_all(copy).unwrap();
        } else {
            fs::write(copy, content).unwrap();
        }
    }
    dir
}

/// Plans a start with each of the `damaged` manifests, and runs a sample that includes every distinct plan.
async fn assert_no_entry_is_lost(damaged: impl Fn(&[u8]) -> Vec<Vec<u8>>) {
    let (original, expected) = directory_with_two_tables().await;
    let dir = copy_of(&original);
    let path = manifest(&dir.path().join("log"));
    let mut last_plan = String::new();

    for (number, bytes) in damaged(&fs::read(&path).unwrap()).iter().enumerate() {
        fs::write(&path, bytes).unwrap();
        let before = contents(dir.path());

        let found = Surveyed::read(dir.path(), CLUSTER, Depth::Full).await;
        let Surveyed { survey, log, .. } = found.unwrap();
        let plan = plan::plan(&survey, Mode::Start).unwrap();
        let read = |id: &LogId| log.read_entry(id.index()).unwrap().log_id;

        assert_eq!(plan.last.as_ref(), expected.last(), "manifest {number}");
        assert_eq!(Vec::from_iter(expected.iter().map(read)), expected);
        let tables = log.unlisted_tables().unwrap();
        drop(log);
        assert!(contents(dir.path()) == before, "the survey wrote");

        let plan = format!("{plan:?} {tables:?}");
        if plan != last_plan || number % 64 == 0 {
            assert_eq!(copy_of(&dir).log_ids().await.unwrap(), expected);
        }
        last_plan = plan;
    }
}

#[tokio::test]
async fn no_length_of_the_manifest_loses_an_entry() {
    assert_no_entry_is_lost(|intact| {
        let lengths = 0..intact.len();
        lengths.map(|length| intact[..length].to_vec()).collect()
    })
    .await;
}

#[tokio::test]
#[ignore = "system: heavy load"]
async fn no_bit_of_the_manifest_loses_an_entry() {
    assert_no_entry_is_lost(|intact| {
        let flip = |bit: usize| {
            let mut bytes = intact.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        };
        (0..intact.len() * 8).map(flip).collect()
    })
    .await;
}

/// Cuts a database's manifest in the record that lists the newest table.
pub(super) fn hide_newest_table(database: &Path) {
    let path = manifest(database);
    let intact = fs::read(&path).unwrap();

    for length in (0..intact.len()).rev() {
        fs::write(&path, &intact[..length]).unwrap();

        let db = crate::rocks::open_read_only(database).unwrap();
        if UnlistedTables::find(&db).unwrap() != UnlistedTables::None {
            return;
        }
    }
    panic!("no table was hidden");
}

#[tokio::test]
async fn a_hidden_table_does_not_bring_back_the_entries_that_it_replaced() {
    let entries = history("111223");
    let dir = Directory::new(history("11111"), Vec::new()).await;
    dir.append_after_restart(&entries[4..6]).await;

    let mut log = LogStore::open_unchecked(dir.path()).unwrap();
    log.blocking_append(entries[6..].to_vec()).await.unwrap();
    log.close();
    hide_newest_table(&dir.path().join("log"));

    assert_eq!(dir.log_ids().await.unwrap(), ids(&entries));
}

/// A reader that skips damage misses the truncation, and finds the entries that it removed.
#[tokio::test]
async fn a_rebuilt_manifest_does_not_hide_a_damaged_truncation() {
    let mut entries = history("111222");
    entries[5].payload = EntryPayload::Normal(Command(vec![0; 40 << 10].into()));

    let dir = Directory::new(history("111"), Vec::new()).await;
    let mut log = LogStore::open_unchecked(dir.path()).unwrap();
    log.blocking_append([command(1, 4), command(1, 5)])
        .await
        .unwrap();

    let mut files = contents(&dir.path().join("log")).into_iter();
    let (wal, before) = files
        .rfind(|(path, _)| path.extension() == Some("log".as_ref()))
        .unwrap();
    log.truncate_after(Some(log_id(1, 3))).await.unwrap();
    for entry in &entries[4..] {
        log.blocking_append([entry.clone()]).await.unwrap();
    }
    log.close();

    let mut bytes = fs::read(&wal).unwrap();
    bytes[before.len() + 6] ^= 4;
    fs::write(wal, bytes).unwrap();

    dir.assert_start_changes_nothing("shorter than it was")
        .await;
}

#[tokio::test]
async fn the_remains_of_a_flush_are_not_damage() {
    let (dir, expected) = directory_with_two_tables().await;
    fs::write(dir.path().join("log/000099.sst"), [1; 500]).unwrap();

    assert_eq!(dir.log_ids().await.unwrap(), expected);
    assert_eq!(dir.last_repair(), None);
}

#[tokio::test]
async fn a_start_that_is_refused_keeps_a_hidden_table() {
    let (dir, _) = directory_with_two_tables().await;
    hide_newest_table(&dir.path().join("log"));
    fs::remove_file(dir.path().join("marker")).unwrap();

    dir.assert_start_changes_nothing("marker").await;
}

#[tokio::test]
async fn a_check_finds_a_gap_and_a_manifest_that_would_cause_one() {
    let (dir, _) = directory_with_two_tables().await;
    let log = dir.open().await.unwrap().log;
    assert_eq!(log.find_damage().await.unwrap(), None);
    hide_newest_table(&dir.path().join("log"));
    assert!(log.find_damage().await.unwrap().is_some());
    drop(log);

    for index in [0, 4] {
        let (dir, _) = directory_with_two_tables().await;
        let log = dir.open().await.unwrap().log;
        log.delete_entry(index);
        log.sync().await.unwrap();

        let damage = log.find_damage().await.unwrap();
        assert_eq!(damage, Some(Fault::Gap(index).to_string()));
        assert_eq!(log.last_unreadable_index().await.unwrap(), Some(index));
    }
}
