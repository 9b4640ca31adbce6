//! Tests failover, retries and deadlines against in-process servers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tenure_client::{Applied, Client, Code, ErrorKind, Health, Peer, Secret, proto};
use tenure_testing::time_limit;
use tokio::sync::Notify;
use tonic::Status;

use crate::fake::{CREDENTIALS, Fake, ROOT, RunningFake, Step, error_status};

fn client<I: IntoIterator<Item = String>>(addresses: I) -> Client {
    crate::builder()
        .addresses(addresses)
        .token(Secret::new(ROOT))
        .build()
        .unwrap()
}

/// Returns an address with no listener. Its port stays bound, so that no other test can get it.
fn dead_address() -> String {
    let socket = Box::leak(Box::new(tokio::net::TcpSocket::new_v4().unwrap()));
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    format!("http://{}", socket.local_addr().unwrap())
}

fn request() -> proto::CreateTokenRequest {
    proto::CreateTokenRequest {
        policies: vec!["default".into()],
        ..Default::default()
    }
}

#[tokio::test]
async fn refused_connection_fails_over_reads_and_writes() {
    let server = Fake::new().serve().await;
    let client = client([dead_address(), server.url()]);
    let auth = client.create_token(request()).await.unwrap();
    let info = client
        .lookup_token(&Secret::new(auth.client_token))
        .await
        .unwrap();
    assert_eq!(info.accessor, auth.accessor);
    assert_eq!(server.fake.calls(), ["create_token", "lookup_token"]);
}

#[tokio::test]
async fn a_wrapped_response_is_never_an_empty_success() {
    let server = Fake::new().serve().await;
    let client = client([server.url()]);
    client.delete_token_role("a").await.unwrap();
    server.fake.state().wraps_responses = true;
    let error = client.delete_token_role("a").await.unwrap_err();
    assert_eq!(
        (error.kind(), error.applied()),
        (ErrorKind::Protocol, Applied::Maybe)
    );
    let call = async |client: Client| client.delete_token_role("a").await;
    let info = client.wrap(Duration::from_secs(60), call).await.unwrap();
    assert_eq!(info.token, "w");
}

#[tokio::test]
async fn unavailable_node_fails_over() {
    let sealed = Fake::new().serve().await;
    let unsealed = Fake::new().serve().await;
    sealed.fake.push(Step::Fail(error_status(
        Code::Unavailable,
        "SEALED",
        Some("no"),
    )));
    let client = client([sealed.url(), unsealed.url()]);
    client.create_token(request()).await.unwrap();
    client.lookup_self().await.unwrap();
    assert_eq!(sealed.fake.calls(), ["create_token"]);
    // Later calls start at the node that responded.
    assert_eq!(unsealed.fake.calls(), ["create_token", "lookup_self"]);
}

#[tokio::test]
async fn read_is_retried() {
    let server = Fake::new().serve().await;
    server
        .fake
        .push(Step::Fail(Status::unavailable("no leader")));
    server.fake.push(Step::Fail(error_status(
        Code::Unavailable,
        "LEADER_CHANGED",
        Some("maybe"),
    )));
    client([server.url()]).lookup_self().await.unwrap();
    assert_eq!(server.fake.calls().len(), 3);
}

#[tokio::test]
async fn login_sends_no_token_and_returns_a_client_with_the_new_one() {
    let server = Fake::new().serve().await;
    let client = client([server.url()]);
    let path = "userpass/login/ann";
    let login = client.login(path, CREDENTIALS.as_bytes()).await.unwrap();
    let (sent, has_token) = server.fake.state().last_login.clone().unwrap();
    assert_eq!((sent.path.as_str(), has_token), (path, false));
    assert_eq!(login.auth.warnings, ["be careful"]);
    let self_info = login.client.lookup_self().await.unwrap();
    assert_eq!(self_info.accessor, login.auth.accessor);
    assert!(!format!("{login:?}").contains("canary"));
    let error = client.login(path, b"{}").await.unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument);
    // A login is not retried, because credentials may be single-use.
    let lost = error_status(Code::Unavailable, "ACTIVE_NODE_LOST", Some("maybe"));
    server.fake.push(Step::Fail(lost));
    assert!(client.login(path, CREDENTIALS.as_bytes()).await.is_err());
    assert_eq!(server.fake.calls().len(), 4);
}

#[tokio::test]
async fn possibly_applied_write_is_not_retried() {
    for (status, kind) in [
        (
            error_status(Code::Unavailable, "LEADER_CHANGED", Some("maybe")),
            ErrorKind::Server,
        ),
        (Status::unavailable("a proxy says so"), ErrorKind::Transport),
    ] {
        let server = Fake::new().serve().await;
        let other = Fake::new().serve().await;
        server.fake.push(Step::Fail(status));
        let error = client([server.url(), other.url()])
            .create_token(request())
            .await
            .unwrap_err();
        assert_eq!(error.code(), Code::Unavailable);
        assert_eq!(error.kind(), kind);
        assert_eq!(error.applied(), Applied::Maybe);
        assert_eq!(server.fake.calls().len(), 1);
        assert_eq!(other.fake.calls().len(), 0);
    }
}

#[tokio::test]
async fn unapplied_write_is_retried() {
    let server = Fake::new().serve().await;
    for (code, reason) in [
        (Code::Unavailable, "NO_ACTIVE_NODE"),
        (Code::Aborted, "CONFLICT"),
    ] {
        server
            .fake
            .push(Step::Fail(error_status(code, reason, Some("no"))));
    }
    client([server.url()])
        .create_token(request())
        .await
        .unwrap();
    assert_eq!(server.fake.calls().len(), 3);
}

#[tokio::test]
async fn possibly_applied_write_with_a_request_id_is_retried() {
    let server = Fake::new().serve().await;
    server
        .fake
        .push(Step::Fail(Status::unavailable("connection lost")));
    let request = proto::CreateTokenRequest {
        request_id: "2f0c".into(),
        ..request()
    };
    client([server.url()]).create_token(request).await.unwrap();
    assert_eq!(server.fake.calls().len(), 2);
    assert_eq!(
        server
            .fake
            .state()
            .last_create
            .as_ref()
            .map(|sent| sent.request_id.clone()),
        Some("2f0c".into())
    );
}

/// Starts a proxy for `server` that closes each connection once a call has reached the server, and
/// returns its URL.
async fn disconnecting_proxy(server: &RunningFake) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (address, fake) = (server.address, server.fake.clone());
    fake.state().delay = Some(Duration::from_secs(3_600));

    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = tokio::net::TcpStream::connect(address).await.unwrap();
            tokio::select! {
                () = next_call(&fake) => {}
                _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
            }
        }
    });
    url
}

async fn next_call(fake: &Fake) {
    let calls = fake.calls().len();
    while fake.calls().len() == calls {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn broken_connection_retries_reads_but_not_writes() {
    let other = Fake::new().serve().await;
    let broken = Fake::new().serve().await;
    let client = client([disconnecting_proxy(&broken).await, other.url()]);
    let error = client.create_token(request()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Transport, "{error}");
    assert_eq!(error.applied(), Applied::Maybe);
    assert_eq!(error.code(), Code::Unavailable);
    assert!(other.fake.calls().is_empty());
    client.lookup_self().await.unwrap();
    assert_eq!(other.fake.calls(), ["lookup_self"]);
}

/// Starts a proxy for `server`, and returns its URL. Each notification makes the open connections
/// hang forever.
async fn stalling_proxy(server: SocketAddr, stall: Arc<Notify>) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = tokio::net::TcpStream::connect(server).await.unwrap();
            let stall = Arc::clone(&stall);
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = stall.notified() => std::future::pending().await,
                    _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
                }
            });
        }
    });
    url
}

#[tokio::test]
async fn write_on_an_idle_connection_survives_a_stall() {
    let (server, stall) = (Fake::new().serve().await, Arc::new(Notify::new()));
    let proxy = stalling_proxy(server.address, Arc::clone(&stall)).await;
    let client = client([proxy]).with_deadline(time_limit(Duration::from_secs(60)));
    client.create_token(request()).await.unwrap();
    // Longer than the interval between pings.
    tokio::time::sleep(Duration::from_millis(5_500)).await;
    stall.notify_waiters();
    client.create_token(request()).await.unwrap();
    assert_eq!(server.fake.calls(), ["create_token", "create_token"]);
}

#[tokio::test]
async fn permission_error_is_not_retried() {
    let server = Fake::new().serve().await;
    server.fake.push(Step::Fail(error_status(
        Code::PermissionDenied,
        "DENIED",
        Some("no"),
    )));
    let error = client([server.url()]).lookup_self().await.unwrap_err();
    assert_eq!(error.code(), Code::PermissionDenied);
    assert_eq!(error.reason(), Some("DENIED"));
    assert_eq!(error.message(), "refused: DENIED");
    assert_eq!(server.fake.calls().len(), 1);
}

#[tokio::test]
#[ignore = "system: real time"]
async fn deadline_applies_to_reads_writes_and_dead_addresses() {
    let server = Fake::new().serve().await;
    let deadline = Duration::from_millis(300);
    let slow = Duration::from_secs(60);

    let client = client([server.url()]).with_deadline(deadline);
    server.fake.push(Step::Delay(slow));
    let start = Instant::now();
    let error = client.create_token(request()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Deadline);
    assert_eq!(error.code(), Code::DeadlineExceeded);
    assert_eq!(error.applied(), Applied::Maybe);
    assert!(start.elapsed() >= deadline);
    assert!(start.elapsed() < Duration::from_secs(20));
    assert_eq!(server.fake.calls(), ["create_token"]);

    server.fake.push(Step::Delay(slow));
    let start = Instant::now();
    assert_eq!(
        client.lookup_self().await.unwrap_err().code(),
        Code::DeadlineExceeded
    );
    assert!(start.elapsed() < Duration::from_secs(20));

    let start = Instant::now();
    let error = self::client([dead_address()])
        .with_deadline(deadline)
        .lookup_self()
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Connect);
    assert_eq!(error.applied(), Applied::No);
    assert!(start.elapsed() < Duration::from_secs(20));
}

#[tokio::test]
async fn timeout_reports_the_deadline_of_the_whole_call() {
    let server = Fake::new().serve().await;
    for _ in 0..10 {
        server.fake.push(Step::Delay(Duration::from_secs(60)));
    }
    let client = crate::builder()
        .address(server.url())
        .token(Secret::new("t"))
        .read_attempt(Duration::from_millis(100))
        .deadline(Duration::from_millis(450));
    let error = client.build().unwrap().lookup_self().await.unwrap_err();
    assert!(
        error.message().starts_with("timed out after 450 ms"),
        "{error}"
    );
}

#[tokio::test]
async fn rejected_retry_of_a_possibly_applied_write_is_still_possibly_applied() {
    let server = Fake::new().serve().await;
    for (code, reason, applied) in [
        (Code::Unavailable, "ACTIVE_NODE_LOST", "maybe"),
        (Code::Unavailable, "NO_ACTIVE_NODE", "no"),
        (Code::PermissionDenied, "PERMISSION_DENIED", "no"),
    ] {
        server
            .fake
            .push(Step::Fail(error_status(code, reason, Some(applied))));
    }
    let request = proto::CreateTokenRequest {
        request_id: "2f0c".into(),
        ..request()
    };
    let error = client([server.url()])
        .create_token(request)
        .await
        .unwrap_err();
    assert_eq!(
        (error.code(), error.applied()),
        (Code::PermissionDenied, Applied::Maybe)
    );
}

#[tokio::test]
#[ignore = "system: real time"]
async fn read_fails_over_from_a_hung_node() {
    let hanging = Fake::new().serve().await;
    let other = Fake::new().serve().await;
    hanging.fake.push(Step::Delay(Duration::from_secs(60)));
    let client = crate::builder()
        .addresses([hanging.url(), other.url()])
        .token(Secret::new(ROOT))
        .read_attempt(Duration::from_millis(200))
        .deadline(Duration::from_secs(30))
        .build()
        .unwrap();
    client.lookup_self().await.unwrap();
    assert_eq!(other.fake.calls(), ["lookup_self"]);
}

#[tokio::test]
async fn the_last_attempt_of_a_slow_read_waits_until_the_deadline() {
    let server = Fake::new().serve().await;
    server.fake.push(Step::Delay(Duration::from_millis(400)));
    let client = crate::builder()
        .address(server.url())
        .token(Secret::new(ROOT))
        .read_attempt(Duration::from_millis(100))
        .retry_window(Duration::from_millis(100))
        .deadline(time_limit(Duration::from_secs(30)))
        .build()
        .unwrap();

    client.lookup_self().await.unwrap();

    assert_eq!(server.fake.calls(), ["lookup_self"]);
}

#[tokio::test]
async fn zero_retry_window_tries_each_address_once() {
    let server = Fake::new().serve().await;
    for _ in 0..5 {
        server
            .fake
            .push(Step::Fail(Status::unavailable("no leader")));
    }
    let client = client([dead_address(), server.url()]).with_retry_window(Duration::ZERO);
    let error = client.lookup_self().await.unwrap_err();
    assert_eq!(error.code(), Code::Unavailable);
    assert_eq!(server.fake.calls().len(), 1);
}

#[tokio::test]
async fn node_specific_calls_use_only_the_first_address() {
    let server = Fake::new().serve().await;
    let both = client([dead_address(), server.url()]).with_retry_window(Duration::from_millis(300));
    let error = both.seal_status().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Connect);
    assert!(server.fake.calls().is_empty());
    assert!(both.at(1).unwrap().seal_status().await.unwrap().initialized);
    assert!(both.at(2).is_none());
}

#[tokio::test]
async fn every_call_reaches_its_method() {
    let server = Fake::new().serve().await;
    let root = client([server.url()]);
    let auth = root.create_token(request()).await.unwrap();
    let token = Secret::new(auth.client_token.clone());
    let child = root.with_token(token.clone()).unwrap();
    let hour = Some(Duration::from_secs(3600));
    child.lookup_self().await.unwrap();
    assert!(
        root.lookup_accessor(&auth.accessor)
            .await
            .unwrap()
            .id
            .is_empty()
    );
    let renewed = root.renew_token(&token, hour).await.unwrap();
    assert_eq!(renewed.lease_duration.map(|time| time.seconds), Some(3600));
    child.renew_self(None).await.unwrap();
    root.renew_accessor(&auth.accessor, hour).await.unwrap();
    assert_eq!(root.list_accessors(10, "").await.unwrap().tokens.len(), 2);
    assert!(
        root.revoke_accessor(&auth.accessor)
            .await
            .unwrap()
            .is_empty()
    );
    assert!(
        !root
            .revoke_accessor(&auth.accessor)
            .await
            .unwrap()
            .is_empty()
    );
    root.revoke_token(&token).await.unwrap();
    root.revoke_orphan(&token).await.unwrap();
    let error = child.revoke_self().await.unwrap_err();
    assert_eq!(error.code(), Code::Unauthenticated);

    let members = root.cluster_status().await.unwrap().members;
    assert_eq!(members.len(), 2);
    let join = root.create_join_token(hour).await.unwrap();
    assert!(!format!("{join:?}").contains("canary"));
    let peers = ["127.0.0.1:8201".to_owned()];
    assert_eq!(root.join(&peers, Some(&join.token)).await.unwrap(), Some(4));
    assert_eq!(root.join(&peers, None).await.unwrap(), None);
    assert_eq!(root.join_as_non_voter(&peers, None).await.unwrap(), None);
    root.remove_peer(Peer::Id(7)).await.unwrap();
    root.remove_peer(Peer::Name("node-2".into())).await.unwrap();
    root.step_down().await.unwrap();
    assert!(root.metrics().await.unwrap().contains("tenure_unsealed 1"));

    root.seal().await.unwrap();
    assert!(root.seal_status().await.unwrap().sealed);
    assert!(root.unseal(&[1, 2]).await.is_err());
    assert_eq!(root.unseal(&crate::fake::SHARE).await.unwrap().progress, 1);
    assert_eq!(root.reset_unseal().await.unwrap().progress, 0);
    for _ in 0..3 {
        root.unseal(&crate::fake::SHARE).await.unwrap();
    }
    assert!(!root.seal_status().await.unwrap().sealed);

    server.fake.state().initialized = false;
    let keys = root.init(5, 3).await.unwrap();
    assert_eq!(keys.shares.len(), 5);
    assert_eq!(keys.root_token.expose(), ROOT);
    assert!(!format!("{keys:?}").contains("canary"));
    assert!(root.init(5, 3).await.is_err());
}

#[tokio::test]
async fn request_ids_are_recorded_when_enabled() {
    let server = Fake::new().serve().await;
    let default_client = client([server.url()]);
    default_client.lookup_self().await.unwrap();
    assert_eq!(default_client.last_request_id(), None);
    let recording = crate::builder()
        .address(server.url())
        .token(Secret::new(ROOT))
        .record_request_ids()
        .build()
        .unwrap();
    recording.lookup_self().await.unwrap();
    assert_eq!(recording.last_request_id().as_deref(), Some("a-request-id"));
}

#[tokio::test]
async fn health_check_needs_no_token() {
    let server = Fake::new().serve().await;
    let client = client([server.url()]);
    assert_eq!(
        client.health("tenure.ready").await.unwrap(),
        Health::Serving
    );
}

#[tokio::test]
async fn tls_is_verified_against_the_given_certificate() {
    // Like `openssl req -x509`, mark the server's own certificate as a CA.
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let signing_key = rcgen::KeyPair::generate().unwrap();
    let cert = params.self_signed(&signing_key).unwrap();
    let server_cert = rcgen::CertifiedKey { cert, signing_key };
    let other = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let server = Fake::new()
        .serve_tls(
            &server_cert.cert.pem(),
            &server_cert.signing_key.serialize_pem(),
        )
        .await;
    let url = format!("https://127.0.0.1:{}", server.address.port());
    let builder = || {
        crate::builder()
            .address(url.clone())
            .token(Secret::new(ROOT))
            .retry_window(Duration::ZERO)
    };

    let trusting = builder()
        .ca_pem(server_cert.cert.pem())
        .tls_server_name("localhost");
    trusting.build().unwrap().lookup_self().await.unwrap();

    let wrong_ca = builder()
        .ca_pem(other.cert.pem())
        .tls_server_name("localhost");
    let error = wrong_ca.build().unwrap().lookup_self().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Connect, "{error}");

    // With retries and another node that is down, calls and watches still fail after one round.
    let patient = (builder().address(dead_address()).ca_pem(other.cert.pem()))
        .deadline(Duration::from_secs(600))
        .retry_window(Duration::from_secs(600));
    let (patient, start) = (patient.build().unwrap(), Instant::now());
    let mut watch = patient.watch(proto::WatchRequest::default());
    for error in [
        patient.lookup_self().await.unwrap_err(),
        patient.create_token(request()).await.unwrap_err(),
        watch.next().await.unwrap_err(),
    ] {
        assert!(error.is_untrusted_certificate() && !error.is_transient());
        assert!(error.message().contains("CA certificate"), "{error}");
        assert_eq!(error.applied(), Applied::No);
    }
    assert!(start.elapsed() < time_limit(Duration::from_secs(60)));

    let wrong_name = builder().ca_pem(server_cert.cert.pem());
    let error = wrong_name.build().unwrap().lookup_self().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Connect, "{error}");
    assert_eq!(server.fake.calls(), ["lookup_self"]);
}
