//! Tests of ReadIndex requests and their stream.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use futures_util::FutureExt;
use tenure_proto::internal::{ReadIndexRequest, Vote};
use tenure_raft::{
    clock::{ClusterClock, SystemClock},
    options::Timing,
    reads::{ReadIndexClient, Reads},
    types,
};
use tokio::{runtime::Handle, time::sleep};

use crate::peers::support::{
    PATIENT, TIMEOUT, TestNode, members, slow_down_clock, trust_each_other, wait_until,
    with_timeout,
};

/// Requests a read index from `leader`. The test handler returns the request's term as the index.
async fn request(client: &mut ReadIndexClient, leader: &TestNode, term: u64) -> Option<u64> {
    let vote = Some(Vote {
        term,
        ..Vote::default()
    });
    let response = client.request(leader.id, ReadIndexRequest { vote }, TIMEOUT);

    Some(response.await?.index)
}

/// Returns a client whose requests need no new call, because its stream is open.
async fn streaming_client(member: &TestNode, leader: &TestNode) -> ReadIndexClient {
    trust_each_other(&[member, leader]);
    let mut client = ReadIndexClient::new(member.peers.clone());

    with_timeout("a request uses the stream", async {
        loop {
            let calls = leader.handler.cluster_lookups.load(SeqCst);
            assert_eq!(request(&mut client, leader, 1).await, Some(1));

            if leader.handler.cluster_lookups.load(SeqCst) == calls {
                return client;
            }
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await
}

#[tokio::test]
async fn a_late_response_never_confirms_a_later_read() {
    slow_down_clock();
    let (member, leader) = (TestNode::start(1).await, TestNode::start(2).await);
    let mut client = streaming_client(&member, &leader).await;

    assert_eq!(request(&mut client, &leader, 2).now_or_never(), None);

    assert_eq!(request(&mut client, &leader, 3).await, Some(3));
}

#[tokio::test]
async fn a_fence_applies_to_an_open_stream() {
    slow_down_clock();
    let (member, leader) = (TestNode::start(1).await, TestNode::start(2).await);
    let mut client = streaming_client(&member, &leader).await;

    leader.handler.is_fenced.store(true, SeqCst);

    assert_eq!(request(&mut client, &leader, 2).await, None);
}

#[tokio::test]
async fn the_previous_leaders_stream_is_not_used() {
    slow_down_clock();
    let (member, leader) = (TestNode::start(1).await, TestNode::start(2).await);
    let mut client = streaming_client(&member, &leader).await;

    let unknown = client.request(3, ReadIndexRequest::default(), TIMEOUT);

    assert_eq!(unknown.await, None);
}

/// Returns whether a leader in `term` confirms a member's reads without waiting for anything.
fn confirms_at_once(reads: &Reads, term: u64, member: u64, member_term: Option<u64>) -> bool {
    let vote = member_term.map(|term| types::Vote::new_committed(term, 1));
    let confirmed = reads.confirm_for_member(member, vote, Some(term));

    matches!(confirmed.now_or_never(), Some(Ok(_)))
}

#[tokio::test]
#[ignore = "system: elections"]
async fn a_leaders_lease_is_not_enough_for_a_members_read() {
    let (leader, voter) = (TestNode::start(1).await, TestNode::start(2).await);
    trust_each_other(&[&leader, &voter]);
    voter.start_raft_with(PATIENT).await;

    let raft = leader.start_raft_with(PATIENT).await;
    raft.initialize(members(&[&leader, &voter])).await.unwrap();
    raft.trigger().elect(true).await.unwrap();

    let log = leader.log.get().unwrap();
    let reads = Reads::start(
        raft,
        log.clone(),
        leader.state.get().unwrap().clone(),
        Arc::new(ClusterClock::new(Arc::new(SystemClock), 0)),
        leader.peers.clone(),
        Timing::default(),
        &Handle::current(),
    );

    wait_until("the leader has applied its log", || async {
        let term = log.vote().map_or(0, |vote| vote.leader_id.term);
        confirms_at_once(&reads, term, 2, Some(term))
    })
    .await;

    let term = log.vote().unwrap().leader_id.term;
    assert!(!confirms_at_once(&reads, term, 2, Some(term + 1)));
    assert!(!confirms_at_once(&reads, term, 2, None));

    // Node 3 and the leader are not a quorum.
    assert!(!confirms_at_once(&reads, term, 3, Some(term)));
}
