//! Applies the size limit and the memory budget to request bodies as they arrive: HTTP bodies and
//! gRPC calls with a single request message. A gRPC message that announces too many bytes is
//! rejected before it is read. Client streams and decompressed sizes are handled in `assemble.rs`.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response, header::EXPECT};
use http_body::{Frame, SizeHint};
use tenure_admission::ClientNetwork;
use tonic::body::Body;
use tonic::{Code, Status};

use super::super::methods::Methods;
use super::super::protocol::{Protocol, is_upload};
use super::super::status::{Applied, error_status};
use super::bodies::{BodyBudget, BodyCharge};
use super::client_address::client_address;
use super::dependencies::Edge;
use super::middleware::{Middleware, Next};
use crate::limits::{EdgeLimits, HTTP_DRAIN_BYTES_MAX};
use crate::telemetry::{Metrics, ShedReason};

/// The length of a gRPC message's prefix: one flag byte and a four-byte length.
pub(super) const PREFIX_BYTES: usize = 5;

#[derive(Clone, Debug)]
pub(in crate::listen) struct LimitMessages {
    message_bytes_max: usize,
    bodies: BodyBudget,
    methods: Arc<Methods>,
    metrics: Arc<Metrics>,
}

impl LimitMessages {
    pub fn new(limits: &EdgeLimits, edge: &Edge) -> Self {
        Self {
            message_bytes_max: limits.request_bytes_max,
            bodies: edge.bodies.clone(),
            methods: edge.methods.clone(),
            metrics: edge.metrics.clone(),
        }
    }
}

impl Middleware for LimitMessages {
    async fn run<N: Next>(&self, mut request: Request<Body>, next: &N) -> Response<Body> {
        if Protocol::from_request(&request) == Protocol::Http && is_upload(&request) {
            // Uploads are streamed, never buffered.
            return next.handle(request).await;
        }
        if Protocol::from_request(&request) == Protocol::Http {
            return self.limit_http(request, next).await;
        }
        if self.methods.is_client_streaming(request.uri().path()) {
            return next.handle(request).await;
        }

        // The decoded message outlives its body, so the charge is held until the response headers.
        let body_charge = self.new_body_charge(&request);
        // Decompression reuses this charge, so that a message is not counted twice.
        request.extensions_mut().insert(body_charge.clone());
        let limited = |inner| LimitedGrpcBody {
            inner,
            size: UnarySize::new(self.message_bytes_max),
            body_charge: body_charge.clone(),
            metrics: self.metrics.clone(),
        };

        let response = next
            .handle(request.map(|inner| Body::new(limited(inner))))
            .await;
        drop(body_charge);
        response
    }
}

impl LimitMessages {
    fn new_body_charge<T>(&self, request: &Request<T>) -> BodyCharge {
        let client = client_address(request).map(|client| client.ip());
        self.bodies.new_charge(ClientNetwork::from_address(client))
    }

    /// Applies the limits to an HTTP request, whose whole body is one message.
    async fn limit_http<N: Next>(&self, request: Request<Body>, next: &N) -> Response<Body> {
        let max = self.message_bytes_max;
        let announced = http_body::Body::size_hint(request.body()).lower();
        let expects_continue = request.headers().contains_key(EXPECT);
        let announced = usize::try_from(announced).unwrap_or(usize::MAX);
        if announced > max.saturating_add(HTTP_DRAIN_BYTES_MAX)
            || (announced > max && expects_continue)
        {
            return too_large(max, Applied::No).into_http();
        }

        let body_charge = self.new_body_charge(&request);
        let limited = |inner| LimitedHttpBody {
            inner,
            read: 0,
            max,
            body_charge: body_charge.clone(),
            metrics: self.metrics.clone(),
        };

        let response = next
            .handle(request.map(|inner| Body::new(limited(inner))))
            .await;
        drop(body_charge);
        response
    }
}

/// Tracks the size of a gRPC request body that holds a single message.
#[derive(Debug)]
struct UnarySize {
    message_bytes_max: usize,
    prefix: [u8; PREFIX_BYTES],
    received: usize,
}

impl UnarySize {
    fn new(message_bytes_max: usize) -> Self {
        Self {
            message_bytes_max,
            prefix: [0; PREFIX_BYTES],
            received: 0,
        }
    }

    /// Counts `data`. The limit covers the whole body, because any further messages are buffered
    /// too.
    fn add(&mut self, data: &[u8]) -> Result<(), Status> {
        for (to, from) in self.prefix.iter_mut().skip(self.received).zip(data) {
            *to = *from;
        }
        self.received = self.received.saturating_add(data.len());
        let [_flag, length @ ..] = self.prefix;
        let announced = u32::from_be_bytes(length) as usize;
        if announced.max(self.received.saturating_sub(PREFIX_BYTES)) > self.message_bytes_max {
            return Err(too_large(self.message_bytes_max, Applied::No));
        }
        Ok(())
    }
}

pub(super) fn too_large(max: usize, applied: Applied) -> Status {
    let message = format!("a message is larger than {max} bytes");
    error_status(
        Code::ResourceExhausted,
        "MESSAGE_TOO_LARGE",
        &message,
        applied,
    )
}

pub(super) fn budget_exhausted(metrics: &Metrics, applied: Applied) -> Status {
    metrics.shed(ShedReason::Bytes);
    let message = "the node is at its limit of request bytes; retry later, or try another node";
    error_status(Code::ResourceExhausted, "OVERLOADED", message, applied)
}

/// Returns whether a stream may have had an effect, given how many messages were already
/// `delivered` to its handler.
pub(super) fn applied_after(delivered: u64) -> Applied {
    match delivered {
        0 => Applied::No,
        _ => Applied::Maybe,
    }
}

/// A size-limited HTTP request body, whose length may be unknown until it ends.
struct LimitedHttpBody {
    inner: Body,
    read: usize,
    max: usize,
    body_charge: BodyCharge,
    metrics: Arc<Metrics>,
}

impl http_body::Body for LimitedHttpBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
            let length = match &frame {
                Some(Ok(frame)) => frame.data_ref().map_or(0, Bytes::len),
                _ => 0,
            };
            self.read = self.read.saturating_add(length);
            let excess = self.read.saturating_sub(self.max);

            if matches!(frame, Some(Err(_))) {
                return Poll::Ready(frame);
            }
            if excess == 0 {
                if !self.body_charge.set_bytes(self.read) {
                    return Poll::Ready(Some(Err(budget_exhausted(&self.metrics, Applied::No))));
                }
                return Poll::Ready(frame);
            }
            if frame.is_none() || excess > HTTP_DRAIN_BYTES_MAX {
                return Poll::Ready(Some(Err(too_large(self.max, Applied::No))));
            }
            // The body is oversized: discard the frame and keep draining.
        }
    }

    fn is_end_stream(&self) -> bool {
        // An oversized body has not ended until it has yielded its error.
        self.read <= self.max && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

struct LimitedGrpcBody {
    inner: Body,
    size: UnarySize,
    body_charge: BodyCharge,
    metrics: Arc<Metrics>,
}

impl LimitedGrpcBody {
    fn account(&mut self, data: &[u8]) -> Result<(), Status> {
        self.size.add(data)?;
        if self.body_charge.set_bytes(self.size.received) {
            Ok(())
        } else {
            Err(budget_exhausted(&self.metrics, Applied::No))
        }
    }
}

impl http_body::Body for LimitedGrpcBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        if let Poll::Ready(Some(Ok(frame))) = &polled
            && let Some(data) = frame.data_ref()
            && let Err(status) = self.account(data)
        {
            return Poll::Ready(Some(Err(status)));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(length: usize) -> Vec<u8> {
        let mut bytes = vec![0];
        bytes.extend((length as u32).to_be_bytes());
        bytes.resize(PREFIX_BYTES + length, 7);
        bytes
    }

    #[test]
    fn the_limit_covers_the_announced_length_and_the_whole_body() {
        let announced_only = message(11)[..PREFIX_BYTES].to_vec();
        let two_messages = [message(10), message(0)].concat();
        for (body, fits) in [
            (message(10), true),
            (announced_only, false),
            (two_messages, false),
        ] {
            for chunk_size in 1..=body.len() {
                let mut size = UnarySize::new(10);
                let added = body
                    .chunks(chunk_size)
                    .try_for_each(|chunk| size.add(chunk));
                assert_eq!(added.is_ok(), fits, "{body:?} in chunks of {chunk_size}");
            }
        }
    }

    /// Reads an unsized body of `frame_count` frames of `length` bytes with a limit of 100. Also
    /// returns how many frames were consumed.
    async fn read_http_body(frame_count: usize, length: usize) -> (Result<usize, Status>, usize) {
        use http_body_util::{BodyExt, StreamBody};
        let consumed = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
        let count = consumed.clone();
        let frames = (0..frame_count).map(move |_| {
            count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            Ok::<_, Status>(Frame::data(Bytes::from(vec![7; length])))
        });
        let body = LimitedHttpBody {
            inner: Body::new(StreamBody::new(tokio_stream::iter(frames))),
            read: 0,
            max: 100,
            body_charge: BodyBudget::default().new_charge(ClientNetwork::default()),
            metrics: Arc::default(),
        };
        let read = body.collect().await.map(|all| all.to_bytes().len());
        (read, consumed.load(std::sync::atomic::Ordering::Relaxed))
    }

    #[tokio::test]
    async fn unsized_http_body_is_limited_and_draining_is_bounded() {
        assert_eq!(read_http_body(10, 10).await.0.unwrap(), 100);
        assert_eq!(read_http_body(0, 0).await.0.unwrap(), 0);
        let (read, consumed) = read_http_body(11, 10).await;
        assert_eq!(read.unwrap_err().code(), Code::ResourceExhausted);
        assert_eq!(consumed, 11, "the whole body should be drained");
        let (read, consumed) = read_http_body(100, 1 << 20).await;
        assert_eq!(read.unwrap_err().code(), Code::ResourceExhausted);
        assert!(consumed < 40, "{consumed} frames were read");
    }
}
