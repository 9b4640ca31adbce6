//! Tests that one greedy client cannot prevent others from being served.

use super::*;

/// The HTTP/2 preface and an empty SETTINGS frame, without any request.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

fn small_limits() -> EdgeLimits {
    EdgeLimits {
        connections_max: 16,
        ..EdgeLimits::default()
    }
}

#[tokio::test]
async fn silent_connections_are_preempted_by_new_ones() {
    let server = serve_plaintext(small_limits()).await;
    // A busy authenticated connection is never preempted, and an idle one is preempted last.
    let busy = server.channel().await;
    call(busy.clone(), "token").await.unwrap();
    let busy = tokio::spawn(call(busy, "wait"));
    wait_until("a call", || {
        server.test_service.running.load(Ordering::SeqCst) == 1
    })
    .await;
    let authenticated = server.channel().await;
    call(authenticated.clone(), "token").await.unwrap();
    // The source port identifies the connection.
    let connection = *server.test_service.client.lock().unwrap();
    let mut silent = Vec::new();
    for n in 0..50 {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        if n % 2 == 0 {
            stream.write_all(HTTP2_PREFACE).await.unwrap();
        }
        silent.push(stream);
        if n % 10 == 0 {
            let new_client = server.channel().await;
            call(new_client, "").await.unwrap();
        }
    }
    assert_closed(silent.swap_remove(0)).await;
    call(authenticated, "").await.unwrap();
    assert_eq!(*server.test_service.client.lock().unwrap(), connection);
    server.test_service.release.notify_one();
    busy.await.unwrap().unwrap();
}

#[tokio::test]
async fn listener_full_of_busy_connections_rejects_new_ones() {
    let server = serve_plaintext(EdgeLimits {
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
    wait_until("two calls", || {
        server.test_service.running.load(Ordering::SeqCst) == 2
    })
    .await;
    assert_closed(TcpStream::connect(server.address).await.unwrap()).await;
    let full = "tenure_connections_ended_total{listener=\"client\",reason=\"full\"} 1";
    assert!(server.has_metric(full));
    server.test_service.release.notify_waiters();
    for call in busy {
        call.await.unwrap().unwrap();
    }
    // Both connections are idle now, so the one that has been idle longer is preempted.
    call(server.channel().await, "").await.unwrap();
}

/// Starts `calls_per_connection` calls on each of `connections` connections, with bodies that never
/// arrive.
async fn start_stalled_calls(
    server: &Server,
    connections: usize,
    calls_per_connection: usize,
) -> tokio::task::JoinSet<()> {
    let mut stalled = tokio::task::JoinSet::new();
    for _ in 0..connections {
        let channel = server.channel().await;
        for _ in 0..calls_per_connection {
            let mut channel = channel.clone();
            stalled.spawn(async move {
                std::future::poll_fn(|cx| channel.poll_ready(cx))
                    .await
                    .unwrap();
                let _ = channel.call(partial_request(100, 0)).await;
            });
        }
    }
    stalled
}

#[tokio::test]
async fn stalled_bodies_hold_no_in_flight_slot() {
    let server = serve_plaintext(EdgeLimits {
        inflight_requests_max: 16,
        ..EdgeLimits::default()
    })
    .await;
    let stalled = start_stalled_calls(&server, 3, 40).await;
    wait_until("the calls", || {
        server.has_metric("tenure_requests_inflight 120")
    })
    .await;
    for _ in 0..20 {
        call(server.channel().await, "").await.unwrap();
    }
    assert!(server.has_metric("tenure_requests_inflight 120"));
    drop(stalled);
}

#[tokio::test]
async fn client_is_limited_to_its_share_but_root_is_not() {
    let server = serve_plaintext(EdgeLimits {
        inflight_requests_max: 64,
        ..EdgeLimits::default()
    })
    .await;
    let channel = server.channel().await;
    let mut busy = Vec::new();
    for _ in 0..16 {
        busy.push(tokio::spawn(call(channel.clone(), "wait")));
    }
    wait_until("the client's share to fill", || {
        server.test_service.running.load(Ordering::SeqCst) == 16
    })
    .await;
    let error = call(channel.clone(), "").await.unwrap_err();
    assert_rejected(&error, Code::ResourceExhausted, "OVERLOADED", "no");
    assert!(server.has_metric("tenure_requests_shed_total{reason=\"share\"} 1"));
    let mut root_request = check_request("");
    let token = "root".parse().unwrap();
    root_request.metadata_mut().insert("x-vault-token", token);
    call_path(channel, "/test.Play/Check", root_request)
        .await
        .unwrap();
    busy.iter().for_each(tokio::task::JoinHandle::abort);
}
