//! Compares the members' scans of one round. A missing result must never pass, and a member must
//! never be found to have diverged without a majority against it in two rounds.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use tenure_proto::internal::{
    CheckOutcome, MemberCheck, StateCheckResult, StateCheckRound, StateDigest, StateScan,
    state_scan::Result as ScanResult,
};

use super::hash;
use crate::{
    peers::is_quorum,
    types::{Membership, NodeId},
};

/// The scans of the members that have reported on a round.
pub(crate) type Scans = BTreeMap<NodeId, StateScan>;

/// The overall result of a check. A later variant takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Every member has the same state.
    Passed,
    /// No fault was found, but a member has no result.
    Incomplete,
    /// A member is damaged, or the states differ.
    Failed,
}

impl Verdict {
    /// Returns the name in the API and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Incomplete => "incomplete",
            Self::Failed => "failed",
        }
    }

    /// Returns the verdict on a finished check.
    pub fn for_check(check: &StateCheckResult) -> Self {
        check
            .members
            .iter()
            .map(Self::for_member)
            .max()
            .unwrap_or(Self::Incomplete)
    }

    /// Returns the verdict on one member.
    pub fn for_member(member: &MemberCheck) -> Self {
        match member.outcome() {
            _ if member.diverged => Self::Failed,
            CheckOutcome::Agrees => Self::Passed,
            CheckOutcome::Damaged | CheckOutcome::Outvoted | CheckOutcome::NoMajority => {
                Self::Failed
            }
            _ => Self::Incomplete,
        }
    }
}

/// Describes each member's progress, without comparing them.
pub(crate) fn progress(
    round: &StateCheckRound,
    membership: &Membership,
    scans: &Scans,
) -> StateCheckResult {
    let members = membership.nodes().map(|(id, member)| MemberCheck {
        node_id: *id,
        name: member.name.clone(),
        ..describe(scans.get(id).unwrap_or(&StateScan::default()))
    });

    StateCheckResult {
        id: round.id,
        log_index: scans.values().map(|scan| scan.log_index).max().unwrap_or(0),
        started_ms: round.started_ms,
        members: members.collect(),
        ..StateCheckResult::default()
    }
}

fn describe(scan: &StateScan) -> MemberCheck {
    let mut member = MemberCheck {
        rows: scan.rows,
        bytes: scan.bytes,
        expected_bytes: scan.expected_bytes,
        ..MemberCheck::default()
    };

    match &scan.result {
        None => member.set_outcome(CheckOutcome::Running),
        Some(ScanResult::Damaged(_)) => {
            member.set_outcome(CheckOutcome::Damaged);
            member.detail = "its log names the file".to_owned();
        }
        Some(ScanResult::Digest(digest)) => {
            member.set_outcome(CheckOutcome::Hashed);
            member.digest = hash::combine(digest);
        }
        Some(ScanResult::Skipped(reason)) => {
            member.set_outcome(CheckOutcome::Missing);
            member.detail.clone_from(reason);
        }
    }

    member
}

/// Returns the result of a round in which no further scan is expected.
pub(crate) fn conclude(
    round: &StateCheckRound,
    membership: &Membership,
    scans: &Scans,
    previous: Option<&StateCheckResult>,
    now_ms: u64,
) -> StateCheckResult {
    let mut check = progress(round, membership, scans);
    let digests = Digests::new(scans, check.log_index);
    let majority = digests.majority(membership);

    let is_complete = check.members.iter().all(|member| {
        digests.0.contains_key(&member.node_id) || member.outcome() == CheckOutcome::Damaged
    });

    for member in &mut check.members {
        let earlier = previous
            .iter()
            .flat_map(|previous| &previous.members)
            .find(|earlier| earlier.node_id == member.node_id);

        // An earlier finding stands until a digest refutes it.
        member.diverged = earlier.is_some_and(|earlier| earlier.diverged);
        if earlier.is_some_and(|earlier| earlier.outcome() == CheckOutcome::Damaged) {
            member.set_outcome(CheckOutcome::Damaged);
        }

        digests.evaluate(member, majority, round.outvoted.contains(&member.node_id));
    }

    let earlier_complete_ms = previous.and_then(|previous| previous.last_complete_ms);

    StateCheckResult {
        finished_ms: now_ms,
        last_complete_ms: is_complete.then_some(now_ms).or(earlier_complete_ms),
        first_started_ms: previous.map_or(round.started_ms, |previous| previous.first_started_ms),
        ..check
    }
}

/// Returns the members whose difference needs a second round to confirm it.
pub(crate) fn newly_outvoted(check: &StateCheckResult) -> Vec<NodeId> {
    check
        .members
        .iter()
        .filter(|member| member.outcome() == CheckOutcome::Outvoted && !member.diverged)
        .map(|member| member.node_id)
        .collect()
}

/// The digests that members computed at one log index.
struct Digests<'a>(BTreeMap<NodeId, &'a StateDigest>);

impl<'a> Digests<'a> {
    fn new(scans: &'a Scans, log_index: u64) -> Self {
        let digests = scans.iter().filter_map(|(id, scan)| match &scan.result {
            Some(ScanResult::Digest(digest)) if scan.log_index == log_index => Some((*id, digest)),
            _ => None,
        });

        Self(digests.collect())
    }

    /// Returns the digest of a majority of the voters. A single voter needs another member to agree,
    /// or a faulty hash would let it outvote all of its replicas.
    fn majority(&self, membership: &Membership) -> Option<&'a StateDigest> {
        let holders_min = membership.nodes().count().min(2);

        self.0.values().copied().find(|digest| {
            is_quorum(membership, |id| self.0.get(&id) == Some(digest))
                && self.0.values().filter(|other| *other == digest).count() >= holders_min
        })
    }

    fn evaluate(
        &self,
        member: &mut MemberCheck,
        majority: Option<&StateDigest>,
        was_outvoted: bool,
    ) {
        let Some(own) = self.0.get(&member.node_id).copied() else {
            return evaluate_without_digest(member, was_outvoted);
        };

        match majority {
            Some(majority) if majority == own => {
                member.set_outcome(CheckOutcome::Agrees);
                member.diverged = false;
            }
            Some(majority) => {
                member.set_outcome(CheckOutcome::Outvoted);
                member.detail = differences(own, [majority]);
                member.diverged |= was_outvoted;
            }
            None if self.0.values().any(|other| *other != own) => {
                member.set_outcome(CheckOutcome::NoMajority);
                member.detail = differences(own, self.0.values().copied());
            }
            None if was_outvoted => keep_first_outcome(member),
            None => member.set_outcome(CheckOutcome::Agrees),
        }
    }
}

fn evaluate_without_digest(member: &mut MemberCheck, was_outvoted: bool) {
    match member.outcome() {
        CheckOutcome::Damaged => {}
        _ if was_outvoted => keep_first_outcome(member),
        CheckOutcome::Missing => {}
        _ => {
            member.set_outcome(CheckOutcome::Missing);
            member.detail = "it did not respond, or made no progress".to_owned();
        }
    }
}

fn keep_first_outcome(member: &mut MemberCheck) {
    member.set_outcome(CheckOutcome::Outvoted);
    member.detail = "it differed in the first round, and the second was incomplete".to_owned();
}

/// Names the tables in which `own` differs from any of the others.
fn differences<'a>(own: &StateDigest, others: impl IntoIterator<Item = &'a StateDigest>) -> String {
    let mut differing = BTreeSet::new();
    for other in others {
        let ids = own.tables.keys().chain(other.tables.keys());
        differing.extend(ids.filter(|id| own.tables.get(id) != other.tables.get(id)));
    }

    let names: Vec<_> = differing.into_iter().map(hash::table_name).collect();
    format!("differs in {}", names.join(", "))
}
