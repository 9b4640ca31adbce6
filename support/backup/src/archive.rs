//! Packs a snapshot in the format that Vault's clients expect: a gzipped tar archive whose last
//! member is `SHA256SUMS.sealed`. Each member is one frame of the snapshot file, so concatenating
//! the members yields the snapshot file. The snapshot decoder, not this module, validates the
//! content.

use std::{
    io::{self, Write},
    time::{SystemTime, UNIX_EPOCH},
};

use bytes::{Buf, Bytes, BytesMut};
use flate2::{Compression, Decompress, FlushDecompress, Status as Progress, write::GzEncoder};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};

use crate::FormatError;

/// Chunk size for decompressing a snapshot.
const SNAPSHOT_UNPACKED_BYTES: usize = 64 << 10;
/// The name of the last member. Clients consider a snapshot complete if it exists and is not empty.
/// It holds the final frame, which contains the SHA-256 of everything before it.
const LAST_MEMBER: &str = "SHA256SUMS.sealed";
/// The directory of all other members.
const MEMBER_DIR: &str = "state/";
/// The tar block size.
const BLOCK: usize = 512;
/// The largest gzip window size, in bits.
const WINDOW_BITS: u8 = 15;

/// Offsets and lengths of the tar header fields that are used here.
const NAME: (usize, usize) = (0, 100);
const MODE: (usize, usize) = (100, 8);
const OWNER: (usize, usize) = (108, 8);
const GROUP: (usize, usize) = (116, 8);
const SIZE: (usize, usize) = (124, 12);
const MODIFIED: (usize, usize) = (136, 12);
const CHECKSUM: (usize, usize) = (148, 8);
const KIND: usize = 156;
const MAGIC: (usize, usize) = (257, 8);

/// Packs a stream of snapshot frames into an archive. An interrupted stream produces no last
/// member. `pack_error` converts a failure to write the archive.
pub fn pack<E: Send + 'static>(
    frames: BoxStream<'static, Result<Bytes, E>>,
    pack_error: fn(io::Error) -> E,
) -> BoxStream<'static, Result<Bytes, E>> {
    // Hold back one frame, because the last frame is only known when the stream ends.
    let state = Some((frames, None::<Bytes>, Packer::default()));
    let packed = stream::unfold(state, move |state| async move {
        let (mut frames, mut pending_frame, mut packer) = state?;
        loop {
            match frames.next().await {
                Some(Ok(frame)) => {
                    let Some(previous_frame) = pending_frame.replace(frame) else {
                        continue;
                    };
                    let packed = packer.write_frame(&previous_frame).map_err(pack_error);
                    let next_state = packed.is_ok().then_some((frames, pending_frame, packer));
                    return Some((packed, next_state));
                }
                Some(Err(error)) => return Some((Err(error), None)),
                None => {
                    return Some((
                        packer.finish(pending_frame.as_deref()).map_err(pack_error),
                        None,
                    ));
                }
            }
        }
    });

    Box::pin(packed)
}

struct Packer {
    gzip: GzEncoder<Vec<u8>>,
    members: u64,
    modified_unix_secs: u64,
}

impl Default for Packer {
    fn default() -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        Self {
            // Ciphertext does not compress.
            gzip: GzEncoder::new(Vec::new(), Compression::none()),
            members: 0,
            modified_unix_secs: now.map_or(0, |since| since.as_secs()),
        }
    }
}

impl Packer {
    fn write_frame(&mut self, frame: &[u8]) -> io::Result<Bytes> {
        self.members += 1;
        let name = format!("{MEMBER_DIR}{:06}", self.members);
        self.write_member(&name, frame)?;
        Ok(std::mem::take(self.gzip.get_mut()).into())
    }

    /// Writes the last frame and the tar trailer.
    fn finish(mut self, last: Option<&[u8]>) -> io::Result<Bytes> {
        let last = last.ok_or(io::ErrorKind::UnexpectedEof)?;
        self.write_member(LAST_MEMBER, last)?;
        self.gzip.write_all(&[0; 2 * BLOCK])?;
        self.gzip.finish().map(Bytes::from)
    }

    fn write_member(&mut self, name: &str, data: &[u8]) -> io::Result<()> {
        self.gzip
            .write_all(&header(name, data.len(), self.modified_unix_secs))?;
        self.gzip.write_all(data)?;
        let padding = data.len().next_multiple_of(BLOCK) - data.len();
        self.gzip.write_all(&[0; BLOCK][..padding])
    }
}

/// Returns a POSIX ustar header for a file with mode 0600.
fn header(name: &str, size: usize, modified_unix_secs: u64) -> [u8; BLOCK] {
    let mut header = [0; BLOCK];
    let mut put = |(offset, _): (usize, usize), text: &[u8]| {
        header[offset..offset + text.len()].copy_from_slice(text);
    };
    put(NAME, name.as_bytes());
    put(MODE, b"0000600");
    put(OWNER, b"0000000");
    put(GROUP, b"0000000");
    put(SIZE, format!("{size:011o}").as_bytes());
    put(MODIFIED, format!("{modified_unix_secs:011o}").as_bytes());
    put((KIND, 1), b"0");
    put(MAGIC, b"ustar\x0000");
    let sum = format!("{:06o}\0 ", checksum(&header));
    header[CHECKSUM.0..CHECKSUM.0 + CHECKSUM.1].copy_from_slice(sum.as_bytes());
    header
}

/// Returns the sum of a header's bytes, counting the checksum field as spaces.
fn checksum(header: &[u8; BLOCK]) -> u64 {
    let (offset, length) = CHECKSUM;
    let checksum_field = offset..offset + length;
    let bytes = header.iter().enumerate();
    let counted = bytes.map(|(offset, byte)| {
        if checksum_field.contains(&offset) {
            u64::from(b' ')
        } else {
            u64::from(*byte)
        }
    });
    counted.sum()
}

/// Extracts the snapshot file from either an archive or a raw snapshot. Memory use is bounded,
/// whatever the decompressed size.
#[derive(Default)]
pub struct Unpacker {
    input: BytesMut,
    format: InputFormat,
}

#[derive(Default)]
enum InputFormat {
    /// Too few bytes have arrived to detect the format.
    #[default]
    Unknown,
    /// A snapshot file that is not in an archive.
    Raw,
    Packed(Box<Packed>),
}

struct Packed {
    gzip: Decompress,
    tar: TarReader,
    ended: bool,
}

impl Unpacker {
    /// Adds input. Drain the output with [`Self::next_chunk`] before adding more.
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// Returns the next chunk of the snapshot file, or `None` if more input is needed.
    ///
    /// # Errors
    /// The input is not a snapshot archive. The unpacker cannot be used after an error.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, FormatError> {
        loop {
            match &mut self.format {
                InputFormat::Unknown => match self.input[..] {
                    [] | [0x1f] => return Ok(None),
                    // The gzip magic number.
                    [0x1f, 0x8b, ..] => {
                        self.format = InputFormat::Packed(Box::new(Packed {
                            gzip: Decompress::new_gzip(WINDOW_BITS),
                            tar: TarReader::default(),
                            ended: false,
                        }));
                    }
                    _ => self.format = InputFormat::Raw,
                },
                InputFormat::Raw if self.input.is_empty() => return Ok(None),
                InputFormat::Raw => return Ok(Some(self.input.split().freeze())),
                InputFormat::Packed(packed) if packed.ended && self.input.is_empty() => {
                    return Ok(None);
                }
                InputFormat::Packed(packed) if packed.ended => {
                    return Err(FormatError::Malformed(
                        "trailing data after the end of the archive",
                    ));
                }
                InputFormat::Packed(packed) => match packed.decompress_some(&mut self.input)? {
                    None => return Ok(None),
                    Some(data) if !data.is_empty() => return Ok(Some(data.into())),
                    Some(_) => {}
                },
            }
        }
    }

    /// Checks that the archive is complete. The snapshot decoder checks the file inside it.
    ///
    /// # Errors
    /// The archive is truncated.
    pub fn finish(self) -> Result<(), FormatError> {
        match self.format {
            InputFormat::Raw => Ok(()),
            InputFormat::Packed(packed) if packed.ended && packed.tar.ended => Ok(()),
            InputFormat::Unknown | InputFormat::Packed(_) => Err(FormatError::Truncated),
        }
    }
}

impl Packed {
    /// Decompresses some input and returns the snapshot bytes in it, possibly none. Returns `None`
    /// if more input is needed.
    fn decompress_some(&mut self, input: &mut BytesMut) -> Result<Option<Vec<u8>>, FormatError> {
        let mut decompressed = Vec::with_capacity(SNAPSHOT_UNPACKED_BYTES);
        let total_in_before = self.gzip.total_in();
        let progress = self
            .gzip
            .decompress_vec(input, &mut decompressed, FlushDecompress::None)
            .map_err(|_| FormatError::Checksum)?;
        let read = usize::try_from(self.gzip.total_in() - total_in_before).unwrap_or(usize::MAX);
        input.advance(read.min(input.len()));
        self.ended = progress == Progress::StreamEnd;
        if decompressed.is_empty() && read == 0 && !self.ended {
            return Ok(None);
        }
        self.tar.consume(&decompressed).map(Some)
    }
}

/// An incremental tar reader that accepts chunks of any size.
#[derive(Default)]
struct TarReader {
    /// The part of the next header received so far.
    header: Vec<u8>,
    /// The bytes remaining in the current member. `padding` more bytes follow them.
    remaining: u64,
    padding: usize,
    /// Whether the current member is part of the snapshot file.
    is_snapshot_data: bool,
    ended: bool,
}

impl TarReader {
    /// Consumes tar bytes and returns those that belong to the snapshot file.
    fn consume(&mut self, mut bytes: &[u8]) -> Result<Vec<u8>, FormatError> {
        let mut data = Vec::new();
        // Only padding follows the end marker.
        while !bytes.is_empty() && !self.ended {
            if self.remaining > 0 {
                let remaining = usize::try_from(self.remaining).unwrap_or(usize::MAX);
                let (part, rest) = bytes.split_at(remaining.min(bytes.len()));
                if self.is_snapshot_data {
                    data.extend_from_slice(part);
                }
                self.remaining -= part.len() as u64;
                bytes = rest;
            } else if self.padding > 0 {
                let skipped = self.padding.min(bytes.len());
                self.padding -= skipped;
                bytes = &bytes[skipped..];
            } else {
                let missing = BLOCK - self.header.len();
                let (part, rest) = bytes.split_at(missing.min(bytes.len()));
                self.header.extend_from_slice(part);
                bytes = rest;
                if let Ok(header) = <&[u8; BLOCK]>::try_from(self.header.as_slice()) {
                    let header = *header;
                    self.header.clear();
                    self.start_member(&header)?;
                }
            }
        }

        Ok(data)
    }

    fn start_member(&mut self, header: &[u8; BLOCK]) -> Result<(), FormatError> {
        if header.iter().all(|byte| *byte == 0) {
            self.ended = true;
            return Ok(());
        }

        if octal_field(header, CHECKSUM) != Some(checksum(header)) {
            return Err(FormatError::NotASnapshot);
        }
        let size = octal_field(header, SIZE).ok_or(FormatError::NotASnapshot)?;

        // A repacked archive may contain directories and extended headers, which are skipped.
        self.is_snapshot_data = matches!(header[KIND], b'0' | 0);
        if self.is_snapshot_data {
            let name = field(header, NAME);
            let name = name.strip_prefix(b"./").unwrap_or(name);
            // Vault and OpenBao snapshots start with other members, and their data is incompatible.
            if !name.starts_with(MEMBER_DIR.as_bytes()) && name != LAST_MEMBER.as_bytes() {
                return Err(FormatError::NotASnapshot);
            }
        }

        self.remaining = size;
        let remainder = usize::try_from(size % BLOCK as u64).unwrap_or(0);
        self.padding = remainder.next_multiple_of(BLOCK) - remainder;
        Ok(())
    }
}

/// Returns a NUL-terminated header field.
fn field(header: &[u8; BLOCK], (offset, length): (usize, usize)) -> &[u8] {
    let field = &header[offset..offset + length];
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Parses an octal header field, which may be padded with spaces.
fn octal_field(header: &[u8; BLOCK], location: (usize, usize)) -> Option<u64> {
    let text = std::str::from_utf8(field(header, location)).ok()?;
    u64::from_str_radix(text.trim(), 8).ok()
}

#[cfg(test)]
mod tests;
