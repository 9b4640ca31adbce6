//! Compares the contents of a leader's entries with this node's.
//!
//! Raft assumes that two logs with the same log ID are equal up to that entry. Restored volumes break
//! this, because each history continues with the same terms. Their commands still differ, if only in
//! their times, so it is enough to compare back to the last command.

use std::pin::pin;

use futures_util::StreamExt;
use openraft::{EntryPayload, RaftLogReader, raft::AppendEntriesRequest};

use crate::{
    limits::COMPARED_ENTRIES_MAX,
    log::LogReader,
    types::{Entry, LogId, TypeConfig},
};

/// Returns the checksums of the entry `last` and those before it, back to a command. Omits entries
/// that are purged or unreadable, and returns none if the log lacks `last`.
pub(crate) async fn checksums(log: &LogReader, last: Option<LogId>) -> Vec<u32> {
    let mut checksums = Vec::new();
    let Some(last) = last else { return checksums };

    for index in (0..=last.index()).rev().take(COMPARED_ENTRIES_MAX) {
        let entry = match log.entry(index).await {
            Ok(entry) if index < last.index() || entry.log_id == last => entry,
            _ => break,
        };

        checksums.push(checksum(&entry));
        if matches!(entry.payload, EntryPayload::Normal(_)) {
            break;
        }
    }

    // The earlier entries precede `last` only if no truncation has removed it meanwhile.
    if checksums.len() > 1
        && !log
            .entry(last.index())
            .await
            .is_ok_and(|entry| entry.log_id == last)
    {
        checksums.clear();
    }
    checksums
}

/// Returns an ID that a leader's `request` shares with `log`, although their entries differ there or
/// before. `prev_checksums` are the leader's [`checksums`] for the request's previous entry.
pub(crate) async fn find_difference(
    mut log: LogReader,
    request: &AppendEntriesRequest<TypeConfig>,
    prev_checksums: &[u32],
) -> Option<LogId> {
    if !prev_checksums.is_empty() {
        let own = checksums(&log, request.prev_log_id).await;
        if own
            .iter()
            .zip(prev_checksums)
            .any(|(own, leaders)| own != leaders)
        {
            return request.prev_log_id;
        }
    }

    // Raft skips the entries whose IDs the log already has.
    let first = request.entries.first()?.log_id.index();
    let end = first + request.entries.len() as u64;
    let mut own = pin!(log.entries_stream(first..end).await);

    while let Some(Ok(own)) = own.next().await {
        let leaders = request.entries.get((own.log_id.index() - first) as usize)?;
        if own.log_id == leaders.log_id && checksum(&own) != checksum(leaders) {
            return Some(own.log_id);
        }
    }
    None
}

/// Nodes of different releases compare this, so it must never change.
fn checksum(entry: &Entry) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&entry.log_id.committed_leader_id().term.to_be_bytes());

    match &entry.payload {
        EntryPayload::Blank => {}
        EntryPayload::Normal(command) => hasher.update(&command.0),
        EntryPayload::Membership(membership) => {
            for (id, member) in membership.nodes() {
                hasher.update(&id.to_be_bytes());
                hasher.update(&member.public_key);
            }
        }
    }
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
    use tempfile::TempDir;

    use super::*;
    use crate::{
        log::LogStore,
        types::{Command, Vote},
    };

    /// Parses entries such as `2` for a blank one of term 2, and `2a` for its command `a`.
    fn entries(history: &str) -> Vec<Entry> {
        let entry = |(index, text): (u64, &str)| Entry {
            log_id: LogId::new(text[..1].parse::<u64>().unwrap().into(), index),
            payload: match &text[1..] {
                "" => EntryPayload::Blank,
                command => EntryPayload::Normal(Command(command.to_owned().into())),
            },
        };
        (0..).zip(history.split(' ')).map(entry).collect()
    }

    async fn log(dir: &TempDir, history: &str) -> LogReader {
        let mut log = LogStore::open_unchecked(dir.path()).unwrap();
        log.blocking_append(entries(history)).await.unwrap();
        log.get_log_reader().await
    }

    #[tokio::test]
    async fn equal_ids_with_other_contents_are_found() {
        for (own, leaders, previous, expected) in [
            ("1 1a 2 2b", "1 1a 2 2b 2c", 3, None),
            // Raft truncates these.
            ("1 1a 1b", "1 1a 2 2c", 1, None),
            ("1 1a 1b", "1 1a 2 2c", 2, None),
            ("1 1a", "1 1a 2 2c", 3, None),
            ("1 2 2a", "1 2 2b 2c", 2, Some(2)),
            ("1 2 2a", "1 2 2b 2c", 0, Some(2)),
            ("1 2 2a 3 4", "1 2 2b 3 4", 4, Some(4)),
            ("1 2 3 4", "1 2 2b 4", 3, Some(3)),
        ] {
            let dirs = [(); 2].map(|()| TempDir::new().unwrap());
            let sent = entries(leaders);
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(4, 1),
                prev_log_id: Some(sent[previous].log_id),
                entries: sent[previous + 1..].to_vec(),
                leader_commit: None,
            };

            let sums = checksums(&log(&dirs[0], leaders).await, request.prev_log_id).await;
            let found = find_difference(log(&dirs[1], own).await, &request, &sums).await;

            assert_eq!(found.map(|id| id.index()), expected, "{own} and {leaders}");
        }
    }

    #[test]
    fn the_checksum_is_frozen() {
        let expected = crc32fast::hash(b"\0\0\0\0\0\0\0\x02abc");

        assert_eq!(checksum(&entries("2abc")[0]), expected);
    }
}
