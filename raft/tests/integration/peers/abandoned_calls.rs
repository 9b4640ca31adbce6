//! Tests of calls that are abandoned while the node that receives them is paused.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::future::join_all;
use tenure_proto::internal::{ChallengeRequest, join_service_client::JoinServiceClient};
use tenure_raft::limits::PEER_NON_MEMBER_PENDING_RESETS_MAX;
use tokio::{
    io::{AsyncWriteExt, copy},
    net::{TcpListener, TcpStream},
    sync::Mutex,
    task::unconstrained,
    time::{sleep, timeout},
};

use crate::peers::support::{TestNode, members, slow_down_clock, with_timeout};

/// Relays one connection. While `pause` is locked, the client's data accumulates.
async fn relay(listener: TcpListener, target: SocketAddr, pause: Arc<Mutex<()>>) -> io::Result<()> {
    let (from_client, mut to_client) = listener.accept().await?.0.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(target).await?.into_split();
    tokio::spawn(async move { copy(&mut from_server, &mut to_client).await });

    let mut data = Vec::with_capacity(1 << 20);
    loop {
        from_client.readable().await?;
        drop(pause.lock().await);

        // The server must find all of it at once, as it does after a pause.
        while let Ok(bytes) = from_client.try_read_buf(&mut data) {
            if bytes == 0 {
                return Ok(());
            }
        }
        unconstrained(to_server.write_all(&data)).await?;
        data.clear();
    }
}

/// Returns whether a call succeeds although `abandoned` others on its connection are cancelled
/// before the server has read them.
async fn call_survives(is_member: bool, abandoned: usize) -> bool {
    let (client, server) = (TestNode::start(1).await, TestNode::start(2).await);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut known = members(&[&client, &server]);
    known.get_mut(&2).unwrap().peer_address = listener.local_addr().unwrap().to_string();
    client.peers.set_initial_members(&known);
    known.retain(|id, _| is_member || *id == 2);
    server.peers.set_initial_members(&known);

    let pause = Arc::<Mutex<()>>::default();
    let relay = tokio::spawn(relay(listener, server.address, Arc::clone(&pause)));
    let channel = client.peers.channel(2).unwrap();
    let call = || {
        let mut join = JoinServiceClient::new(channel.clone());
        async move { join.challenge(ChallengeRequest {}).await }
    };
    call().await.unwrap();

    let paused = pause.lock().await;
    let patience = Duration::from_millis(20);
    // In small rounds, each call is sent before it is cancelled, and its reset follows closely.
    for _ in 0..abandoned / 64 {
        join_all((0..64).map(|_| timeout(patience, call()))).await;
    }
    let waiting = tokio::spawn(call());
    sleep(patience).await;
    drop(paused);

    let result = with_timeout("the call ends", waiting).await.unwrap();
    relay.abort();
    result.is_ok()
}

#[tokio::test]
async fn a_member_may_abandon_more_calls_than_a_non_member() {
    slow_down_clock();
    let abandoned = 2 * PEER_NON_MEMBER_PENDING_RESETS_MAX;

    assert!(call_survives(true, abandoned).await);
    assert!(!call_survives(false, abandoned).await);
}
