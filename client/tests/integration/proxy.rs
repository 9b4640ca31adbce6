//! A reverse proxy that loses trailers, in front of a fake server that accepts gRPC-Web.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard},
};

use http::{Request, Response, Version};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::bytes::Bytes;
use rustls::{ServerConfig, crypto::aws_lc_rs::default_provider, pki_types::PrivateKeyDer};
use tenure_client::{Builder, PROBE_HEADER, Secret};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream, UnixListener},
};
use tokio_rustls::TlsAcceptor;
use tonic::{body::Body, transport::Channel};
use tonic_web::GrpcWebLayer;
use tower::{Layer, ServiceExt};

use crate::fake::{Fake, ROOT, RunningFake};

/// The protocol between the client and the proxy.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Front {
    Http1,
    Http2,
    Tls,
    TlsWithoutAlpn,
}

pub const FRONTS: [Front; 4] = [
    Front::Http1,
    Front::Http2,
    Front::Tls,
    Front::TlsWithoutAlpn,
];

/// What happens to a call's response after the server has executed the call.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Status(u16),
    Truncate(usize),
}

#[derive(Default)]
pub struct State {
    pub next_fault: Option<Fault>,
    /// The number of requests that get a 503 before the proxy has a server.
    pub outage: usize,
    pub rejects_grpc_web: bool,
    /// The prefix of the paths whose trailers are forwarded.
    pub grpc_paths: Option<&'static str>,
    /// The prefix of the paths that the proxy rejects with a gRPC status of its own.
    pub unrouted_paths: Option<&'static str>,
    /// The number of the probe, from 1, that reaches a hung node.
    pub hung_probe: Option<usize>,
    pub probes: usize,
    /// The content type of each request that is not a probe.
    pub calls: Vec<String>,
}

pub struct Proxy {
    pub server: RunningFake,
    pub url: String,
    front: Front,
    ca_pem: String,
    acceptor: TlsAcceptor,
    upstream: Channel,
    state: Mutex<State>,
}

impl Proxy {
    pub async fn start(front: Front) -> Arc<Self> {
        let server = Fake::new().serve().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scheme = match front {
            Front::Http1 | Front::Http2 => "http",
            Front::Tls | Front::TlsWithoutAlpn => "https",
        };

        let identity = rcgen::generate_simple_self_signed(["proxy.test".to_owned()]).unwrap();
        let key = PrivateKeyDer::try_from(identity.signing_key.serialize_der()).unwrap();
        let mut tls = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![identity.cert.der().clone()], key)
            .unwrap();
        if front == Front::Tls {
            tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        }

        let proxy = Arc::new(Self {
            url: format!("{scheme}://{}", listener.local_addr().unwrap()),
            upstream: Channel::from_shared(server.url()).unwrap().connect_lazy(),
            ca_pem: identity.cert.pem(),
            acceptor: Arc::new(tls).into(),
            state: Mutex::default(),
            server,
            front,
        });

        tokio::spawn(Arc::clone(&proxy).listen(listener));
        proxy
    }

    pub fn builder(&self) -> Builder {
        crate::builder()
            .address(&self.url)
            .ca_pem(self.ca_pem.clone())
            .tls_server_name("proxy.test")
            .token(Secret::new(ROOT))
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    async fn listen(self: Arc<Self>, listener: TcpListener) {
        while let Ok((tcp, _)) = listener.accept().await {
            tokio::spawn(Arc::clone(&self).accept(tcp));
        }
    }

    pub async fn listen_on_socket(self: Arc<Self>, listener: UnixListener) {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(Arc::clone(&self).serve(stream));
        }
    }

    async fn accept(self: Arc<Self>, tcp: TcpStream) {
        if self.url.starts_with("http:") {
            self.serve(tcp).await;
        } else if let Ok(tls) = self.acceptor.accept(tcp).await {
            self.serve(tls).await;
        }
    }

    async fn serve(self: Arc<Self>, io: impl AsyncRead + AsyncWrite + Unpin) {
        let io = TokioIo::new(io);
        let service = service_fn(|request| {
            let proxy = Arc::clone(&self);
            async move { Ok::<_, Infallible>(proxy.respond(request).await) }
        });

        if self.front == Front::Http2 {
            let builder = conn::http2::Builder::new(TokioExecutor::new());
            let _ = builder.serve_connection(io, service).await;
        } else {
            let builder = conn::http1::Builder::new();
            let _ = builder.serve_connection(io, service).await;
        }
    }

    /// Like the most restrictive proxies, buffers both the request and the response.
    async fn respond(&self, request: Request<Incoming>) -> Response<Body> {
        if let Some(response) = self.admit(&request) {
            return response;
        }

        let probes = self.state().probes;
        if self
            .state()
            .hung_probe
            .take_if(|number| *number == probes)
            .is_some()
        {
            std::future::pending::<()>().await;
        }

        let (mut head, body) = request.into_parts();
        head.version = Version::HTTP_2;
        head.headers.remove("host");
        let is_probe = head.headers.contains_key(PROBE_HEADER);
        let grpc_paths = self.state().grpc_paths;
        let keeps_trailers = grpc_paths.is_some_and(|prefix| head.uri.path().starts_with(prefix));

        let body = Full::new(body.collect().await.unwrap().to_bytes());
        let server = GrpcWebLayer::new().layer(self.upstream.clone());
        let response = server
            .oneshot(Request::from_parts(head, body))
            .await
            .unwrap();

        let fault = self.state().next_fault.take_if(|_| !is_probe);
        if keeps_trailers && fault.is_none() {
            return response;
        }

        let (head, body) = response.into_parts();
        let mut body = body.collect().await.unwrap().to_bytes();
        match fault {
            Some(Fault::Status(status)) => return page(status),
            Some(Fault::Truncate(length)) => body.truncate(length),
            None => {}
        }

        Response::from_parts(head, Body::new(Full::new(body)))
    }

    /// Records a request, and returns its response if it does not reach the server.
    fn admit(&self, request: &Request<Incoming>) -> Option<Response<Body>> {
        let mut state = self.state();
        let headers = request.headers();
        let content_type = headers["content-type"].to_str().unwrap();

        if headers.contains_key(PROBE_HEADER) {
            assert!(!headers.contains_key("authorization"));
            state.probes += 1;
        } else {
            state.calls.push(content_type.to_owned());
        }

        if state.outage > 0 {
            state.outage -= 1;
            return Some(page(503));
        }

        if state
            .unrouted_paths
            .is_some_and(|prefix| request.uri().path().starts_with(prefix))
        {
            return Some(tonic::Status::unimplemented("").into_http());
        }

        let rejection = Response::builder().status(415).header("grpc-status", "12");
        (state.rejects_grpc_web && content_type.contains("grpc-web"))
            .then(|| rejection.body(Body::empty()).unwrap())
    }
}

fn page(status: u16) -> Response<Body> {
    Response::builder()
        .status(status)
        .header("content-type", "text/html")
        .body(Body::new(Full::new(Bytes::from_static(b"<html></html>"))))
        .unwrap()
}
