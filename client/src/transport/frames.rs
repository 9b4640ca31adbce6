//! Splits a body into gRPC's length-prefixed frames. gRPC-Web puts the trailers in a last frame.
//!
//! The client in `tonic-web` is not used, because it buffers a frame of any length, and reports a
//! lost connection as an error from the server.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::Frame;
use http_body_util::BodyExt;
use prost::bytes::{Bytes, BytesMut};
use tokio::time::timeout;
use tonic::{Status, body::Body};

use super::failure::BadResponse;
use crate::limits::{BODY_END_WAIT_MS, RESPONSE_BYTES_MAX};

/// The size of a frame's flags and length.
const PREFIX_BYTES: usize = 5;
/// The flags of the frame with the trailers.
const TRAILERS: u8 = 0x80;

pub(super) struct FrameReader {
    body: Body,
    buffer: BytesMut,
}

impl FrameReader {
    pub(super) fn new(body: Body) -> Self {
        Self {
            body,
            buffer: BytesMut::new(),
        }
    }

    /// Returns the next frame with its prefix, or `None` at the end of the body.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(frame) = self.take_buffered()? {
                return Ok(Some(frame));
            }

            match self.body.frame().await.transpose()? {
                Some(chunk) => {
                    let data = chunk.into_data().unwrap_or_default();
                    self.buffer.extend_from_slice(&data);
                }
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(BadResponse::Malformed("a message is incomplete").into()),
            }
        }
    }

    /// Returns the next message or the trailers of a gRPC-Web response.
    pub(super) async fn next_decoded(&mut self) -> Result<Option<Frame<Bytes>>, Status> {
        let Some(frame) = self.next().await? else {
            return Ok(None);
        };
        let [TRAILERS, _, _, _, _, lines @ ..] = frame.as_ref() else {
            return Ok(Some(Frame::data(frame)));
        };

        // An HTTP/1.1 connection is reused only if its body was read to the end.
        let mut rest = std::mem::take(&mut self.body);
        let _ = timeout(Duration::from_millis(BODY_END_WAIT_MS), rest.frame()).await;
        self.buffer.clear();

        let trailers = parse_trailers(lines).ok_or(BadResponse::Malformed("invalid trailers"))?;
        Ok(Some(Frame::trailers(trailers)))
    }

    fn take_buffered(&mut self) -> Result<Option<Bytes>, Status> {
        let Some([_, length @ ..]) = self.buffer.first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };

        let length = u32::from_be_bytes(*length) as usize;
        if length > RESPONSE_BYTES_MAX {
            return Err(BadResponse::Malformed("a message is too large").into());
        }

        let end = PREFIX_BYTES + length;
        Ok((self.buffer.len() >= end).then(|| self.buffer.split_to(end).freeze()))
    }
}

fn parse_trailers(lines: &[u8]) -> Option<HeaderMap> {
    let mut trailers = HeaderMap::new();
    for line in str::from_utf8(lines).ok()?.lines() {
        let (name, value) = line.split_once(':')?;
        let name = HeaderName::try_from(name).ok()?;
        let value = HeaderValue::try_from(value.trim()).ok()?;
        trailers.try_append(name, value).ok()?;
    }

    let has_status = trailers.contains_key(Status::GRPC_STATUS);
    has_status.then_some(trailers)
}

#[cfg(test)]
mod tests {
    use http_body_util::StreamBody;

    use super::*;

    const RESPONSE: &[u8] = b"\0\0\0\0\x02hi\x80\0\0\0\x10grpc-status: 7\r\n";

    fn reader(bytes: &'static [u8], chunk_size: usize) -> FrameReader {
        let chunks = bytes.chunks(chunk_size).map(Bytes::from_static);
        let frames = chunks.map(|chunk| Ok::<_, Status>(Frame::data(chunk)));
        FrameReader::new(Body::new(StreamBody::new(tokio_stream::iter(frames))))
    }

    #[tokio::test]
    async fn frames_do_not_depend_on_the_chunks() {
        for chunk_size in 1..=RESPONSE.len() {
            let mut reader = reader(RESPONSE, chunk_size);

            let message = reader.next_decoded().await.unwrap().unwrap();
            assert_eq!(message.into_data().unwrap(), RESPONSE[..7]);

            let trailers = reader.next_decoded().await.unwrap().unwrap();
            assert_eq!(trailers.into_trailers().unwrap()["grpc-status"], "7");

            assert!(reader.next_decoded().await.unwrap().is_none());
        }
    }

    #[tokio::test]
    async fn malformed_frames_are_rejected() {
        for (bytes, problem) in [
            (&b"\0\0"[..], "incomplete"),
            (b"\0\0\0\0\x02h", "incomplete"),
            (b"<html>", "too large"),
            (b"\x80\0\0\0\x01a", "invalid trailers"),
            (b"\x80\0\0\0\x03a:b", "invalid trailers"),
        ] {
            let status = reader(bytes, 1).next_decoded().await.unwrap_err();

            let message = BadResponse::find(&status).unwrap().to_string();
            assert!(message.contains(problem), "{message}");
        }
    }
}
