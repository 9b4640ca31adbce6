//! The clients' gRPC calls. Unlike the SDK, a call makes one attempt at one node, so that the model
//! learns the outcome of every attempt.

use std::{io, marker::PhantomData, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use http::{Uri, uri::PathAndQuery};
use hyper::{
    body::Incoming,
    client::conn::http2::{self, SendRequest},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tenure_proto::{BytesCodec, Rpc};
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};
use tonic::{ConnectError, Request, Status, Streaming, body::Body, client::Grpc};
use tower::BoxError;

use crate::{
    failure::{Failure, Target},
    liveness::CALL_TIME_MAX,
    machine::{self, API_PORT},
    model::{Effect, Span},
    world::{random, world},
};

/// The deadline of a call that does not give up early.
pub const DEADLINE: Duration = Duration::from_secs(4);
/// How long a call waits for the server's response after an announced deadline.
const GRACE: Duration = Duration::from_millis(200);

/// The outcome of one attempt.
pub struct Reply<T> {
    pub span: Span,
    pub result: Result<T, Failure>,
}

impl<T> Reply<T> {
    pub fn effect(&self) -> Effect {
        (self.result.as_ref()).map_or_else(|failure| failure.effect, |_| Effect::Applied)
    }

    /// Returns the reason of the failure, or an empty string.
    pub fn reason(&self) -> &str {
        (self.result.as_ref()).map_or_else(|failure| failure.reason.as_str(), |_| "")
    }
}

/// A connection to each node. It is not a tonic channel, which would enforce a call's deadline
/// itself, and hide what the server reports at that deadline.
pub struct Client {
    connections: Arc<[Mutex<Option<SendRequest<Body>>>]>,
    /// The namespace of every call, or an empty string.
    namespace: String,
    /// The flow-control window of each stream, unless it is the default.
    stream_window_bytes: Option<u32>,
}

impl Client {
    pub fn new() -> Self {
        Self {
            connections: (0..world().plan.nodes).map(|_| Mutex::default()).collect(),
            namespace: String::new(),
            stream_window_bytes: None,
        }
    }

    /// Returns a client that uses the same connections for calls in a namespace.
    pub fn in_namespace(&self, path: &str) -> Self {
        Self {
            connections: Arc::clone(&self.connections),
            namespace: path.to_owned(),
            stream_window_bytes: self.stream_window_bytes,
        }
    }

    /// Creates a client that buffers only this much of each stream.
    pub fn with_stream_window(bytes: u32) -> Self {
        Self {
            stream_window_bytes: Some(bytes),
            ..Self::new()
        }
    }

    async fn connect(&self, node: usize) -> io::Result<SendRequest<Body>> {
        let mut current = self.connections[node].lock().await;
        if let Some(sender) = current.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(sender.clone());
        }
        let address = format!("{}:{API_PORT}", machine::address(node));
        let tcp = world().network.connect(world().clients(), &address).await?;
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.initial_stream_window_size(self.stream_window_bytes);
        let handshake = builder.handshake(TokioIo::new(tcp.stream));
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        Ok(current.insert(sender).clone())
    }

    pub fn root(&self) -> String {
        world().root_token.borrow().clone()
    }

    /// Calls any node.
    pub async fn send<R: Rpc>(&self, token: &str, request: &R) -> Reply<R::Answer> {
        self.send_to(world().any_node(), token, request).await
    }

    /// Calls a node. Some calls have a short deadline, and some give up without telling the server.
    pub async fn send_to<R: Rpc>(&self, node: usize, token: &str, request: &R) -> Reply<R::Answer> {
        let (limit, is_announced) = match random().between(1..=20) {
            _ if world().plan.liveness.is_some() => (DEADLINE, true),
            1 => (random().millis(5..=300), true),
            2 => (random().millis(5..=300), false),
            _ => (DEADLINE, true),
        };
        self.call(node, token, request, limit, is_announced).await
    }

    /// Calls a node, and gives up after `limit`. The server knows that deadline if it is announced.
    pub async fn call<R: Rpc>(
        &self,
        node: usize,
        token: &str,
        request: &R,
        limit: Duration,
        is_announced: bool,
    ) -> Reply<R::Answer> {
        let mut call = Call {
            node,
            method: R::METHOD,
            started: world().elapsed.get(),
            token,
            namespace: &self.namespace,
            deadline: is_announced.then_some(limit),
        };
        let mut limit = limit + if is_announced { GRACE } else { Duration::ZERO };
        if world().promise.covers(call.target()) {
            (call.deadline, limit) = (Some(CALL_TIME_MAX * 2), CALL_TIME_MAX);
        }
        let Reply { span, result } = self.unary(call, encode([request.clone()]), limit).await;
        let result = result.map(decode);
        Reply { span, result }
    }

    /// Repeats a call as root, at any node, until it succeeds.
    pub async fn insist<R: Rpc>(&self, request: &R) -> R::Answer {
        loop {
            let (node, root) = (world().any_node(), self.root());
            if let Ok(response) = self.call(node, &root, request, DEADLINE, true).await.result {
                return response;
            }
            sleep(random().millis(50..=200)).await;
        }
    }

    /// Calls a node once as root.
    pub async fn try_at<R: Rpc>(&self, node: usize, request: &R) -> Option<R::Answer> {
        let reply = self.call(node, &self.root(), request, DEADLINE, true).await;
        reply.result.ok()
    }

    /// Repeats a call as root, at one node, until it succeeds.
    pub async fn insist_at<R: Rpc>(&self, node: usize, request: &R) -> R::Answer {
        loop {
            if let Some(response) = self.try_at(node, request).await {
                return response;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Opens a stream. Returns `Err` if the node does not accept it within the deadline.
    pub async fn open<R: Rpc>(
        &self,
        node: usize,
        token: &str,
        requests: BoxStream<'static, Bytes>,
    ) -> Result<Messages<R::Answer>, Failure> {
        let call = Call {
            node,
            method: R::METHOD,
            started: world().elapsed.get(),
            token,
            namespace: &self.namespace,
            deadline: None,
        };
        let opened = timeout(DEADLINE, self.start(call, requests)).await;
        let opened = match opened {
            Ok(opened) => opened.map_err(|status| call.target().failure(&status)),
            Err(_) => Err(Failure::gave_up()),
        };
        let outcome = opened
            .as_ref()
            .map_or_else(|failure| &*failure.reason, |_| "opened");
        world().trace(format_args!("{call}: {outcome}"));
        opened.map(|stream| Messages(call.target(), stream, PhantomData))
    }

    async fn unary(
        &self,
        call: Call<'_>,
        request: BoxStream<'static, Bytes>,
        limit: Duration,
    ) -> Reply<Bytes> {
        let (world, start) = (world(), world().now());
        let response = timeout(limit, async {
            let _pending = world.promise.track_call(call.node);
            let mut stream = self.start(call, request).await?;
            let message = stream.message().await?;
            stream.trailers().await?;
            message.ok_or_else(|| Status::unknown("the response has no message"))
        });
        let result = match response.await {
            Ok(response) => response.map_err(|status| call.target().failure(&status)),
            Err(_) if limit >= CALL_TIME_MAX && world.promise.covers(call.target()) => {
                world.fail(format_args!("{call} took over {limit:?} in a liveness run"))
            }
            Err(_) => Err(Failure::gave_up()),
        };
        let span = Span::new(start, world.now());
        match &result {
            Ok(response) => {
                world.count("result", "success");
                let mut successes = world.successes.borrow_mut();
                *successes.entry(call.target().method).or_default() += 1;
                world.trace_bytes(response);
                world.trace(format_args!("{call} {span}: ok"));
            }
            Err(Failure { reason, effect, .. }) => {
                world.count("result", &format!("{reason}, {effect:?}"));
                world.trace(format_args!("{call} {span}: {reason}, {effect:?}"));
            }
        }
        Reply { span, result }
    }

    async fn start(
        &self,
        call: Call<'_>,
        requests: BoxStream<'static, Bytes>,
    ) -> Result<Streaming<Bytes>, Status> {
        let mut request = Request::new(requests);
        if let Some(deadline) = call.deadline {
            request.set_timeout(deadline);
        }
        for (name, text) in [
            ("x-vault-token", call.token),
            ("x-vault-namespace", call.namespace),
        ] {
            if let Ok(value) = text.parse()
                && !text.is_empty()
            {
                request.metadata_mut().insert(name, value);
            }
        }
        let service = tower::service_fn(|request| self.transmit(call.node, request));
        let mut grpc = Grpc::with_origin(service, Uri::from_static("http://tenure"));
        let path = PathAndQuery::from_static(call.method);
        let response = grpc.streaming(request, path, BytesCodec).await?;
        Ok(response.into_inner())
    }

    /// Sends a request at most once. hyper notices a graceful shutdown only at the next request,
    /// and returns that request unsent; like the SDK, this function then reconnects.
    async fn transmit(
        &self,
        node: usize,
        request: hyper::Request<Body>,
    ) -> Result<hyper::Response<Incoming>, BoxError> {
        let refused = |error: io::Error| ConnectError(error.into());

        let mut sender = self.connect(node).await.map_err(refused)?;
        let unsent = match sender.try_send_request(request).await {
            Ok(response) => return Ok(response),
            Err(mut error) => error.take_message().ok_or_else(|| error.into_error())?,
        };

        let mut sender = self.connect(node).await.map_err(refused)?;
        Ok(sender.send_request(unsent).await?)
    }
}

#[derive(Clone, Copy)]
struct Call<'a> {
    node: usize,
    method: &'static str,
    started: Duration,
    token: &'a str,
    namespace: &'a str,
    deadline: Option<Duration>,
}

impl Call<'_> {
    fn target(self) -> Target {
        Target {
            node: self.node,
            started: self.started,
            method: self.method.rsplit('/').next().unwrap_or_default(),
            is_in_namespace: !self.namespace.is_empty(),
            is_restricted: !self.token.is_empty() && self.token != *world().root_token.borrow(),
        }
    }
}

impl std::fmt::Display for Call<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (method, token) = (self.target().method, abbreviate(self.token));
        write!(f, "{} {method} as {token}", machine::name(self.node))?;
        if !self.namespace.is_empty() {
            write!(f, " in {}", self.namespace)?;
        }
        Ok(())
    }
}

/// The responses of a stream.
pub struct Messages<M>(Target, Streaming<Bytes>, PhantomData<M>);

impl<M: Message + Default> Messages<M> {
    /// Waits for the next message. The end of the stream is a failure with the reason `closed`.
    pub async fn next(&mut self, limit: Duration) -> Result<M, Failure> {
        let message = timeout(limit, self.1.message()).await;
        let message = message.map_err(|_| Failure::gave_up())?;
        let message = message.map_err(|status| self.0.failure(&status));
        let message = message.inspect_err(|failure| {
            let node = machine::name(self.0.node);
            world().count("stream closed", &failure.reason);
            world().trace(format_args!("{node} closed a stream: {}", failure.reason));
        })?;
        let message = message.ok_or_else(|| Failure::local("closed", Effect::Unknown))?;
        world().trace_bytes(&message.len().to_le_bytes());
        Ok(decode(message))
    }
}

/// Returns the end of a token or lease ID, which is enough to find it in a trace.
pub fn abbreviate(id: &str) -> &str {
    id.get(id.len().saturating_sub(6)..).unwrap_or(id)
}

/// Returns the requests of a stream.
pub fn encode<R: Message>(requests: impl IntoIterator<Item = R>) -> BoxStream<'static, Bytes> {
    let encoded = requests.into_iter().map(|one| one.encode_to_vec().into());
    stream::iter(encoded.collect::<Vec<Bytes>>()).boxed()
}

fn decode<M: Message + Default>(bytes: Bytes) -> M {
    M::decode(bytes).unwrap_or_else(|error| world().fail(format_args!("bad response: {error}")))
}
