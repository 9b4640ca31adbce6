//! Tests of authorization on the peer port.

use std::{collections::BTreeMap, sync::Arc, sync::atomic::Ordering, time::Duration};

use openraft::{
    RaftNetworkFactory,
    network::{NetVote, RPCOption},
    raft::VoteRequest,
};
use tenure_proto::internal::{
    self, AppendRequest, ChallengeRequest, HandOverRequest, JoinRequest, PeerStatusRequest,
    ReadIndexRequest, SnapshotChunk, TransferLeaderRequest, join_service_client::JoinServiceClient,
    raft_service_client::RaftServiceClient,
};
use tenure_raft::{
    limits::FORMAT,
    peers::{JoinPin, PeerChannel},
    tls::fingerprint,
    types::{Member, Vote},
};
use tenure_testing::time_limit;
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream},
};
use tonic::Code;

use crate::peers::support::{
    CLUSTER, TIMEOUT, TestNode, members, slow_down_clock, trust_each_other, wait_until,
    with_timeout,
};

fn vote_for(node_id: u64) -> internal::VoteRequest {
    internal::VoteRequest {
        vote: Some(internal::Vote {
            term: 1,
            node_id,
            committed: false,
        }),
        last_log_id: None,
        leadership_transfer: false,
    }
}

/// Calls every `RaftService` method and returns each one's error code.
async fn call_all(mut client: RaftServiceClient<PeerChannel>) -> Vec<(&'static str, Option<Code>)> {
    let code = |status: tonic::Status| Some(status.code());
    let append = match client
        .append(tokio_stream::iter([AppendRequest::default()]))
        .await
    {
        Err(status) => code(status),
        Ok(response) => match response.into_inner().message().await {
            Err(status) => code(status),
            Ok(_) => None,
        },
    };
    vec![
        ("Append", append),
        ("Vote", client.vote(vote_for(1)).await.err().and_then(code)),
        (
            "PreVote",
            client.pre_vote(vote_for(1)).await.err().and_then(code),
        ),
        (
            "TransferLeader",
            client
                .transfer_leader(TransferLeaderRequest::default())
                .await
                .err()
                .and_then(code),
        ),
        (
            "InstallSnapshot",
            client
                .install_snapshot(tokio_stream::iter([SnapshotChunk::default()]))
                .await
                .err()
                .and_then(code),
        ),
        (
            "ReadIndex",
            client
                .read_index(ReadIndexRequest::default())
                .await
                .err()
                .and_then(code),
        ),
        (
            "ReadIndexStream",
            client
                .read_index_stream(tokio_stream::empty())
                .await
                .err()
                .and_then(code),
        ),
        (
            "Status",
            client
                .status(PeerStatusRequest::default())
                .await
                .err()
                .and_then(code),
        ),
        (
            "RequestHandOver",
            client
                .request_hand_over(HandOverRequest { node_id: 1 })
                .await
                .err()
                .and_then(code),
        ),
    ]
}

#[tokio::test]
async fn members_can_call_each_other() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    trust_each_other(&[&a, &b]);
    let mut client = a.peers.raft_client(2).unwrap();
    let status = client.status(PeerStatusRequest::default()).await.unwrap();
    assert_eq!(status.into_inner().version, "test");
    let index = client
        .read_index(ReadIndexRequest::default())
        .await
        .unwrap();
    assert_eq!(index.into_inner().index, 7);
    // The handler gets the caller's identity from the connection.
    let for_self = client.request_hand_over(HandOverRequest { node_id: 1 });
    assert!(for_self.await.unwrap().into_inner().accepted);
    let other = client.request_hand_over(HandOverRequest { node_id: 2 });
    assert!(!other.await.unwrap().into_inner().accepted);
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn non_member_can_call_only_the_join_service() {
    slow_down_clock();
    let (non_member, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    non_member
        .peers
        .set_initial_members(&members(&[&non_member, &b]));
    b.peers.set_initial_members(&members(&[&b]));

    let rejections = b.peers.rejections();
    for (method, code) in call_all(non_member.peers.raft_client(2).unwrap()).await {
        assert_eq!(code, Some(Code::PermissionDenied), "{method}");
    }
    assert_eq!(*rejections.borrow(), 9);

    let channel = non_member.peers.channel(2).unwrap();
    let mut join = JoinServiceClient::new(channel);
    let challenge = join.challenge(ChallengeRequest {}).await.unwrap();
    assert_eq!(
        challenge.into_inner().challenge,
        non_member.key.public_key()
    );
    let request = JoinRequest {
        format: FORMAT,
        ..Default::default()
    };
    join.join(request.clone()).await.unwrap();
    let seen = b.handler.joins.lock().unwrap().clone();
    assert_eq!(seen, [(non_member.key.public_key(), None)]);

    // A non-member cannot forward a join request on behalf of another key, and a newer protocol
    // version is rejected.
    let forwarded = JoinRequest {
        forwarded_public_key: vec![1].into(),
        ..request.clone()
    };
    let status = join.join(forwarded).await.unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied);
    let newer = JoinRequest {
        format: FORMAT + 1,
        ..request
    };
    let status = join.join(newer).await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition);
    assert_eq!(b.handler.joins.lock().unwrap().len(), 1);
    non_member.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn new_member_is_trusted_on_its_existing_connection() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    a.peers.set_initial_members(&members(&[&a, &b]));
    b.peers.set_initial_members(&members(&[&b]));
    let mut client = a.peers.raft_client(2).unwrap();
    let status = client
        .status(PeerStatusRequest::default())
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied);
    b.peers.set_initial_members(&members(&[&a, &b]));
    client.status(PeerStatusRequest::default()).await.unwrap();
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn removed_member_is_rejected_and_its_streams_close() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    trust_each_other(&[&a, &b]);
    let mut client = a.peers.raft_client(2).unwrap();
    let (send, requests) = tokio::sync::mpsc::channel(1);
    let requests = tokio_stream::wrappers::ReceiverStream::new(requests);
    let mut responses = client.append(requests).await.unwrap().into_inner();
    send.send(AppendRequest {
        vote: Some(internal::Vote {
            term: 1,
            node_id: 1,
            committed: true,
        }),
        ..Default::default()
    })
    .await
    .unwrap();
    with_timeout("a response", responses.message())
        .await
        .unwrap()
        .unwrap();

    b.peers.set_initial_members(&members(&[&b]));
    let ended = with_timeout("the stream ends", responses.message()).await;
    assert!(!matches!(ended, Ok(Some(_))), "{ended:?}");
    wait_until("the key is rejected", || async {
        match client.clone().status(PeerStatusRequest::default()).await {
            // The first call may still use the closed connection.
            Err(status) => status.code() == Code::PermissionDenied,
            Ok(_) => panic!("a removed member was served"),
        }
    })
    .await;
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn a_key_with_a_new_id_keeps_its_connection_but_not_its_streams() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    trust_each_other(&[&a, &b]);
    let mut disconnects = b.peers.disconnects();

    let mut client = a.peers.raft_client(2).unwrap();
    let (send, requests) = tokio::sync::mpsc::channel(1);
    let requests = tokio_stream::wrappers::ReceiverStream::new(requests);
    let mut responses = client
        .read_index_stream(requests)
        .await
        .unwrap()
        .into_inner();

    b.peers
        .set_initial_members(&BTreeMap::from([(2, b.member()), (3, a.member())]));
    send.send(ReadIndexRequest::default()).await.unwrap();

    let rejected = with_timeout("the stream fails", responses.message()).await;
    assert_eq!(rejected.unwrap_err().code(), Code::PermissionDenied);

    drop((client, send, responses));
    a.peers.set_initial_members(&members(&[&a]));

    assert_eq!(
        with_timeout("a disconnect", disconnects.recv()).await,
        Ok(3)
    );

    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn a_caller_without_a_certificate_fails_the_handshake() {
    slow_down_clock();
    let b = TestNode::start(2).await;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyServer))
        .with_no_client_auth();
    let tcp = TcpStream::connect(b.address).await.unwrap();
    let name = rustls_pki_types::ServerName::try_from("tenure-peer").unwrap();
    let outcome = async {
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        // The client finishes its side of the handshake before the server rejects it.
        connector.connect(name, tcp).await?.read_u8().await
    };
    let error = with_timeout("the rejection", outcome).await.unwrap_err();
    assert!(error.to_string().contains("CertificateRequired"), "{error}");
    b.stop().await;
}

#[derive(Debug)]
struct AcceptAnyServer;

impl rustls::client::danger::ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _end_entity: &rustls_pki_types::CertificateDer<'_>,
        _intermediates: &[rustls_pki_types::CertificateDer<'_>],
        _server_name: &rustls_pki_types::ServerName<'_>,
        _ocsp_response: &[u8],
        _now: rustls_pki_types::UnixTime,
    ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
        Ok(rustls::client::danger::ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &rustls_pki_types::CertificateDer<'_>,
        _dss: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _cert: &rustls_pki_types::CertificateDer<'_>,
        _dss: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        rustls::crypto::aws_lc_rs::default_provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

#[tokio::test]
async fn client_rejects_a_peer_with_the_wrong_key() {
    slow_down_clock();
    let (a, b, c) = (
        TestNode::start(1).await,
        TestNode::start(2).await,
        TestNode::start(3).await,
    );
    trust_each_other(&[&a, &b]);
    // Make `a` expect `c`'s key at `b`'s address.
    let mut wrong = members(&[&a, &b]);
    wrong.insert(
        2,
        Member {
            public_key: c.key.public_key(),
            ..b.member()
        },
    );
    a.peers.set_initial_members(&wrong);
    let mut client = a.peers.raft_client(2).unwrap();
    let status = client
        .status(PeerStatusRequest::default())
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    // Restoring the right key creates a new channel.
    a.peers.set_initial_members(&members(&[&a, &b]));
    let mut client = a.peers.raft_client(2).unwrap();
    client.status(PeerStatusRequest::default()).await.unwrap();

    // A joining node has no membership yet. It accepts either the keys with the given fingerprints
    // or, if it is given none, any key.
    let address = b.address.to_string();
    let pins = |key: &[u8]| JoinPin::Fingerprints(vec![[0; 32], fingerprint(key)]);
    let (_, seen) = a
        .peers
        .join_channel(&address, pins(&b.key.public_key()))
        .await
        .unwrap();
    assert_eq!(seen, b.key.public_key());
    let (_, seen) = a
        .peers
        .join_channel(&address, JoinPin::Unpinned)
        .await
        .unwrap();
    assert_eq!(seen, b.key.public_key());
    let result = a.peers.join_channel(&address, pins(b"other")).await;
    let error = result.err().unwrap().to_string();
    assert!(error.contains("does not match the pinned key"), "{error}");
    for node in [a, b, c] {
        node.stop().await;
    }
}

#[tokio::test]
async fn another_cluster_is_rejected() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    trust_each_other(&[&a, &b]);
    a.peers.set_cluster_id([1; 16]);
    for (method, code) in call_all(a.peers.raft_client(2).unwrap()).await {
        assert_eq!(code, Some(Code::FailedPrecondition), "{method}");
    }
    a.peers.set_cluster_id(CLUSTER);
    // A node without a cluster serves only join calls.
    *b.handler.cluster_id.lock().unwrap() = None;
    for (method, code) in call_all(a.peers.raft_client(2).unwrap()).await {
        assert_eq!(code, Some(Code::Unavailable), "{method}");
    }
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn votes_are_rejected_after_restart_and_for_other_nodes() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    trust_each_other(&[&a, &b]);
    let mut client = a.peers.raft_client(2).unwrap();
    // Act as a node that has just restarted, which does not vote for one leader lease period.
    b.handler.votes_allowed.store(false, Ordering::SeqCst);
    for result in [
        client.vote(vote_for(1)).await,
        client.pre_vote(vote_for(1)).await,
    ] {
        assert_eq!(result.unwrap_err().code(), Code::Unavailable);
    }
    b.handler.votes_allowed.store(true, Ordering::SeqCst);
    // The caller is node 1, so it may not request votes for node 3.
    for result in [
        client.vote(vote_for(3)).await,
        client.pre_vote(vote_for(3)).await,
    ] {
        assert_eq!(result.unwrap_err().code(), Code::PermissionDenied);
    }
    let granted = client.vote(vote_for(1)).await.unwrap().into_inner();
    assert!(granted.granted);
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn undelivered_pre_vote_is_an_error() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    b.start_raft().await;
    // An address with no listener.
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let gone = Member {
        peer_address: closed.local_addr().unwrap().to_string(),
        public_key: b.key.public_key(),
        ..Default::default()
    };
    drop(closed);
    trust_each_other(&[&a, &b]);
    let mut factory = a.network().await;
    let option = RPCOption::new(time_limit(Duration::from_secs(2)));
    let vote = VoteRequest::new(Vote::new(1, 1), None);
    let mut unreachable = factory.new_client(9, &gone).await;
    assert!(
        unreachable
            .pre_vote(vote.clone(), option.clone())
            .await
            .is_err()
    );
    b.handler.votes_allowed.store(false, Ordering::SeqCst);
    let mut network = factory.new_client(2, &b.member()).await;
    assert!(
        network
            .pre_vote(vote.clone(), option.clone())
            .await
            .is_err()
    );
    b.handler.votes_allowed.store(true, Ordering::SeqCst);
    assert!(network.pre_vote(vote, option).await.unwrap().vote_granted);
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn old_membership_does_not_lock_out_the_leader() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    trust_each_other(&[&a, &b]);
    // A joining node replays memberships that do not include it yet. It must ignore them and keep
    // trusting the current members.
    b.peers.set_initial_members(&BTreeMap::new());
    let mut client = a.peers.raft_client(2).unwrap();
    client.status(PeerStatusRequest::default()).await.unwrap();
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn stale_member_learns_of_new_member_from_a_peer() {
    slow_down_clock();
    let (new, stale, known) = (
        TestNode::start(1).await,
        TestNode::start(2).await,
        TestNode::start(3).await,
    );
    let everyone = members(&[&new, &stale, &known]);
    new.peers.set_initial_members(&everyone);
    known.peers.set_initial_members(&everyone);
    known.start_raft().await.initialize(everyone).await.unwrap();
    stale.peers.set_initial_members(&members(&[&stale, &known]));

    let client = new.peers.raft_client(2).unwrap();
    let mut first = client.clone();
    let status = first
        .status(PeerStatusRequest::default())
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied);
    wait_until("the new member is trusted", || async {
        client
            .clone()
            .status(PeerStatusRequest::default())
            .await
            .is_ok()
    })
    .await;
    for node in [new, stale, known] {
        node.stop().await;
    }
}

#[tokio::test]
async fn member_disconnect_is_reported() {
    slow_down_clock();
    let (a, b) = (TestNode::start(1).await, TestNode::start(2).await);
    trust_each_other(&[&a, &b]);
    let mut disconnects = b.peers.disconnects();
    let mut client = a.peers.raft_client(2).unwrap();
    client.status(PeerStatusRequest::default()).await.unwrap();
    drop(client);
    // Removing `b` from `a`'s membership makes `a` close its connection to `b`.
    a.peers.set_initial_members(&members(&[&a]));
    let gone = tokio::time::timeout(time_limit(TIMEOUT), disconnects.recv()).await;
    assert_eq!(gone.unwrap().unwrap(), 1);
    a.stop().await;
    b.stop().await;
}
