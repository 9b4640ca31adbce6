//! Reads the records of a staged backup by key, without loading it into a database. The records are
//! sorted, so an index with each frame's last key finds the only frame that can hold a key.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::{Bytes, BytesMut};
use tenure_backup::decode_records_frame;
use tenure_proto::internal::BackupRecord;

use super::{
    BackupFrame, FormatError,
    staging::{self, RestoreId, StagedError},
};
use crate::{
    limits::RESTORE_CACHED_FRAMES_MAX,
    node::RestoreError,
    txn::Record,
    view::{SCAN_BYTES_MAX, View},
};

/// The last key and the file offsets of each frame of records, in order.
#[derive(Default)]
pub(crate) struct FrameIndex(Vec<(Bytes, Range<u64>)>);

impl FrameIndex {
    /// Adds the file's next frame.
    pub fn add(&mut self, frame: &BackupFrame, offsets: Range<u64>) {
        if let BackupFrame::Records(records) = frame
            && let Some(last) = records.last()
        {
            // A clone would keep the whole frame in memory.
            self.0.push((Bytes::copy_from_slice(&last.key), offsets));
        }
    }
}

/// The records of a verified backup. Reads block, and are fastest in key order.
pub struct StagedRecords {
    view: View,
    restore: RestoreId,
    /// The size of every chunk but the last.
    chunk_bytes: u64,
    index: FrameIndex,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// The last chunk that was read, with its number.
    chunk: Option<(u64, Bytes)>,
    /// Decoded frames by their offset, starting with the oldest.
    frames: VecDeque<(u64, Arc<[BackupRecord]>)>,
}

impl StagedRecords {
    pub(crate) fn new(view: View, restore: RestoreId, chunk_bytes: u64, index: FrameIndex) -> Self {
        Self {
            view,
            restore,
            chunk_bytes,
            index,
            cache: Mutex::default(),
        }
    }

    /// Returns whether the state that holds the chunks was replaced, so that reads fail.
    pub fn is_replaced(&self) -> bool {
        self.view.is_replaced()
    }

    /// Returns up to `limit` records from `start` (inclusive) to `end` (exclusive), in key order.
    /// Returns fewer if they reach [`SCAN_BYTES_MAX`].
    ///
    /// # Errors
    /// The staged chunks cannot be read.
    pub fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Record)>, RestoreError> {
        let frames = &self.index.0;
        let first = frames.partition_point(|(last_key, _)| last_key.as_ref() < start);
        let mut rows = Vec::new();
        let mut bytes = 0;

        for (_, offsets) in &frames[first..] {
            let records = self.frame(offsets)?;
            let first = records.partition_point(|record| record.key.as_ref() < start);

            for record in &records[first..] {
                if record.key.as_ref() >= end || rows.len() >= limit || bytes >= SCAN_BYTES_MAX {
                    return Ok(rows);
                }

                bytes += record.key.len() + record.value.len();
                let stored = Record {
                    value: record.value.clone(),
                    create_revision: record.create_revision,
                    mod_revision: record.mod_revision,
                };
                rows.push((record.key.clone(), stored));
            }
        }

        Ok(rows)
    }

    fn frame(&self, offsets: &Range<u64>) -> Result<Arc<[BackupRecord]>, StagedError> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = cache.frames.iter().find(|(at, _)| *at == offsets.start);
        if let Some((_, records)) = cached {
            return Ok(Arc::clone(records));
        }

        let bytes = self.read(&mut cache, offsets)?;
        let records: Arc<[_]> = decode_records_frame(bytes)?.into();

        if cache.frames.len() >= RESTORE_CACHED_FRAMES_MAX {
            cache.frames.pop_front();
        }
        cache
            .frames
            .push_back((offsets.start, Arc::clone(&records)));
        Ok(records)
    }

    /// Returns a part of the file, which may span several chunks.
    fn read(&self, cache: &mut Cache, offsets: &Range<u64>) -> Result<Bytes, StagedError> {
        let mut bytes = BytesMut::new();

        for number in offsets.start / self.chunk_bytes..offsets.end.div_ceil(self.chunk_bytes) {
            let chunk = match cache.chunk.take() {
                Some((cached, chunk)) if cached == number => chunk,
                _ => {
                    let key = staging::key(&self.restore, number);
                    let record = self.view.get_uncached(&key)?;
                    record.ok_or(StagedError::Missing(number))?.value
                }
            };

            let base = number * self.chunk_bytes;
            let from = offsets.start.saturating_sub(base) as usize;
            let to = (offsets.end - base).min(self.chunk_bytes) as usize;
            bytes.extend_from_slice(chunk.get(from..to).ok_or(FormatError::Truncated)?);
            cache.chunk = Some((number, chunk));
        }

        Ok(bytes.freeze())
    }
}
