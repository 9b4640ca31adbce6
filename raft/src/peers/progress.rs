//! Replication progress that openraft does not track: the leader lease that each follower grants
//! (how long after a heartbeat it refuses to vote for another candidate), bytes received before a
//! message is complete, entries that a follower acknowledged and then lost, and when the last
//! request that it accepted was sent.
//!
//! The transport records every append response here before openraft sees it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{
        Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use openraft::LogIdOptionExt;
use tenure_platform::clock::boottime;
use tenure_proto::internal::FollowerState;
use tokio::sync::watch;

use super::lock::lock;
use crate::types::{LogId, Membership, NodeId, Vote};

/// When a request was sent. Two calls of [`Self::now`] are ordered even if the clock has not advanced
/// between them, as across the pause of a virtual machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SendTime {
    boottime: Duration,
    sequence: u64,
}

impl SendTime {
    /// Returns a time that is later than all earlier results.
    pub fn now() -> Self {
        static SEQUENCE: AtomicU64 = AtomicU64::new(0);
        Self {
            boottime: boottime(),
            sequence: SEQUENCE.fetch_add(1, Ordering::SeqCst),
        }
    }

    /// Returns the time that is `age` earlier on the boot clock.
    pub fn earlier_by(self, age: Duration) -> Self {
        Self {
            boottime: self.boottime.saturating_sub(age),
            ..self
        }
    }
}

/// What this node knows about its followers, and the bytes that it has received as a follower.
#[derive(Default)]
pub(crate) struct Progress {
    followers: RwLock<BTreeMap<NodeId, Follower>>,
    received: AtomicU64,
    /// The sender and arrival time of the last heartbeat or append.
    leader_contact: Mutex<Option<(NodeId, Instant)>>,
    /// The highest term of a heartbeat or append since this process started, or 0.
    leader_term: AtomicU64,
    /// The indexes of the entries that this node had at its start, and that no leader has matched yet.
    uncompared: watch::Sender<Range<u64>>,
    /// The members that have stopped because this node's log contradicts theirs.
    refusals: watch::Sender<BTreeSet<NodeId>>,
    overdue_purge: AtomicU64,
    /// The last entry that was found to be unreadable, plus one.
    unreadable_end: AtomicU64,
}

#[derive(Default)]
struct Follower {
    /// The follower's last report; `None` before the first one.
    state: Option<FollowerState>,
    /// When its count of received bytes last changed.
    received_at: Option<Instant>,
    /// The highest index that it acknowledged, and under which leadership.
    acknowledged: Option<(Vote, u64)>,
    /// Whether it has lost that entry since.
    reverted: bool,
    /// The term and the send time of the latest request whose leader it accepted.
    accepted: Option<(u64, SendTime)>,
    /// The highest index that a read on it has had to wait for.
    needed_commit: watch::Sender<u64>,
}

impl Progress {
    fn followers(&self) -> RwLockReadGuard<'_, BTreeMap<NodeId, Follower>> {
        self.followers
            .read()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn followers_mut(&self) -> RwLockWriteGuard<'_, BTreeMap<NodeId, Follower>> {
        self.followers
            .write()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts log or snapshot bytes that arrived at this node.
    pub fn add_received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns the log and snapshot bytes that have arrived at this node.
    pub fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Records that a heartbeat or append from `leader` has reached this node.
    pub fn record_leader_contact(&self, leader: NodeId) {
        *lock(&self.leader_contact) = Some((leader, Instant::now()));
    }

    /// Records the term of a heartbeat or append that agrees with this node's committed entries.
    pub fn record_leader_term(&self, term: u64) {
        self.leader_term.fetch_max(term, Ordering::AcqRel);
    }

    /// Returns the highest term in which a leader has reached this process.
    pub fn leader_term(&self) -> Option<u64> {
        Some(self.leader_term.load(Ordering::Acquire)).filter(|term| *term > 0)
    }

    /// Records the end of the log with which this node starts.
    pub fn await_comparison_up_to(&self, last_index: u64) {
        self.uncompared.send_replace(0..last_index + 1);
    }

    /// Records that this node's log is the leader's up to `index`.
    pub fn record_compared(&self, index: u64) {
        self.uncompared.send_if_modified(|uncompared| {
            let is_news = !uncompared.is_empty() && index >= uncompared.start;
            if is_news {
                uncompared.start = index.saturating_add(1);
            }
            is_news
        });
    }

    /// Resolves once none of the entries up to `index` can belong to another history.
    pub async fn compared_up_to(&self, index: u64) {
        let is_compared =
            |uncompared: &Range<u64>| uncompared.is_empty() || index < uncompared.start;

        if !is_compared(&self.uncompared.borrow()) {
            // This cannot fail while `self` holds the sender.
            let _ = self.uncompared.subscribe().wait_for(is_compared).await;
        }
    }

    pub fn record_refusal(&self, member: NodeId) {
        self.refusals.send_if_modified(|ids| ids.insert(member));
    }

    pub fn watch_refusals(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.refusals.subscribe()
    }

    /// Returns the time since the last heartbeat or append from `leader`, or `None` if the last one
    /// came from another node or there was none.
    pub fn leader_silence(&self, leader: NodeId) -> Option<Duration> {
        let (sender, at) = (*lock(&self.leader_contact))?;
        (sender == leader).then(|| at.elapsed())
    }

    /// Forgets nodes that left the cluster.
    pub fn retain(&self, is_member: impl Fn(NodeId) -> bool) {
        self.followers_mut().retain(|id, _| is_member(*id));
    }

    /// Records the follower state that came with an append response.
    pub fn record_state(&self, id: NodeId, state: Option<FollowerState>) {
        let mut followers = self.followers_mut();
        let follower = followers.entry(id).or_default();
        let received = |state: Option<FollowerState>| state.map(|state| state.received_bytes);
        if received(state) != received(follower.state) {
            follower.received_at = Some(Instant::now());
        }
        follower.state = state;
    }

    /// Records that a follower has stored the log up to `matched` for the leadership `vote`.
    pub fn acknowledge(&self, id: NodeId, vote: Vote, matched: Option<LogId>) {
        let Some(index) = matched.map(|matched| matched.index()) else {
            return;
        };
        let mut followers = self.followers_mut();
        let follower = followers.entry(id).or_default();
        // The streams of an earlier leadership can still deliver responses.
        if follower.acknowledged < Some((vote, index)) {
            follower.acknowledged = Some((vote, index));
            follower.reverted = false;
        }
    }

    /// Records that a follower accepted this node as the leader of `term`, in response to a request
    /// that was sent at `sent_at`.
    pub fn record_acceptance(&self, id: NodeId, term: u64, sent_at: SendTime) {
        let mut followers = self.followers_mut();
        let follower = followers.entry(id).or_default();
        follower.accepted = follower.accepted.max(Some((term, sent_at)));
    }

    /// Returns whether a quorum has accepted `leader` in `term`, in response to requests that were
    /// sent at `since` or later.
    pub fn has_quorum_since(
        &self,
        membership: &Membership,
        leader: NodeId,
        term: u64,
        since: SendTime,
    ) -> bool {
        let followers = self.followers();
        is_quorum(membership, |id| {
            let accepted = followers.get(&id).and_then(|follower| follower.accepted);
            id == leader || accepted.is_some_and(|(of, sent_at)| of == term && sent_at >= since)
        })
    }

    /// Records that a read on a follower waits until it learns that `index` is committed.
    pub fn need_commit(&self, id: NodeId, index: u64) {
        if let Some(follower) = self.followers().get(&id) {
            follower.needed_commit.send_if_modified(|needed| {
                let is_higher = index > *needed;
                *needed = index.max(*needed);
                is_higher
            });
        }
    }

    /// Watches the highest index passed to [`Self::need_commit`].
    pub fn watch_needed_commit(&self, id: NodeId) -> watch::Receiver<u64> {
        let mut followers = self.followers_mut();
        followers.entry(id).or_default().needed_commit.subscribe()
    }

    /// Returns whether a conflict at `index` means that the follower lost an acknowledged entry.
    pub fn detect_reversion(&self, id: NodeId, vote: Vote, index: u64) -> bool {
        let mut followers = self.followers_mut();
        let follower = followers.entry(id).or_default();
        let lost = matches!(follower.acknowledged, Some((acked_vote, at)) if acked_vote == vote && at >= index);
        follower.reverted |= lost;
        lost
    }

    /// Returns the followers that have lost acknowledged entries.
    pub fn reverted(&self) -> Vec<NodeId> {
        let followers = self.followers();
        followers
            .iter()
            .filter(|(_, follower)| follower.reverted)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns the shortest leader lease that these voters grant; `None` if any has not reported
    /// one.
    pub fn min_voter_lease(&self, mut voters: impl Iterator<Item = NodeId>) -> Option<Duration> {
        let followers = self.followers();
        voters.try_fold(Duration::MAX, |shortest, id| {
            let lease_ms = followers.get(&id)?.state?.lease_ms;
            Some(shortest.min(Duration::from_millis(lease_ms)))
        })
    }

    /// Returns whether a follower has reported new bytes within `age`.
    pub fn received_within(&self, id: NodeId, age: Duration) -> bool {
        let followers = self.followers();
        followers
            .get(&id)
            .and_then(|follower| follower.received_at)
            .is_some_and(|at| at.elapsed() <= age)
    }

    /// Returns whether a follower reports that it has not received the entry at `index`.
    pub fn lacks_entry(&self, id: NodeId, index: u64) -> bool {
        let followers = self.followers();
        let state = followers.get(&id).and_then(|follower| follower.state);
        state.is_some_and(|state| state.last_log_index < index)
    }

    /// Sets the index up to which the log must be purged even if a follower still reads it.
    pub fn set_overdue_purge(&self, index: u64) {
        self.overdue_purge.store(index, Ordering::Relaxed);
    }

    /// Ends the replication of the entries up to `index`, which cannot be read and will be purged.
    pub fn abandon_entries(&self, index: u64) {
        self.unreadable_end.fetch_max(index + 1, Ordering::Relaxed);
    }

    /// Returns whether a follower that has the log up to `matched` still needs entries that are
    /// unreadable, or overdue for purging.
    pub fn blocks_purge(&self, matched: Option<LogId>) -> bool {
        let overdue = self.overdue_purge.load(Ordering::Relaxed);

        matched.is_some_and(|matched| matched.index() < overdue)
            || matched.next_index() < self.unreadable_end.load(Ordering::Relaxed)
    }
}

/// Returns whether the nodes that satisfy `is_included` are a majority of every voter set.
pub(crate) fn is_quorum(membership: &Membership, is_included: impl Fn(NodeId) -> bool) -> bool {
    let is_majority = |voters: &BTreeSet<NodeId>| {
        voters.iter().filter(|id| is_included(**id)).count() > voters.len() / 2
    };
    let configs = membership.get_joint_config();
    !configs.is_empty() && configs.iter().all(is_majority)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_without_a_promise_disables_the_lease() {
        let progress = Progress::default();
        let state_with_lease = |lease_ms| FollowerState {
            lease_ms,
            ..FollowerState::default()
        };
        let shortest = || progress.min_voter_lease([2, 3].into_iter());
        progress.record_state(2, Some(state_with_lease(1_000)));
        assert_eq!(shortest(), None);
        progress.record_state(3, Some(state_with_lease(200)));
        assert_eq!(shortest(), Some(Duration::from_millis(200)));
        progress.record_state(3, None);
        assert_eq!(shortest(), None);
    }

    #[test]
    fn a_quorum_counts_only_recent_requests_of_its_term_in_every_voter_set() {
        let progress = Progress::default();
        let ms = |ms| SendTime {
            boottime: Duration::from_millis(ms),
            sequence: 0,
        };
        let has_quorum = |sets: &[&[NodeId]], since| {
            let sets = sets.iter().map(|set| set.iter().copied().collect());
            let membership = Membership::new_with_defaults(sets.collect(), [9]);
            progress.has_quorum_since(&membership, 1, 7, ms(since))
        };
        assert!(has_quorum(&[&[1]], 0));
        progress.record_acceptance(2, 6, ms(500));
        progress.record_acceptance(9, 7, ms(500));
        assert!(!has_quorum(&[&[1, 2, 3]], 0));
        progress.record_acceptance(3, 7, ms(100));
        progress.record_acceptance(3, 7, ms(50));
        assert!(has_quorum(&[&[1, 2, 3]], 100));
        assert!(!has_quorum(&[&[1, 2, 3]], 101));
        assert!(!has_quorum(&[&[1, 2, 3, 4]], 100));
        assert!(!has_quorum(&[&[1, 2, 3], &[1, 2, 4]], 100));
        assert!(!has_quorum(&[&[2, 3, 4]], 100));
    }

    #[test]
    fn a_late_response_to_an_earlier_leadership_hides_no_reversion() {
        let progress = Progress::default();
        let (earlier, vote) = (Vote::new_committed(1, 1), Vote::new_committed(3, 1));

        progress.acknowledge(2, vote, Some(LogId::new(3.into(), 10)));
        progress.acknowledge(2, earlier, Some(LogId::new(1.into(), 12)));

        assert!(progress.detect_reversion(2, vote, 10));
    }

    #[test]
    fn only_a_conflict_at_an_acknowledged_entry_is_a_reversion() {
        let progress = Progress::default();
        let (vote, later) = (Vote::new_committed(1, 1), Vote::new_committed(3, 1));
        progress.acknowledge(2, vote, Some(LogId::new(1.into(), 10)));
        assert!(!progress.detect_reversion(2, vote, 11));
        // Another leader may have truncated the follower's log in between.
        assert!(!progress.detect_reversion(2, later, 10));
        assert!(progress.reverted().is_empty());
        assert!(progress.detect_reversion(2, vote, 10));
        assert_eq!(progress.reverted(), [2]);
    }
}
