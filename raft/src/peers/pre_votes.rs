//! Breaks the tie between two nodes whose pre-vote requests cross.
//!
//! Both would be granted, and the election would then split. With a round trip of 100 ms, that happens
//! in about a third of all rounds. So the node with the lower ID delays its response, and is usually a
//! candidate by then. To Raft, this is only network latency.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use openraft::raft::VoteRequest;
use tokio::time::Instant;

use super::lock::lock;
use crate::types::{NodeId, TypeConfig};

/// The longest delay is the timeout of a pre-vote request divided by this: 150 ms by default.
const TIMEOUT_DIVISOR: u32 = 5;

/// This node's recent pre-vote requests that have not failed, by target.
#[derive(Default)]
pub(crate) struct PreVotes(Mutex<BTreeMap<NodeId, SentRequest>>);

struct SentRequest {
    request: VoteRequest<TypeConfig>,
    has_priority_until: Instant,
}

impl PreVotes {
    /// Records a request that is about to be sent.
    pub(crate) fn record(
        &self,
        target: NodeId,
        request: VoteRequest<TypeConfig>,
        timeout: Duration,
    ) {
        let now = Instant::now();
        let sent = SentRequest {
            request,
            has_priority_until: now + timeout / TIMEOUT_DIVISOR,
        };

        let mut requests = lock(&self.0);
        requests.retain(|_, earlier| earlier.has_priority_until > now);
        requests.insert(target, sent);
    }

    /// Forgets a request that failed or was rejected.
    pub(crate) fn forget(&self, target: NodeId) {
        lock(&self.0).remove(&target);
    }

    /// Returns the time until which another node's request must wait, if it ties with this node's.
    pub(crate) fn delay_until(&self, rival: &VoteRequest<TypeConfig>) -> Option<Instant> {
        let requests = lock(&self.0);
        let sent = requests.get(&rival.vote.leader_id.voted_for)?;
        let own = &sent.request;

        let wins_tie = own.vote.leader_id.term == rival.vote.leader_id.term
            && own.last_log_id == rival.last_log_id
            && own.vote.leader_id.voted_for < rival.vote.leader_id.voted_for;
        wins_tie.then_some(sent.has_priority_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Vote;

    const TIMEOUT: Duration = Duration::from_millis(750);

    fn request(term: u64, candidate: NodeId) -> VoteRequest<TypeConfig> {
        VoteRequest::new(Vote::new(term, candidate), None)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_higher_id_in_the_same_term_is_delayed() {
        let pre_votes = PreVotes::default();
        pre_votes.record(1, request(7, 2), TIMEOUT);
        pre_votes.record(3, request(7, 2), TIMEOUT);

        let expected = Instant::now() + Duration::from_millis(150);
        assert_eq!(pre_votes.delay_until(&request(7, 3)), Some(expected));
        assert_eq!(pre_votes.delay_until(&request(7, 1)), None);
        assert_eq!(pre_votes.delay_until(&request(8, 3)), None);
    }

    #[test]
    fn a_failed_request_delays_nothing() {
        let pre_votes = PreVotes::default();
        pre_votes.record(3, request(7, 2), TIMEOUT);

        pre_votes.forget(3);

        assert_eq!(pre_votes.delay_until(&request(7, 3)), None);
    }
}
