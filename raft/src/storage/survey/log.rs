//! Surveys the log, its marker and its tails.

use std::{collections::BTreeMap, io, ops::RangeInclusive, path::Path};

use openraft::{EntryPayload, LogIdOptionExt, RaftLogReader};

use super::{Depth, Health, member_ids};
use crate::{
    data_dir::{database_dir::UnlistedTables, fault::Fault, layout::LOG_DIR},
    log::{LogError, LogReader, Loss, StoredLog, marker::Slots},
    types::{Entry, LogId, NodeId, Vote},
};

/// Consecutive readable entries of one term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub term: u64,
    pub indexes: RangeInclusive<u64>,
}

/// The facts about a log.
#[derive(Clone, Debug)]
pub(crate) struct LogSurvey {
    /// `None` if the marker is missing or corrupt.
    pub marker: Option<Slots>,
    /// The last entry that the tails hold beyond the marker.
    pub tail_end: Option<LogId>,
    /// How many tails are missing or have a damaged header.
    pub lost_tails: usize,
    pub loss: Option<Loss>,
    pub health: Health,
    pub vote: Option<Vote>,
    pub purged: Option<LogId>,
    /// The entries that were read, in order.
    pub runs: Vec<Run>,
    /// The members of each membership among them, by its index.
    pub members: BTreeMap<u64, Vec<NodeId>>,
    /// The index of a quorum recovery by release 0.4.0 or earlier. The state may have applied other
    /// entries from there on.
    pub old_recovery: Option<u64>,
}

/// The entries that a survey reads.
#[derive(Clone, Copy)]
pub(super) struct Scan {
    /// It reads from this one on.
    pub first: Option<LogId>,
    /// A start needs all from this one on.
    pub applied: Option<LogId>,
}

/// Surveys the log's own files, or a copy with a new manifest if that shows more. Blocks.
pub(super) fn read(
    data_dir: &Path,
    scan: Scan,
    depth: Depth,
) -> Result<(StoredLog, LogSurvey), LogError> {
    let log = StoredLog::open(data_dir)?;
    let unlisted = log.unlisted_tables()?;
    let has_unlisted = unlisted != UnlistedTables::None;

    let depth = if has_unlisted { Depth::Full } else { depth };
    let mut survey = LogSurvey::read(&log, scan, depth)?;

    // Even a log without a gap can be wrong: a newer table may have replaced some of its entries.
    let is_manifest_suspect = if survey.is_sound() {
        unlisted == UnlistedTables::AllNewer
    } else {
        has_unlisted || !log.has_database()
    };
    if !is_manifest_suspect {
        return Ok((log, survey));
    }

    if let Health::Damaged(fault) = survey.health {
        survey.health = Health::Unusable(fault);
    }
    let Some(copy) = log.reindex()? else {
        return Ok((log, survey));
    };
    let mut copied = LogSurvey::read(&copy, scan, Depth::Quick)?;

    let extent = |log: &LogSurvey, has_database: bool| {
        let is_whole = has_database && log.loss.is_none() && log.is_complete_after(scan.applied);
        let reach = [scan.applied, scan.first].map(|base| log.reach(base).index());
        (is_whole, reach)
    };
    let own = extent(&survey, log.has_database());
    let other = extent(&copied, copy.has_database());

    let is_copy_better = match unlisted {
        _ if survey.is_sound() => copied.is_sound() && !log.has_same_synced_entries(&copy)?,
        UnlistedTables::SomeOlder => other > own,
        _ => other >= own,
    };
    if !is_copy_better {
        return Ok((log, survey));
    }

    let hidden = Fault::ShortManifest(data_dir.join(LOG_DIR));
    copied.health = Health::Unusable(log.fault.clone().unwrap_or(hidden));
    Ok((copy, copied))
}

impl LogSurvey {
    fn read(log: &StoredLog, scan: Scan, depth: Depth) -> io::Result<Self> {
        let bounds = log.reader().bounds();
        let health = match &log.fault {
            Some(fault) => Health::Unusable(fault.clone()),
            None if depth == Depth::Full && log.has_database() => {
                Health::from_verification(log.verify())?
            }
            None => Health::Unchecked,
        };

        let mut survey = Self {
            marker: log.slots,
            tail_end: log.tail_end,
            lost_tails: log.lost_tails,
            loss: log.loss.clone(),
            health,
            vote: bounds.vote,
            purged: bounds.purged,
            runs: Vec::new(),
            members: BTreeMap::new(),
            old_recovery: None,
        };
        survey.read_entries(log, scan)?;
        Ok(survey)
    }

    /// Reads up to the known end, and then for as long as entries follow.
    fn read_entries(&mut self, log: &StoredLog, scan: Scan) -> io::Result<()> {
        let last = log.reader().bounds().last;
        let mut end = last.next_index().max(self.synced().next_index());
        end = end.max(self.tail_end.next_index());
        if self.marker.is_none() || !self.is_sound() {
            end = end.max(scan.applied.next_index());
        }

        let applied = scan.applied.index().unwrap_or(0);
        let mut index = self.purged.next_index();
        index = index.max(scan.first.index().unwrap_or(0));

        loop {
            match log.read_entry(index) {
                Ok(entry) => self.add(entry),
                Err(error) => {
                    let fault = Fault::find(&error).ok_or(error)?;
                    if index >= end {
                        return Ok(());
                    }
                    if index >= applied {
                        self.health = Health::Unusable(fault);
                    }

                    // Nothing can use the entries between a gap and the state. The snapshot's own last
                    // entry leaves no gap.
                    if scan.applied.is_none() && self.runs.is_empty() {
                        return Ok(());
                    }
                    if Some(index) > scan.first.index() {
                        index = index.max(applied.saturating_sub(1));
                    }
                }
            }
            index += 1;
        }
    }

    fn add(&mut self, entry: Entry) {
        let index = entry.log_id.index();
        let term = entry.log_id.committed_leader_id().term;

        match self.runs.last_mut() {
            Some(run) if run.term == term && run.indexes.end() + 1 == index => {
                run.indexes = *run.indexes.start()..=index;
            }
            _ => self.runs.push(Run {
                term,
                indexes: index..=index,
            }),
        }

        if let EntryPayload::Membership(membership) = &entry.payload {
            self.members.insert(index, member_ids(membership));
        }
    }

    pub fn is_sound(&self) -> bool {
        self.loss.is_none() && self.health.fault().is_none()
    }

    pub fn is_forked(&self) -> bool {
        self.marker.is_some_and(|slots| slots.mark.is_forked())
    }

    /// Returns the last entry that is known to have been synced.
    pub fn synced(&self) -> Option<LogId> {
        let slots = self.marker.filter(|_| !self.is_forked())?;
        self.tail_end.or(slots.mark.last)
    }

    /// Returns the last readable entry, or the purge point.
    pub fn last(&self) -> Option<LogId> {
        self.runs.last().map(Run::last).or(self.purged)
    }

    /// Returns whether `id` is the purge point or a readable entry.
    pub fn has(&self, id: LogId) -> bool {
        let term = id.committed_leader_id().term;
        let is_in = |run: &Run| run.term == term && run.indexes.contains(&id.index());

        self.purged == Some(id) || self.runs.iter().any(is_in)
    }

    /// Returns the last of the entries that continue `base` without a gap, or else `base`.
    pub fn reach(&self, base: Option<LogId>) -> Option<LogId> {
        // Entries that were never synced may be those that a leader has replaced.
        let is_synced_past_base =
            self.marker.is_none() || self.is_forked() || self.synced().index() > base.index();
        if !is_synced_past_base && !base.is_none_or(|base| self.has(base)) {
            return base;
        }

        self.runs.iter().fold(base, |last, run| {
            let follows = run.indexes.contains(&last.next_index()) && Some(run.last()) > last;
            if follows { Some(run.last()) } else { last }
        })
    }

    /// Returns whether `base` and the entries that continue it include everything that was synced.
    pub fn is_complete_after(&self, base: Option<LogId>) -> bool {
        let is_included = |synced: LogId| {
            let index = Some(synced.index());
            index <= base.index() || (index <= self.reach(base).index() && self.has(synced))
        };

        self.purged.index() <= base.index() && self.synced().is_none_or(is_included)
    }
}

impl Run {
    fn last(&self) -> LogId {
        LogId::new(self.term.into(), *self.indexes.end())
    }
}

/// Reads the entries in which Raft will look for the ends of the terms. Only a recovery by release
/// 0.4.0 or earlier starts a term with a command instead of a blank entry.
pub(super) async fn find_old_recovery(mut log: LogReader) -> io::Result<Option<u64>> {
    let bounds = log.bounds();
    let Some(last) = bounds.last.filter(|_| bounds.last != bounds.purged) else {
        return Ok(None);
    };

    let first = log.entry(bounds.purged.next_index()).await?.log_id;
    let term_ends = log.get_key_log_ids(first..=last).await?;

    for end in bounds.purged.into_iter().chain(term_ends) {
        if end == last {
            break;
        }

        let next = log.entry(end.index() + 1).await?;
        let is_new_term = next.log_id.committed_leader_id() != end.committed_leader_id();
        if is_new_term && matches!(next.payload, EntryPayload::Normal(_)) {
            return Ok(Some(next.log_id.index()));
        }
    }

    Ok(None)
}
