//! Tests the choice between gRPC and gRPC-Web, and the errors of calls through a proxy.

use std::{sync::Arc, time::Duration};

use futures_util::future::try_join_all;
use http::Request;
use prost::bytes::Bytes;
use tenure_client::{Applied, Client, Code, Error, ErrorKind, proto};
use tenure_testing::time_limit;
use tokio::net::UnixListener;

use crate::{
    fake::{Step, error_status},
    proxy::{FRONTS, Fault, Front, Proxy},
};

const GRPC: &str = "application/grpc";
const GRPC_WEB: &str = "application/grpc-web+proto";

async fn start(front: Front) -> (Arc<Proxy>, Client) {
    let proxy = Proxy::start(front).await;
    let client = proxy.builder().build().unwrap();
    (proxy, client)
}

/// Makes a call that is not safe to repeat.
async fn write(client: &Client) -> Result<(), Error> {
    let request = proto::CreateTokenRequest::default();
    client.create_token(request).await.map(drop)
}

fn assert_names_the_proxy(error: &Error) {
    assert!(error.message().contains("proxy"), "{error}");
    assert!(error.message().contains("HTTP/2"), "{error}");
    assert!(!error.message().contains("source:"), "{error}");
}

#[tokio::test]
async fn a_first_write_is_sent_once() {
    for front in FRONTS {
        let (proxy, client) = start(front).await;

        write(&client).await.unwrap();

        assert_eq!(proxy.state().calls, [GRPC_WEB], "{front:?}");
    }
}

#[tokio::test]
async fn concurrent_calls_share_their_probes() {
    let (proxy, client) = start(Front::Tls).await;

    try_join_all((0..32).map(|_| write(&client))).await.unwrap();

    // A probe that takes seconds is sent again.
    assert!(proxy.state().probes < 32);
}

#[tokio::test]
async fn grpc_is_used_if_the_proxy_forwards_it() {
    for (paths, rejects_grpc_web) in [("/", false), ("/tenure.v1.", false), ("/tenure.v1.", true)] {
        let (proxy, client) = start(Front::Http2).await;
        proxy.state().grpc_paths = Some(paths);
        proxy.state().rejects_grpc_web = rejects_grpc_web;

        write(&client).await.unwrap();

        assert_eq!(proxy.state().calls, [GRPC], "{paths}");
    }
}

#[tokio::test]
async fn a_write_waits_out_an_outage_and_keeps_the_better_transport() {
    for outage in 1..=4 {
        for (grpc_paths, expected) in [(Some("/"), GRPC), (None, GRPC_WEB)] {
            let (proxy, client) = start(Front::Http2).await;
            proxy.state().grpc_paths = grpc_paths;
            proxy.state().outage = outage;

            write(&client).await.unwrap();

            assert_eq!(proxy.state().calls, [expected], "{outage}");
        }
    }
}

#[tokio::test]
async fn a_write_is_not_repeated_when_the_proxy_stops_forwarding_grpc() {
    let (proxy, client) = start(Front::Http2).await;
    proxy.state().grpc_paths = Some("/");
    proxy.state().next_fault = Some(Fault::Truncate(usize::MAX));

    let error = write(&client).await.unwrap_err();
    assert_eq!(error.applied(), Applied::Maybe);
    assert_names_the_proxy(&error);

    proxy.state().grpc_paths = None;
    write(&client).await.unwrap();
    assert_eq!(proxy.state().calls, [GRPC, GRPC_WEB]);
}

#[tokio::test]
async fn errors_keep_their_reason_and_outcome() {
    for front in FRONTS {
        let (proxy, client) = start(front).await;
        write(&client).await.unwrap();

        for (applied, expected) in [("no", Applied::No), ("maybe", Applied::Maybe)] {
            let status = error_status(Code::Internal, "BROKEN", Some(applied));
            proxy.server.fake.push(Step::Fail(status));

            let error = write(&client).await.unwrap_err();
            assert_eq!(error.reason(), Some("BROKEN"), "{error}");
            assert_eq!(error.applied(), expected);
        }
    }
}

#[tokio::test]
async fn a_lost_response_leaves_a_write_unknown_and_repeats_a_read() {
    let statuses = [200, 302, 403, 404, 502, 503, 504].map(Fault::Status);
    let truncations = [0, 3, 8].map(Fault::Truncate);

    for front in [Front::Http1, Front::Http2] {
        for fault in statuses.into_iter().chain(truncations) {
            let (proxy, client) = start(front).await;

            proxy.state().next_fault = Some(fault);
            let error = write(&client).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Transport, "{fault:?}: {error}");
            assert_eq!(error.applied(), Applied::Maybe);
            assert_names_the_proxy(&error);
            assert_eq!(proxy.state().calls.len(), 1);

            proxy.state().next_fault = Some(fault);
            client.lookup_self().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_gateway_error_leaves_a_relayed_http_write_unknown() {
    let (proxy, client) = start(Front::Http1).await;
    proxy.state().next_fault = Some(Fault::Status(504));
    let request = Request::put("/v1/sys/leases/revoke").header("content-type", "application/json");
    let request = request.body(Bytes::from_static(b"{}")).unwrap();

    let deadline = time_limit(Duration::from_secs(10));
    let error = client.relay(&request, false, deadline).await.unwrap_err();

    assert_eq!(error.applied(), Applied::Maybe);
    assert_eq!(proxy.state().calls, ["application/json"]);
}

#[tokio::test]
async fn nothing_is_sent_if_the_server_rejects_grpc_web() {
    for front in FRONTS {
        let (proxy, client) = start(front).await;
        proxy.state().rejects_grpc_web = true;

        let error = write(&client.with_retry_window(Duration::ZERO))
            .await
            .unwrap_err();

        assert_eq!(error.applied(), Applied::No);
        assert_names_the_proxy(&error);
        assert!(proxy.state().calls.is_empty());
    }
}

#[tokio::test]
async fn the_fallback_verifies_the_certificate() {
    for front in [Front::Tls, Front::TlsWithoutAlpn] {
        let proxy = Proxy::start(front).await;
        let client = proxy
            .builder()
            .tls_server_name("other.test")
            .build()
            .unwrap();

        let error = write(&client).await.unwrap_err();

        assert!(error.is_untrusted_certificate(), "{error}");
        assert_eq!(proxy.state().probes, 0);
    }
}

#[tokio::test]
async fn tls_never_falls_back_to_plaintext() {
    let proxy = Proxy::start(Front::Http1).await;
    let builder = proxy
        .builder()
        .address(proxy.url.replace("http:", "https:"));
    let client = builder.retry_window(Duration::ZERO).build().unwrap();

    let error = write(&client.at(1).unwrap()).await.unwrap_err();

    assert_eq!(error.kind(), ErrorKind::Connect);
    assert_eq!(proxy.state().probes, 0);
}

#[tokio::test]
async fn renewals_pass_a_proxy_that_buffers() {
    let renewals = vec![proto::LeaseRenewal {
        lease_id: "a".into(),
        increment: None,
    }];

    for front in FRONTS {
        let (proxy, client) = start(front).await;
        let mut stream = client.keep_alive();

        for fault in [
            None,
            None,
            Some(Fault::Status(502)),
            Some(Fault::Truncate(0)),
        ] {
            proxy.state().next_fault = fault;
            let results = stream.renew(renewals.clone()).await.unwrap();
            assert_eq!(results[0].lease_duration.unwrap().seconds, 60);
        }

        let status = error_status(Code::Unauthenticated, "INVALID_TOKEN", Some("no"));
        proxy.server.fake.state().keep_alive_responses = [Err(status)].into();
        let error = stream.renew(renewals.clone()).await.unwrap_err();
        assert_eq!(error.reason(), Some("INVALID_TOKEN"));
    }
}

#[tokio::test]
async fn a_buffered_watch_names_the_proxy() {
    let (proxy, client) = start(Front::Http1).await;
    proxy.server.fake.state().keeps_watches_open = true;
    write(&client).await.unwrap();

    let client = client.with_deadline(Duration::from_millis(200));
    let mut watch = client.watch(proto::WatchRequest::default());

    assert_names_the_proxy(&watch.next().await.unwrap_err());
}

#[tokio::test]
async fn a_proxys_own_status_does_not_prove_that_grpc_works() {
    let (proxy, client) = start(Front::Http2).await;
    proxy.state().unrouted_paths = Some("/grpc.");

    write(&client).await.unwrap();

    assert_eq!(proxy.state().calls, [GRPC_WEB]);
}

#[tokio::test]
async fn a_probe_at_a_hung_node_does_not_block_calls() {
    let writes = (1..=3).map(async |number| {
        let (proxy, client) = start(Front::Http2).await;
        proxy.state().hung_probe = Some(number);

        write(&client.with_retry_window(Duration::ZERO)).await
    });

    try_join_all(writes).await.unwrap();
}

#[tokio::test]
async fn http_is_relayed_although_the_probes_fail() {
    let (proxy, client) = start(Front::Http2).await;
    proxy.state().outage = 3;
    let request = Request::get("/v1/secret/app").header("content-type", "application/json");
    let request = request.body(Bytes::new()).unwrap();

    let client = client.with_retry_window(Duration::ZERO);
    let deadline = time_limit(Duration::from_secs(10));
    client.relay(&request, false, deadline).await.unwrap();

    assert_eq!(proxy.state().calls, ["application/json"]);
}

#[tokio::test]
async fn a_unix_socket_falls_back_too() {
    let proxy = Proxy::start(Front::Http1).await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("socket");
    let listener = UnixListener::bind(&path).unwrap();
    tokio::spawn(Arc::clone(&proxy).listen_on_socket(listener));

    let builder = proxy
        .builder()
        .address(format!("unix://{}", path.display()));
    write(&builder.build().unwrap().at(1).unwrap())
        .await
        .unwrap();

    assert_eq!(proxy.state().calls, [GRPC_WEB]);
}
