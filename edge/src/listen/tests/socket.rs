//! Tests of Unix socket listeners: how limits apply to their clients, and the lifecycle of the
//! socket file.

use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::config::UnixAddress;

fn unix_config(path: &Path, limits: EdgeLimits) -> ListenerConfig {
    ListenerConfig {
        address: ListenAddress::Unix(UnixAddress {
            path: path.to_owned(),
            mode: 0o640,
            user: None,
            group: None,
        }),
        tls: ListenerTls::Disabled,
        health_address: None,
        limits,
        proxies: ProxyTrust::default(),
    }
}

async fn channel(path: &Path) -> Channel {
    let endpoint = Endpoint::from_shared(format!("unix:{}", path.display()));
    endpoint.unwrap().connect().await.unwrap()
}

/// Exceeds one client's share of both connections and calls.
const CALLS: usize = 20;

#[tokio::test]
async fn unix_clients_have_no_address_or_per_client_limit() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let config = unix_config(
        &path,
        EdgeLimits {
            connections_max: CALLS + 1,
            inflight_requests_max: CALLS,
            ..EdgeLimits::default()
        },
    );
    assert!(SlotLimits::with_total(CALLS + 1).per_client < CALLS);
    let listener = ClientListener::bind(&config).await.unwrap();
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o640);
    let (test_service, stop) = (TestService::default(), CancellationToken::new());
    *test_service.client.lock().unwrap() = Some(([127, 0, 0, 1], 1).into());
    let done = tokio::spawn(serve_clients(
        listener,
        test_service.service(),
        edge(),
        stop.clone(),
    ));
    call(channel(&path).await, "").await.unwrap();
    assert_eq!(*test_service.client.lock().unwrap(), None);
    let mut calls = Vec::new();
    for _ in 0..CALLS {
        calls.push(tokio::spawn(call(channel(&path).await, "wait")));
    }
    wait_until("all calls at once", || {
        test_service.running.load(Ordering::SeqCst) == CALLS
    })
    .await;
    test_service.release.notify_waiters();
    for call in calls {
        call.await.unwrap().unwrap();
    }
    // A socket that is in use is not replaced.
    let error = ClientListener::bind(&config).await.unwrap_err();
    assert!(error.to_string().contains("in use"), "{error}");
    call(channel(&path).await, "").await.unwrap();
    stop.cancel();
    done.await.unwrap();
    assert!(!path.exists());
}

#[tokio::test]
async fn socket_file_is_removed_with_its_last_listener() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let config = unix_config(&path, EdgeLimits::default());
    // Leave a stale socket file, as a killed server would.
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    assert!(path.exists());
    let first = ClientListener::bind(&config).await.unwrap();
    let duplicate = first.try_clone_with_limits(EdgeLimits::default()).unwrap();
    drop(first);
    drop(std::os::unix::net::UnixStream::connect(&path).unwrap());
    // A listener does not remove a file that another server has replaced.
    std::fs::remove_file(&path).unwrap();
    let second = ClientListener::bind(&config).await.unwrap();
    drop(duplicate);
    assert!(path.exists());
    drop(second);
    assert!(!path.exists());
    // A file that is not a socket is never replaced.
    std::fs::write(&path, "notes").unwrap();
    ClientListener::bind(&config).await.unwrap_err();
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "notes");
}
