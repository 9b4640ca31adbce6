//! Decides what a start or a recovery does with a surveyed directory. It must never touch the disk.
//!
//! The log, the state and the snapshot become durable independently, and a state can be ahead of its
//! log. The state and the snapshot hold only committed entries, so they take precedence.
//!
//! **Invariant:** a start drops no synced entry unless a verified copy includes it. A recovery does
//! so only if its plan names the entry. `docs/internals/storage-format.md` has the decision table.

#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;

use openraft::LogIdOptionExt;

use super::{
    Refusal,
    survey::{Health, Survey},
};
use crate::{
    data_dir::{fault::Fault, layout::TAIL_FILES},
    log::{Kept, Loss},
    types::{LogId, NodeId},
};

/// Who opens the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Start,
    /// An operator, who makes this node the only member.
    Recover(NodeId),
}

/// One change to a data directory. After a crash in any step, the next plan continues the repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Records that this part is damaged, which raises a problem.
    Report(&'static str),
    /// Writes the marker's valid slot to both.
    RewriteMarker,
    /// Records damage that has no repair now, so that the running node reports it.
    MarkLog(Fault),
    /// The same for the state, with the reason why it is not rebuilt.
    MarkState(Fault, Refusal),
    /// Removes the record of damage from a state that has verified.
    UnmarkState,
    /// Moves the state and the damaged snapshots out of use.
    SetStateAside,
    /// Keeps a copy of the state, because opening it deletes the tables that its manifest hides.
    CopyStateAside,
    DiscardDamagedSnapshots,
    InstallSnapshot,
    /// Builds a snapshot of the state, and verifies it if entries are about to be dropped.
    BuildSnapshot {
        verifies: bool,
    },
    RewriteLog(Kept),
}

/// What a recovery loses of a log that no start accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogFault {
    /// These synced entries are lost.
    LostEntries(RangeInclusive<u64>),
    /// Every synced entry survives in the log or the state.
    NoEntryLost,
    /// The marker or both tails are lost or damaged, so entries from this index on may be lost too.
    UnknownLoss(u64),
}

/// The changes that make a directory consistent.
#[derive(Clone, Debug, Default)]
pub(super) struct Plan {
    pub steps: Vec<Step>,
    /// For a recovery only: the log is then replaced with these entries and the recovery's own.
    pub restart: Option<(Kept, LogFault)>,
    /// The position of the state after the steps.
    pub applied: Option<LogId>,
    /// The position of the snapshot that the state adopts when it opens.
    snapshot: Option<LogId>,
    /// The last entry in the state or the log.
    pub last: Option<LogId>,
}

/// Returns the plan for a directory.
pub(super) fn plan(survey: &Survey, mode: Mode) -> Result<Plan, Refusal> {
    match (plan_repairs(survey), mode) {
        (Err(refusal), Mode::Recover(own_id))
            if !survey.log.is_sound() || matches!(refusal, Refusal::Forked | Refusal::Lost(_)) =>
        {
            plan_restart(survey, own_id)
        }
        (planned, _) => planned,
    }
}

/// Returns the plan that loses nothing.
fn plan_repairs(survey: &Survey) -> Result<Plan, Refusal> {
    let log = &survey.log;
    reject_loss(survey)?;

    let verified = survey.verified_snapshot;
    let is_rebuildable = log.is_complete_after(verified) && log.reach(verified).is_some();
    let mut plan = plan_state(survey, is_rebuildable)?;
    let applied = plan.applied;

    if let Some(purged) = log
        .purged
        .index()
        .filter(|_| log.purged.index() > applied.index())
    {
        return Err(Refusal::StateBehindLog(purged));
    }
    plan.steps.extend(plan_marker(survey));
    // No crash loses a tail. The log replaces it when it opens.
    if log.lost_tails > 0 {
        plan.steps.push(Step::Report("log tail"));
    }

    let state = survey.state.filter(|_| !plan.sets_state_aside());
    if applied > state {
        plan.steps.push(Step::InstallSnapshot);
    }

    let kept = choose_base(survey, &plan)?.map(|base| Kept {
        base,
        last: log.reach(base),
    });
    let purged = kept.map_or(log.purged, |kept| kept.base);
    if plan.snapshot.index() < purged.index() || (kept.is_some() && purged > verified) {
        let verifies = kept.is_some();
        plan.steps.push(Step::BuildSnapshot { verifies });
    }

    plan.steps
        .extend(log.health.fault().map(|fault| match kept {
            Some(_) => Step::Report("Raft log"),
            None => Step::MarkLog(fault.clone()),
        }));
    plan.steps.extend(kept.map(Step::RewriteLog));
    plan.last = log.reach(applied);
    Ok(plan)
}

/// Refuses a log that lacks something that the node may have promised to a quorum.
fn reject_loss(survey: &Survey) -> Result<(), Refusal> {
    let log = &survey.log;
    if log.is_forked() {
        return Err(Refusal::Forked);
    }
    if let Some(loss) = &log.loss {
        return Err(Refusal::Lost(loss.clone()));
    }

    // A node syncs its vote for a term before it accepts that term's entries. This finds a log that
    // was lost together with its marker.
    let voted_term = log.vote.map_or(0, |vote| vote.leader_id.term);
    let applied = survey.state.max(survey.snapshot);
    if applied.is_some_and(|id| id.committed_leader_id().term > voted_term) {
        return Err(Refusal::Lost(Loss::Vote));
    }
    Ok(())
}

/// Starts a plan with the steps for the state and the snapshots. A damaged state is set aside if it
/// `is_rebuildable`. Otherwise it stays, if it opens, and the node serves what it can.
fn plan_state(survey: &Survey, is_rebuildable: bool) -> Result<Plan, Refusal> {
    let health = &survey.state_health;
    let is_verified = *health == Health::Verified;
    let has_space = survey.space.needed <= survey.space.free;
    let mut plan = Plan::default();

    if health.fault().is_some() && is_rebuildable && has_space {
        plan.steps = vec![Step::Report("state"), Step::SetStateAside];
        plan.snapshot = survey.verified_snapshot;
        plan.applied = plan.snapshot;
        return Ok(plan);
    }

    plan.snapshot = survey.snapshot;
    if survey.has_damaged_snapshots && (is_verified || is_rebuildable) {
        plan.steps = vec![Step::Report("Raft snapshot"), Step::DiscardDamagedSnapshots];
        plan.snapshot = survey.verified_snapshot;
    }
    if survey.has_absorbed_state_fault {
        plan.steps.push(Step::Report("state"));
    }
    plan.applied = survey.state.max(plan.snapshot);

    match health {
        Health::Verified if survey.is_state_marked => plan.steps.push(Step::UnmarkState),
        Health::Unchecked | Health::Verified => {}
        Health::Damaged(fault) if plan.applied == survey.state => {
            let reason = refuse_state(survey, fault, is_rebuildable);
            plan.steps.push(Step::MarkState(fault.clone(), reason));
        }
        // The snapshot will replace the state.
        Health::Damaged(_) if plan.applied == survey.verified_snapshot => {}
        Health::Damaged(fault) | Health::Unusable(fault) => {
            return Err(refuse_state(survey, fault, is_rebuildable));
        }
    }

    Ok(plan)
}

fn refuse_state(survey: &Survey, fault: &Fault, is_rebuildable: bool) -> Refusal {
    let fault = fault.clone();
    let space = survey.space;

    match survey.log.health.fault() {
        _ if is_rebuildable => Refusal::NoSpace { fault, space },
        // A recovery can rebuild the state up to the log's fault.
        Some(fault) if survey.log.reach(survey.verified_snapshot).is_some() => {
            Refusal::LogDamaged(fault.clone())
        }
        _ => Refusal::StateDamaged(fault),
    }
}

/// An invalid slot was the newer one if the log is ahead of the other and of the tails, as after a torn
/// write. Otherwise it may have named an entry that the log has lost too.
fn plan_marker(survey: &Survey) -> Vec<Step> {
    let log = &survey.log;

    match log.marker.filter(|slots| slots.has_invalid) {
        None => Vec::new(),
        Some(slots) if log.last() > log.synced() || log.vote > slots.mark.vote => {
            vec![Step::RewriteMarker]
        }
        Some(_) => vec![Step::Report("log marker"), Step::RewriteMarker],
    }
}

/// Returns the entry up to which the log must be purged by a rewrite, or `None` if it stays as it is.
fn choose_base(survey: &Survey, plan: &Plan) -> Result<Option<Option<LogId>>, Refusal> {
    let log = &survey.log;
    let applied = plan.applied;
    let verified = survey.verified_snapshot;
    let is_state_verified = survey.state_health != Health::Unchecked && !plan.keeps_damaged_state();

    // The log can end before the state, or have other entries: a crash can undo a truncation.
    let leads_to_state = applied.is_none_or(|applied| {
        log.has(applied) && log.old_recovery.is_none_or(|index| index > applied.index())
    });

    match (&log.health, survey.state_health.fault()) {
        _ if leads_to_state && log.is_sound() => Ok(None),
        _ if leads_to_state
            && log.is_complete_after(verified)
            && log.reach(verified) >= applied =>
        {
            Ok(Some(verified))
        }
        _ if is_state_verified && log.is_complete_after(applied) => Ok(Some(applied)),
        (Health::Damaged(_), _) if leads_to_state => Ok(None),
        (Health::Damaged(fault) | Health::Unusable(fault), _) => {
            Err(Refusal::LogDamaged(fault.clone()))
        }
        (_, Some(fault)) if plan.keeps_damaged_state() => {
            let is_rebuildable = log.is_complete_after(verified);
            Err(refuse_state(survey, fault, is_rebuildable))
        }
        _ => Err(Refusal::Contradiction(applied.index().unwrap_or(0))),
    }
}

/// Returns the plan that keeps the state, and the entries that continue it. A node that has lost
/// entries or a vote must rejoin as a new node. That is impossible, and protects nobody, if it was the
/// only member. A forked node's cluster has left it behind already.
fn plan_restart(survey: &Survey, own_id: NodeId) -> Result<Plan, Refusal> {
    let log = &survey.log;
    let verified = survey.verified_snapshot;

    let rebuilt = log.reach(verified);
    let spans_state = survey.state <= verified
        || (survey.state <= rebuilt && survey.state.is_some_and(|id| log.has(id)));
    let mut plan = plan_state(survey, spans_state && rebuilt.is_some())?;

    let base = if spans_state { verified } else { plan.applied };
    let last = log.reach(base);
    if last.is_none() {
        return Err(Refusal::NothingLeft);
    }
    if !log.is_forked() && !was_only_member(survey, last, own_id) {
        return Err(Refusal::OtherMembers);
    }

    let first_lost = last.next_index();
    let is_marker_intact = log.marker.is_some_and(|slots| !slots.has_invalid);
    let is_end_known = is_marker_intact && log.lost_tails < TAIL_FILES.len();
    let end = if log.is_forked() {
        log.last()
    } else {
        log.synced()
    };
    let fault = match end.index() {
        _ if !is_end_known || (log.is_forked() && !log.is_sound()) => {
            LogFault::UnknownLoss(first_lost)
        }
        Some(end) if end >= first_lost => LogFault::LostEntries(first_lost..=end),
        // The log has other entries than those that were synced.
        _ if !log.is_complete_after(base) => LogFault::UnknownLoss(base.next_index()),
        _ => LogFault::NoEntryLost,
    };

    if survey.has_unlisted_state_tables && !plan.sets_state_aside() {
        plan.steps.push(Step::CopyStateAside);
    }
    if !log.is_forked() {
        plan.steps.push(Step::Report("Raft log"));
    }
    plan.restart = Some((Kept { base, last }, fault));
    plan.last = last;
    Ok(plan)
}

/// Returns whether nothing that survives shows another member, up to `last` or after it.
fn was_only_member(survey: &Survey, last: Option<LogId>, own_id: NodeId) -> bool {
    let is_alone = |members: Option<(_, &Vec<_>)>| members.is_some_and(|(_, ids)| ids == &[own_id]);

    // A leader that steps down votes for the ID 0.
    let voted_for = survey.log.vote.map_or(0, |vote| vote.leader_id.voted_for);

    is_alone(survey.members.range(..last.next_index()).next_back())
        && is_alone(survey.members.last_key_value())
        && [0, own_id].contains(&voted_for)
}

impl Plan {
    pub fn keeps_damaged_state(&self) -> bool {
        (self.steps.iter()).any(|step| matches!(step, Step::MarkState(..)))
    }

    pub fn replaces_log(&self) -> bool {
        self.restart.is_some() || matches!(self.steps.last(), Some(Step::RewriteLog(_)))
    }

    pub fn sets_state_aside(&self) -> bool {
        self.steps.contains(&Step::SetStateAside)
    }
}
