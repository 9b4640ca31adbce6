//! Starts and recoveries of directories with damaged files.

use super::*;
use crate::{
    recover::{LogFault, RecoverError},
    types::NodeId,
};

/// Larger than a block of the log's tables or of its write-ahead file.
const VALUE_BYTES: usize = 80 << 10;
const LAST: u64 = 9;

/// Returns entries up to [`LAST`] for these voters. From index 2 on, each fills a row with its index.
fn large_history(voters: &[NodeId]) -> Vec<Entry> {
    let mut entries = history("1");
    entries[0].payload = EntryPayload::Membership(membership(voters));

    entries.extend((2..=LAST).map(|index| {
        let put = wire::Put {
            key: vec![2, index as u8].into(),
            value: vec![index as u8; VALUE_BYTES].into(),
            create_revision: None,
        };
        let operations = vec![wire::Operation {
            operation: Some(wire::operation::Operation::Put(put)),
        }];
        let command = wire::Command {
            format: 1,
            first_revision: index,
            transactions: vec![wire::Transaction { operations }],
            ..Default::default()
        };

        Entry {
            log_id: log_id(1, index),
            payload: EntryPayload::Normal(Command(command.encode_to_vec().into())),
        }
    }));
    entries
}

pub(super) fn membership(voters: &[NodeId]) -> Membership {
    let nodes: BTreeMap<_, _> = voters.iter().map(|id| (*id, Member::default())).collect();
    let voters = nodes.keys().copied().collect();

    Membership::new(vec![voters], nodes).unwrap()
}

impl Directory {
    fn move_log_into_a_table(&self) {
        LogStore::open_unchecked(self.path()).unwrap().close();
    }

    /// Flips a bit of the row with this index, in the files under `part`.
    fn flip_row(&self, part: &str, index: u64) {
        let row = [index as u8; 1000];
        let mut is_found = false;

        for (path, mut bytes) in contents(&self.path().join(part)) {
            let Some(start) = bytes.windows(row.len()).position(|window| window == row) else {
                continue;
            };

            // The state and the snapshot share their tables.
            if part != "log" {
                fs::remove_file(&path).unwrap();
            }
            bytes[start + 500] ^= 1;
            fs::write(&path, bytes).unwrap();
            is_found = true;
        }

        assert!(is_found, "no file in {part} has row {index}");
    }

    fn mark_state_damaged(&self) {
        fs::write(self.path().join("state/gen-1/damaged"), "").unwrap();
    }

    /// Opens the directory, applies its whole log, and returns the indexes of the readable rows.
    async fn readable_rows(&self) -> Vec<u64> {
        let Storage { mut log, state, .. } = self.open().await.unwrap();
        let first = state.view().unwrap().applied_record().log_id.next_index();
        let mut reader = log.get_log_reader().await;
        let entries = reader.try_get_log_entries(first..).await.unwrap();

        let entries = stream::iter(entries.into_iter().map(|entry| Ok((entry, None))));
        let mut machine = StateMachine::new(state.clone());
        machine.apply(entries).await.unwrap();
        self.wait_for_snapshot_cleanup().await;

        let view = state.view().unwrap();
        (2..=LAST)
            .filter(|index| matches!(view.get_raw(&[2, *index as u8]), Ok(Some(_))))
            .collect()
    }

    async fn assert_has_all_rows(&self) {
        assert_eq!(self.readable_rows().await, Vec::from_iter(2..=LAST));
    }
}

async fn directory(voters: &[NodeId], applied: usize) -> Directory {
    let entries = large_history(voters);
    Directory::new(entries.clone(), entries[..=applied].to_vec()).await
}

/// The first block also holds the vote. The start reads it, and that of the last applied entry.
#[tokio::test]
async fn a_start_repairs_applied_entries_from_the_snapshot_or_the_state() {
    for (damaged, is_snapshot_intact, purged) in [(2, true, 2), (2, false, 6), (6, true, 6)] {
        let dir = directory(&[1, 2, 3], 6).await;
        dir.move_log_into_a_table();
        dir.flip_row("log", damaged);
        if !is_snapshot_intact {
            dir.flip_row("snapshots", 2);
        }

        let log = dir.open().await.unwrap().log;
        assert_eq!(log.purged(), Some(log_id(1, purged)));
        assert_eq!(log.vote(), Some(Vote::new_committed(8, 1)));
        assert!(log.find_damage().await.unwrap().is_none());
        drop(log);

        assert_eq!(dir.last_repair().as_deref(), Some("Raft log"));
        dir.assert_has_all_rows().await;
    }
}

#[tokio::test]
async fn a_start_drops_no_entry_without_an_intact_copy() {
    for (log_rows, state_rows) in [(&[6, 7][..], &[][..]), (&[6], &[4])] {
        let dir = directory(&[1], 6).await;
        dir.move_log_into_a_table();
        log_rows.iter().for_each(|row| dir.flip_row("log", *row));
        state_rows
            .iter()
            .for_each(|row| dir.flip_row("state", *row));

        dir.assert_start_changes_nothing("checksum").await;
    }
}

#[tokio::test]
async fn an_open_log_reads_around_damage_and_replaces_its_files() {
    let dir = directory(&[1], 6).await;
    let mut log = LogStore::open_unchecked(dir.path()).unwrap();
    let mut reader = log.get_log_reader().await;
    dir.flip_row("log", 4);

    assert_eq!(reader.limited_get_log_entries(0, 9).await.unwrap().len(), 4);
    assert!(reader.limited_get_log_entries(4, 9).await.is_err());
    assert_eq!(log.last_unreadable_index().await.unwrap(), Some(4));
    assert!(log.rewrite().await.is_err());

    log.purge(log_id(1, 4)).await.unwrap();
    assert!(log.find_damage().await.unwrap().is_some());
    log.rewrite().await.unwrap();
    log.blocking_append([command(1, 10)]).await.unwrap();

    assert!(log.find_damage().await.unwrap().is_none());
    assert_eq!(reader.try_get_log_entries(..).await.unwrap().len(), 6);
}

#[tokio::test]
async fn a_damaged_state_is_rebuilt_from_the_snapshot_or_from_the_whole_log() {
    for is_snapshot_intact in [true, false] {
        let dir = directory(&[1], 6).await;
        dir.flip_row("state", 4);
        if is_snapshot_intact {
            dir.purge(log_id(1, 2)).await;

            // A start that meets no fault does not scan.
            assert_eq!(dir.open().await.unwrap().state.applied().index, 6);
            assert_eq!(dir.last_repair(), None);
        } else {
            dir.flip_row("snapshots", 2);
        }

        dir.mark_state_damaged();
        dir.assert_has_all_rows().await;
        assert!(dir.path().join("damaged-state/gen-1/damaged").exists());
        assert_eq!(dir.last_repair().as_deref(), Some("state"));
    }
}

#[tokio::test]
async fn a_state_that_does_not_open_is_rebuilt_and_only_the_last_copy_is_kept() {
    let dir = directory(&[1], 6).await;

    for round in 0..3 {
        let generation = fs::read_to_string(dir.path().join("state/CURRENT")).unwrap();
        let current = dir.path().join(format!("state/{generation}/CURRENT"));
        match round {
            0 => fs::remove_file(current).unwrap(),
            _ => fs::write(current, "damaged").unwrap(),
        }

        dir.assert_has_all_rows().await;
        let kept = crate::data_dir::files::names_in(&dir.path().join("damaged-state")).unwrap();
        assert_eq!(kept, [generation]);
    }
}

#[tokio::test]
async fn a_damaged_state_stays_unless_all_of_it_can_be_rebuilt() {
    for (part, row) in [("snapshots", 2), ("log", 4)] {
        let dir = directory(&[1], 6).await;
        dir.purge(log_id(1, 2)).await;
        dir.move_log_into_a_table();
        dir.flip_row("state", 5);
        dir.flip_row(part, row);
        dir.mark_state_damaged();

        let opened = dir.open().await;

        assert!(opened.is_err() || opened.unwrap().state.is_damaged());
        assert!(dir.path().join("state/gen-1/damaged").exists(), "{part}");
        assert!(!dir.path().join("damaged-state").exists(), "{part}");
    }
}

#[tokio::test]
async fn a_refused_start_changes_nothing() {
    let dir = directory(&[1], 6).await;
    dir.flip_row("log", 4);
    dir.assert_start_changes_nothing("shorter than it was")
        .await;

    dir.remove("log");
    dir.assert_start_changes_nothing("shorter than it was")
        .await;

    fs::remove_file(dir.path().join("marker")).unwrap();
    dir.assert_start_changes_nothing("vote was lost").await;
}

#[tokio::test]
async fn the_only_member_recovers_its_state_and_the_entries_that_continue_it() {
    for (damaged, fault, last_row) in [
        (4, LogFault::NoEntryLost, LAST),
        (8, LogFault::LostEntries(8..=LAST), 7),
    ] {
        let dir = directory(&[1], 6).await;
        dir.flip_row("log", damaged);
        let old_log = contents(&dir.path().join("log"));

        let survivor = SurvivingNode::open(dir.path()).await.unwrap();
        assert_eq!(survivor.log_fault(), Some(fault));
        survivor.make_sole_member(Vec::new()).await.unwrap();

        assert_eq!(dir.readable_rows().await, Vec::from_iter(2..=last_row));
        assert_eq!(dir.open().await.unwrap().log.vote(), Some(Vote::new(9, 1)));

        let kept = contents(&dir.path().join("damaged-log/9"));
        let is_kept = |bytes: &Vec<u8>| kept.values().any(|copy| copy == bytes);
        assert!(old_log.values().all(is_kept));
    }
}

#[tokio::test]
async fn the_only_member_recovers_without_its_log_or_marker() {
    let dir = directory(&[1], 6).await;
    dir.remove("log");
    let survivor = SurvivingNode::open(dir.path()).await.unwrap();
    assert_eq!(survivor.log_fault(), Some(LogFault::LostEntries(7..=LAST)));
    survivor.make_sole_member(Vec::new()).await.unwrap();

    // Only the marker had the term 8.
    assert_eq!(dir.open().await.unwrap().log.vote(), Some(Vote::new(9, 1)));
    assert_eq!(dir.readable_rows().await, Vec::from_iter(2..=6));

    let dir = directory(&[1], 6).await;
    fs::remove_file(dir.path().join("marker")).unwrap();
    let survivor = SurvivingNode::open(dir.path()).await.unwrap();
    assert_eq!(survivor.log_fault(), Some(LogFault::UnknownLoss(LAST + 1)));
    survivor.make_sole_member(Vec::new()).await.unwrap();
    dir.assert_has_all_rows().await;
}

#[tokio::test]
async fn a_recovery_keeps_the_entries_that_can_rebuild_a_damaged_state() {
    let dir = directory(&[1], 6).await;
    dir.flip_row("state", 4);
    dir.mark_state_damaged();
    fs::remove_file(dir.path().join("marker")).unwrap();

    let survivor = SurvivingNode::open(dir.path()).await.unwrap();
    survivor.make_sole_member(Vec::new()).await.unwrap();

    dir.assert_has_all_rows().await;
}

#[tokio::test]
async fn a_recovery_rebuilds_a_state_that_does_not_open() {
    for (voters, has_marker) in [(&[1][..], false), (&[1, 2, 3], true)] {
        let dir = directory(voters, 6).await;
        fs::write(dir.path().join("state/gen-1/CURRENT"), "damaged").unwrap();
        if !has_marker {
            fs::remove_file(dir.path().join("marker")).unwrap();
        }

        let survivor = SurvivingNode::open(dir.path()).await.unwrap();
        assert!(survivor.rebuilds_state() && !survivor.is_suspect());
        survivor.make_sole_member(Vec::new()).await.unwrap();

        dir.assert_has_all_rows().await;
    }
}

#[tokio::test]
async fn a_recovery_names_the_writes_that_only_a_damaged_state_had() {
    let entries = large_history(&[1, 2, 3]);
    let dir = Directory::new(entries[..=4].to_vec(), entries[..=6].to_vec()).await;
    dir.flip_row("state", 5);

    let survivor = SurvivingNode::open(dir.path()).await.unwrap();

    assert_eq!(
        (survivor.last_index(), survivor.lost_state_index()),
        (4, Some(6))
    );
}

#[tokio::test]
async fn a_start_records_the_damage_that_it_cannot_repair() {
    let dir = directory(&[1], 6).await;
    dir.purge(log_id(1, 2)).await;
    dir.flip_row("state", 5);
    dir.flip_row("snapshots", 2);

    assert!(dir.open().await.unwrap().state.is_damaged());
}

#[tokio::test]
async fn the_only_generation_is_the_state_whatever_names_it() {
    for name in [None, Some("gen-3"), Some("damaged")] {
        let dir = directory(&[1], 6).await;
        let current = dir.path().join("state/CURRENT");
        fs::remove_file(&current).unwrap();
        name.inspect(|name| fs::write(&current, name).unwrap());

        assert_eq!(dir.open().await.unwrap().state.applied().index, 6);
        assert_eq!(dir.last_repair().as_deref(), Some("state"));
    }
}

#[tokio::test]
async fn an_unflushed_state_without_its_current_file_is_rebuilt() {
    let dir = Directory::new(large_history(&[1]), Vec::new()).await;
    dir.remove("state");
    drop(dir.open().await.unwrap());
    for path in contents(&dir.path().join("state/gen-1")).into_keys() {
        if path.ends_with("CURRENT") || path.extension() == Some("sst".as_ref()) {
            fs::remove_file(path).unwrap();
        }
    }

    dir.assert_has_all_rows().await;
    assert_eq!(dir.last_repair().as_deref(), Some("state"));
}

#[tokio::test]
async fn tables_that_the_states_manifest_hides_are_reported_and_survive_a_loss() {
    for is_log_damaged in [false, true] {
        let dir = directory(&[1], 1).await;
        let files = contents(&dir.path().join("state/gen-1"));
        manifest::hide_newest_table(&dir.path().join("state/gen-1"));

        if !is_log_damaged {
            dir.assert_has_all_rows().await;
            assert_eq!(dir.last_repair().as_deref(), Some("state"));
            continue;
        }

        dir.flip_row("log", 4);
        let survivor = SurvivingNode::open(dir.path()).await.unwrap();
        assert!(survivor.copies_state_aside());
        survivor.make_sole_member(Vec::new()).await.unwrap();
        dir.open().await.unwrap();

        let kept = contents(&dir.path().join("damaged-state"));
        let mut tables = files
            .iter()
            .filter(|(path, _)| path.extension() == Some("sst".as_ref()));
        assert!(tables.all(|(_, table)| kept.values().any(|copy| copy == table)));
    }
}

#[tokio::test]
async fn a_recovery_says_so_if_nothing_is_left() {
    let dir = Directory::new(large_history(&[1]), Vec::new()).await;
    dir.move_log_into_a_table();
    dir.flip_row("log", 2);

    let error = SurvivingNode::open(dir.path()).await.err().unwrap();

    assert!(
        error.to_string().contains("nothing can be recovered"),
        "{error}"
    );
}

#[tokio::test]
async fn a_state_without_its_current_file_keeps_its_tables() {
    let dir = directory(&[1], 6).await;
    dir.purge(log_id(1, 2)).await;
    dir.remove("snapshots");
    fs::remove_file(dir.path().join("state/gen-1/CURRENT")).unwrap();

    dir.assert_start_changes_nothing("gen-1/CURRENT is missing")
        .await;
}

#[tokio::test]
async fn a_damaged_marker_slot_is_reported_unless_the_log_is_ahead_of_the_other() {
    let mut repairs = Vec::new();

    for offset in [0, 4096] {
        let dir = directory(&[1], 6).await;
        let path = dir.path().join("marker");
        let mut bytes = fs::read(&path).unwrap();
        bytes[offset..offset + 512].fill(0);
        fs::write(path, bytes).unwrap();

        let log = dir.open().await.unwrap().log;
        assert_eq!(log.find_damage().await.unwrap(), None);
        repairs.push(dir.last_repair());
    }

    repairs.sort();
    assert_eq!(repairs, [None, Some("log marker".to_owned())]);
}

#[tokio::test]
async fn a_lost_manifest_loses_no_entry() {
    for (part, file, is_deleted) in [
        ("state", "MANIFEST", true),
        ("snapshots", "MANIFEST", false),
        ("log", "MANIFEST", true),
        ("log", "MANIFEST", false),
        ("log", "CURRENT", true),
    ] {
        let dir = directory(&[1], 6).await;
        for path in contents(&dir.path().join(part)).into_keys() {
            match path.to_string_lossy().contains(file) {
                true if is_deleted => fs::remove_file(path).unwrap(),
                true => fs::write(path, [1; 1000]).unwrap(),
                false => {}
            }
        }

        dir.assert_has_all_rows().await;
        assert!(dir.last_repair().is_some(), "{part}");
    }
}

#[tokio::test]
async fn a_recovery_reads_past_a_record_type_that_would_hang_rocksdb() {
    let dir = directory(&[1], 6).await;
    for (path, mut bytes) in contents(&dir.path().join("log")) {
        if path.extension() == Some("log".as_ref()) {
            // The first record of the second block.
            bytes[(32 << 10) + 6] ^= 4;
            fs::write(path, bytes).unwrap();
        }
    }

    let survivor = SurvivingNode::open(dir.path()).await.unwrap();

    assert_eq!(survivor.log_fault(), Some(LogFault::NoEntryLost));
}

#[tokio::test]
async fn a_rewrite_restores_a_lost_marker() {
    let dir = directory(&[1], 6).await;
    let log = LogStore::open_unchecked(dir.path()).unwrap();
    fs::remove_file(dir.path().join("marker")).unwrap();
    assert!(log.find_damage().await.unwrap().is_some());

    log.rewrite().await.unwrap();

    assert!(log.find_damage().await.unwrap().is_none());
    let mark = Marker::read(&dir.path().join("marker")).unwrap();
    assert_eq!(mark.last, Some(log_id(1, LAST)));
}

#[tokio::test]
async fn a_short_log_is_not_recovered_if_anything_shows_another_member() {
    let mut grown = large_history(&[1]);
    grown[LAST as usize].payload = EntryPayload::Membership(membership(&[1, 2]));

    for entries in [large_history(&[1, 2]), grown] {
        let dir = Directory::new(entries.clone(), entries[..=4].to_vec()).await;
        dir.flip_row("log", 6);

        let error = SurvivingNode::open(dir.path()).await.err().unwrap();
        assert!(
            matches!(
                error,
                RecoverError::Storage(OpenError::Refused(Refusal::OtherMembers))
            ),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_forked_node_opens_only_for_a_recovery() {
    let dir = directory(&[1, 2, 3], 6).await;
    let mut log = LogStore::open_unchecked(dir.path()).unwrap();
    log.mark_forked(log_id(1, 6)).await.unwrap();
    log.purge(log_id(1, 2)).await.unwrap();
    log.close();
    dir.assert_start_changes_nothing("contradicts an entry")
        .await;

    let survivor = SurvivingNode::open(dir.path()).await.unwrap();
    assert!(survivor.is_forked() && !survivor.can_fence());
    assert_eq!(survivor.log_fault(), Some(LogFault::NoEntryLost));
    survivor.make_sole_member(Vec::new()).await.unwrap();

    dir.assert_has_all_rows().await;
}

#[tokio::test]
async fn entries_and_votes_never_go_back() {
    let dir = Directory::new(history("112"), history("1")).await;
    let Storage { mut log, state, .. } = dir.open().await.unwrap();

    assert!(log.save_vote(&Vote::new(7, 1)).await.is_err());
    assert!(log.blocking_append([command(1, 4)]).await.is_err());

    let mut machine = StateMachine::new(state);
    for entry in [command(1, 1), command(2, 1), command(0, 2)] {
        let applied = machine.apply(stream::iter([Ok((entry, None))])).await;
        assert!(applied.unwrap_err().to_string().contains("cannot follow"));
    }
}
