//! Message framing for the streaming methods.
//!
//! The gRPC library keeps a stream's buffers at the size of its largest message until the stream
//! ends, which no memory budget could release. Here each message has a buffer of its own.

use std::io::Write;

use bytes::{Buf, Bytes};
use flate2::{Compression, write::GzEncoder};
use futures_util::{
    Stream, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use http::{HeaderMap, HeaderValue, Response, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use prost::Message;
use tenure_proto::Rpc;
use tonic::{Code, Status, body::Body};

use super::entries;
use crate::error::Error;

/// One flag byte and four length bytes precede each message.
const PREFIX_BYTES: usize = 5;

/// Decodes the messages of a request. The listener delivers one uncompressed message per frame.
pub(super) fn requests<R: Rpc>(body: Body) -> BoxStream<'static, Result<R, Status>> {
    body.into_data_stream().map(|frame| decode(frame?)).boxed()
}

/// Decodes a request that consists of a single message.
pub(super) async fn single<R: Rpc>(
    request: http::Request<Body>,
) -> Result<tonic::Request<R>, Status> {
    let (head, body) = request.into_parts();
    let message = requests(body).try_next().await?.ok_or_else(malformed)?;
    let request = http::Request::from_parts(head, message);
    Ok(tonic::Request::from_http(request))
}

fn decode<R: Rpc>(mut frame: Bytes) -> Result<R, Status> {
    let prefix = (frame.try_get_u8().ok(), frame.try_get_u32().ok());
    if prefix != (Some(0), u32::try_from(frame.len()).ok()) {
        return Err(malformed());
    }
    entries::check(R::METHOD, &frame)?;
    R::decode(frame).map_err(|_| malformed())
}

fn malformed() -> Status {
    let message = "failed to decode the request message";
    Error::new(Code::InvalidArgument, "MALFORMED_MESSAGE", message).into()
}

/// Returns whether the client accepts gzip-compressed messages.
pub(super) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let accepted = headers
        .get("grpc-accept-encoding")
        .and_then(|value| value.to_str().ok());
    accepted.is_some_and(|list| list.split(',').any(|name| name.trim() == "gzip"))
}

/// Creates a response that sends `messages`, followed by the first error or by OK.
pub(super) fn response<M: Message + 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
    gzip: bool,
) -> Response<Body> {
    let frames = stream::unfold(Some(messages.boxed()), move |messages| async move {
        let mut messages = messages?;
        let next = messages.next().await;
        let status = match next.map(|message| encode(&message?, gzip)) {
            Some(Ok(data)) => return Some((Ok(Frame::data(data)), Some(messages))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };

        let mut trailers = HeaderMap::new();
        let added = status.add_header(&mut trailers);
        Some((added.map(|()| Frame::trailers(trailers)), None))
    });

    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE);
    if gzip {
        headers.insert("grpc-encoding", HeaderValue::from_static("gzip"));
    }

    response
}

fn encode(message: &impl Message, gzip: bool) -> Result<Bytes, Status> {
    let mut payload = message.encode_to_vec();
    if gzip {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let compressed = encoder.write_all(&payload).and_then(|()| encoder.finish());
        payload = compressed.map_err(|_| Error::internal("failed to compress a message"))?;
    }
    let length = u32::try_from(payload.len())
        .map_err(|_| Error::internal("a response message is too large"))?;
    let mut frame = Vec::with_capacity(PREFIX_BYTES + payload.len());
    frame.push(u8::from(gzip));
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(&payload);
    Ok(frame.into())
}
