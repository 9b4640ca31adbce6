//! The active node's part in a [state check](crate::state_check): starts the rounds, collects the
//! members' scans from their status, and commits the result. A successor continues a running check.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use arc_swap::{ArcSwap, ArcSwapOption};
use tenure_platform::reached;
use tenure_proto::internal::{
    StateCheckResult, StateCheckRound, StateScan, state_scan::Result as ScanResult,
};
use tokio::time::{Instant, sleep};

use super::{Core, Node, polling::POLL_INTERVAL};
use crate::{
    batch::SubmitError,
    limits::{CHECK_APPLY_STALL_MS, CHECK_SILENCE_MS, CHECK_STALL_MS},
    state_check::{
        CheckSettings, Verdict,
        hash::ALGORITHM,
        records::{self, StoredChecks},
        schedule::ClusterCondition,
        verdict::{self, Scans},
    },
    types::{NodeId, Revision},
};

/// Timeout for committing a record. The next tick tries again.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A node's settings and progress.
#[derive(Default)]
pub(super) struct Checker {
    settings: ArcSwap<CheckSettings>,
    /// This node's part in the running round.
    pub scan: ArcSwapOption<StateScan>,
}

/// Measures for how long a value has been the same.
struct Unchanged<T>(Option<(T, Instant)>);

impl<T> Default for Unchanged<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: PartialEq> Unchanged<T> {
    fn update(&mut self, value: T) -> Duration {
        self.0.take_if(|(known, _)| *known != value);
        self.0
            .get_or_insert_with(|| (value, Instant::now()))
            .1
            .elapsed()
    }
}

/// What a member without a result is doing.
#[derive(Clone, Copy, PartialEq)]
enum Activity {
    /// It does not respond, or its disk hangs.
    Silent,
    /// It is at this log index, before the round's entry.
    Applying(u64),
    /// It has hashed this many bytes.
    Hashing(u64),
}

/// The timers of one activation.
#[derive(Default)]
struct Timers {
    members: Unchanged<Vec<NodeId>>,
    /// By round and member.
    activities: BTreeMap<(u64, NodeId), Unchanged<Activity>>,
}

impl Core {
    /// Returns the records, and a revision up to which they include every change.
    fn stored_checks(&self) -> (Arc<StoredChecks>, Revision) {
        let revision = self.state.applied().revision;
        (self.state.checks().get(), revision)
    }

    fn member_ids(&self) -> Vec<NodeId> {
        self.membership()
            .membership()
            .nodes()
            .map(|(id, _)| *id)
            .collect()
    }

    /// Starting a round advances the revision, so each round has a higher ID than the last.
    fn new_round(&self, revision: Revision, manual: bool) -> StateCheckRound {
        StateCheckRound {
            id: revision,
            algorithm: ALGORITHM,
            started_ms: self.clock.now_ms(),
            manual,
            outvoted: Vec::new(),
        }
    }
}

impl Node {
    /// Changes the settings of the state checks.
    pub fn configure_state_checks(&self, settings: CheckSettings) {
        self.shared.checker.settings.store(Arc::new(settings));
    }

    /// Returns the settings of the state checks.
    pub fn state_check_settings(&self) -> CheckSettings {
        **self.shared.checker.settings.load()
    }

    /// Returns the result of the last finished check.
    pub fn last_state_check(&self) -> Option<StateCheckResult> {
        self.core()?.state.checks().get().last.clone()
    }

    /// Returns the progress of the running check.
    pub fn running_state_check(&self) -> Option<StateCheckResult> {
        let core = self.core()?;
        let round = core.state.checks().get().round.clone()?;

        Some(verdict::progress(
            &round,
            core.membership().membership(),
            &self.scans(core, &round),
        ))
    }

    /// Starts a check, or joins the running one unless a member has skipped that. Returns the lowest ID
    /// that its result can have.
    ///
    /// # Errors
    /// This node is not active, or the commit failed.
    pub async fn start_state_check(&self, deadline: Instant) -> Result<u64, SubmitError> {
        let core = self.core().ok_or(SubmitError::NotActive)?;
        if core.state.checks().get().round.is_some() {
            self.sample_peers(core, core.member_ids()).await;
        }

        loop {
            let (stored, revision) = core.stored_checks();
            if let Some(round) = &stored.round
                && !self.scans(core, round).values().any(is_skipped)
            {
                return Ok(round.id);
            }

            let round = core.new_round(revision, true);
            match self
                .submit(records::start(&round, revision), deadline)
                .await
            {
                Err(SubmitError::Conflict) if Instant::now() < deadline => {}
                committed => return committed.map(|_| round.id),
            }
        }
    }

    pub(super) async fn run_state_checks(&self) {
        let Some(core) = self.core() else { return };
        let mut timers = Timers::default();

        loop {
            sleep(POLL_INTERVAL).await;

            if !self.is_active() {
                timers = Timers::default();
            } else if let Err(error) = self.advance_state_check(core, &mut timers).await {
                tracing::info!(%error, "failed to commit a step of the state check; retrying");
            }
        }
    }

    /// Takes the next step, if one is due.
    async fn advance_state_check(
        &self,
        core: &Core,
        timers: &mut Timers,
    ) -> Result<(), SubmitError> {
        let (stored, revision) = core.stored_checks();
        let deadline = Instant::now() + COMMIT_TIMEOUT;

        let Some(round) = &stored.round else {
            if self.is_check_due(core, &stored, timers) {
                let round = core.new_round(revision, false);
                self.submit(records::start(&round, revision), deadline)
                    .await?;
            }
            return Ok(());
        };

        let scans = self.scans(core, round);
        if self.expects_more_scans(core, round, &scans, timers) {
            return Ok(());
        }

        let membership = core.membership();
        let result = verdict::conclude(
            round,
            membership.membership(),
            &scans,
            stored.last.as_ref(),
            core.clock.now_ms(),
        );

        let outvoted = verdict::newly_outvoted(&result);
        if round.outvoted.is_empty() && !outvoted.is_empty() {
            reached("state check repeated");
            tracing::warn!(
                ?outvoted,
                "members differ from the majority; repeating the state check"
            );

            let second = StateCheckRound {
                id: revision,
                outvoted,
                ..*round
            };
            self.submit(records::start(&second, revision), deadline)
                .await?;
            return Ok(());
        }

        self.submit(records::finish(&result, revision), deadline)
            .await?;

        let verdict = Verdict::for_check(&result);
        tracing::info!(?verdict, index = result.log_index, "finished a state check");
        reached(match verdict {
            Verdict::Passed => "state check passed",
            Verdict::Incomplete => "state check incomplete",
            Verdict::Failed => "state check failed",
        });
        Ok(())
    }

    fn is_check_due(&self, core: &Core, stored: &StoredChecks, timers: &mut Timers) -> bool {
        let members = core.member_ids();
        let mut unavailable = members.clone();
        unavailable.retain(|id| self.impairments(core, *id).is_none_or(|found| found.any()));

        let cluster = ClusterCondition {
            members: &members,
            unavailable: &unavailable,
            unchanged_for: timers.members.update(members.clone()),
            now_ms: core.clock.now_ms(),
        };
        self.state_check_settings()
            .is_due(stored.last.as_ref(), &cluster)
    }

    /// Returns what each member last reported on this round.
    fn scans(&self, core: &Core, round: &StateCheckRound) -> Scans {
        let reported = core.member_ids().into_iter().filter_map(|id| {
            let scan = if id == core.identity.node_id {
                self.own_state_scan()?
            } else {
                StateScan::clone(self.shared.samples().get(&id)?.state_scan.as_ref()?)
            };
            (scan.round_id == round.id).then_some((id, scan))
        });

        reported.collect()
    }

    /// Returns whether a member without a result is still working towards one.
    fn expects_more_scans(
        &self,
        core: &Core,
        round: &StateCheckRound,
        scans: &Scans,
        timers: &mut Timers,
    ) -> bool {
        timers
            .activities
            .retain(|(round_id, _), _| *round_id == round.id);

        let mut expects_more = false;
        for id in core.member_ids() {
            let scan = scans.get(&id);
            if scan.is_some_and(|scan| scan.result.is_some()) {
                continue;
            }

            let activity = match (self.recent_sample(core, id), scan) {
                (None, _) if id != core.identity.node_id => Activity::Silent,
                (Some(peer), _) if peer.disk_stalled => Activity::Silent,
                (_, Some(scan)) => Activity::Hashing(scan.bytes),
                (sample, None) => {
                    // Entries after the round's are no progress: the member's scan has failed to start.
                    let round_index = scans.values().map(|scan| scan.log_index).max().unwrap_or(0);
                    Activity::Applying(sample.map_or(0, |peer| peer.applied_index).min(round_index))
                }
            };

            let limit_ms = match activity {
                Activity::Silent => CHECK_SILENCE_MS,
                Activity::Applying(_) => CHECK_APPLY_STALL_MS,
                Activity::Hashing(_) => CHECK_STALL_MS,
            };
            let timer = timers.activities.entry((round.id, id)).or_default();
            expects_more |= timer.update(activity) < Duration::from_millis(limit_ms);
        }

        expects_more
    }
}

fn is_skipped(scan: &StateScan) -> bool {
    matches!(scan.result, Some(ScanResult::Skipped(_)))
}
