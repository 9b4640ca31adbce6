use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, watch};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::{Ca, ID, State};
use crate::spiffe::api::WorkloadApi;
use crate::spiffe::config::SpiffeConfig;
use crate::spiffe::proto::{self, spiffe_workload_api_client::SpiffeWorkloadApiClient};
use crate::spiffe::socket::Socket;
use crate::spiffe::source::Source;

struct Server {
    client: SpiffeWorkloadApiClient<Channel>,
    state: watch::Sender<State>,
    path: PathBuf,
    _task: AbortOnDropHandle<std::convert::Infallible>,
    _dir: tempfile::TempDir,
}

async fn serve(state: State) -> Server {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("api.sock");
    let state = watch::Sender::new(state);
    let source = Source {
        config: SpiffeConfig {
            role: String::new(),
            mount: String::new(),
            socket: None,
            directory: None,
        },
        sessions: watch::channel(None).1,
        relogin: Default::default(),
        state: state.clone(),
        reading: Default::default(),
    };
    let api = WorkloadApi {
        source: Arc::new(source),
        mints: Semaphore::new(1),
    };

    let task = tokio::spawn(Socket::bind(&path).await.unwrap().serve(api));
    let client = SpiffeWorkloadApiClient::connect(format!("unix://{}", path.display()));
    Server {
        client: client.await.unwrap(),
        state,
        path,
        _task: AbortOnDropHandle::new(task),
        _dir: dir,
    }
}

fn request<T: Default>() -> Request<T> {
    let mut request = Request::new(T::default());
    let value = "true".parse().unwrap();
    request.metadata_mut().insert("workload.spiffe.io", value);
    request
}

fn code<T>(result: Result<T, Status>) -> Code {
    result.err().map_or(Code::Ok, |status| status.code())
}

#[tokio::test]
async fn nothing_is_served_before_the_first_list_or_after_a_denial() {
    let ca = Ca::new();
    let denied = ca.state(Some(ca.issue(2999)), json!([{"id": ID}]));
    for (state, expected) in [
        (State::default(), Code::Unavailable),
        (denied, Code::PermissionDenied),
    ] {
        let mut server = serve(state).await;
        let client = &mut server.client;
        let mut jwt = request::<proto::JwtsvidRequest>();
        jwt.get_mut().audience.push("stock".to_owned());

        let codes = [
            code(client.fetch_x509svid(request()).await),
            code(client.fetch_x509_bundles(request()).await),
            code(client.fetch_jwt_bundles(request()).await),
            code(client.fetch_jwtsvid(jwt).await),
            code(client.validate_jwtsvid(request()).await),
        ];
        assert_eq!(codes, [expected; 5]);
    }
}

#[tokio::test]
async fn invalid_requests_are_rejected() {
    let mut server = serve(Ca::new().state(None, json!([]))).await;
    let client = &mut server.client;
    let no_header = client
        .fetch_x509_bundles(proto::X509BundlesRequest {})
        .await;
    assert_eq!(code(no_header), Code::InvalidArgument);
    assert_eq!(
        code(client.fetch_jwtsvid(request()).await),
        Code::InvalidArgument
    );
    assert_eq!(
        code(client.validate_jwtsvid(request()).await),
        Code::InvalidArgument
    );

    let mut large = request::<proto::ValidateJwtsvidRequest>();
    large.get_mut().svid = "a".repeat(20_000);
    assert_eq!(code(client.validate_jwtsvid(large).await), Code::OutOfRange);
}

#[tokio::test]
async fn a_stream_sends_only_changes_until_a_denial() {
    let (old_ca, new_ca) = (Ca::new(), Ca::new());
    let (old, new) = (old_ca.issue(2999), new_ca.issue(2999));
    let mut server = serve(old_ca.state(Some(old.clone()), json!([]))).await;
    let mut svids = server
        .client
        .fetch_x509svid(request())
        .await
        .unwrap()
        .into_inner();
    let mut bundles = server
        .client
        .fetch_x509_bundles(request())
        .await
        .unwrap()
        .into_inner();

    let first = svids.message().await.unwrap().unwrap().svids.remove(0);
    assert_eq!(
        (first.spiffe_id.as_str(), &first.x509_svid),
        (ID, &old.leaf.der)
    );
    assert_eq!(first.x509_svid_key, *old.key);
    let bundle = bundles.message().await.unwrap().unwrap().bundles;
    assert_eq!(bundle["spiffe://example.org"], old_ca.0.der().to_vec());

    // Each call lets the streams see the state before it changes again.
    for state in [
        old_ca.state(Some(old.clone()), json!([{"id": "another"}])),
        new_ca.state(Some(old), json!([])),
        new_ca.state(Some(new.clone()), json!([])),
    ] {
        server.state.send_replace(state);
        assert_eq!(
            code(server.client.fetch_jwt_bundles(request()).await),
            Code::Ok
        );
    }
    let second = svids.message().await.unwrap().unwrap().svids.remove(0);
    assert_eq!(second.x509_svid, new.leaf.der);
    assert_eq!(second.bundle, new_ca.0.der().to_vec());
    let bundle = bundles.message().await.unwrap().unwrap().bundles;
    assert_eq!(bundle["spiffe://example.org"], second.bundle);

    server
        .state
        .send_replace(new_ca.state(Some(new), json!([{"id": ID}])));
    assert_eq!(code(svids.message().await), Code::PermissionDenied);
    assert_eq!(code(bundles.message().await), Code::PermissionDenied);
}

#[tokio::test]
async fn a_request_with_a_path_as_its_authority_gets_a_response() {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    let server = serve(State::default()).await;
    let mut stream = UnixStream::connect(&server.path).await.unwrap();
    let opening = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let headers = b"\0\0\x0a\x01\x05\0\0\0\x01\x83\x86\x84A\x05/a/bc";
    stream
        .write_all(&[opening.as_slice(), headers].concat())
        .await
        .unwrap();

    let mut head = [0; 9];
    while head[3] != HEADERS {
        stream.read_exact(&mut head).await.unwrap();
        stream
            .read_exact(&mut vec![0; head[2].into()])
            .await
            .unwrap();
        assert_ne!(head[3], RESET);
    }
}

#[tokio::test]
async fn only_a_stale_socket_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("api.sock");
    // Unlike a closed listener, this socket refuses connections even if a child inherits it.
    tokio::net::UnixSocket::new_stream()
        .unwrap()
        .bind(&path)
        .unwrap();

    let socket = Socket::bind(&path).await.unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o660);
    assert!(Socket::bind(&path).await.is_err());
    drop(socket);
    assert!(!path.exists());

    std::fs::write(&path, "data").unwrap();
    assert!(Socket::bind(&path).await.is_err());
    assert!(path.is_file());
}
