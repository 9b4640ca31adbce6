//! Masks the `:authority` of HTTP/2 requests. On a Unix socket, gRPC's Java, Python and C++ clients
//! send the socket's path in it, and `h2` resets a stream whose authority is not a host name.
//!
//! The value is overwritten in place with as many letters as it has bytes. Encoders use Huffman
//! coding only to shorten a value, so its entry in the server's HPACK table is no larger than in the
//! client's, and every index stays valid. Pseudo-headers come first in a request, so CONTINUATION
//! frames are left unchanged.

use std::io;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_util::io::StreamReader;

const PREFACE_BYTES: usize = 24;
const FRAME_HEADER_BYTES: usize = 9;
/// HTTP/2's default, which the server does not raise.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;
const HEADERS_FRAME: u8 = 1;
/// The flags of a HEADERS frame that put bytes before its fields: PADDED and PRIORITY.
const PREFIXES: [(u8, usize); 2] = [(0x08, 1), (0x20, 5)];
/// The index of `:authority` in HPACK's static table.
const AUTHORITY: usize = 1;
const HUFFMAN: u8 = 0x80;

/// Returns a client's bytes, with each authority masked.
pub(super) fn masked(client: impl AsyncRead + Unpin + Send + 'static) -> impl AsyncRead + Unpin {
    let frames = stream::try_unfold((client, true), |(mut client, is_first)| async move {
        let mut frame = vec![
            0;
            if is_first {
                PREFACE_BYTES
            } else {
                FRAME_HEADER_BYTES
            }
        ];
        client.read_exact(&mut frame).await?;
        if let [a, b, c, kind, flags, _, _, _, _] = frame[..] {
            let length = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
            if length > PAYLOAD_BYTES_MAX {
                return Err(io::Error::other("an HTTP/2 frame is too large"));
            }
            frame.resize(FRAME_HEADER_BYTES + length, 0);
            client.read_exact(&mut frame[FRAME_HEADER_BYTES..]).await?;
            if kind == HEADERS_FRAME {
                let prefixes = PREFIXES.iter().filter(|(flag, _)| flags & flag != 0);
                let prefix: usize = prefixes.map(|(_, bytes)| bytes).sum();
                mask(&mut frame, FRAME_HEADER_BYTES + prefix);
            }
        }
        Ok(Some((Bytes::from(frame), (client, false))))
    });
    StreamReader::new(frames.boxed())
}

/// Masks the first literal authority among the fields that start at `at` (RFC 7541, section 6).
fn mask(frame: &mut [u8], mut at: usize) -> Option<()> {
    loop {
        let (index_bits, has_value) = match frame.get(at)? {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let index = integer(frame, &mut at, index_bits)?;
        if !has_value {
            continue;
        }

        let is_authority =
            index == AUTHORITY || index == 0 && string(frame, &mut at)? == b":authority";
        let start = at;
        let value = string(frame, &mut at)?;
        if is_authority {
            value.fill(b'x');
            frame[start] &= !HUFFMAN;
            return Some(());
        }
    }
}

/// Reads an integer whose first byte has `bits` bits of it.
fn integer(frame: &[u8], at: &mut usize, bits: u32) -> Option<usize> {
    let mut next = || {
        frame
            .get(*at)
            .inspect(|_| *at += 1)
            .map(|byte| usize::from(*byte))
    };
    let prefix_max = (1 << bits) - 1;
    let mut value = next()? & prefix_max;
    if value < prefix_max {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = next()?;
        value += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn string<'a>(frame: &'a mut [u8], at: &mut usize) -> Option<&'a mut [u8]> {
    let length = integer(frame, at, 7)?;
    *at += length;
    frame.get_mut(*at - length..*at)
}
