//! Tests that one greedy client cannot prevent others from being served.

use super::*;

/// The HTTP/2 preface and an empty SETTINGS frame, without any request.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

fn small() -> EdgeLimits {
    EdgeLimits {
        connections_max: 16,
        ..EdgeLimits::default()
    }
}

#[tokio::test]
async fn silent_connections_give_way_to_newcomers() {
    let server = plain(small()).await;
    // A busy authenticated connection is never preempted, and an idle one is preempted last.
    let busy = server.channel().await;
    call(busy.clone(), "token").await.unwrap();
    let busy = tokio::spawn(call(busy, "wait"));
    until("a call", || server.play.running.load(Ordering::SeqCst) == 1).await;
    let known = server.channel().await;
    call(known.clone(), "token").await.unwrap();
    // The source port identifies the connection.
    let connection = *server.play.client.lock().unwrap();
    let mut silent = Vec::new();
    for n in 0..50 {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        if n % 2 == 0 {
            stream.write_all(GREETING).await.unwrap();
        }
        silent.push(stream);
        if n % 10 == 0 {
            let newcomer = server.channel().await;
            call(newcomer, "").await.unwrap();
        }
    }
    hung_up(silent.swap_remove(0)).await;
    call(known, "").await.unwrap();
    assert_eq!(*server.play.client.lock().unwrap(), connection);
    server.play.release.notify_one();
    busy.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_listener_full_of_calls_refuses() {
    let server = plain(EdgeLimits {
        connections_max: 2,
        ..EdgeLimits::default()
    })
    .await;
    let mut busy = Vec::new();
    for _ in 0..2 {
        let channel = server.channel().await;
        call(channel.clone(), "token").await.unwrap();
        busy.push(tokio::spawn(call(channel, "wait")));
    }
    until("two calls", || {
        server.play.running.load(Ordering::SeqCst) == 2
    })
    .await;
    hung_up(TcpStream::connect(server.address).await.unwrap()).await;
    let full = "tenure_connections_ended_total{listener=\"client\",reason=\"full\"} 1";
    assert!(server.metric(full));
    server.play.release.notify_waiters();
    for call in busy {
        call.await.unwrap().unwrap();
    }
    // Both connections are idle now, so the one that has been idle longer is preempted.
    call(server.channel().await, "").await.unwrap();
}

/// Starts `each` calls on each of `connections` connections, with bodies that never arrive.
async fn half_calls(server: &Server, connections: usize, each: usize) -> tokio::task::JoinSet<()> {
    let mut half = tokio::task::JoinSet::new();
    for _ in 0..connections {
        let channel = server.channel().await;
        for _ in 0..each {
            let mut channel = channel.clone();
            half.spawn(async move {
                std::future::poll_fn(|cx| channel.poll_ready(cx))
                    .await
                    .unwrap();
                let _ = channel.call(half_sent(100, 0)).await;
            });
        }
    }
    half
}

#[tokio::test]
async fn bodies_that_do_not_come_hold_no_place() {
    let server = plain(EdgeLimits {
        inflight_requests_max: 16,
        ..EdgeLimits::default()
    })
    .await;
    let half = half_calls(&server, 3, 40).await;
    until("the calls", || {
        server.metric("tenure_requests_inflight 120")
    })
    .await;
    for _ in 0..20 {
        call(server.channel().await, "").await.unwrap();
    }
    assert!(server.metric("tenure_requests_inflight 120"));
    drop(half);
}

#[tokio::test]
async fn a_client_has_its_share_of_calls_and_root_gets_through() {
    let server = plain(EdgeLimits {
        inflight_requests_max: 64,
        ..EdgeLimits::default()
    })
    .await;
    let channel = server.channel().await;
    let mut busy = Vec::new();
    for _ in 0..16 {
        busy.push(tokio::spawn(call(channel.clone(), "wait")));
    }
    until("the client's share to fill", || {
        server.play.running.load(Ordering::SeqCst) == 16
    })
    .await;
    let refused = call(channel.clone(), "").await.unwrap_err();
    assert_refused(&refused, Code::ResourceExhausted, "OVERLOADED", "no");
    assert!(server.metric("tenure_requests_shed_total{reason=\"share\"} 1"));
    let mut of_root = ask("");
    let token = "root".parse().unwrap();
    of_root.metadata_mut().insert("x-vault-token", token);
    call_path(channel, "/test.Play/Check", of_root)
        .await
        .unwrap();
    busy.iter().for_each(tokio::task::JoinHandle::abort);
}
