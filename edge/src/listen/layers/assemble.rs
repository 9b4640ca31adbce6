//! Reassembles and decompresses gRPC request messages, so that the size limit and the memory budget
//! apply to their real size.
//!
//! Below this layer, no message is compressed, and each data frame of a client stream holds exactly
//! one message with its prefix.

use std::io::Read;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use flate2::bufread::MultiGzDecoder;
use http::{HeaderValue, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tenure_admission::ClientNetwork;
use tonic::body::Body;
use tonic::{Code, Status};

use super::super::methods::Methods;
use super::super::protocol::{Protocol, is_upload};
use super::super::status::{Applied, error_status};
use super::bodies::{BodyBudget, BodyCharge};
use super::client_address::client_address;
use super::dependencies::Edge;
use super::message::{PREFIX_BYTES, applied_after, budget_exhausted, too_large};
use super::middleware::{Middleware, Next};
use super::read_ahead::read_ahead;
use crate::limits::EdgeLimits;
use crate::telemetry::Metrics;

/// Bytes that are decompressed between two checks of the limits.
const INFLATE_STEP_BYTES: u64 = 64 << 10;

#[derive(Clone, Debug)]
pub(in crate::listen) struct AssembleMessages {
    message_bytes_max: usize,
    bodies: BodyBudget,
    methods: Arc<Methods>,
    metrics: Arc<Metrics>,
}

impl AssembleMessages {
    pub fn new(limits: &EdgeLimits, edge: &Edge) -> Self {
        Self {
            message_bytes_max: limits.request_bytes_max,
            bodies: edge.bodies.clone(),
            methods: edge.methods.clone(),
            metrics: edge.metrics.clone(),
        }
    }
}

impl Middleware for AssembleMessages {
    async fn run<N: Next>(&self, mut request: Request<Body>, next: &N) -> Response<Body> {
        if Protocol::from_request(&request) == Protocol::Http {
            return next.handle(request).await;
        }

        let encoding = request.headers_mut().remove("grpc-encoding");
        let gzip = match encoding.as_ref().map(HeaderValue::as_bytes) {
            None | Some(b"identity") => false,
            Some(b"gzip") => true,
            Some(_) => return unsupported_encoding(),
        };

        let is_stream = self.methods.is_client_streaming(request.uri().path());
        if !gzip && !is_stream {
            return next.handle(request).await;
        }

        let client =
            ClientNetwork::from_address(client_address(&request).map(|client| client.ip()));
        // Snapshot uploads are exempt from read-ahead: a restore needs backpressure, and only one
        // runs at a time.
        if is_stream && !is_upload(&request) {
            let body_charge = self.bodies.new_charge(client);
            request = request.map(|body| read_ahead(body, body_charge, self.metrics.clone()));
        }

        // A decoded unary message outlives its body, so this clone keeps the message charged to the
        // memory budget until the response.
        let body_charge = request
            .extensions_mut()
            .remove::<BodyCharge>()
            .unwrap_or_else(|| self.bodies.new_charge(client));
        let request = request.map(|body| {
            let reader = MessageReader {
                body,
                pending: Bytes::new(),
                gzip,
                is_stream,
                message_bytes_max: self.message_bytes_max,
                delivered: 0,
                body_charge: body_charge.clone(),
                metrics: self.metrics.clone(),
            };

            let frames = futures_util::stream::try_unfold(reader, |mut reader| async move {
                let message = reader.next().await?;
                Ok::<_, Status>(message.map(|message| (Frame::data(message), reader)))
            });
            // Fuse the stream, because the gRPC library polls a body again after its end.
            Body::new(StreamBody::new(futures_util::StreamExt::fuse(frames)))
        });

        let response = next.handle(request).await;
        drop(body_charge);
        response
    }
}

fn unsupported_encoding() -> Response<Body> {
    let message = "unsupported grpc-encoding; use gzip or identity";
    let status = error_status(Code::Unimplemented, "UNKNOWN_METHOD", message, Applied::No);
    let mut response = status.into_http();
    let accepted = HeaderValue::from_static("gzip,identity");
    response
        .headers_mut()
        .insert("grpc-accept-encoding", accepted);
    response
}

/// Reads one message at a time from a request body, and keeps no buffer between messages.
struct MessageReader {
    body: Body,
    /// The part of the last frame that has not been consumed.
    pending: Bytes,
    gzip: bool,
    is_stream: bool,
    message_bytes_max: usize,
    delivered: u64,
    body_charge: BodyCharge,
    metrics: Arc<Metrics>,
}

impl MessageReader {
    /// Returns the next message, uncompressed and with its prefix.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if self.is_stream {
            // The handler asks for the next message, so it has finished with the previous one.
            self.charge(0)?;
        }

        if !self.wait_for_data().await? {
            return Ok(None);
        }
        if !self.is_stream && self.delivered > 0 {
            return Err(self.malformed("this method takes a single request message"));
        }

        let mut message = Vec::new();
        self.read_until(&mut message, PREFIX_BYTES).await?;
        let mut prefix = message.as_slice();
        let flag = prefix.get_u8();
        let length = prefix.get_u32() as usize;
        if flag > u8::from(self.gzip) {
            return Err(self.malformed("the compressed flag does not match grpc-encoding"));
        }
        self.check_size(length)?;

        self.read_until(&mut message, PREFIX_BYTES + length).await?;
        if flag == 1 {
            message = self.inflate(message.get(PREFIX_BYTES..).unwrap_or_default())?;
            self.charge(message.len())?;
        }

        self.delivered += 1;
        Ok(Some(message.into()))
    }

    /// Waits for more bytes. Returns `false` at the end of the body.
    async fn wait_for_data(&mut self) -> Result<bool, Status> {
        while self.pending.is_empty() {
            // An empty slice would keep the frame's allocation alive.
            self.pending = Bytes::new();
            let Some(frame) = self.body.frame().await else {
                return Ok(false);
            };
            self.pending = frame?.into_data().unwrap_or_default();
        }
        Ok(true)
    }

    /// Extends `message` to `length` bytes. Bytes are charged to the memory budget as they arrive,
    /// not when their length is announced.
    async fn read_until(&mut self, message: &mut Vec<u8>, length: usize) -> Result<(), Status> {
        while message.len() < length {
            if !self.wait_for_data().await? {
                return Err(self.malformed("the request ends in the middle of a message"));
            }
            let count = self.pending.len().min(length - message.len());
            self.charge(message.len() + count)?;
            message.extend_from_slice(&self.pending.split_to(count));
        }
        Ok(())
    }

    fn inflate(&self, compressed: &[u8]) -> Result<Vec<u8>, Status> {
        let mut decoder = MultiGzDecoder::new(compressed);
        let mut message = vec![0; PREFIX_BYTES];
        loop {
            let step = decoder
                .by_ref()
                .take(INFLATE_STEP_BYTES)
                .read_to_end(&mut message);
            if step.map_err(|_| self.malformed("the message is not valid gzip"))? == 0 {
                break;
            }
            self.check_size(message.len() - PREFIX_BYTES)?;
            self.charge(compressed.len() + message.len())?;
        }
        let length = (message.len() - PREFIX_BYTES) as u32;
        message.splice(1..PREFIX_BYTES, length.to_be_bytes());
        Ok(message)
    }

    fn check_size(&self, length: usize) -> Result<(), Status> {
        if length > self.message_bytes_max {
            return Err(too_large(
                self.message_bytes_max,
                applied_after(self.delivered),
            ));
        }
        Ok(())
    }

    fn charge(&self, bytes: usize) -> Result<(), Status> {
        if self.body_charge.set_bytes(bytes) {
            Ok(())
        } else {
            Err(budget_exhausted(
                &self.metrics,
                applied_after(self.delivered),
            ))
        }
    }

    fn malformed(&self, message: &str) -> Status {
        let applied = applied_after(self.delivered * u64::from(self.is_stream));
        error_status(Code::InvalidArgument, "MALFORMED_MESSAGE", message, applied)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::{Compression, write::GzEncoder};
    use futures_util::{FutureExt, StreamExt, stream};

    use super::*;
    use crate::limits::REQUEST_BYTES_FREE;

    const MAX: usize = 1 << 20;

    fn framed(flag: u8, payload: &[u8]) -> Vec<u8> {
        [&[flag][..], &(payload.len() as u32).to_be_bytes(), payload].concat()
    }

    fn gzipped(payload: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(payload).unwrap();
        framed(1, &encoder.finish().unwrap())
    }

    /// Returns a reader of a stream that sends `bytes` in frames of `frame_size` bytes, then goes
    /// idle.
    fn reader(budget: &BodyBudget, bytes: &[u8], frame_size: usize) -> MessageReader {
        let frames = bytes.chunks(frame_size).map(Bytes::copy_from_slice);
        let frames: Vec<Result<_, Status>> = frames.map(|data| Ok(Frame::data(data))).collect();
        MessageReader {
            body: Body::new(StreamBody::new(
                stream::iter(frames).chain(stream::pending()),
            )),
            pending: Bytes::new(),
            gzip: true,
            is_stream: true,
            message_bytes_max: MAX,
            delivered: 0,
            body_charge: budget.new_charge(ClientNetwork::default()),
            metrics: Arc::default(),
        }
    }

    #[tokio::test]
    async fn messages_are_reassembled_from_any_frames() {
        let payloads: [&[u8]; 4] = [b"first", b"", b"third", b""];
        let [a, b, c, d] = payloads;
        let bytes = [gzipped(a), framed(0, b), framed(0, c), gzipped(d)].concat();
        for frame_size in 1..=bytes.len() {
            let mut reader = reader(&BodyBudget::default(), &bytes, frame_size);
            for payload in payloads {
                assert_eq!(reader.next().await.unwrap().unwrap(), framed(0, payload));
            }
        }
    }

    #[tokio::test]
    async fn the_real_size_is_charged_and_released_when_the_stream_is_idle() {
        for size in [1_000, 100_000, MAX] {
            for bytes in [gzipped(&vec![7; size]), framed(0, &vec![7; size])] {
                let budget = BodyBudget::default();
                let mut reader = reader(&budget, &bytes, 16 << 10);
                reader.next().await.unwrap();
                let expected = (PREFIX_BYTES + size).saturating_sub(REQUEST_BYTES_FREE);
                assert_eq!(budget.request_bytes(), expected);
                assert!(reader.next().now_or_never().is_none());
                assert_eq!(budget.request_bytes(), 0);
            }
        }
    }

    #[tokio::test]
    async fn oversized_and_invalid_messages_are_rejected() {
        let (large, small) = (BodyBudget::default(), BodyBudget::new(MAX));
        for (budget, bytes, error) in [
            (&large, gzipped(&vec![7; MAX + 1]), "larger than"),
            (&large, framed(0, &vec![7; MAX + 1]), "larger than"),
            (&small, gzipped(&vec![7; MAX]), "limit of request bytes"),
            (&large, framed(1, b"plain text, not gzip"), "not valid gzip"),
            (&large, framed(2, b""), "compressed flag"),
        ] {
            let status = reader(budget, &bytes, MAX).next().await.unwrap_err();
            assert!(status.message().contains(error), "{status:?}");
            assert_eq!(budget.request_bytes(), 0);
        }
    }
}
