//! Tests of restores: which records a restore keeps and replaces, and crash recovery.

use futures_util::StreamExt;

use super::*;
use crate::{
    backup::{self, BackupFrame, Decoder, staging},
    txn::Record,
};

const RESTORE: staging::RestoreId = [9; 16];

/// Returns a backup of the current state.
pub(super) async fn save_backup(state: &State) -> Vec<u8> {
    let mut frames = backup::save(state.view().unwrap(), CLUSTER, ());
    let mut file = Vec::new();
    while let Some(frame) = frames.next().await {
        file.extend_from_slice(&frame.unwrap());
    }
    file
}

fn sha256(file: &[u8]) -> Bytes {
    let mut decoder = Decoder::default();
    decoder.push(file);
    loop {
        if let BackupFrame::End(summary) = decoder.next_frame().unwrap().unwrap() {
            return Bytes::copy_from_slice(&summary.sha256);
        }
    }
}

/// Returns the log entries that stage a backup file and activate the restore, starting at `index`
/// and `revision`.
pub(super) fn restore_entries(file: &[u8], index: u64, revision: u64) -> Vec<Entry> {
    let chunks: Vec<_> = file.chunks(100).collect();
    let mut entries: Vec<Entry> = (0..)
        .zip(&chunks)
        .map(|(n, chunk)| {
            let put = put(&staging::key(&RESTORE, n), chunk, None);
            command_entry(index + n, &command(7, revision + n, vec![vec![put]]))
        })
        .collect();
    let count = chunks.len() as u64;
    let extra_writes = vec![put(b"\x02top", b"held", None)];
    let activation = internal::Command {
        swap_in: Some(internal::SwapIn {
            restore_id: Bytes::copy_from_slice(&RESTORE),
            pieces: count,
            sha256: sha256(file),
            ..internal::SwapIn::default()
        }),
        ..command(7, revision + count + 50, vec![extra_writes])
    };
    entries.push(command_entry(index + count, &activation));
    entries
}

fn rows(state: &State) -> Vec<(Bytes, Record)> {
    state.view().unwrap().scan(b"\x02", b"\x03", 999).unwrap()
}

/// Writes 30 records and backs them up, then replaces them and adds a node ID and a membership.
/// Returns the original rows and the backup.
async fn backup_then_modify(
    machine: &mut StateMachine,
    state: &State,
) -> (Vec<(Bytes, Record)>, Vec<u8>) {
    apply(machine, (1..=30).map(one_put).collect())
        .await
        .unwrap();
    let (rows, file) = (rows(state), save_backup(state).await);
    let node_id = put(b"\x01n", b"3", None);
    let more = vec![vec![
        delete_range(b"\x02", b"\x03"),
        put(b"\x02new", b"x", None),
        node_id,
    ]];
    let membership = EntryPayload::Membership(
        crate::types::Membership::new(
            vec![[1].into()],
            std::collections::BTreeMap::from([(1, crate::types::Member::default())]),
        )
        .unwrap(),
    );
    let membership = Entry {
        log_id: LogId::new(1.into(), 32),
        payload: membership,
    };
    apply(
        machine,
        vec![command_entry(31, &command(9_000, 31, more)), membership],
    )
    .await
    .unwrap();
    (rows, file)
}

/// Like [`restore_entries`], with one chunk of corrections, whose digest the entry has as `sha256`.
fn corrected_entries(file: &[u8], corrections: &[u8], sha256: &[u8]) -> Vec<Entry> {
    let mut entries = restore_entries(file, 33, 32);
    entries.pop();
    let count = entries.len() as u64;

    let chunk = put(&staging::correction_key(&RESTORE, 0), corrections, None);
    let activation = internal::Command {
        swap_in: Some(internal::SwapIn {
            restore_id: Bytes::copy_from_slice(&RESTORE),
            pieces: count,
            sha256: self::sha256(file),
            corrections: 1,
            corrections_sha256: Bytes::copy_from_slice(sha256),
        }),
        ..command(7, 1_000, vec![vec![]])
    };
    entries.extend([
        command_entry(33 + count, &command(7, 32 + count, vec![vec![chunk]])),
        command_entry(34 + count, &activation),
    ]);
    entries
}

#[tokio::test]
async fn corrections_apply_with_their_revisions_or_not_at_all() {
    // A draft from before the final entry has none of the corrections, or all.
    let drafts = [None, Some(0), Some(1)];
    let cases = drafts.map(|drafted| [(drafted, true), (drafted, false)]);
    for (drafted, is_intact) in cases.into_iter().flatten() {
        let dir = TempDir::new().unwrap();
        let (state, mut machine, _) = open(dir.path());
        let (mut expected, file) = backup_then_modify(&mut machine, &state).await;
        let live = rows(&state);

        let deleted = internal::Correction {
            key: expected.remove(0).0,
            ..internal::Correction::default()
        };
        let replaced = internal::Correction {
            key: expected[0].0.clone(),
            value: Some(Bytes::new()),
            create_revision: 2,
            mod_revision: 31,
        };
        expected[0].1 = Record {
            value: Bytes::new(),
            create_revision: 2,
            mod_revision: 31,
        };

        let corrections = vec![deleted, replaced];
        let chunk = prost::Message::encode_to_vec(&internal::Corrections { corrections });
        let hashed = if is_intact { &chunk[..] } else { b"other" };
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, hashed);
        let mut entries = corrected_entries(&file, &chunk, digest.as_ref());
        let activation = entries.split_off(entries.len() - 1);
        let chunks = entries.len() as u64 - 1;
        apply(&mut machine, entries).await.unwrap();

        let draft = drafted.map(|corrections| {
            let staged = state.view().unwrap();
            state.draft_restore(&staged, RESTORE, chunks, corrections)
        });
        let draft = draft.transpose().unwrap();
        assert_eq!(rows(&state), live);

        assert_eq!(apply(&mut machine, activation).await.is_ok(), is_intact);
        assert_eq!(rows(&state), if is_intact { expected } else { live });

        drop((draft, state, machine));
        assert_eq!(dir.path().join("incoming").read_dir().unwrap().count(), 0);
    }
}

/// Writes wait while the final entry is applied, so that must not read the file again.
#[tokio::test]
async fn a_restore_with_a_draft_reads_no_chunk_of_the_file() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    let (saved, file) = backup_then_modify(&mut machine, &state).await;
    let mut entries = corrected_entries(
        &file,
        b"",
        aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, b"").as_ref(),
    );
    let chunks = entries.len() as u64 - 2;
    let mut last = entries.split_off(entries.len() - 2);
    apply(&mut machine, entries).await.unwrap();

    let staged = state.view().unwrap();
    let _draft = state.draft_restore(&staged, RESTORE, chunks, 0).unwrap();
    let writes = vec![
        delete_range(&staging::key(&RESTORE, 0), &staging::key(&RESTORE, chunks)),
        put(&staging::correction_key(&RESTORE, 0), b"", None),
    ];
    last[0] = command_entry(33 + chunks, &command(7, 32 + chunks, vec![writes]));

    apply(&mut machine, last).await.unwrap();
    assert_eq!(rows(&state), saved);
}

#[tokio::test]
async fn staged_records_are_read_by_key_across_frames_and_chunks() {
    const CHUNK_BYTES: usize = 50_000;

    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    let writes = (0..40).map(|n| put(&[2, 2 * n], &[n; 9_000], None));
    let entry = command_entry(1, &command(7, 1, vec![writes.collect()]));
    apply(&mut machine, vec![entry]).await.unwrap();

    let file = save_backup(&state).await;
    let chunks = (0..).zip(file.chunks(CHUNK_BYTES));
    let chunks: Vec<_> = chunks
        .map(|(n, chunk)| put(&staging::key(&RESTORE, n), chunk, None))
        .collect();
    let count = chunks.len() as u64;
    let entry = command_entry(2, &command(7, 2, vec![chunks]));
    apply(&mut machine, vec![entry]).await.unwrap();

    let view = state.view().unwrap();
    let mut index = backup::FrameIndex::default();
    staging::read::<staging::StagedError>(&view, &RESTORE, count, |frame, offsets| {
        index.add(&frame, offsets);
        Ok(())
    })
    .unwrap();
    let staged = backup::StagedRecords::new(view.clone(), RESTORE, CHUNK_BYTES as u64, index);

    for start in (0..=81).rev() {
        for (end, limit) in [(start + 1, 1), (start + 30, 11), (255, 99)] {
            let expected = view.scan(&[2, start], &[2, end], limit).unwrap();
            assert_eq!(
                staged.scan(&[2, start], &[2, end], limit).unwrap(),
                expected
            );
        }
    }
}

/// If the receiver stalls, the backup drops its guard and its view even though the stream is still
/// alive, and the stream then ends with an error.
#[tokio::test]
async fn stalled_backup_releases_its_guard() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    apply(&mut machine, (1..=30).map(one_put).collect())
        .await
        .unwrap();
    let (guard, released) = tokio::sync::oneshot::channel::<()>();
    let (idle, view) = (Duration::from_millis(50), state.view().unwrap());
    let frames = backup::save_with_idle_timeout(idle, view, CLUSTER, guard);
    let limit = tenure_testing::time_limit(Duration::from_secs(20));
    let waited = tokio::time::timeout(limit, released);
    assert!(waited.await.is_ok(), "the guard was not released");
    let remaining: Vec<_> = frames.collect().await;
    assert!(remaining.last().is_some_and(Result::is_err));
}

#[tokio::test]
async fn swap_restores_records_and_keeps_cluster_data() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, observer) = open(dir.path());
    let (mut before, file) = backup_then_modify(&mut machine, &state).await;
    let membership = state.membership();
    *observer.other_handle.lock().unwrap() = Some(state.clone());
    let old_view = state.view().unwrap();

    let entries = restore_entries(&file, 33, 32);
    let count = entries.len() as u64;
    // Apply the restore in one stream with the entries before and after it.
    let after = command(1, 32 + count + 60, vec![vec![put(b"\x02z", b"z", None)]]);
    let entries = entries
        .into_iter()
        .chain([command_entry(33 + count, &after)]);
    apply(&mut machine, entries.collect()).await.unwrap();

    let revision = 32 + count - 1 + 50;
    let record = |value: &'static [u8], revision| Record {
        value: Bytes::from_static(value),
        create_revision: revision,
        mod_revision: revision,
    };
    before.push((Bytes::from_static(b"\x02top"), record(b"held", revision)));
    before.push((Bytes::from_static(b"\x02z"), record(b"z", 32 + count + 60)));
    assert_eq!(
        rows(&state),
        before,
        "expected the restored records with their revisions, and the later writes"
    );
    let view = state.view().unwrap();
    assert_eq!(view.restores(), 1);
    assert_eq!(view.time_ms(), 9_000, "cluster time must not go back");
    assert_eq!(view.get(b"\x01n").unwrap().unwrap().value, "3");
    let (start, end) = staging::RANGE;
    assert_eq!(view.scan(start, end, 9).unwrap(), []);
    assert_eq!(state.membership(), membership);
    assert!(matches!(
        old_view.get(b"\x02"),
        Err(ViewError::GenerationReplaced)
    ));
    assert!(!observer.other_handle_could_read.load(Ordering::Relaxed));
    assert_eq!(
        (observer.resets.load(Ordering::Relaxed), state.generation()),
        (2, 2)
    );

    // A Raft snapshot includes the restore epoch (the number of restores so far) and the restored
    // records.
    let mut builder = machine.get_snapshot_builder().await;
    let Snapshot { meta, snapshot } = builder.build_snapshot().await.unwrap();
    let other_dir = TempDir::new().unwrap();
    let (other, mut receiver, _) = open(other_dir.path());
    receiver.install_snapshot(&meta, snapshot).await.unwrap();
    assert_eq!(
        (rows(&other), other.view().unwrap().restores()),
        (before.clone(), 1)
    );

    // The membership and the restore epoch survive a restart.
    observer.other_handle.lock().unwrap().take();
    drop((old_view, view, state, machine, builder, observer));
    let old_dir = dir.path().join("state/gen-1");
    wait_until("the old generation is deleted", || !old_dir.exists()).await;
    let (state, machine, _) = open(dir.path());
    assert_eq!(state.membership(), membership);
    assert_eq!(state.view().unwrap().restores(), 1);
    drop((state, machine));
}

/// At any moment, the disk holds either the restored state, or the old one with a log that replays
/// the restore.
#[tokio::test]
async fn a_crash_before_the_swap_replays_it() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    let (_, file) = backup_then_modify(&mut machine, &state).await;
    state.flush().unwrap();
    let entries = restore_entries(&file, 33, 32);
    let (staged, activation) = entries.split_at(entries.len() - 1);
    apply(&mut machine, staged.to_vec()).await.unwrap();
    let crashed_before_restore = TempDir::new().unwrap();
    copy_tree(dir.path(), crashed_before_restore.path());
    apply(&mut machine, activation.to_vec()).await.unwrap();
    let expected = rows(&state);
    let crashed_after_restore = TempDir::new().unwrap();
    copy_tree(dir.path(), crashed_after_restore.path());

    let (state, mut machine, _) = open(crashed_before_restore.path());
    assert_eq!(
        (state.generation(), state.view().unwrap().restores()),
        (1, 0)
    );
    apply(&mut machine, entries).await.unwrap();
    assert_eq!(rows(&state), expected);
    let (state, _machine, _) = open(crashed_after_restore.path());
    assert_eq!(
        (state.generation(), state.view().unwrap().restores()),
        (2, 1)
    );
    assert_eq!(rows(&state), expected);
}

/// A node whose disk lost a chunk stops instead of serving a partial state.
#[tokio::test]
async fn missing_or_modified_chunk_fails_and_changes_nothing() {
    for corruption in [0, 1, 2] {
        let dir = TempDir::new().unwrap();
        let (state, mut machine, _) = open(dir.path());
        let (_, file) = backup_then_modify(&mut machine, &state).await;
        let mut entries = restore_entries(&file, 33, 32);
        let activation = entries.pop().unwrap();
        let last = entries.len() - 1;
        let empty = command(7, 32 + last as u64, vec![vec![]]);
        match corruption {
            0 => entries[last] = command_entry(33 + last as u64, &empty),
            1 => {
                let put = put(&staging::key(&RESTORE, 3), &[0; 100], None);
                entries[last] = command_entry(
                    33 + last as u64,
                    &command(7, 32 + last as u64, vec![vec![put]]),
                );
            }
            _ => {}
        }
        apply(&mut machine, entries).await.unwrap();
        let before = rows(&state);
        let mut wrong = activation.clone();
        if corruption == 2 {
            let EntryPayload::Normal(bytes) = &activation.payload else {
                unreachable!()
            };
            let mut command = internal::Command::decode(bytes.0.clone()).unwrap();
            command.swap_in.as_mut().unwrap().sha256 = Bytes::from_static(&[1; 32]);
            wrong = command_entry(activation.log_id.index(), &command);
        }
        assert!(
            apply(&mut machine, vec![wrong]).await.is_err(),
            "{corruption}"
        );
        assert_eq!(
            (rows(&state), state.generation()),
            (before, 1),
            "{corruption}"
        );
        assert!(!dir.path().join("state/gen-2").exists());
    }
}

/// A backup of an empty state is valid.
#[tokio::test]
async fn empty_backup_restores_empty_state() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    let file = save_backup(&state).await;
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    apply(&mut machine, restore_entries(&file, 2, 2))
        .await
        .unwrap();
    let rows = rows(&state);
    assert_eq!(rows.len(), 1, "only the entry's own write remains");
}

#[tokio::test]
async fn dropping_the_state_waits_until_a_replaced_database_is_closed() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    let backup = save_backup(&state).await;
    // This view holds the first generation, so its cleanup starts only with the drop below.
    let view = state.view().unwrap();
    let replaced = dir
        .path()
        .join("state")
        .join(super::super::open::generation_name(state.generation()));
    apply(&mut machine, restore_entries(&backup, 2, 3))
        .await
        .unwrap();
    assert!(replaced.exists());
    drop((state, machine, view));
    assert!(!replaced.exists());
}
