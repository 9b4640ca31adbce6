//! Applies the size limit and the memory budget to request bodies as they arrive: HTTP bodies and
//! gRPC calls with a single request message. A gRPC message that announces too many bytes is rejected
//! before it is read. Client streams and decompressed sizes are handled in `assemble.rs`.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response, header::EXPECT};
use http_body::{Frame, SizeHint};
use tenure_places::Network;
use tonic::body::Body;
use tonic::{Code, Status};

use super::super::Edge;
use super::super::methods::Methods;
use super::super::protocol::{Protocol, brings_file};
use super::super::refusal::{Applied, refusal};
use super::bodies::{BodyBudget, Share};
use super::origin::client_of;
use super::{Next, Step};
use crate::limits::{EdgeLimits, HTTP_DRAIN_BYTES_MAX};
use crate::telemetry::{Metrics, Shed};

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

impl Step for LimitMessages {
    async fn run<N: Next>(&self, mut request: Request<Body>, next: &N) -> Response<Body> {
        if Protocol::of(&request) == Protocol::Http && brings_file(&request) {
            // Uploads are streamed, never buffered.
            return next.take(request).await;
        }
        if Protocol::of(&request) == Protocol::Http {
            return self.whole(request, next).await;
        }
        if self.methods.takes_stream(request.uri().path()) {
            return next.take(request).await;
        }
        // The decoded message outlives its body, so the charge is held until the response headers.
        let share = self.share(&request);
        // Decompression reuses this charge, so that a message is not counted twice.
        request.extensions_mut().insert(share.clone());
        let limited = |inner| Limited {
            inner,
            size: UnarySize::new(self.message_bytes_max),
            share: share.clone(),
            metrics: self.metrics.clone(),
        };
        let response = next
            .take(request.map(|inner| Body::new(limited(inner))))
            .await;
        drop(share);
        response
    }
}

impl LimitMessages {
    fn share<T>(&self, request: &Request<T>) -> Share {
        let client = client_of(request).map(|client| client.ip());
        self.bodies.share(Network::of(client))
    }

    /// Applies the limits to an HTTP request, whose whole body is one message.
    async fn whole<N: Next>(&self, request: Request<Body>, next: &N) -> Response<Body> {
        let max = self.message_bytes_max;
        let announced = http_body::Body::size_hint(request.body()).lower();
        let waits = request.headers().contains_key(EXPECT);
        let announced = usize::try_from(announced).unwrap_or(usize::MAX);
        if announced > max.saturating_add(HTTP_DRAIN_BYTES_MAX) || (announced > max && waits) {
            return too_large(max, Applied::No).into_http();
        }
        let share = self.share(&request);
        let whole = |inner| Whole {
            inner,
            read: 0,
            max,
            share: share.clone(),
            metrics: self.metrics.clone(),
        };
        let response = next
            .take(request.map(|inner| Body::new(whole(inner))))
            .await;
        drop(share);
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

    /// Counts `data`. The limit covers the whole body, because any further messages are buffered too.
    fn add(&mut self, data: &[u8]) -> Result<(), Status> {
        for (to, from) in self.prefix.iter_mut().skip(self.received).zip(data) {
            *to = *from;
        }
        self.received = self.received.saturating_add(data.len());
        let [_flag, length @ ..] = self.prefix;
        let announced = u32::from_be_bytes(length) as usize;
        match announced.max(self.received.saturating_sub(PREFIX_BYTES)) > self.message_bytes_max {
            true => Err(too_large(self.message_bytes_max, Applied::No)),
            false => Ok(()),
        }
    }
}

pub(super) fn too_large(max: usize, applied: Applied) -> Status {
    let message = format!("a message is larger than {max} bytes");
    refusal(
        Code::ResourceExhausted,
        "MESSAGE_TOO_LARGE",
        &message,
        applied,
    )
}

pub(super) fn no_room(metrics: &Metrics, applied: Applied) -> Status {
    metrics.shed(Shed::Bytes);
    let message = "the node is at its limit of request bytes; retry later, or try another node";
    refusal(Code::ResourceExhausted, "OVERLOADED", message, applied)
}

/// Returns whether a stream may have had an effect, given how many `earlier` messages were
/// delivered.
pub(super) fn applied(earlier: u64) -> Applied {
    match earlier {
        0 => Applied::No,
        _ => Applied::Maybe,
    }
}

/// A size-limited HTTP request body, whose length may be unknown until it ends.
struct Whole {
    inner: Body,
    read: usize,
    max: usize,
    share: Share,
    metrics: Arc<Metrics>,
}

impl http_body::Body for Whole {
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
            let over = self.read.saturating_sub(self.max);
            if matches!(frame, Some(Err(_))) {
                return Poll::Ready(frame);
            }
            if over == 0 {
                if !self.share.hold(self.read) {
                    return Poll::Ready(Some(Err(no_room(&self.metrics, Applied::No))));
                }
                return Poll::Ready(frame);
            }
            if frame.is_none() || over > HTTP_DRAIN_BYTES_MAX {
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

struct Limited {
    inner: Body,
    size: UnarySize,
    share: Share,
    metrics: Arc<Metrics>,
}

impl Limited {
    fn look_at(&mut self, data: &[u8]) -> Result<(), Status> {
        self.size.add(data)?;
        match self.share.hold(self.size.received) {
            true => Ok(()),
            false => Err(no_room(&self.metrics, Applied::No)),
        }
    }
}

impl http_body::Body for Limited {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        if let Poll::Ready(Some(Ok(frame))) = &polled
            && let Some(data) = frame.data_ref()
            && let Err(status) = self.look_at(data)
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
            for cut in 1..=body.len() {
                let mut size = UnarySize::new(10);
                let added = body.chunks(cut).try_for_each(|piece| size.add(piece));
                assert_eq!(added.is_ok(), fits, "{body:?} in pieces of {cut}");
            }
        }
    }

    /// Reads an unsized body of `pieces` frames of `length` bytes with a limit of 100. Also returns
    /// how many frames were consumed.
    async fn read_whole(pieces: usize, length: usize) -> (Result<usize, Status>, usize) {
        use http_body_util::{BodyExt, StreamBody};
        let given = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
        let count = given.clone();
        let frames = (0..pieces).map(move |_| {
            count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            Ok::<_, Status>(Frame::data(Bytes::from(vec![7; length])))
        });
        let whole = Whole {
            inner: Body::new(StreamBody::new(tokio_stream::iter(frames))),
            read: 0,
            max: 100,
            share: BodyBudget::default().share(Network::default()),
            metrics: Arc::default(),
        };
        let read = whole.collect().await.map(|all| all.to_bytes().len());
        (read, given.load(std::sync::atomic::Ordering::Relaxed))
    }

    #[tokio::test]
    async fn an_http_body_of_unknown_length_is_bounded_and_thrown_away_in_bounds() {
        assert_eq!(read_whole(10, 10).await.0.unwrap(), 100);
        assert_eq!(read_whole(0, 0).await.0.unwrap(), 0);
        let (read, given) = read_whole(11, 10).await;
        assert_eq!(read.unwrap_err().code(), Code::ResourceExhausted);
        assert_eq!(given, 11, "the whole body should be drained");
        let (read, given) = read_whole(100, 1 << 20).await;
        assert_eq!(read.unwrap_err().code(), Code::ResourceExhausted);
        assert!(given < 40, "{given} frames were read");
    }
}
