//! Tests of the listeners with well-behaved and misbehaving clients, over real sockets.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Request, Response};
use hyper_util::rt::TokioIo;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status};
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_types::StatusExt;
use tower::Service;

use tenure_admission::SlotLimits;
use tenure_testing::time_limit;

use super::*;
use crate::config::{LogConfig, LogFormat, LogLevel, TlsFiles};
use crate::telemetry::{LogTarget, Metrics, start_logs};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The memory budget for request bodies. One client may use a quarter of it.
const BODIES_BYTES: usize = 16 << 20;

/// A test service. The `service` field of a health check selects its behaviour.
#[derive(Clone, Default)]
struct TestService {
    release: Arc<Notify>,
    running: Arc<AtomicUsize>,
    max_running: Arc<AtomicUsize>,
    headers: Arc<Mutex<Vec<String>>>,
    client: Arc<Mutex<Option<SocketAddr>>>,
}

#[tonic::async_trait]
impl Health for TestService {
    async fn check(
        &self,
        request: tonic::Request<HealthCheckRequest>,
    ) -> Result<tonic::Response<HealthCheckResponse>, Status> {
        let names = request.metadata().keys().map(|key| format!("{key:?}"));
        *self.headers.lock().unwrap() = names.collect();
        *self.client.lock().unwrap() = request.remote_addr();
        assert!(request.extensions().get::<RequestId>().is_some());
        assert!(request.extensions().get::<Deadline>().is_some());
        let now = self.running.fetch_add(1, Ordering::SeqCst) + 1;
        let running = self.running.clone();
        let _count = RunningGuard(running);
        self.max_running.fetch_max(now, Ordering::SeqCst);
        match request.get_ref().service.as_str() {
            "wait" => self.release.notified().await,
            // Simulates the pipeline accepting a valid token.
            "token" => request
                .extensions()
                .get::<ConnInfo>()
                .unwrap()
                .mark_authenticated(),
            "pause" => tokio::time::sleep(Duration::from_millis(50)).await,
            "panic" => panic!(
                "{}",
                request.get_ref().service.replace("panic", "hvs.canary")
            ),
            _ => {}
        }
        Ok(tonic::Response::new(HealthCheckResponse { status: 1 }))
    }

    type WatchStream = tokio_stream::Pending<Result<HealthCheckResponse, Status>>;

    async fn watch(
        &self,
        _: tonic::Request<HealthCheckRequest>,
    ) -> Result<tonic::Response<Self::WatchStream>, Status> {
        Ok(tonic::Response::new(tokio_stream::pending()))
    }
}

struct RunningGuard(Arc<AtomicUsize>);

impl Drop for RunningGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl TestService {
    /// Returns the service, with `/test.Play/…` as an alias that does not count as a health check.
    fn service(&self) -> BoxedService {
        use tower::ServiceExt;
        let routes = Routes::new(HealthServer::new(self.clone()));
        BoxedService::new(routes.map_request(|mut request: Request<Body>| {
            let path = request
                .uri()
                .path()
                .replace("/test.Play/", "/grpc.health.v1.Health/");
            *request.uri_mut() = path.parse().unwrap();
            request
        }))
    }
}

fn edge() -> Edge {
    let mut methods = Methods::default();
    methods.add("/test.Play/Check");
    methods
        .add_descriptors(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .unwrap();
    assert_eq!(
        methods.name("/grpc.health.v1.Health/Watch").as_str(),
        "/grpc.health.v1.Health/Watch"
    );
    Edge {
        metrics: Arc::new(Metrics::new()),
        methods: Arc::new(methods),
        bodies: BodyBudget::new(BODIES_BYTES),
        operators: OperatorMatcher::new(|headers, _| {
            let token = headers.get("x-vault-token");
            token.is_some_and(|token| token == "root")
        }),
        http_error,
    }
}

/// A simplified version of the server's conversion of errors for HTTP clients.
fn http_error(error: &Status) -> Response<Body> {
    let status = match error.code() {
        Code::ResourceExhausted => 413,
        _ => 400,
    };
    let text = format!("{{\"errors\":[{:?}]}}", error.message());
    let response = Response::builder().status(status);
    response.body(Body::new(text)).unwrap()
}

struct Server {
    address: SocketAddr,
    test_service: TestService,
    edge: Edge,
    stop: CancellationToken,
    tls: Option<TlsReload>,
    done: tokio::task::JoinHandle<DrainOutcome>,
}

async fn serve(tls: ListenerTls, limits: EdgeLimits) -> Server {
    serve_behind(ProxyTrust::default(), tls, limits).await
}

async fn serve_behind(proxies: ProxyTrust, tls: ListenerTls, limits: EdgeLimits) -> Server {
    let config = ListenerConfig {
        address: ListenAddress::Tcp("127.0.0.1:0".parse().unwrap()),
        tls,
        health_address: None,
        limits,
        proxies,
    };
    let listener = ClientListener::bind(&config).await.unwrap();
    let address = listener.address().tcp().unwrap();
    let tls = listener.tls_reload();
    let (test_service, edge, stop) = (TestService::default(), edge(), CancellationToken::new());
    let done = tokio::spawn(serve_clients(
        listener,
        test_service.service(),
        edge.clone(),
        stop.clone(),
    ));
    Server {
        address,
        test_service,
        edge,
        stop,
        tls,
        done,
    }
}

async fn serve_plaintext(limits: EdgeLimits) -> Server {
    serve(ListenerTls::Disabled, limits).await
}

impl Server {
    async fn channel(&self) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.address))
            .unwrap()
            .connect()
            .await
            .unwrap()
    }

    fn has_metric(&self, line: &str) -> bool {
        self.edge
            .metrics
            .encode()
            .unwrap()
            .lines()
            .any(|l| l == line)
    }
}

async fn call_path(
    channel: Channel,
    path: &'static str,
    request: tonic::Request<HealthCheckRequest>,
) -> Result<tonic::Response<HealthCheckResponse>, Status> {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready()
        .await
        .map_err(|e| Status::unavailable(e.to_string()))?;
    let codec = tonic_prost::ProstCodec::<HealthCheckRequest, HealthCheckResponse>::default();
    grpc.unary(request, http::uri::PathAndQuery::from_static(path), codec)
        .await
}

fn check_request(behaviour: &str) -> tonic::Request<HealthCheckRequest> {
    tonic::Request::new(HealthCheckRequest {
        service: behaviour.to_owned(),
    })
}

async fn call(
    channel: Channel,
    behaviour: &str,
) -> Result<tonic::Response<HealthCheckResponse>, Status> {
    call_path(channel, "/test.Play/Check", check_request(behaviour)).await
}

async fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + time_limit(TIMEOUT);
    while !condition() {
        assert!(
            tokio::time::Instant::now() < deadline,
            "timed out waiting for {description}"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[track_caller]
fn assert_rejected(status: &Status, code: Code, reason: &str, applied: &str) {
    assert_eq!(status.code(), code, "{status:?}");
    let info = status.get_details_error_info().expect("ErrorInfo");
    assert_eq!(
        (info.domain.as_str(), info.reason.as_str()),
        ("tenure", reason)
    );
    assert_eq!(
        info.metadata.get("applied").map(String::as_str),
        Some(applied)
    );
}

/// Asserts that the server closes the connection.
async fn assert_closed(mut stream: TcpStream) {
    let mut bytes = Vec::new();
    let read = tokio::time::timeout(time_limit(TIMEOUT), stream.read_to_end(&mut bytes)).await;
    assert!(read.is_ok(), "the connection is still open");
}

#[tokio::test]
async fn call_gets_a_request_id_and_is_counted() {
    let server = serve_plaintext(EdgeLimits::default()).await;
    let mut request = check_request("");
    for header in ["x-tenure-internal-node", "x-forwarded-for", "forwarded"] {
        request
            .metadata_mut()
            .insert(header, "1.2.3.4".parse().unwrap());
    }
    let response = call_path(server.channel().await, "/test.Play/Check", request)
        .await
        .unwrap();
    assert!(response.metadata().get("x-request-id").is_some());
    let seen = server.test_service.headers.lock().unwrap().join(" ");
    assert!(
        !seen.contains("forwarded") && !seen.contains("internal"),
        "{seen}"
    );
    wait_until("the count", || {
        server.has_metric("tenure_requests_total{method=\"/test.Play/Check\",code=\"OK\"} 1")
    })
    .await;
    // An unknown path never becomes a metric label.
    let error = call_path(server.channel().await, "/made.Up/Path", check_request(""))
        .await
        .unwrap_err();
    assert_eq!(error.code(), Code::Unimplemented);
    wait_until("the count", || {
        server.has_metric("tenure_requests_total{method=\"unknown\",code=\"UNIMPLEMENTED\"} 1")
    })
    .await;
}

#[tokio::test]
async fn oversized_message_is_rejected_and_the_connection_survives() {
    let server = serve_plaintext(EdgeLimits {
        request_bytes_max: 64,
        ..EdgeLimits::default()
    })
    .await;
    let channel = server.channel().await;
    for size in [65, 1 << 20] {
        let error = call(channel.clone(), &"x".repeat(size)).await.unwrap_err();
        assert_rejected(&error, Code::ResourceExhausted, "MESSAGE_TOO_LARGE", "no");
    }
    call(channel, &"x".repeat(60)).await.unwrap();
}

#[tokio::test]
async fn oversized_headers_are_rejected_and_the_connection_survives() {
    let server = serve_plaintext(EdgeLimits {
        header_bytes_max: 4 << 10,
        ..EdgeLimits::default()
    })
    .await;
    let channel = server.channel().await;
    let mut request = check_request("");
    request
        .metadata_mut()
        .insert("x-large", "x".repeat(8 << 10).parse().unwrap());
    assert!(
        call_path(channel.clone(), "/test.Play/Check", request)
            .await
            .is_err()
    );
    call(channel, "").await.unwrap();
}

#[tokio::test]
async fn silent_and_slow_clients_are_disconnected() {
    let limits = EdgeLimits {
        handshake_max: Duration::from_millis(100),
        ..EdgeLimits::default()
    };
    let server = serve_plaintext(limits.clone()).await;
    let silent = TcpStream::connect(server.address).await.unwrap();
    let mut slow = TcpStream::connect(server.address).await.unwrap();
    slow.write_all(b"PRI * HTTP").await.unwrap();
    assert_closed(silent).await;
    assert_closed(slow).await;
    wait_until("both counted", || {
        server.has_metric("tenure_connections_ended_total{listener=\"client\",reason=\"silent\"} 2")
    })
    .await;
    let dir = tempfile::tempdir().unwrap();
    let (files, _) = certificate(dir.path());
    let server = serve(ListenerTls::Files(files.clone()), limits).await;
    assert_closed(TcpStream::connect(server.address).await.unwrap()).await;
    wait_until("a timeout", || {
        server.has_metric("tenure_tls_errors_total{listener=\"client\",reason=\"timeout\"} 1")
    })
    .await;
    // With the short timeout, a stalled client would count as silent.
    let server = serve(ListenerTls::Files(files), EdgeLimits::default()).await;
    let mut garbage = TcpStream::connect(server.address).await.unwrap();
    garbage.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    assert_closed(garbage).await;
    wait_until("a failure", || {
        server.has_metric("tenure_tls_errors_total{listener=\"client\",reason=\"handshake\"} 1")
    })
    .await;
}

/// Sends raw HTTP/1.1 bytes and reads until the server closes the connection.
async fn http1(address: SocketAddr, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut response = Vec::new();
    let read = stream.read_to_end(&mut response);
    let _ = tokio::time::timeout(time_limit(TIMEOUT), read)
        .await
        .unwrap();
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test]
#[ignore = "system: real time"]
async fn http1_clients_get_json_errors_and_are_limited() {
    let limits = EdgeLimits {
        connection_idle_max: Duration::from_millis(300),
        handshake_max: Duration::from_millis(100),
        request_bytes_max: 64,
        header_bytes_max: 8 << 10,
        ..EdgeLimits::default()
    };
    let server = serve_plaintext(limits).await;
    // A request shorter than the HTTP/2 preface does not count as silence.
    let response = http1(server.address, b"GET /a HTTP/1.1\r\n\r\n").await;
    assert!(response.starts_with("HTTP/1.1 4"), "{response}");
    let silent = "tenure_connections_ended_total{listener=\"client\",reason=\"silent\"} 1";
    assert!(!server.has_metric(silent));
    // Two requests share one connection, which closes after the idle timeout.
    let twice = "GET /a HTTP/1.1\r\n\r\n".repeat(2);
    let response = http1(server.address, twice.as_bytes()).await;
    assert_eq!(response.matches("HTTP/1.1 ").count(), 2, "{response}");
    assert!(response.contains("{\"errors\":["), "{response}");
    // An incomplete request head does not keep the connection open.
    http1(server.address, b"GET /a HTTP/1.1\r\nhost: a\r\nx-half").await;
    // Oversized bodies are rejected from their Content-Length, with or without `Expect`.
    let expects_continue =
        "POST /a HTTP/1.1\r\nhost: a\r\nexpect: 100-continue\r\ncontent-length: 65\r\n\r\n";
    let response = http1(server.address, expects_continue.as_bytes()).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    let long = "POST /a HTTP/1.1\r\nhost: a\r\ncontent-length: 50000000\r\n\r\n";
    let response = http1(server.address, long.as_bytes()).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    // An oversized request head.
    let head = format!("GET /a HTTP/1.1\r\nx: {}\r\n\r\n", "a".repeat(9 << 10));
    let response = http1(server.address, head.as_bytes()).await;
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
    let many = format!("GET /a HTTP/1.1\r\n{}\r\n", "x: a\r\n".repeat(101));
    let response = http1(server.address, many.as_bytes()).await;
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
}

#[tokio::test]
#[ignore = "system: real time"]
async fn idle_and_old_connections_are_closed() {
    let idle = EdgeLimits {
        connection_idle_max: Duration::from_millis(100),
        ..EdgeLimits::default()
    };
    let old = EdgeLimits {
        connection_age_max: Duration::from_millis(100),
        ..EdgeLimits::default()
    };
    for limits in [idle, old] {
        let server = serve_plaintext(limits).await;
        let channel = server.channel().await;
        call(channel.clone(), "").await.unwrap();
        wait_until("the connection to close", || {
            server.has_metric("tenure_connections{listener=\"client\"} 0")
        })
        .await;
        // The client reconnects transparently.
        call(channel, "").await.unwrap();
    }
}

#[tokio::test]
async fn streams_above_the_limit_wait() {
    let server = serve_plaintext(EdgeLimits {
        concurrent_streams_max: 2,
        ..EdgeLimits::default()
    })
    .await;
    let channel = server.channel().await;
    call(channel.clone(), "").await.unwrap();
    let calls = (0..10).map(|_| call(channel.clone(), "pause"));
    for result in futures_util::future::join_all(calls).await {
        result.unwrap();
    }
    assert!(server.test_service.max_running.load(Ordering::SeqCst) <= 2);
}

#[tokio::test]
async fn overload_sheds_requests_but_not_health_checks() {
    let server = serve_plaintext(EdgeLimits {
        inflight_requests_max: 1,
        ..EdgeLimits::default()
    })
    .await;
    let channel = server.channel().await;
    let busy = tokio::spawn(call(channel.clone(), "wait"));
    wait_until("a busy node", || {
        server.test_service.running.load(Ordering::SeqCst) == 1
    })
    .await;
    let error = call(channel.clone(), "").await.unwrap_err();
    assert_rejected(&error, Code::ResourceExhausted, "OVERLOADED", "no");
    call_path(
        channel.clone(),
        "/grpc.health.v1.Health/Check",
        check_request(""),
    )
    .await
    .unwrap();
    assert!(server.has_metric("tenure_requests_shed_total{reason=\"full\"} 1"));
    server.test_service.release.notify_one();
    busy.await.unwrap().unwrap();
    call(channel, "").await.unwrap();
}

/// Returns a request that announces `announced` bytes, sends `sent` of them and then stalls.
fn partial_request(announced: u32, sent: usize) -> Request<Body> {
    use futures_util::StreamExt;
    let prefix = [&[0][..], &announced.to_be_bytes()].concat();
    let chunks = std::iter::once(prefix).chain((0..sent >> 10).map(|_| vec![7; 1 << 10]));
    let frames = chunks.map(|chunk| Ok::<_, Status>(http_body::Frame::data(chunk.into())));
    let body = futures_util::stream::iter(frames).chain(futures_util::stream::pending());
    let body = Body::new(http_body_util::StreamBody::new(body));
    Request::post("/test.Play/Check")
        .header("content-type", "application/grpc")
        .body(body)
        .unwrap()
}

/// Bodies that have only partly arrived must count against the memory budget.
#[tokio::test]
async fn partial_bodies_share_a_budget_and_small_calls_succeed() {
    const SENT: usize = 512 << 10;
    let server = serve_plaintext(EdgeLimits::default()).await;
    let mut stalled = tokio::task::JoinSet::new();
    let calls = 64;
    for _ in 0..calls {
        let mut channel = server.channel().await;
        stalled.spawn(async move {
            std::future::poll_fn(|cx| channel.poll_ready(cx))
                .await
                .unwrap();
            channel.call(partial_request(4 << 20, SENT)).await.unwrap()
        });
    }
    // At most `fit` calls are admitted, and the rest are rejected.
    let fit = SlotLimits::with_total(BODIES_BYTES).per_client / SENT;
    for _ in 0..calls - fit {
        let response = tokio::time::timeout(time_limit(TIMEOUT), stalled.join_next()).await;
        let response = response.expect("a rejection").unwrap().unwrap();
        let status = Status::from_header_map(response.headers()).unwrap();
        assert_rejected(&status, Code::ResourceExhausted, "OVERLOADED", "no");
    }
    let channel = server.channel().await;
    call(channel.clone(), "").await.unwrap();
    stalled.shutdown().await;
    wait_until("the bytes to be released", || {
        server.has_metric("tenure_requests_inflight 0")
    })
    .await;
    call(channel, &"x".repeat(2 << 20)).await.unwrap();
}

#[tokio::test]
async fn open_streams_are_limited_and_released() {
    let server = serve_plaintext(EdgeLimits {
        open_calls_max: 1,
        ..EdgeLimits::default()
    })
    .await;
    let channel = server.channel().await;
    // Authenticate first, because an unauthenticated connection would be preempted.
    call(channel.clone(), "token").await.unwrap();
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<HealthCheckRequest, HealthCheckResponse>::default();
    let path = http::uri::PathAndQuery::from_static("/test.Play/Watch");
    let stream = grpc
        .server_streaming(check_request(""), path, codec)
        .await
        .unwrap();
    let error = call(channel.clone(), "").await.unwrap_err();
    assert_rejected(&error, Code::ResourceExhausted, "OVERLOADED", "no");
    drop(stream);
    wait_until("the stream to close", || {
        server.has_metric("tenure_requests_inflight 0")
    })
    .await;
    call(channel, "").await.unwrap();
}

#[tokio::test]
#[ignore = "system: real time"]
async fn deadlines_abort_calls() {
    let limits = EdgeLimits {
        request_duration_max: Duration::from_millis(50),
        ..EdgeLimits::default()
    };
    let server = serve_plaintext(limits.clone()).await;
    let error = call(server.channel().await, "wait").await.unwrap_err();
    assert_rejected(&error, Code::DeadlineExceeded, "DEADLINE_EXCEEDED", "maybe");
    wait_until("the handler to stop", || {
        server.test_service.running.load(Ordering::SeqCst) == 0
    })
    .await;
    // Call the stack directly, so that a gRPC client's own timer does not fire first.
    for (timeout, code, applied) in [
        ("20m", Code::DeadlineExceeded, "maybe"),
        ("0S", Code::DeadlineExceeded, "no"),
        ("1s", Code::InvalidArgument, "no"),
        ("99999999H", Code::DeadlineExceeded, "maybe"),
    ] {
        let service = stack::client_stack(server.test_service.service(), &limits, None, &edge());
        let mut request = Request::new(Body::new(http_body_util::Full::from(
            &b"\0\0\0\0\x06\x0a\x04wait"[..],
        )));
        *request.uri_mut() = Uri::from_static("/test.Play/Check");
        *request.method_mut() = http::Method::POST;
        request
            .headers_mut()
            .insert("content-type", "application/grpc".parse().unwrap());
        request
            .headers_mut()
            .insert("grpc-timeout", timeout.parse().unwrap());
        let response = tower::ServiceExt::oneshot(service, request).await.unwrap();
        let status = Status::from_header_map(response.headers()).unwrap();
        let info = status.get_details_error_info().unwrap();
        assert_eq!(
            (status.code(), info.metadata["applied"].as_str()),
            (code, applied),
            "{timeout}"
        );
    }
}

#[tokio::test]
async fn panic_fails_only_its_own_call() {
    let server = serve_plaintext(EdgeLimits::default()).await;
    let channel = server.channel().await;
    let error = call(channel.clone(), "panic").await.unwrap_err();
    assert_rejected(&error, Code::Internal, "INTERNAL", "maybe");
    assert!(!format!("{error:?}").contains("canary"));
    call(channel, "").await.unwrap();
}

#[tokio::test]
async fn shutdown_drains_in_flight_calls() {
    let server = serve_plaintext(EdgeLimits {
        drain_max: time_limit(TIMEOUT),
        ..EdgeLimits::default()
    })
    .await;
    let busy = tokio::spawn(call(server.channel().await, "wait"));
    wait_until("a call", || {
        server.test_service.running.load(Ordering::SeqCst) == 1
    })
    .await;
    server.stop.cancel();
    let deadline = tokio::time::Instant::now() + time_limit(TIMEOUT);
    while TcpStream::connect(server.address).await.is_ok() {
        assert!(
            tokio::time::Instant::now() < deadline,
            "the listener still accepts connections"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(!server.done.is_finished());
    server.test_service.release.notify_one();
    busy.await.unwrap().unwrap();
    let drained = tokio::time::timeout(time_limit(TIMEOUT), server.done)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(drained, DrainOutcome { force_closed: 0 });
}

#[tokio::test]
async fn shutdown_closes_calls_after_the_drain_timeout() {
    let limits = EdgeLimits {
        drain_max: Duration::from_millis(100),
        ..EdgeLimits::default()
    };
    let server = serve_plaintext(limits).await;
    let busy = tokio::spawn(call(server.channel().await, "wait"));
    wait_until("a call", || {
        server.test_service.running.load(Ordering::SeqCst) == 1
    })
    .await;
    server.stop.cancel();
    let drained = tokio::time::timeout(time_limit(TIMEOUT), server.done)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(drained, DrainOutcome { force_closed: 1 });
    assert!(busy.await.unwrap().is_err());
}

/// Writes a new certificate for localhost.
fn certificate(dir: &Path) -> (TlsFiles, CertificateDer<'static>) {
    let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let files = TlsFiles::new(dir.join("cert.pem"), dir.join("key.pem"));
    std::fs::write(&files.cert_file, generated.cert.pem()).unwrap();
    std::fs::write(&files.key_file, generated.signing_key.serialize_pem()).unwrap();
    (
        files,
        CertificateDer::from_pem_slice(generated.cert.pem().as_bytes()).unwrap(),
    )
}

/// Makes a call over TLS, trusting only `trusted`.
async fn call_tls(address: SocketAddr, trusted: &CertificateDer<'static>) -> Result<(), String> {
    call_tls_after(b"", address, trusted).await
}

/// Like [`call_tls`], but sends `preamble` in plaintext before the handshake.
async fn call_tls_after(
    preamble: &'static [u8],
    address: SocketAddr,
    trusted: &CertificateDer<'static>,
) -> Result<(), String> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(trusted.clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let connect = tower::service_fn(move |_: Uri| {
        let connector = connector.clone();
        async move {
            let mut tcp = TcpStream::connect(address).await?;
            tcp.write_all(preamble).await?;
            let name = ServerName::try_from("localhost").unwrap();
            connector.connect(name, tcp).await.map(TokioIo::new)
        }
    });
    let endpoint = Endpoint::from_static("http://localhost");
    let channel = endpoint
        .connect_with_connector(connect)
        .await
        .map_err(|e| e.to_string())?;
    call(channel, "").await.map(drop).map_err(|e| e.to_string())
}

#[tokio::test]
async fn reload_applies_valid_certificates_and_rejects_invalid_ones() {
    let dir = tempfile::tempdir().unwrap();
    let (mut files, first) = certificate(dir.path());
    files.reload_interval = Duration::from_secs(3600);
    let server = serve(ListenerTls::Files(files.clone()), EdgeLimits::default()).await;
    let reload = server.tls.clone().unwrap();
    call_tls(server.address, &first).await.unwrap();
    // The new certificate is in place, but its key is not yet.
    let key = std::fs::read(&files.key_file).unwrap();
    let (_, second) = certificate(dir.path());
    let new_key = std::fs::read(&files.key_file).unwrap();
    std::fs::write(&files.key_file, key).unwrap();
    assert!(matches!(
        reload.reload(None).await,
        Err(TlsError::Mismatch(_))
    ));
    call_tls(server.address, &first).await.unwrap();
    std::fs::write(&files.key_file, new_key).unwrap();
    reload.reload(None).await.unwrap();
    call_tls(server.address, &second).await.unwrap();
    assert!(call_tls(server.address, &first).await.is_err());
    let key_text = std::fs::read_to_string(&files.key_file).unwrap();
    std::fs::write(&files.key_file, "hvs.canary").unwrap();
    let error = reload.reload(None).await.unwrap_err().to_string();
    assert!(
        error.contains("tls_key_file") && !error.contains("canary"),
        "{error}"
    );
    std::fs::write(&files.key_file, key_text).unwrap();

    // Every certificate of a joined chain is served, and a damaged one fails the reload.
    let leaf = std::fs::read_to_string(&files.cert_file).unwrap();
    std::fs::write(&files.cert_file, leaf.trim_end().repeat(2)).unwrap();
    reload.reload(None).await.unwrap();
    std::fs::write(&files.cert_file, [&leaf, &leaf[1..]].concat()).unwrap();
    assert!(reload.reload(None).await.is_err());
    assert_eq!(reload.validity().len(), 2);

    std::fs::remove_file(&files.cert_file).unwrap();
    assert!(matches!(
        reload.reload(None).await,
        Err(TlsError::Read {
            key: "tls_cert_file",
            ..
        })
    ));
    call_tls(server.address, &second).await.unwrap();
}

#[tokio::test]
async fn certificates_are_replaced_when_the_files_change() {
    let dir = tempfile::tempdir().unwrap();
    let (mut files, _) = certificate(dir.path());
    files.reload_interval = Duration::from_millis(20);
    let server = serve(ListenerTls::Files(files), EdgeLimits::default()).await;
    let (_, second) = certificate(dir.path());
    let deadline = tokio::time::Instant::now() + time_limit(TIMEOUT);
    while call_tls(server.address, &second).await.is_err() {
        assert!(
            tokio::time::Instant::now() < deadline,
            "the new certificate is not in use"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn client_certificates_can_be_required() {
    let dir = tempfile::tempdir().unwrap();
    let (mut files, server_cert) = certificate(dir.path());
    files.client_ca_file = Some(files.cert_file.clone());
    let server = serve(ListenerTls::Files(files.clone()), EdgeLimits::default()).await;
    call_tls(server.address, &server_cert).await.unwrap();
    files.require_client_cert = true;
    let server = serve(ListenerTls::Files(files), EdgeLimits::default()).await;
    assert!(call_tls(server.address, &server_cert).await.is_err());
}

#[derive(Clone, Default)]
struct Captured(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Captured {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

// Uses a single-threaded runtime, because the subscriber is thread-local.
#[tokio::test]
async fn no_metadata_value_reaches_the_log_at_trace() {
    // Re-run in a separate process. `tracing` caches callsite interest globally, and concurrent
    // tests use other subscribers or none.
    const CHILD_MARKER: &str = "TENURE_TEST_ALONE";
    if std::env::var_os(CHILD_MARKER).is_none() {
        let test_binary = std::env::current_exe().unwrap();
        let name = "listen::tests::no_metadata_value_reaches_the_log_at_trace";
        let child = std::process::Command::new(test_binary)
            .args(["--exact", name, "--nocapture"])
            .env(CHILD_MARKER, "1")
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&child.stdout);
        assert!(
            child.status.success() && stdout.contains("1 passed"),
            "{stdout}"
        );
        return;
    }
    let captured = Captured::default();
    let config = LogConfig {
        level: LogLevel::Trace,
        format: LogFormat::Json,
    };
    let target = LogTarget::Writer(Box::new(captured.clone()));
    let (subscriber, handle) = start_logs(config, target, &Metrics::new()).unwrap();
    let _installed = tracing::subscriber::set_default(subscriber);
    let limits = EdgeLimits {
        request_bytes_max: 64,
        ..EdgeLimits::default()
    };
    let server = serve_plaintext(limits).await;
    let channel = server.channel().await;
    for behaviour in ["", "panic", &"hvs.canary".repeat(20)] {
        for path in ["/test.Play/Check", "/hvs.canary/hvs.canary"] {
            let mut request = check_request(behaviour);
            let metadata = request.metadata_mut();
            metadata.insert("authorization", "Bearer hvs.canary".parse().unwrap());
            metadata.insert("x-vault-token", "hvs.canary".parse().unwrap());
            metadata.insert("x-other", "hvs.canary".parse().unwrap());
            metadata.insert("x-request-id", "hvs.canary".parse().unwrap());
            let _ = call_path(channel.clone(), path, request).await;
        }
    }
    // Repeat over HTTP/1.1, with the canary in the path, query, headers and body.
    for verb in ["GET", "POST", "hvs.canary"] {
        let request = format!(
            "{verb} /v1/hvs.canary?token=hvs.canary HTTP/1.1\r\nhost: hvs.canary\r\nconnection: \
             close\r\nx-vault-token: hvs.canary\r\nauthorization: Bearer hvs.canary\r\nx-other: \
             hvs.canary\r\ncontent-length: 12\r\n\r\n\"hvs.canary\""
        );
        http1(server.address, request.as_bytes()).await;
    }
    server.stop.cancel();
    server.done.await.unwrap();
    handle.flush_completely();
    let text = String::from_utf8(captured.0.lock().unwrap().clone()).unwrap();
    assert!(
        text.contains("request done") && text.contains("TLS IS OFF"),
        "{text}"
    );
    assert!(text.contains("\"method\":\"/test.Play/Check\""), "{text}");
    assert!(!text.contains("canary"), "{text}");
}

mod fairness;
mod proxies;
mod resets;
mod socket;
mod unknown_outcome;

#[tokio::test]
async fn health_listener_serves_only_health_checks() {
    let stop = CancellationToken::new();
    let health = BoxedService::new(Routes::new(HealthServer::new(TestService::default())));
    let listener = HealthListener::bind("127.0.0.1:0".parse().unwrap())
        .await
        .unwrap();
    let address = listener.address().tcp().unwrap();
    let done = tokio::spawn(serve_health(listener, health, edge(), stop.clone()));
    let channel = Endpoint::from_shared(format!("http://{address}"))
        .unwrap()
        .connect()
        .await
        .unwrap();
    let check = "/grpc.health.v1.Health/Check";
    let response = call_path(channel.clone(), check, check_request(""))
        .await
        .unwrap();
    assert_eq!(response.into_inner().status, 1);
    let other = call_path(
        channel.clone(),
        "/tenure.v1.TokenService/Create",
        check_request(""),
    )
    .await;
    assert_eq!(other.unwrap_err().code(), Code::Unimplemented);
    let error = call_path(channel, check, check_request(&"x".repeat(2048)))
        .await
        .unwrap_err();
    assert_rejected(&error, Code::ResourceExhausted, "MESSAGE_TOO_LARGE", "no");
    stop.cancel();
    tokio::time::timeout(time_limit(TIMEOUT), done)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn metrics_are_served_over_http() {
    use crate::telemetry::{MetricsListener, serve_metrics};
    let listener = MetricsListener::bind("127.0.0.1:0".parse().unwrap())
        .await
        .unwrap();
    let address = listener.address();
    let metrics = Arc::new(Metrics::new());
    let stop = CancellationToken::new();
    let done = tokio::spawn(serve_metrics(listener, metrics, stop.clone()));
    for (request, expected) in [
        (
            "GET /metrics HTTP/1.1\r\nhost: a\r\n\r\n",
            "tenure_requests_inflight 0",
        ),
        ("GET / HTTP/1.1\r\nhost: a\r\n\r\n", "404 Not Found"),
        (
            "POST /metrics HTTP/1.1\r\nhost: a\r\ncontent-length: 0\r\n\r\n",
            "405 Method",
        ),
        ("nonsense\r\n\r\n", "400 Bad Request"),
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut text = String::new();
        tokio::time::timeout(time_limit(TIMEOUT), stream.read_to_string(&mut text))
            .await
            .unwrap()
            .unwrap();
        assert!(text.contains(expected), "{text}");
    }
    stop.cancel();
    tokio::time::timeout(time_limit(TIMEOUT), done)
        .await
        .unwrap()
        .unwrap();
}
