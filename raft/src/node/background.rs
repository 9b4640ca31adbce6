//! A node's background tasks: tracking leadership and membership, correcting cluster time,
//! triggering elections, promoting learners, and giving up leadership that the node
//! cannot use.

use std::{sync::atomic::Ordering, time::Duration};

use openraft::{ServerState, async_runtime::watch::WatchReceiver};
use tenure_platform::{pause_point, reached, replica::report_leader};
use tokio::{
    sync::broadcast::error::RecvError,
    time::{Instant, MissedTickBehavior, interval, timeout},
};

use super::{Core, Leadership, Lifecycle, Node};
use crate::{clock::SKEW_STEP_DOWN_MS, raft_state, types::NodeId};

/// Interval of the remaining periodic tasks.
pub(super) const TICK: Duration = Duration::from_millis(100);
/// The voter with the lowest ID campaigns this long after a dead leader's lease has expired.
const FIRST_CANDIDATE_DELAY: Duration = Duration::from_millis(30);
/// The other voters campaign in ID order, this far apart. Must exceed the one-way network latency.
const CANDIDATE_STAGGER: Duration = Duration::from_millis(100);
/// Timeout for one membership change, after which it is re-evaluated.
const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum interval between leadership transfers caused by clock skew.
const SKEW_TRANSFER_INTERVAL: Duration = Duration::from_secs(60);

impl Core {
    /// Returns the number of voters whose ID is lower than this node's.
    fn voter_rank(&self) -> u32 {
        let own_id = self.identity.node_id;
        self.voters().iter().filter(|id| **id < own_id).count() as u32
    }
}

impl Node {
    /// Spawns the background tasks. They stop with the node, or when it is fenced.
    pub(super) fn start_background_tasks(&self) {
        let tasks: [fn(Node) -> futures_util::future::BoxFuture<'static, ()>; 25] = [
            |node| Box::pin(async move { node.campaign_after_restart().await }),
            |node| Box::pin(async move { node.run_watchdog().await }),
            |node| {
                Box::pin(async move {
                    let runtime = &node.shared.request_runtime;
                    node.watchdog().probe_request_threads(runtime).await;
                })
            },
            |node| Box::pin(async move { node.watch_for_duplicate().await }),
            |node| Box::pin(async move { node.watch_raft_metrics().await }),
            |node| Box::pin(async move { node.advance_clock_on_apply().await }),
            |node| Box::pin(async move { node.poll_voters().await }),
            |node| Box::pin(async move { node.poll_non_voters().await }),
            |node| Box::pin(async move { node.probe_reads().await }),
            |node| Box::pin(async move { node.track_completeness().await }),
            |node| Box::pin(async move { node.search_for_members().await }),
            |node| Box::pin(async move { node.sample_disk_space().await }),
            |node| Box::pin(async move { node.watch_leader_disconnect().await }),
            |node| Box::pin(async move { node.replace_resigned_leader().await }),
            |node| Box::pin(async move { node.compact_log().await }),
            |node| {
                Box::pin(async move {
                    if let Some(core) = node.core() {
                        core.state.compact_deleted_rows().await;
                    }
                })
            },
            |node| Box::pin(async move { node.replace_stale_snapshots().await }),
            |node| Box::pin(async move { node.replace_rejected_snapshots().await }),
            |node| Box::pin(async move { node.repair_damaged_log().await }),
            |node| Box::pin(async move { node.reread_damaged_state().await }),
            |node| Box::pin(async move { node.hand_over_while_suspect().await }),
            |node| Box::pin(async move { node.run_state_scans().await }),
            |node| Box::pin(async move { node.run_state_checks().await }),
            |node| Box::pin(async move { node.store_refusals().await }),
            |node| Box::pin(async move { node.run_periodic_tasks().await }),
        ];

        for task in tasks {
            let node = self.clone();
            let stop = self.shared.stop.clone();
            let until_fenced = async move {
                tokio::select! {
                    biased;
                    () = node.fenced() => {}
                    () = task(node.clone()) => {}
                }
            };
            tokio::spawn(stop.run_until_cancelled_owned(until_fenced));
        }
    }

    /// Updates the keys trusted on the peer port from Raft's membership.
    pub(super) fn trust_members(&self) {
        let Some(core) = self.core() else { return };
        let metrics = core.raft.server_metrics();
        let stored = metrics.borrow_watched().membership_config.clone();
        // A node that has just joined has no membership until its log receives one.
        if stored.membership().nodes().next().is_some() {
            self.shared.peers.set_membership(&stored);
        }
    }

    async fn watch_raft_metrics(self) {
        let Some(core) = self.core() else { return };
        let mut metrics = core.raft.server_metrics();
        let mut trusted = None;

        // A follower's metrics change with every request from its leader.
        loop {
            let now = metrics.borrow_and_update().clone();
            let log_id = *now.membership_config.log_id();
            if log_id.is_some() && log_id != trusted {
                trusted = log_id;
                self.shared.peers.set_membership(&now.membership_config);
            }

            let leadership = Leadership {
                term: now.vote.leader_id().term,
                leader: now.current_leader,
                is_leader: now.state == ServerState::Leader
                    && now.current_leader == Some(core.identity.node_id),
            };
            if leadership.is_leader {
                report_leader(leadership.term);
            }

            let active_term = self.shared.active.load().as_ref().map(|active| active.term);
            if active_term.is_some_and(|term| !leadership.is_leader || term != leadership.term) {
                self.deactivate();
            }

            // Only this task writes the value.
            if *self.shared.leadership.borrow() != leadership {
                pause_point("leadership change seen").await;
                self.shared.leadership.send_replace(leadership);
                pause_point("leadership published").await;
            }

            if metrics.changed().await.is_err() {
                if self.is_fenced() {
                    return;
                }

                // During shutdown, Raft may stop before this task does.
                if !self.shared.stop.is_cancelled() {
                    tracing::error!("Raft has stopped; this node must be restarted");
                }
                self.deactivate();
                self.shared.stop.cancel();
                return;
            }
        }
    }

    /// Starts an election early when the leader's connection closes, which reveals a dead process
    /// well before a timeout. This node still waits for the leader lease to expire; only the random
    /// part of the election timeout is skipped. Voters campaign one after another to avoid a split
    /// vote.
    async fn watch_leader_disconnect(self) {
        let Some(core) = self.core() else { return };
        let mut disconnects = self.shared.peers.disconnects();
        loop {
            let lost_peer = match disconnects.recv().await {
                Ok(lost_peer) => lost_peer,
                Err(RecvError::Lagged(_)) => continue,
                Err(RecvError::Closed) => return,
            };
            self.campaign_after_lease(core, lost_peer).await;
        }
    }

    /// Starts the election early when the leader reports that it no longer leads.
    async fn replace_resigned_leader(self) {
        let Some(core) = self.core() else { return };
        loop {
            tokio::time::sleep(TICK).await;
            let leader = core.raft.server_metrics().borrow_watched().current_leader;
            let sample = leader.and_then(|id| Some((id, self.recent_sample(core, id)?)));
            if let Some((leader, sample)) = sample
                && !sample.leads
            {
                self.campaign_after_lease(core, leader).await;
            }
        }
    }

    /// If `lost_peer` is the leader, waits for its lease to expire and starts a pre-vote. openraft
    /// skips the pre-vote if the leader has renewed the lease in the meantime.
    async fn campaign_after_lease(&self, core: &Core, lost_peer: NodeId) {
        let leader = || core.raft.server_metrics().borrow_watched().current_leader;
        let own_id = core.identity.node_id;
        let voters = core.voters();
        if leader() != Some(lost_peer) || lost_peer == own_id || !voters.contains(&own_id) {
            return;
        }
        let rank = voters
            .iter()
            .filter(|id| **id < own_id && **id != lost_peer)
            .count();
        let wait = self.shared.config.timing.lease()
            + FIRST_CANDIDATE_DELAY
            + CANDIDATE_STAGGER * rank as u32;
        tokio::time::sleep(wait).await;
        if leader() == Some(lost_peer) && self.may_campaign(core) {
            let _ = core.raft.trigger().elect(true).await;
        }
    }

    /// Starts the election early if the leader from before a restart stays silent. openraft renews that
    /// leader's lease at startup, and would wait for a whole election timeout after it.
    async fn campaign_after_restart(self) {
        let Some(core) = self.core() else { return };

        // Raft publishes its stored state before it handles the first request.
        let Ok(vote) = raft_state::query(&core.raft, |state| *state.vote_ref()).await else {
            return;
        };
        self.campaign_after_lease(core, vote.leader_id.voted_for)
            .await;

        // This node may be unsealed between now and the end of that timeout.
        let timeout_end = core.started + self.shared.config.timing.lease() * 2;
        while vote.committed
            && !self.shared.unsealed.load(Ordering::Acquire)
            && Instant::now() < timeout_end
        {
            tokio::time::sleep(TICK).await;
            if core.log.vote() == Some(vote) && self.may_campaign(core) {
                let _ = core.raft.trigger().elect(true).await;
            }
        }
    }

    /// Keeps the clock at or ahead of the time in applied entries.
    async fn advance_clock_on_apply(self) {
        let Some(core) = self.core() else { return };
        let mut applied = core.state.watch_applied();
        loop {
            let time_ms = applied.borrow_and_update().time_ms;
            core.clock.advance_to(time_ms);
            if applied.changed().await.is_err() {
                return;
            }
        }
    }

    /// Corrects cluster time from the voters' wall clocks. Returns whether the clocks of a majority
    /// of the voters were known.
    pub(super) fn correct_clock(&self, core: &Core) -> bool {
        let own_id = core.identity.node_id;
        let voters = core.voters();
        let mut clocks: Vec<u64> = voters
            .iter()
            .filter(|id| **id != own_id)
            .filter_map(|id| {
                let sample = self.recent_sample(core, *id)?;
                let age = core.clock.boottime().saturating_sub(sample.at);
                Some(sample.wall_ms + u64::try_from(age.as_millis()).ok()?)
            })
            .collect();
        if voters.contains(&own_id) {
            clocks.push(core.clock.wall_ms());
        }
        core.clock.observe_wall_clocks(&clocks, voters.len());
        clocks.len() > voters.len() / 2
    }

    async fn run_periodic_tasks(self) {
        let Some(core) = self.core() else { return };
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut leaderless_since = Instant::now();
        let mut last_skew_transfer: Option<Instant> = None;

        loop {
            ticks.tick().await;
            // Called for its side effect: it records when the leader last had a quorum, which can
            // be determined only while the leader is known.
            self.quorum();

            let timing = &self.shared.config.timing;
            if self.has_live_leader(core) {
                leaderless_since = Instant::now();
            } else if leaderless_since.elapsed() > timing.sealed_campaign_delay(core.voter_rank()) {
                self.campaign_as_last_resort(core).await;
                leaderless_since = Instant::now();
            }

            if core.leadership().is_none() {
                continue;
            }
            if !self.shared.unsealed.load(Ordering::Acquire) || core.state.is_unusable() {
                // Such a leader cannot serve, so transfer to an unsealed voter.
                let _ = self.transfer_leadership(None).await;
                continue;
            }
            if core.is_leaving_voters() {
                reached("leader is leaving the voters");
                let _ = self.transfer_leadership(None).await;
                continue;
            }

            let skewed = core.clock.skew_ms().unsigned_abs() > SKEW_STEP_DOWN_MS;
            if skewed && last_skew_transfer.is_none_or(|at| at.elapsed() > SKEW_TRANSFER_INTERVAL) {
                last_skew_transfer = Some(Instant::now());
                tracing::warn!(
                    skew_ms = core.clock.skew_ms(),
                    "this node's clock differs too much from the other voters' clocks; \
                     giving up leadership"
                );
                let _ = self.transfer_leadership(None).await;
                continue;
            }

            let _ = timeout(MEMBERSHIP_CHANGE_TIMEOUT, self.reconcile_membership(core)).await;
        }
    }

    /// Returns whether this node should let an election finish before it starts another one: it
    /// just stepped down, or it just voted and the winner needs time for its own fsyncs.
    ///
    /// On slow disks, this wait outlasts the random election timeout. It therefore differs between
    /// voters, or two candidates that split a vote would do so again in every term.
    fn defers_election(&self, core: &Core) -> bool {
        let lease = self.shared.config.timing.lease();
        let rank = core.voter_rank();

        // On slow disks, each rank adds a quarter of the lease: over a tick of the watchdog.
        let has_just_voted = core.log.last_vote_sync().is_some_and(|(at, took)| {
            at.elapsed() < took.min(lease) * 2 + took.min(lease / 4) * rank
        });
        has_just_voted || self.watchdog().has_just_resigned()
    }

    /// Returns whether this node may campaign. It must be unsealed. Unless it is the only voter, it
    /// must also have run for one lease period, because it may have granted a leader lease just
    /// before it restarted.
    fn may_campaign(&self, core: &Core) -> bool {
        let just_started = core.started.elapsed() <= self.shared.config.timing.lease();
        self.shared.unsealed.load(Ordering::Acquire)
            && self.lifecycle() == Lifecycle::Member
            && !self.watchdog().are_requests_stalled()
            && !self.shared.transferring.load(Ordering::Acquire)
            && !self.shared.stop.is_cancelled()
            && !self.is_forked()
            && (core.is_single_voter() || !(just_started || self.defers_election(core)))
    }

    /// Enables or disables Raft's elections.
    pub(super) fn update_elections_enabled(&self) {
        let Some(core) = self.core() else { return };
        // A single voter applies the end of its log only once it leads. It must campaign even while
        // sealed, because those entries may hold the keyring that unseals it.
        let is_behind = core.state.applied().index < core.log.last_index();
        let allowed = self.may_campaign(core) || (is_behind && core.is_single_voter());
        core.raft.runtime_config().elect(allowed);
    }

    /// Returns whether the leader responds and still leads. Raft keeps reporting a leader that has
    /// died or stepped down.
    pub(super) fn has_live_leader(&self, core: &Core) -> bool {
        let leader = core.raft.server_metrics().borrow_watched().current_leader;
        leader.is_some_and(|id| {
            let sample = self.recent_sample(core, id);
            id == core.identity.node_id || sample.is_some_and(|peer| peer.leads)
        })
    }

    /// Makes a sealed voter campaign after a long time without a leader, since it may have the most
    /// up-to-date log. A sealed single voter just waits.
    async fn campaign_as_last_resort(&self, core: &Core) {
        let is_voter = core.voters().contains(&core.identity.node_id);
        let sealed = !self.shared.unsealed.load(Ordering::Acquire);
        // Without a leader, an fsync in progress usually saves a vote for another candidate.
        let must_wait = self.defers_election(core) || !core.log.sync_pending_for().is_zero();

        if is_voter && sealed && !core.is_single_voter() && !must_wait {
            tracing::info!(
                "no leader has been elected; standing for election although this node is sealed"
            );
            let _ = core.raft.trigger().elect(true).await;
        }
    }
}
