//! Tests of append streams, timeouts, operator certificates and server shutdown.

use std::{sync::atomic::Ordering, time::Duration};

use futures_util::{StreamExt, stream};
use openraft::{
    RaftNetworkFactory,
    errors::RPCError,
    network::{NetStreamAppend, NetVote, RPCOption},
    raft::{AppendEntriesRequest, VoteRequest},
};
use tenure_proto::internal::{AppendRequest, PeerStatusRequest};
use tenure_raft::{
    options::Timing,
    tls::{OperatorCertificate, PeerTlsOptions},
    types::{Member, TypeConfig, Vote},
};
use tokio::{io::AsyncReadExt, net::TcpListener, net::TcpStream, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use crate::peers::support::{
    PATIENT, TestNode, members, slow_down_clock, trust_each_other, with_timeout,
};

fn heartbeat() -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        entries: vec![],
        leader_commit: None,
    }
}

/// Append streams ignore openraft's deadline, which is only one heartbeat interval.
fn option() -> RPCOption {
    RPCOption::new(Duration::ZERO)
}

#[tokio::test]
async fn append_stream_yields_one_response_per_request() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    trust_each_other(&[&a, &b]);
    let mut factory = a.network().await;
    let mut network = factory.new_client(2, &b.member()).await;
    let requests = stream::iter((0..100).map(|_| heartbeat()));
    let responses = network.stream_append(requests, option()).await.unwrap();
    let responses: Vec<_> = with_timeout("all responses", responses.collect()).await;
    assert_eq!(responses.len(), 100);
    assert!(
        responses
            .iter()
            .all(|response| matches!(response, Ok(Ok(None))))
    );
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn heartbeats_share_a_stream_until_the_disk_stalls() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    trust_each_other(&[&a, &b]);
    let mut factory = a.network().await;
    let mut network = factory.new_heartbeat_client(2, &b.member()).await;
    let mut send = async || {
        let responses = network.stream_append(stream::iter([heartbeat()]), option());
        let responses: Vec<_> = responses.await?.collect().await;
        assert!(matches!(responses[..], [Ok(Ok(None))]), "{responses:?}");
        Ok::<_, RPCError<TypeConfig>>(b.handler.raft_lookups.load(Ordering::SeqCst))
    };
    // The first response permits it.
    send().await.unwrap();
    let streams = send().await.unwrap();
    assert_eq!(send().await.unwrap(), streams);

    b.handler.disk_stalled.store(true, Ordering::SeqCst);
    let error = send().await.unwrap_err();
    assert!(error.to_string().contains("fsync"), "{error}");
    b.handler.disk_stalled.store(false, Ordering::SeqCst);
    send().await.unwrap();
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
#[ignore = "system: real time"]
async fn idle_append_stream_stays_open_until_its_input_ends() {
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    trust_each_other(&[&a, &b]);
    let mut factory = a.network_with(Timing::default()).await;
    let mut network = factory.new_client(2, &b.member()).await;
    let (input, later) = mpsc::channel(1);
    let requests = stream::iter([heartbeat()]).chain(ReceiverStream::new(later));
    let mut responses = network.stream_append(requests, option()).await.unwrap();
    assert!(matches!(responses.next().await, Some(Ok(Ok(None)))));
    // No response is outstanding, so the stream does not time out.
    let next_response = tokio::time::timeout(Duration::from_secs(5), responses.next()).await;
    assert!(next_response.is_err(), "{next_response:?}");

    drop(input);
    assert!(with_timeout("the end", responses.next()).await.is_none());

    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn unresponsive_peer_times_out() {
    slow_down_clock();
    let a = TestNode::start(1).await;
    // A listener that never responds.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let member = Member {
        peer_address: silent.local_addr().unwrap().to_string(),
        public_key: a.key.public_key(),
        ..Default::default()
    };
    let mut factory = a.network_with(Timing::default()).await;
    let mut network = factory.new_heartbeat_client(2, &member).await;
    let outcome = network.stream_append(stream::iter([heartbeat()]), option());
    let error = with_timeout("the timeout", outcome).await.err().unwrap();
    assert!(matches!(error, RPCError::Timeout(_)), "{error}");
    a.stop().await;
}

#[tokio::test]
async fn dead_peer_is_unreachable_before_the_deadline() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    trust_each_other(&[&a, &b]);
    let mut factory = a.network().await;
    let node = b.member();
    let mut network = factory.new_client(2, &node).await;
    let requests = stream::iter([heartbeat()]).chain(stream::pending());
    let mut responses = network
        .stream_append(Box::pin(requests), option())
        .await
        .unwrap();
    assert!(matches!(responses.next().await, Some(Ok(Ok(None)))));
    b.stop().await;
    let error = with_timeout("the end", responses.next()).await;
    assert!(
        matches!(error, Some(Err(RPCError::Unreachable(_))) | None),
        "{error:?}"
    );
    drop(responses);
    let error = network
        .stream_append(stream::iter([heartbeat()]), option())
        .await
        .err()
        .unwrap();
    assert!(matches!(error, RPCError::Unreachable(_)), "{error}");
    a.stop().await;
}

#[tokio::test]
async fn gaps_and_other_nodes_votes_are_rejected() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    trust_each_other(&[&a, &b]);
    let mut client = a.peers.raft_client(2).unwrap();
    let vote = |node_id, committed| {
        Some(tenure_proto::internal::Vote {
            term: 1,
            node_id,
            committed,
        })
    };
    let blank = |index| tenure_proto::internal::LogEntry {
        format: 1,
        log_id: Some(tenure_proto::internal::LogId { term: 1, index }),
        payload: Some(tenure_proto::internal::log_entry::Payload::Blank(
            Default::default(),
        )),
    };
    let gap = AppendRequest {
        vote: vote(1, true),
        entries: vec![blank(0), blank(2)],
        ..Default::default()
    };
    let foreign = AppendRequest {
        vote: vote(3, true),
        ..Default::default()
    };
    let candidate = AppendRequest {
        vote: vote(1, false),
        ..Default::default()
    };
    for (request, code) in [
        (gap, Code::InvalidArgument),
        (foreign, Code::PermissionDenied),
        (candidate, Code::InvalidArgument),
    ] {
        let responses = client.append(tokio_stream::iter([request])).await.unwrap();
        let status = responses.into_inner().message().await.unwrap_err();
        assert_eq!(status.code(), code, "{status}");
    }
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn only_a_transfer_by_the_current_leader_overrides_its_lease() {
    slow_down_clock();
    let (candidate, voter) = (TestNode::start(2).await, TestNode::start(3).await);
    let raft = voter.start_raft_with(PATIENT).await;
    trust_each_other(&[&candidate, &voter]);
    raft.append_entries(heartbeat()).await.unwrap().unwrap();
    let mut network = candidate
        .network()
        .await
        .new_client(3, &voter.member())
        .await;

    for (term, leadership_transfer_from, is_granted) in [
        (2, None, false),
        (3, Some(Vote::new_committed(2, 4)), false),
        (2, Some(heartbeat().vote), true),
    ] {
        let request = VoteRequest {
            vote: Vote::new(term, 2),
            last_log_id: None,
            leadership_transfer_from,
        };

        let response = network.vote(request, RPCOption::new(PATIENT.lease())).await;

        assert_eq!(response.unwrap().vote_granted, is_granted, "term {term}");
    }

    candidate.stop().await;
    voter.stop().await;
}

#[tokio::test]
async fn idle_handshakes_do_not_block_members() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    trust_each_other(&[&a, &b]);
    let mut idle = Vec::new();
    for _ in 0..32 {
        idle.push(TcpStream::connect(b.address).await.unwrap());
    }
    let mut client = a.peers.raft_client(2).unwrap();
    client.status(PeerStatusRequest::default()).await.unwrap();
    // The idle connections are eventually closed.
    let mut buffer = [0; 16];
    let read = with_timeout("the idle connection is closed", idle[0].read(&mut buffer)).await;
    assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn server_stops_with_open_streams() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    trust_each_other(&[&a, &b]);
    let mut client = a.peers.raft_client(2).unwrap();
    let responses = client
        .append(stream::pending::<AppendRequest>())
        .await
        .unwrap();
    b.stop().await;
    drop(responses);
    a.stop().await;
}

/// Returns a node certificate signed by `ca`.
fn issue(ca: &rcgen::Issuer<'_, rcgen::KeyPair>) -> OperatorCertificate {
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new(vec!["node".to_owned()])
        .unwrap()
        .signed_by(&key, ca)
        .unwrap();
    OperatorCertificate {
        certificate_pem: certificate.pem().into_bytes(),
        key_pem: key.serialize_pem().into_bytes().into(),
    }
}

fn generate_ca() -> (String, rcgen::Issuer<'static, rcgen::KeyPair>) {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(vec![]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let pem = params.self_signed(&key).unwrap().pem();
    (pem, rcgen::Issuer::new(params, key))
}

#[tokio::test]
async fn configured_ca_is_required_in_addition_to_the_pinned_key() {
    slow_down_clock();
    let (ca_pem, ca) = generate_ca();
    let (_, other_ca) = generate_ca();
    let signed_by = |issuer: &rcgen::Issuer<'_, rcgen::KeyPair>| PeerTlsOptions {
        ca_pem: Some(ca_pem.clone().into_bytes()),
        certificate: Some(issue(issuer)),
    };
    let a = TestNode::start_with(1, signed_by(&ca)).await;
    let b = TestNode::start_with(2, signed_by(&ca)).await;
    let impostor = TestNode::start_with(3, signed_by(&other_ca)).await;
    let self_signed = TestNode::start(4).await;
    let all = [&a, &b, &impostor, &self_signed];
    trust_each_other(&all);

    let mut client = a.peers.raft_client(2).unwrap();
    client.status(PeerStatusRequest::default()).await.unwrap();
    // The keys of these two nodes are in the membership, but their certificates are not from the
    // CA. Calls from them and calls to them both fail.
    for outsider in [&impostor, &self_signed] {
        let mut client = outsider.peers.raft_client(2).unwrap();
        client
            .status(PeerStatusRequest::default())
            .await
            .unwrap_err();
        let mut client = a.peers.raft_client(outsider.id).unwrap();
        client
            .status(PeerStatusRequest::default())
            .await
            .unwrap_err();
    }
    // A certificate from the CA is not enough without membership.
    b.peers.set_initial_members(&members(&[&b]));
    let mut client = a.peers.raft_client(2).unwrap();
    crate::peers::support::wait_until("the key is rejected", || async {
        client
            .clone()
            .status(PeerStatusRequest::default())
            .await
            .err()
            .map(|status| status.code())
            == Some(Code::PermissionDenied)
    })
    .await;
    let _ = &mut client;
    for node in [a, b, impostor, self_signed] {
        node.stop().await;
    }
}
