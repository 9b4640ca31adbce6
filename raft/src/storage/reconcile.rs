//! Compares a data directory's log, state and snapshot, and decides how to repair them. It writes
//! nothing.
//!
//! The state and the snapshot hold only committed entries, so they take precedence over the log. A
//! repair must never discard a synced entry that follows them, because it may have been acknowledged.

use std::io;

use openraft::{EntryPayload, LogIdOptionExt, RaftLogReader};

use crate::{
    log::{LogError, LogReader},
    state::StateError,
    types::{Entry, LogId, Vote},
};

/// An error from opening a data directory.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log cannot be opened, or has lost synced data.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The state cannot be opened.
    #[error(transparent)]
    State(#[from] StateError),
    /// Neither the state nor the snapshot reaches the log's purge point, given here.
    #[error(
        "the Raft log was purged up to index {0}, but the state and its snapshot end earlier. Move \
         the data directory aside and join the cluster as a new node, or restore a snapshot if this \
         is the only node"
    )]
    StateBehindLog(u64),
    /// The synced entries after this index cannot follow the state.
    #[error(
        "the Raft log contradicts the state after index {0}. Move the data directory aside and join \
         the cluster as a new node, or restore a snapshot if this is the only node"
    )]
    Contradiction(u64),
    /// A disk operation failed.
    #[error("failed to reconcile the Raft log with the state: {0}")]
    Io(#[from] io::Error),
}

/// The repairs that a data directory needs, in order.
pub(super) struct Repairs {
    /// The snapshot is newer than the state.
    pub installs_snapshot: bool,
    /// The snapshot ends before the log's purge point, so no follower could continue from it.
    pub builds_snapshot: bool,
    pub rebase: Option<Rebase>,
}

/// Purges the log up to the state's last entry.
#[derive(Clone, Copy)]
pub(super) struct Rebase {
    pub onto: LogId,
    /// Whether the log has later entries that continue the state.
    pub keeps_later_entries: bool,
    pub reason: &'static str,
}

/// Returns the repairs for a log, given the last entries of the state and the snapshot.
pub(super) async fn reconcile(
    log: &mut LogReader,
    state: Option<LogId>,
    snapshot: Option<LogId>,
) -> Result<Repairs, OpenError> {
    let bounds = log.bounds();
    let applied = state.max(snapshot);

    if let Some(purged) = bounds.purged
        && applied.next_index() <= purged.index()
    {
        return Err(OpenError::StateBehindLog(purged.index()));
    }
    check_vote(bounds.vote, applied)?;

    let rebase = match applied {
        Some(applied) if Some(applied) != bounds.purged => find_rebase(log, applied).await?,
        _ => None,
    };
    let purged = rebase.map(|rebase| rebase.onto).or(bounds.purged);

    Ok(Repairs {
        installs_snapshot: snapshot > state,
        builds_snapshot: snapshot.next_index() < purged.next_index(),
        rebase,
    })
}

/// Detects a log that was lost together with its marker. A node syncs its vote for a term before it
/// accepts that term's entries.
pub(super) fn check_vote(vote: Option<Vote>, applied: Option<LogId>) -> Result<(), LogError> {
    let voted_term = vote.map_or(0, |vote| vote.leader_id.term);
    if applied.is_some_and(|applied| term(applied) > voted_term) {
        return Err(LogError::VoteLost);
    }

    Ok(())
}

/// Returns a rebase unless the log's entries up to `applied` are those that the state has applied.
async fn find_rebase(log: &mut LogReader, applied: LogId) -> Result<Option<Rebase>, OpenError> {
    let bounds = log.bounds();
    let next_index = applied.index() + 1;
    let mut keeps_later_entries = bounds.last.next_index() > next_index;

    let reason = if bounds.last.next_index() < next_index {
        "the state was flushed before the log was synced"
    } else if !log.is_stored(bounds.purged.next_index())? {
        // A purge by an earlier release could delete this entry too.
        "the log's first entry is missing"
    } else if read_entry(log, applied.index()).await?.log_id != applied {
        // A crash has undone a truncation, which had lowered the marker first. Or the later entries
        // are synced, and follow a quorum recovery that was appended behind the state.
        keeps_later_entries = bounds.synced_at_open.next_index() > next_index;
        "the log has another entry at that index"
    } else if has_unreconciled_recovery(log, applied).await? {
        "the log holds a quorum recovery by release 0.4.0 or earlier, which new members must not replay"
    } else {
        return Ok(None);
    };

    if keeps_later_entries && read_entry(log, next_index).await?.log_id < applied {
        return Err(OpenError::Contradiction(applied.index()));
    }

    Ok(Some(Rebase {
        onto: applied,
        keeps_later_entries,
        reason,
    }))
}

/// Returns whether the log up to `applied` holds a quorum recovery by release 0.4.0 or earlier. The
/// state may have applied other entries at those indexes. Only such a recovery starts a term with a
/// command instead of a blank entry.
async fn has_unreconciled_recovery(log: &mut LogReader, applied: LogId) -> io::Result<bool> {
    let purged = log.bounds().purged;
    let first = read_entry(log, purged.next_index()).await?.log_id;
    let term_ends = log.get_key_log_ids(first..=applied).await?;

    for end in purged
        .into_iter()
        .chain(term_ends)
        .filter(|end| *end != applied)
    {
        let next = read_entry(log, end.index() + 1).await?;
        if term(next.log_id) != term(end) && matches!(next.payload, EntryPayload::Normal(_)) {
            return Ok(true);
        }
    }

    Ok(false)
}

pub(super) async fn read_entry(log: &mut LogReader, index: u64) -> io::Result<Entry> {
    let entry = log.try_get_log_entries(index..=index).await?.pop();
    entry.ok_or_else(|| io::Error::other(format!("entry {index} is missing from the log")))
}

fn term(id: LogId) -> u64 {
    id.committed_leader_id().term
}
