//! A server with a chosen response to the namespace check. It records each call's namespace, and
//! responds with an empty message.

use std::{
    collections::VecDeque,
    convert::Infallible,
    future::{pending, ready},
    sync::{Arc, Mutex, MutexGuard},
};

use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::{Message, bytes::Bytes};
use tenure_client::{
    Code, NAMESPACE_HEADER, PROBE_HEADER,
    proto::{self, Rpc},
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
};
use tonic::{Status, body::Body};

use crate::fake::error_status;

/// How the server responds to the namespace check.
#[derive(Clone, Copy, Debug, Default)]
pub enum Behavior {
    #[default]
    Confirms,
    /// A proxy removes the header.
    DropsHeader,
    /// A proxy sets the header to `shop/`.
    SetsHeader,
    Rejects(Code),
    Sealed,
    Hung,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Protocol {
    Grpc,
    WebOverHttp2,
    WebOverHttp1,
}

#[derive(Default)]
pub struct State {
    pub behavior: Behavior,
    pub checks: usize,
    /// The namespace of each request that is neither a probe nor a check.
    pub calls: Vec<String>,
    /// The errors of the next calls.
    pub failures: VecDeque<Status>,
}

pub struct NamespaceServer {
    pub url: String,
    protocol: Protocol,
    state: Mutex<State>,
    /// Each connection holds a receiver.
    restarts: watch::Sender<()>,
}

impl NamespaceServer {
    pub async fn start(protocol: Protocol, behavior: Behavior) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Arc::new(Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            protocol,
            state: Mutex::default(),
            restarts: watch::Sender::new(()),
        });
        server.state().behavior = behavior;

        tokio::spawn(Arc::clone(&server).listen(listener));
        server
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Closes all connections gracefully, so that no call fails.
    pub async fn restart(&self) {
        self.restarts.send_replace(());
        self.restarts.closed().await;
    }

    async fn listen(self: Arc<Self>, listener: TcpListener) {
        while let Ok((tcp, _)) = listener.accept().await {
            tcp.set_nodelay(true).unwrap();
            tokio::spawn(Arc::clone(&self).serve(TokioIo::new(tcp)));
        }
    }

    async fn serve(self: Arc<Self>, io: TokioIo<TcpStream>) {
        let mut restarts = self.restarts.subscribe();
        let protocol = self.protocol;
        let service = service_fn(move |request| Arc::clone(&self).respond(request));

        if protocol == Protocol::WebOverHttp1 {
            let connection = conn::http1::Builder::new().serve_connection(io, service);
            tokio::select! {
                _ = connection => {}
                _ = restarts.changed() => {}
            }
            return;
        }

        let builder = conn::http2::Builder::new(TokioExecutor::new());
        let mut connection = Box::pin(builder.serve_connection(io, service));
        tokio::select! {
            _ = &mut connection => return,
            _ = restarts.changed() => {}
        }

        connection.as_mut().graceful_shutdown();
        let _ = connection.await;
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, Infallible> {
        let (head, body) = request.into_parts();
        let namespace = head.headers.get(NAMESPACE_HEADER);
        let namespace = namespace.map_or("", |value| value.to_str().unwrap());
        tokio::spawn(body.collect());

        let result = if head.uri.path() == proto::CheckNamespaceSupportRequest::METHOD {
            assert!(!head.headers.contains_key("authorization"));
            self.check(namespace).await
        } else if head.headers.contains_key(PROBE_HEADER) {
            Ok(Vec::new())
        } else {
            self.record(namespace)
        };

        Ok(match result {
            Ok(message) => self.success(&head.headers, &message),
            Err(status) => status.into_http(),
        })
    }

    fn record(&self, namespace: &str) -> Result<Vec<u8>, Status> {
        let mut state = self.state();
        state.calls.push(namespace.to_owned());
        state.failures.pop_front().map_or(Ok(Vec::new()), Err)
    }

    async fn check(&self, namespace: &str) -> Result<Vec<u8>, Status> {
        self.state().checks += 1;
        let behavior = self.state().behavior;

        let received = match behavior {
            Behavior::Confirms => namespace,
            Behavior::DropsHeader => "",
            Behavior::SetsHeader => "shop/",
            Behavior::Rejects(code) => return Err(error_status(code, "REJECTED", None)),
            Behavior::Sealed => return Err(error_status(Code::Unavailable, "SEALED", None)),
            Behavior::Hung => pending().await,
        };

        let response = proto::CheckNamespaceSupportResponse {
            namespace_path: received.to_owned(),
        };
        Ok(response.encode_to_vec())
    }

    fn success(&self, request_headers: &HeaderMap, message: &[u8]) -> Response<Body> {
        let content_type = request_headers["content-type"].to_str().unwrap();
        let mut frames = vec![0, 0, 0, 0, u8::try_from(message.len()).unwrap()];
        frames.extend_from_slice(message);
        if content_type.contains("grpc-web") {
            frames.extend_from_slice(b"\x80\0\0\0\x0fgrpc-status:0\r\n");
        }

        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", "0".parse().unwrap());
        let trailers = (self.protocol == Protocol::Grpc).then_some(Ok(trailers));
        let body = Full::new(Bytes::from(frames)).with_trailers(ready(trailers));

        let response = Response::builder().header("content-type", content_type);
        response.body(Body::new(body)).unwrap()
    }
}
