//! Detects a node that is alive but cannot do its job, and ends its leadership so that a healthy
//! majority can serve. Raft itself only replaces a leader that stops sending heartbeats.

use std::{
    collections::VecDeque,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep},
};

use super::{Core, Node, TransferLeadershipError, background::TICK};
use crate::{options::Timing, types::LeaderId};

/// A follower counts as still receiving log data for this long after it has reported new bytes.
const PROGRESS_AGE_MAX: Duration = Duration::from_millis(500);

/// Measures how long a value has been stuck. It counts ticks instead of elapsed time, so that a
/// paused process does not blame the pause on its peers.
struct StallTimer<T> {
    value: Option<T>,
    duration: Duration,
}

impl<T: PartialEq> StallTimer<T> {
    fn new() -> Self {
        Self {
            value: None,
            duration: Duration::ZERO,
        }
    }

    /// Takes this tick's value, or `None` if nothing is pending. Returns how long it has been stuck.
    fn tick(&mut self, value: Option<T>) -> Duration {
        self.duration = if value.is_some() && value == self.value {
            self.duration + TICK
        } else {
            Duration::ZERO
        };
        self.value = value;
        self.duration
    }
}

/// Detects a follower that has not applied what its leader had applied some time ago, whether it is
/// stuck or only too slow.
struct LagMonitor {
    /// The leader's applied index at each recent tick, oldest first.
    leader_indexes: VecDeque<u64>,
    ticks_max: usize,
}

impl LagMonitor {
    fn new(lag_max: Duration) -> Self {
        Self {
            leader_indexes: VecDeque::new(),
            ticks_max: lag_max.div_duration_f64(TICK) as usize,
        }
    }

    /// Takes this tick's applied indexes. Returns whether this node lags by more than the limit.
    fn tick(&mut self, applied: u64, leader_applied: Option<u64>) -> bool {
        match leader_applied {
            Some(index) => self.leader_indexes.push_back(index),
            None => self.leader_indexes.clear(),
        }
        self.leader_indexes.len() > self.ticks_max
            && self
                .leader_indexes
                .pop_front()
                .is_some_and(|index| applied < index)
    }
}

/// The watchdog's findings about its own node.
pub struct Watchdog {
    timing: Timing,
    lagging: AtomicBool,
    requests_blocked_ticks: AtomicU32,
    /// When this node last gave up leadership in favor of another voter.
    resigned_at: Mutex<Option<Instant>>,
}

impl Watchdog {
    pub(super) fn new(timing: Timing) -> Self {
        Self {
            timing,
            lagging: AtomicBool::new(false),
            requests_blocked_ticks: AtomicU32::new(0),
            resigned_at: Mutex::default(),
        }
    }

    /// Returns whether this follower is so far behind its leader that reads here time out.
    pub fn is_lagging(&self) -> bool {
        self.lagging.load(Ordering::Relaxed)
    }

    /// Returns for how long the runtime for requests has not run a task that is ready.
    pub fn requests_blocked_for(&self) -> Duration {
        TICK * self.requests_blocked_ticks.load(Ordering::Relaxed)
    }

    pub(super) fn are_requests_stalled(&self) -> bool {
        self.requests_blocked_for() >= self.timing.stall_limit()
    }

    /// Detects that every thread for requests is blocked, for example by reads from a hung disk.
    /// Raft has its own threads, so the node would otherwise keep its leadership and serve nothing.
    /// Counts ticks instead of elapsed time, so that a pause of the whole process does not count.
    pub(super) async fn probe_request_threads(&self, runtime: &Handle) {
        loop {
            let probe = runtime.spawn(async {});
            sleep(TICK).await;

            while !probe.is_finished() {
                self.requests_blocked_ticks.fetch_add(1, Ordering::Relaxed);
                sleep(TICK).await;
            }
            self.requests_blocked_ticks.store(0, Ordering::Relaxed);
        }
    }

    /// Returns whether this node is waiting for the other voters to elect its successor. During
    /// that time it neither campaigns nor responds to vote requests, because its longer log would
    /// make the candidates back off.
    pub(super) fn has_just_resigned(&self) -> bool {
        self.resigned_at()
            .is_some_and(|at| at.elapsed() < self.timing.lease() * 4)
    }

    fn record_resignation(&self) {
        *self.resigned_at() = Some(Instant::now());
    }

    fn resigned_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.resigned_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Returns the watchdog's findings.
    pub fn watchdog(&self) -> &Watchdog {
        &self.shared.watchdog
    }

    /// Returns whether an fsync of the log has been running for too long.
    pub fn is_disk_stalled(&self) -> bool {
        let stall_limit = self.shared.config.timing.stall_limit();
        self.core()
            .is_some_and(|core| core.log.sync_pending_for() > stall_limit)
    }

    /// Returns the names of the members that lost entries which they had acknowledged to this node.
    pub fn reverted_members(&self) -> Vec<String> {
        let peers = &self.shared.peers;
        let reverted = peers.progress().reverted().into_iter();
        reverted
            .filter_map(|id| peers.member(id))
            .map(|member| member.name)
            .collect()
    }

    pub(super) async fn run_watchdog(self) {
        let Some(core) = self.core() else { return };
        let stall_limit = self.shared.config.timing.stall_limit();
        let mut quorum_timer = StallTimer::new();
        let mut commit_timer = StallTimer::new();
        let mut lag = LagMonitor::new(self.shared.config.timing.lag_limit());

        loop {
            sleep(TICK).await;
            self.update_elections_enabled();
            self.record_member_health(core);

            let is_lagging = lag.tick(core.state.applied().index, self.leader_applied_index(core));
            self.watchdog().lagging.store(is_lagging, Ordering::Relaxed);

            let leadership = core.leadership().filter(|_| !core.is_single_voter());
            let metrics = core.raft.data_metrics().borrow_watched().clone();
            let acked = metrics.last_quorum_acked.map(|at| *at);
            let unacknowledged_for =
                quorum_timer.tick(leadership.map(|leadership| (leadership, acked)));

            let next_commit_index = metrics.cluster_committed.map_or(0, |id| id.index()) + 1;
            let is_blocked =
                leadership.is_some() && self.is_replication_blocked(core, next_commit_index);
            let blocked_for = commit_timer.tick(is_blocked.then_some(next_commit_index));

            let Some(leadership) = leadership else {
                continue;
            };
            if self.is_disk_stalled() {
                self.hand_over_stalled_leadership(core, leadership).await;
            } else if self.watchdog().are_requests_stalled() {
                self.resign(core, leadership, "all threads for requests are blocked")
                    .await;
            } else if unacknowledged_for >= stall_limit {
                self.resign(core, leadership, "no quorum responds").await;
            } else if blocked_for >= stall_limit - PROGRESS_AGE_MAX {
                self.resign(core, leadership, "no log data reaches a quorum")
                    .await;
            }
        }
    }

    /// Transfers leadership because the disk is stalled. If no candidate catches up, steps down, unless
    /// an election would need this node's vote, which needs an fsync.
    async fn hand_over_stalled_leadership(&self, core: &Core, leadership: LeaderId) {
        if self.transfer_candidates(core, None).is_empty() {
            return;
        }

        tracing::warn!("transferring leadership: an fsync of the log is overdue");
        let result = self.transfer_leadership(None).await;

        // No candidate can catch up if it needs entries that are only on the stalled disk.
        if result == Err(TransferLeadershipError::NoTarget)
            && self.is_disk_stalled()
            && self.can_others_elect(core)
        {
            self.resign(
                core,
                leadership,
                "the disk is stalled, and no voter catches up",
            )
            .await;
        }
    }

    /// Returns whether the other voters that respond and have working disks are a quorum.
    fn can_others_elect(&self, core: &Core) -> bool {
        let voters = core.voters();
        let healthy = voters
            .iter()
            .filter(|id| **id != core.identity.node_id)
            .filter_map(|id| self.recent_sample(core, *id))
            .filter(|sample| !sample.disk_stalled);

        healthy.count() > voters.len() / 2
    }

    fn leader_applied_index(&self, core: &Core) -> Option<u64> {
        let leader = core.raft.server_metrics().borrow_watched().current_leader?;
        Some(self.recent_sample(core, leader)?.applied_index)
    }

    /// Returns whether this leader is what prevents the entry at `index` from committing: the entry
    /// exists and enough other voters respond to form a quorum on their own, but too few of them
    /// have the entry, are receiving log data, or have paused that to apply their backlog.
    fn is_replication_blocked(&self, core: &Core, index: u64) -> bool {
        let voters = core.voters();
        let progress = self.shared.peers.progress();
        let responding = voters
            .iter()
            .filter_map(|id| Some((*id, self.recent_sample(core, *id)?)));
        let receiving = responding.clone().filter(|(id, sample)| {
            sample.apply_backlog
                || !progress.lacks_entry(*id, index)
                || progress.received_within(*id, PROGRESS_AGE_MAX)
        });
        let quorum = voters.len() / 2 + 1;
        index <= core.log.last_index()
            && responding.count() >= quorum
            && receiving.count() + 1 < quorum
    }

    /// Steps down, and lets the other voters stand for election first.
    async fn resign(&self, core: &Core, leadership: LeaderId, reason: &str) {
        tracing::warn!(term = leadership.term, "stepping down: {reason}");
        if !self.transfer_candidates(core, None).is_empty() {
            self.watchdog().record_resignation();
        }
        self.step_down(core, leadership).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ticks at which a follower counts as lagging, while its leader applies 100 entries
    /// in each tick.
    fn lagging_ticks(applied_at: impl Fn(u64) -> u64) -> Vec<u64> {
        let mut lag = LagMonitor::new(TICK * 50);
        (1..=300)
            .filter(|tick| lag.tick(applied_at(*tick), Some(tick * 100)))
            .collect()
    }

    #[test]
    fn a_follower_lags_while_it_is_behind_by_more_than_the_limit() {
        let behind = |ticks| lagging_ticks(|tick| tick.saturating_sub(ticks) * 100);
        assert_eq!(behind(50), [0; 0]);
        assert_eq!(behind(51), Vec::from_iter(51..=300));
        // This one keeps reaching earlier indexes of the leader, at half its speed.
        assert_eq!(lagging_ticks(|tick| tick * 50), Vec::from_iter(101..=300));
        let catches_up = lagging_ticks(|tick| if tick < 80 { 0 } else { tick * 100 });
        assert_eq!(catches_up, Vec::from_iter(51..80));
    }
}
