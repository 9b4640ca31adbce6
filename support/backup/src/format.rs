//! The backup file format; see `backup.proto`. Files are written frame by frame and read from
//! chunks of any size, with at most one frame in memory.
//!
//! The decoder treats input as untrusted: lengths are bounded, all data is checksummed, records
//! must be in key order, and a file is complete only with its end frame.
//!
//! Released CLIs verify the checksums of files from later releases. The preamble, the framing, the
//! frame size limit and the end frame must therefore never change.

use aws_lc_rs::digest::{Context, SHA256};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::{DecodeError, Message};
use tenure_proto::{
    CLUSTER_VERSION,
    internal::{BackupEnd, BackupHeader, BackupRecord, BackupRecords},
};
use thiserror::Error;

/// Maximum payload size of one frame.
pub const BACKUP_FRAME_BYTES_MAX: usize = (2 << 20) + (128 << 10);
/// The first bytes of every file.
const MAGIC: &[u8; 8] = b"TENUREBK";
/// Magic and cluster version.
const PREAMBLE_BYTES: usize = MAGIC.len() + 4;
/// Kind, length, checksum.
const FRAME_HEADER_BYTES: usize = 1 + 4 + 4;
/// The tag (first key byte) of application records, the only ones in a backup.
pub const RECORDS_TAG: u8 = 2;

const KIND_HEADER: u8 = 1;
const KIND_RECORDS: u8 = 2;
const KIND_END: u8 = 3;

/// An error from decoding a backup file.
#[derive(Debug, Error, Clone, PartialEq, Eq)]
pub enum FormatError {
    /// The file does not start with Tenure's preamble.
    #[error(
        "not a Tenure snapshot; Vault and OpenBao snapshots cannot be restored, and a file that you \
         compressed must be decompressed first"
    )]
    NotASnapshot,
    /// Written by a newer version.
    #[error(
        "the snapshot has cluster version {found}, this build supports up to {CLUSTER_VERSION}: \
         use a newer release"
    )]
    Newer {
        /// Its cluster version.
        found: u32,
    },
    /// The end frame is missing.
    #[error("the snapshot is truncated")]
    Truncated,
    /// A checksum does not match.
    #[error("the snapshot is corrupt: checksum mismatch")]
    Checksum,
    /// A frame or record is invalid.
    #[error("the snapshot is corrupt: {0}")]
    Malformed(&'static str),
}

impl From<DecodeError> for FormatError {
    fn from(_: DecodeError) -> Self {
        Self::Malformed("a frame cannot be decoded")
    }
}

/// Writes a file, frame by frame.
pub struct Encoder {
    digest: Context,
    records: u64,
}

impl Encoder {
    /// Returns an encoder and the file's preamble and header frame.
    pub fn begin(cluster_version: u32, header: &BackupHeader) -> (Self, Bytes) {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u32(cluster_version);
        put_frame(&mut bytes, KIND_HEADER, header);
        let mut encoder = Self {
            digest: Context::new(&SHA256),
            records: 0,
        };
        encoder.digest.update(&bytes);
        (encoder, bytes.into())
    }

    /// Encodes a frame of records.
    pub fn records(&mut self, records: Vec<BackupRecord>) -> Bytes {
        self.records += records.len() as u64;
        let mut bytes = Vec::new();
        put_frame(&mut bytes, KIND_RECORDS, &BackupRecords { records });
        self.digest.update(&bytes);
        bytes.into()
    }

    /// Encodes a frame of a kind that only a later release knows.
    #[cfg(test)]
    pub fn unknown_frame(&mut self) -> Bytes {
        let mut bytes = Vec::new();
        put_frame(&mut bytes, u8::MAX, &"payload".to_owned());
        self.digest.update(&bytes);
        bytes.into()
    }

    /// Encodes the end frame.
    pub fn end(self) -> Bytes {
        let end = BackupEnd {
            records: self.records,
            sha256: Bytes::copy_from_slice(self.digest.finish().as_ref()),
        };
        let mut bytes = Vec::new();
        put_frame(&mut bytes, KIND_END, &end);
        bytes.into()
    }
}

fn put_frame(bytes: &mut Vec<u8>, kind: u8, message: &impl Message) {
    let payload = message.encode_to_vec();
    // Far below 4 GiB: callers keep a frame within `BACKUP_FRAME_BYTES_MAX`.
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    bytes.reserve(FRAME_HEADER_BYTES + payload.len());
    bytes.put_u8(kind);
    bytes.put_u32(length);
    bytes.put_u32(checksum(kind, length, &payload));
    bytes.put_slice(&payload);
}

fn checksum(kind: u8, length: u32, payload: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&[kind]);
    crc.update(&length.to_be_bytes());
    crc.update(payload);
    crc.finalize()
}

/// A decoded frame.
pub enum BackupFrame {
    /// The header. It comes first and only once.
    Header(BackupHeader),
    /// Records, sorted by key across the whole file.
    Records(Vec<BackupRecord>),
    /// The end of a complete file.
    End(Summary),
}

/// Metadata of a complete backup file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// ID of the source cluster.
    pub cluster_id: Bytes,
    /// Revision of the saved state.
    pub revision: u64,
    /// Cluster time of the saved state, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The Tenure version that wrote the file.
    pub version: String,
    /// Cluster version of the saved state.
    pub cluster_version: u32,
    /// Number of records.
    pub records: u64,
    /// File size in bytes.
    pub bytes: u64,
    /// SHA-256 of everything before the end frame.
    pub sha256: [u8; 32],
}

impl Summary {
    /// Returns whether this build does not support the file's cluster version. Only the checksums
    /// of such a file have been verified.
    pub fn is_newer(&self) -> bool {
        self.cluster_version > CLUSTER_VERSION
    }
}

/// Decodes a file from chunks of any size.
pub struct Decoder {
    accepts_newer: bool,
    buffer: BytesMut,
    digest: Context,
    /// 0 until the preamble is read.
    cluster_version: u32,
    header: Option<BackupHeader>,
    last_key: Bytes,
    records: u64,
    bytes: u64,
    summary: Option<Summary>,
}

impl Default for Decoder {
    fn default() -> Self {
        Self {
            accepts_newer: false,
            buffer: BytesMut::new(),
            digest: Context::new(&SHA256),
            cluster_version: 0,
            header: None,
            last_key: Bytes::new(),
            records: 0,
            bytes: 0,
            summary: None,
        }
    }
}

impl Decoder {
    /// Returns a decoder that also accepts a file of a newer cluster version. It verifies only the
    /// checksums of such a file and returns none of its records, so it must not feed a restore.
    pub fn accepting_newer() -> Self {
        Self {
            accepts_newer: true,
            ..Self::default()
        }
    }

    /// Appends input. Drain complete frames with [`Self::next_frame`] before pushing more.
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next complete frame, if there is one.
    ///
    /// # Errors
    /// See [`FormatError`]. The decoder cannot be used after an error.
    pub fn next_frame(&mut self) -> Result<Option<BackupFrame>, FormatError> {
        if self.summary.is_some() && !self.buffer.is_empty() {
            return Err(FormatError::Malformed("data follows the end frame"));
        }
        if self.cluster_version == 0 && !self.read_preamble()? {
            return Ok(None);
        }

        let Some((head, rest)) = self.buffer.split_first_chunk::<FRAME_HEADER_BYTES>() else {
            return Ok(None);
        };
        let [kind, l0, l1, l2, l3, c0, c1, c2, c3] = *head;
        let length = u32::from_be_bytes([l0, l1, l2, l3]);
        let size = usize::try_from(length).unwrap_or(usize::MAX);
        if size > BACKUP_FRAME_BYTES_MAX {
            return Err(FormatError::Malformed("a frame is too large"));
        }

        let Some(payload) = rest.get(..size) else {
            return Ok(None);
        };
        if checksum(kind, length, payload) != u32::from_be_bytes([c0, c1, c2, c3]) {
            return Err(FormatError::Checksum);
        }

        let mut frame = self.buffer.split_to(FRAME_HEADER_BYTES + size).freeze();
        let raw_frame = frame.clone();
        frame.advance(FRAME_HEADER_BYTES);
        let decoded = match kind {
            KIND_HEADER => self.decode_header(frame)?,
            KIND_END => return self.decode_end(frame).map(Some),
            _ if self.is_newer() => BackupFrame::Records(Vec::new()),
            KIND_RECORDS => self.decode_records(frame)?,
            _ => return Err(FormatError::Malformed("unknown frame type")),
        };

        self.digest.update(&raw_frame);
        Ok(Some(decoded))
    }

    /// Returns the offset in the file at which the next frame starts.
    pub fn position(&self) -> u64 {
        self.bytes - self.buffer.len() as u64
    }

    /// Returns the file's summary after all input has been pushed.
    ///
    /// # Errors
    /// Fails if the file is truncated or has trailing data.
    pub fn finish(self) -> Result<Summary, FormatError> {
        match self.summary {
            Some(summary) if self.buffer.is_empty() => Ok(summary),
            Some(_) => Err(FormatError::Malformed("data follows the end frame")),
            None => Err(FormatError::Truncated),
        }
    }

    fn is_newer(&self) -> bool {
        self.cluster_version > CLUSTER_VERSION
    }

    fn read_preamble(&mut self) -> Result<bool, FormatError> {
        let seen = self.buffer.len().min(MAGIC.len());
        if !self.buffer.starts_with(&MAGIC[..seen]) {
            return Err(FormatError::NotASnapshot);
        }
        if self.buffer.len() < PREAMBLE_BYTES {
            return Ok(false);
        }
        let preamble = self.buffer.split_to(PREAMBLE_BYTES);
        self.digest.update(&preamble);
        let mut version = &preamble[MAGIC.len()..];
        match version.get_u32() {
            0 => return Err(FormatError::NotASnapshot),
            found if found <= CLUSTER_VERSION || self.accepts_newer => self.cluster_version = found,
            found => return Err(FormatError::Newer { found }),
        }
        Ok(true)
    }

    fn decode_header(&mut self, payload: Bytes) -> Result<BackupFrame, FormatError> {
        if self.header.is_some() {
            return Err(FormatError::Malformed("duplicate header"));
        }
        let header = BackupHeader::decode(payload)?;
        // After a restore, revisions continue above this value, so a forged value must not cause an
        // overflow later.
        if header.revision > u64::MAX >> 1 {
            return Err(FormatError::Malformed("the revision is out of range"));
        }
        self.header = Some(header.clone());
        Ok(BackupFrame::Header(header))
    }

    fn decode_records(&mut self, payload: Bytes) -> Result<BackupFrame, FormatError> {
        let header = self.header.as_ref();
        let header = header.ok_or(FormatError::Malformed("the header is missing"))?;
        let BackupRecords { records } = BackupRecords::decode(payload)?;
        for record in &records {
            let in_order = self.last_key < record.key;
            if !in_order || record.key.first() != Some(&RECORDS_TAG) {
                return Err(FormatError::Malformed("records are out of order"));
            }
            let revisions = record.create_revision..=header.revision;
            if !revisions.contains(&record.mod_revision) {
                return Err(FormatError::Malformed("a record has an invalid revision"));
            }
            self.last_key = record.key.clone();
        }
        self.records += records.len() as u64;
        Ok(BackupFrame::Records(records))
    }

    fn decode_end(&mut self, payload: Bytes) -> Result<BackupFrame, FormatError> {
        let header = self.header.clone();
        let header = header.ok_or(FormatError::Malformed("the header is missing"))?;
        let end = BackupEnd::decode(payload)?;

        let digest = self.digest.clone().finish();
        let is_count_valid = self.is_newer() || end.records == self.records;
        if end.sha256.as_ref() != digest.as_ref() || !is_count_valid {
            return Err(FormatError::Checksum);
        }

        let mut sha256 = [0; 32];
        sha256.copy_from_slice(digest.as_ref());
        let summary = Summary {
            cluster_id: header.cluster_id,
            revision: header.revision,
            time_ms: header.time_ms,
            version: header.version,
            cluster_version: self.cluster_version,
            records: end.records,
            bytes: self.bytes,
            sha256,
        };
        self.summary = Some(summary.clone());
        Ok(BackupFrame::End(summary))
    }
}

/// Decodes one whole frame of records again, after a [`Decoder`] has accepted its file.
///
/// # Errors
/// The bytes are not such a frame.
pub fn decode_records_frame(mut frame: Bytes) -> Result<Vec<BackupRecord>, FormatError> {
    let (head, payload) = frame
        .split_first_chunk::<FRAME_HEADER_BYTES>()
        .ok_or(FormatError::Truncated)?;
    let [_, _, _, _, _, c0, c1, c2, c3] = *head;
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    if checksum(KIND_RECORDS, length, payload) != u32::from_be_bytes([c0, c1, c2, c3]) {
        return Err(FormatError::Checksum);
    }

    frame.advance(FRAME_HEADER_BYTES);
    Ok(BackupRecords::decode(frame)?.records)
}

/// Returns whether `key` belongs in a backup.
pub fn is_backed_up(key: &[u8]) -> bool {
    key.first() == Some(&RECORDS_TAG)
}

#[cfg(test)]
mod tests;
