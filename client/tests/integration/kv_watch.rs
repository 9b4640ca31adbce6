//! Tests how a kv watch resumes, against a server that plays scripted streams.

use std::{
    collections::{HashMap, VecDeque},
    pin::Pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::{Stream, StreamExt, stream};
use prost::{Message, bytes::Bytes};
use tenure_client::{
    Code, KvWatch,
    proto::{KvEvent, KvServiceWatchRequest, KvServiceWatchResponse, Rpc},
};
use tenure_proto::BytesCodec;
use tenure_testing::time_limit;
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::{Context, Poll, Service},
    server::{Grpc, ServerStreamingService},
    transport::{Server, server::TcpIncoming},
};
use tonic_types::{ErrorDetails, StatusExt};

type Script = Vec<Result<KvServiceWatchResponse, Status>>;

#[derive(Clone, Default)]
struct ScriptedServer {
    /// The messages of each stream, in the order that the streams are opened.
    scripts: Arc<Mutex<VecDeque<Script>>>,
    /// The start revision of each request.
    starts: Arc<Mutex<Vec<Option<u64>>>>,
}

impl ServerStreamingService<Bytes> for ScriptedServer {
    type Response = Bytes;
    type ResponseStream = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;
    type Future = std::future::Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let request = KvServiceWatchRequest::decode(request.into_inner()).unwrap();
        self.starts.lock().unwrap().push(request.start_revision);
        let script = self.scripts.lock().unwrap().pop_front().unwrap();
        let messages = stream::iter(script).then(|step| async {
            // The encoder sends the messages so far only when the stream is pending.
            tokio::task::yield_now().await;
            step.map(|message| Bytes::from(message.encode_to_vec()))
        });
        std::future::ready(Ok(Response::new(messages.boxed())))
    }
}

impl Service<http::Request<Body>> for ScriptedServer {
    type Response = http::Response<Body>;
    type Error = std::convert::Infallible;
    type Future = tonic::codegen::BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let server = self.clone();
        Box::pin(async move {
            if request.uri().path() != KvServiceWatchRequest::METHOD {
                return Ok(status(Code::Unimplemented, "UNKNOWN_METHOD").into_http());
            }

            Ok(Grpc::new(BytesCodec)
                .server_streaming(server, request)
                .await)
        })
    }
}

fn watch(scripts: impl IntoIterator<Item = Script>) -> (KvWatch, ScriptedServer) {
    let server = ScriptedServer::default();
    server.scripts.lock().unwrap().extend(scripts);
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let client = crate::builder()
        .address(format!("http://{}", incoming.local_addr().unwrap()))
        .read_attempt(time_limit(Duration::from_secs(60)))
        .deadline(time_limit(Duration::from_secs(60)));
    tokio::spawn(Server::builder().serve_with_incoming(server.clone(), incoming));
    let watch = client
        .build()
        .unwrap()
        .kv_watch(KvServiceWatchRequest::default());
    (watch, server)
}

fn message(path: &str, revision: u64, state_complete: bool) -> KvServiceWatchResponse {
    let path = path.to_owned();
    KvServiceWatchResponse {
        events: vec![KvEvent {
            path,
            ..KvEvent::default()
        }],
        revision,
        state_complete,
    }
}

fn status(code: Code, reason: &str) -> Status {
    let details = ErrorDetails::with_error_info(reason, "tenure", HashMap::new());
    Status::with_error_details(code, "scripted", details)
}

async fn next_paths(watch: &mut KvWatch) -> Vec<String> {
    let events = watch.next().await.unwrap().events;
    events.into_iter().map(|event| event.path).collect()
}

#[tokio::test]
async fn broken_streams_neither_repeat_nor_skip_events() {
    let (mut watch, server) = watch([
        vec![
            Ok(message("stale", 0, false)),
            Err(status(Code::Unavailable, "STOPPING")),
        ],
        vec![
            Ok(message("a", 0, false)),
            Ok(message("b", 7, true)),
            Err(status(Code::ResourceExhausted, "SLOW_CONSUMER")),
        ],
        vec![Ok(message("c", 9, false))],
        vec![Err(status(Code::OutOfRange, "COMPACTED"))],
    ]);
    assert_eq!(next_paths(&mut watch).await, ["a", "b"]);
    assert_eq!(next_paths(&mut watch).await, ["c"]);
    assert!(watch.next().await.unwrap_err().is_compacted());
    assert_eq!(watch.revision(), Some(9));
    assert_eq!(
        *server.starts.lock().unwrap(),
        [None, None, Some(8), Some(10)]
    );
}

#[tokio::test]
async fn unsupported_watches_are_recognized() {
    for (status, is_unsupported) in [
        (status(Code::InvalidArgument, "NOT_WATCHABLE"), true),
        (status(Code::PermissionDenied, "PERMISSION_DENIED"), false),
    ] {
        let error = watch([vec![Err(status)]]).0.next().await.unwrap_err();
        assert_eq!(error.is_watch_unsupported(), is_unsupported, "{error}");
    }
}
