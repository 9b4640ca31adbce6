//! Tests that every call carries its namespace, and that none reaches a server that would ignore it.

use std::{io, sync::Arc, time::Duration};

use http::{HeaderMap, Request};
use http_body_util::Full;
use prost::bytes::Bytes;
use tenure_client::{
    Applied, AuthMethod, Client, Code, Error, ErrorKind, NAMESPACE_HEADER, Secret, proto,
};
use tenure_testing::time_limit;
use tonic::{Status, body::Body};

use crate::{
    fake::{ROOT, error_status},
    namespace_server::{Behavior, NamespaceServer, Protocol},
    relay::{call, relay},
};

const PROTOCOLS: [Protocol; 3] = [
    Protocol::Grpc,
    Protocol::WebOverHttp2,
    Protocol::WebOverHttp1,
];
const FAILING: [Behavior; 4] = [
    Behavior::DropsHeader,
    Behavior::Rejects(Code::FailedPrecondition),
    Behavior::Rejects(Code::NotFound),
    Behavior::Rejects(Code::Unimplemented),
];

#[derive(Clone, Copy, Debug)]
enum Operation {
    Read,
    Write,
    Login,
    Watch,
    KvWatch,
    KeepAlive,
    SaveSnapshot,
    RestoreSnapshot,
}

impl Operation {
    const ALL: [Self; 8] = [
        Self::Read,
        Self::Write,
        Self::Login,
        Self::Watch,
        Self::KvWatch,
        Self::KeepAlive,
        Self::SaveSnapshot,
        Self::RestoreSnapshot,
    ];

    async fn run(self, client: &Client) -> Result<(), Error> {
        match self {
            Self::Read => client.read("kv/a", &[]).await.map(drop),
            Self::Write => write(client).await,
            Self::Login => client.session(AuthMethod::cert("app")).await.map(drop),
            Self::Watch => client.watch(Default::default()).next().await.map(drop),
            Self::KvWatch => client.kv_watch(Default::default()).next().await.map(drop),
            Self::KeepAlive => client
                .keep_alive()
                .renew(vec![Default::default()])
                .await
                .map(drop),
            Self::SaveSnapshot => client.save_snapshot().await.map(drop),
            Self::RestoreSnapshot => client
                .restore_snapshot(false, || Ok(io::empty()))
                .await
                .map(drop),
        }
    }
}

/// Makes a call that is not safe to repeat.
async fn write(client: &Client) -> Result<(), Error> {
    client.unmount("kv").await.map(drop)
}

fn client(servers: &[&NamespaceServer]) -> Client {
    let builder = crate::builder().addresses(servers.iter().map(|server| &server.url));
    builder
        .token(Secret::new(ROOT))
        .namespace("shop")
        .build()
        .unwrap()
}

async fn start(protocol: Protocol, behavior: Behavior) -> (Arc<NamespaceServer>, Client) {
    let server = NamespaceServer::start(protocol, behavior).await;
    let client = client(&[&server]);
    (server, client)
}

fn request_in(namespaces: &[&str]) -> Request<Bytes> {
    let mut request = call(&proto::UnmountRequest::default());
    for namespace in namespaces {
        request
            .headers_mut()
            .append(NAMESPACE_HEADER, namespace.parse().unwrap());
    }
    request
}

/// Relays a request as a unary call and as a stream, and returns both codes.
async fn relay_twice(client: &Client, request: Request<Bytes>) -> [Code; 2] {
    let buffered = relay(client, &request, false).await;

    let request = request.map(|body| Body::new(Full::new(body)));
    let streamed = client.relay_stream(request).await.unwrap();

    [code(&buffered.headers), code(streamed.headers())]
}

fn code(headers: &HeaderMap) -> Code {
    Status::from_header_map(headers).map_or(Code::Ok, |status| status.code())
}

#[tokio::test]
async fn every_operation_sends_the_namespace() {
    for protocol in PROTOCOLS {
        for operation in Operation::ALL {
            let (server, client) = start(protocol, Behavior::Confirms).await;
            server.state().failures.push_back(error_status(
                Code::PermissionDenied,
                "PERMISSION_DENIED",
                None,
            ));

            operation.run(&client).await.unwrap_err();

            assert_eq!(
                server.state().calls,
                ["shop/"],
                "{protocol:?} {operation:?}"
            );
        }
    }
}

#[tokio::test]
async fn no_operation_follows_a_failed_check() {
    for protocol in PROTOCOLS {
        for behavior in FAILING {
            let (server, client) = start(protocol, behavior).await;

            for operation in Operation::ALL {
                let error = operation.run(&client).await.unwrap_err();

                assert!(error.is_namespace_unsupported(), "{operation:?}: {error}");
                assert_eq!(error.code(), Code::FailedPrecondition);
                assert_eq!(error.applied(), Applied::No);
                assert!(!error.is_transient());
            }

            let codes = relay_twice(&client.in_root_namespace(), request_in(&["bank"])).await;
            assert_eq!(codes, [Code::FailedPrecondition; 2]);
            assert!(server.state().calls.is_empty(), "{protocol:?} {behavior:?}");
        }
    }
}

#[tokio::test]
async fn an_address_is_checked_once_for_each_namespace() {
    for protocol in PROTOCOLS {
        let (server, client) = start(protocol, Behavior::Confirms).await;

        for _ in 0..3 {
            write(&client).await.unwrap();
            write(&client.with_namespace("/bank/eu").unwrap())
                .await
                .unwrap();
        }
        assert_eq!(server.state().calls, ["shop/", "bank/eu/"].repeat(3));

        // A watch has its own connection.
        let denied = error_status(Code::PermissionDenied, "PERMISSION_DENIED", None);
        server.state().failures.push_back(denied);
        Operation::Watch.run(&client).await.unwrap_err();

        assert_eq!(server.state().checks, 2, "{protocol:?}");
    }
}

#[tokio::test]
async fn a_closed_connection_is_reopened_without_a_check_or_an_error() {
    let (server, client) = start(Protocol::Grpc, Behavior::Confirms).await;
    let client = client.with_retry_window(Duration::ZERO);
    write(&client).await.unwrap();

    server.restart().await;
    write(&client).await.unwrap();

    assert_eq!(server.state().checks, 1);
}

#[tokio::test]
async fn a_check_does_not_cover_another_namespace() {
    let (server, client) = start(Protocol::Grpc, Behavior::SetsHeader).await;
    write(&client).await.unwrap();

    let error = write(&client.with_namespace("bank").unwrap())
        .await
        .unwrap_err();

    assert!(error.is_namespace_unsupported(), "{error}");
    assert_eq!(server.state().calls, ["shop/"]);
}

#[tokio::test]
async fn a_failed_check_is_not_remembered() {
    let (server, client) = start(Protocol::Grpc, Behavior::DropsHeader).await;
    write(&client).await.unwrap_err();
    write(&client).await.unwrap_err();

    server.state().behavior = Behavior::Confirms;

    write(&client).await.unwrap();
}

#[tokio::test]
async fn a_failover_skips_an_address_that_drops_the_header() {
    for operation in Operation::ALL {
        let direct = NamespaceServer::start(Protocol::Grpc, Behavior::Confirms).await;
        let proxied = NamespaceServer::start(Protocol::Grpc, Behavior::DropsHeader).await;
        direct.state().failures.extend([
            error_status(Code::Unavailable, "NO_ACTIVE_NODE", Some("no")),
            error_status(Code::PermissionDenied, "PERMISSION_DENIED", None),
        ]);

        let error = operation
            .run(&client(&[&direct, &proxied]))
            .await
            .unwrap_err();

        assert_eq!(error.code(), Code::PermissionDenied, "{operation:?}");
        assert_eq!(proxied.state().checks, 1);
        assert!(proxied.state().calls.is_empty(), "{operation:?}");
    }
}

#[tokio::test]
async fn a_write_fails_over_if_the_check_is_inconclusive() {
    for behavior in [Behavior::Sealed, Behavior::Hung] {
        let first = NamespaceServer::start(Protocol::Grpc, behavior).await;
        let second = NamespaceServer::start(Protocol::Grpc, Behavior::Confirms).await;
        let builder = client(&[&first, &second]).to_builder();
        let client = builder
            .read_attempt(Duration::from_millis(200))
            .build()
            .unwrap();

        write(&client).await.unwrap();

        assert!(first.state().calls.is_empty());
        assert_eq!(second.state().calls, ["shop/"]);
    }
}

#[tokio::test]
async fn a_failed_check_does_not_hide_an_unknown_outcome() {
    let broken = NamespaceServer::start(Protocol::Grpc, Behavior::Confirms).await;
    let proxied = NamespaceServer::start(Protocol::Grpc, Behavior::DropsHeader).await;
    broken
        .state()
        .failures
        .push_back(Status::unavailable("lost"));
    let client = client(&[&broken, &proxied]).with_retry_window(Duration::ZERO);

    let deadline = time_limit(Duration::from_secs(5));
    let result = client.relay(&request_in(&["shop"]), true, deadline).await;

    assert_eq!(result.unwrap_err().applied(), Applied::Maybe);
}

#[tokio::test]
async fn calls_to_the_node_or_the_root_are_not_checked() {
    let (server, client) = start(Protocol::Grpc, Behavior::Sealed).await;

    // The responses are empty, which some of these calls reject.
    let _ = client.health("").await;
    let _ = client.seal_status().await;
    let _ = client.init(1, 1).await;
    let _ = client.unseal(b"share").await;
    write(&client.with_namespace("root").unwrap())
        .await
        .unwrap();

    assert_eq!(server.state().calls, [""; 5]);
    assert_eq!(server.state().checks, 0);
}

#[tokio::test]
async fn a_relayed_request_keeps_its_own_namespace() {
    let (server, client) = start(Protocol::Grpc, Behavior::Confirms).await;

    relay_twice(&client, request_in(&[])).await;
    relay_twice(&client, request_in(&["bank", "bank/"])).await;

    assert_eq!(server.state().calls, ["", "", "bank/", "bank/"]);
}

#[tokio::test]
async fn a_relayed_http_request_keeps_the_header_and_is_not_checked() {
    let (server, client) = start(Protocol::Grpc, Behavior::DropsHeader).await;
    let request = Request::get("/v1/kv/a")
        .header("content-type", "application/json")
        .header("connection", "X-Vault-Namespace")
        .header(NAMESPACE_HEADER, "bank");

    relay_twice(&client, request.body(Bytes::new()).unwrap()).await;

    assert_eq!(server.state().calls, ["bank"; 2]);
}

#[tokio::test]
async fn a_relayed_call_reports_a_sealed_node() {
    let (_server, client) = start(Protocol::Grpc, Behavior::Sealed).await;
    let client = client.with_retry_window(Duration::ZERO);

    let response = relay(&client, &request_in(&["bank"]), false).await;

    assert_eq!(response.headers["tenure-reason"], "SEALED");
    assert_eq!(response.headers["tenure-applied"], "no");
}

#[tokio::test]
async fn a_malformed_namespace_is_never_sent() {
    let (server, client) = start(Protocol::Grpc, Behavior::Confirms).await;

    let built = client.to_builder().namespace("shop/..").build();
    assert_eq!(built.unwrap_err().kind(), ErrorKind::Config);

    for values in [["a b", "a b"], ["root", "bank"], ["bank", ""]] {
        let codes = relay_twice(&client, request_in(&values)).await;
        assert_eq!(codes, [Code::InvalidArgument; 2]);
    }
    assert!(server.state().calls.is_empty());
}

#[tokio::test]
async fn a_write_is_retried_after_a_namespace_changed() {
    let (server, client) = start(Protocol::Grpc, Behavior::Confirms).await;
    let changed = error_status(Code::Aborted, "NAMESPACE_CHANGED", Some("no"));
    server.state().failures.push_back(changed);

    write(&client).await.unwrap();

    assert_eq!(server.state().calls, ["shop/"; 2]);
}
