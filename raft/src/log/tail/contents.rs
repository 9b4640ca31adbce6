//! Reads the tails' records, and checks that they continue the log. Every reader of a log uses this,
//! because the database alone can lack acknowledged entries after a crash.

use std::{collections::BTreeMap, path::Path};

use bytes::Bytes;
use openraft::LogIdOptionExt;
use rocksdb::DB;
use rustix::io::Errno;
use tenure_platform::reached;

use super::{
    FILES,
    format::{self, Salt},
};
use crate::{
    codec,
    data_dir::{fault::is_damage, files},
    log::{LogError, Loss, marker::Mark, memory::LogCache, open},
    types::LogId,
};

/// The entries and the commit index that the tails hold beyond the marker.
#[derive(Default)]
pub(in crate::log) struct TailContents {
    /// The encoded entries, by index.
    pub entries: BTreeMap<u64, Bytes>,
    pub committed: Option<LogId>,
    /// How many tails are missing, unreadable or have a damaged header, if the marker records tails.
    pub lost_files: usize,
    /// The IDs of those entries, and of the entry before each record, in order.
    ids: Vec<LogId>,
}

impl TailContents {
    /// Reads both tails. Blocks.
    pub fn read(data_dir: &Path, mark: Mark) -> Result<Self, LogError> {
        Self::read_files(data_dir, &FILES, mark)
    }

    pub(super) fn read_files(
        data_dir: &Path,
        names: &[&str],
        mark: Mark,
    ) -> Result<Self, LogError> {
        let mut contents = Self::default();

        for name in names {
            match read_file(&data_dir.join(name))? {
                Some((file, salt)) => contents.add_records(&file, salt, mark.last)?,
                None => contents.lost_files += usize::from(mark.has_tails),
            }
        }

        contents.ids.sort_by_key(|id| (id.index(), *id));
        contents.ids.dedup();
        Ok(contents)
    }

    fn add_records(
        &mut self,
        file: &Bytes,
        salt: Salt,
        marked: Option<LogId>,
    ) -> Result<(), LogError> {
        for record in format::read_records(file, salt)? {
            let decode = |entry: &Bytes| Ok(codec::decode_entry(entry.clone())?.log_id);
            let ids: Result<Vec<_>, LogError> = record.entries.iter().map(decode).collect();
            let ids = ids?;

            // A later index with an earlier term can only be in a file that has missed a truncation.
            let last = ids.last().copied();
            if last.index() <= marked.index() || last < marked {
                continue;
            }

            let indexes = ids.iter().map(LogId::index);
            self.entries.extend(indexes.zip(record.entries));
            self.ids.extend(record.previous.into_iter().chain(ids));
            self.committed = self.committed.max(record.committed);
        }

        Ok(())
    }

    /// Returns only the number of lost files.
    pub fn without_records(self) -> Self {
        Self {
            lost_files: self.lost_files,
            ..Self::default()
        }
    }

    /// Returns the last entry.
    pub fn last(&self) -> Option<LogId> {
        self.ids.last().copied()
    }

    /// Adds the entries that `db` lacks, and the commit index, to the log's bounds in `memory`. Fails
    /// if a record does not continue the log, or contradicts it.
    pub fn extend_log(&self, db: Option<&DB>, memory: &mut LogCache) -> Result<(), LogError> {
        if self.lost_files == FILES.len() {
            return Err(Loss::Tails.into());
        }

        if self.last().index() > memory.purged.index() {
            self.check_purge_point(memory.purged)?;
        }

        let stored_end = memory.last.next_index();
        let live = memory.purged.next_index();

        for &id in self.ids.iter().filter(|id| id.index() >= live) {
            let index = id.index();
            let follows = index == memory.last.next_index() && Some(id) > memory.last;

            if let Some(db) = db.filter(|_| index < stored_end) {
                self.check_stored_id(db, id)?;
            } else if follows && self.entries.contains_key(&index) {
                reached("entries replayed from the tails");
                memory.last = Some(id);
            } else {
                let marker = self.last().index().unwrap_or(index);
                let found = memory.last.index();
                return Err(Loss::Shorter { marker, found }.into());
            }
        }

        memory.committed = memory.committed.max(self.committed);
        Ok(())
    }

    /// Fails if the records have another entry at the purge point, and so continue another history.
    fn check_purge_point(&self, purged: Option<LogId>) -> Result<(), LogError> {
        let Some(purged) = purged else { return Ok(()) };
        let mut at_purge_point = self.ids.iter().filter(|id| id.index() == purged.index());

        at_purge_point.try_for_each(|id| open::check_same_id(purged, *id))
    }

    /// A power loss can cut one write-ahead file short and keep the next, so `db` may have a gap
    /// beyond the marker. The tails' copy fills it.
    fn check_stored_id(&self, db: &DB, id: LogId) -> Result<(), LogError> {
        match open::check_stored_id(db, id) {
            Err(LogError::Io(gap)) if is_damage(&gap) && self.entries.contains_key(&id.index()) => {
                Ok(())
            }
            checked => checked,
        }
    }
}

/// Returns a tail's bytes and salt, or `None` if it is missing or unreadable, or its header is damaged.
pub(super) fn read_file(path: &Path) -> Result<Option<(Bytes, Salt)>, LogError> {
    let file = match std::fs::read(path) {
        Ok(file) => Bytes::from(file),
        Err(error) => match Errno::from_io_error(&error) {
            Some(Errno::NOENT | Errno::IO) => return Ok(None),
            _ => return Err(files::failed("read", path, error).into()),
        },
    };

    Ok(format::read_salt(&file)?.map(|salt| (file, salt)))
}
