//! The marker: a small file next to the log that records the last fsynced log ID and vote.
//!
//! RocksDB silently truncates a damaged write-ahead log at the first unreadable record. A voter
//! that loses acknowledged entries or a granted vote breaks Raft's safety. The marker is therefore
//! written after each log fsync, and before any acknowledgement that the [tails](super::tail) do not
//! cover. On open, a log that is behind the marker is rejected. **Invariant:** the marker is never
//! ahead of the log.
//!
//! The file holds two copies of its content (slots) in separate sectors, written alternately. A
//! torn write leaves the other slot, which is older but still valid.

use std::{io, path::Path};

use fs_err::{File, OpenOptions, os::unix::fs::FileExt};
use tenure_platform::blocking::simulated_fsync;

use super::{LogError, Loss};
use crate::{
    data_dir::files,
    types::{LogId, Vote},
};

/// Distance between the slots, so that they share no sector or page.
const SLOT_STRIDE_BYTES: u64 = 4096;
const SLOT_BYTES: usize = 64;
const MAGIC: [u8; 4] = *b"TNMK";
const FORMAT_WITHOUT_TAILS: u32 = 1;
/// Has the same layout. A release that would ignore the tails rejects it.
const FORMAT_WITH_TAILS: u32 = 2;
const HAS_LAST: u8 = 1;
const HAS_VOTE: u8 = 2;
const VOTE_COMMITTED: u8 = 4;

/// The index in the marker of a node whose leader has contradicted it. No log is this long, so every
/// release refuses to open the directory.
pub(crate) const FORKED_INDEX: u64 = u64::MAX;

/// The marker's content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The last fsynced entry, or the purge point if that is later.
    pub last: Option<LogId>,
    /// The last fsynced vote.
    pub vote: Option<Vote>,
    /// Whether the tails exist, and so may hold later entries.
    pub has_tails: bool,
}

impl Mark {
    /// Returns whether a leader has contradicted the log. `last` is then no real entry.
    pub(crate) fn is_forked(&self) -> bool {
        self.last.is_some_and(|last| last.index() == FORKED_INDEX)
    }
}

/// What a marker's two slots hold.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Slots {
    /// The newer valid one.
    pub mark: Mark,
    /// Whether the other is torn or damaged. It may have been the newer one.
    pub has_invalid: bool,
}

/// The open marker file.
pub struct Marker {
    file: File,
    sequence: u64,
    mark: Mark,
}

impl Marker {
    /// Creates a preallocated, durable marker file with an empty mark.
    pub fn create(path: &Path) -> io::Result<Self> {
        Self::create_with(path, Mark::default())
    }

    /// Like [`Self::create`], with this mark. Atomically replaces an existing file.
    pub(crate) fn create_with(path: &Path, mark: Mark) -> io::Result<Self> {
        // Write to a temporary name, so that a crash cannot leave a marker without a valid slot.
        let staged = path.with_extension("new");
        files::remove_file_if_exists(&staged)?;
        let file = files::create_private_file(&staged)?;
        file.write_all_at(&vec![0; 2 * SLOT_STRIDE_BYTES as usize], 0)?;

        // A mark that matters is stored twice, so that an empty slot is recognized as damage.
        let sequences = if mark == Mark::default() {
            1..=1
        } else {
            2..=3
        };
        for sequence in sequences.clone() {
            file.write_all_at(&encode(sequence, &mark), (sequence % 2) * SLOT_STRIDE_BYTES)?;
        }

        file.sync_all()?;
        fs_err::rename(&staged, path)?;
        files::sync_parent(path)?;
        Ok(Self {
            file,
            sequence: *sequences.end(),
            mark,
        })
    }

    /// Opens the file and reads the newer valid slot. Fails if neither is valid, which a crash
    /// alone cannot cause.
    pub fn open(path: &Path) -> Result<Self, LogError> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        // A killed process may have left the newer slot unsynced, and the next write replaces the other.
        file.sync_data()?;

        Ok(Self::from_file(file, path)?.0)
    }

    /// Returns the mark in a file, without write access. Fails as [`Self::open`] does.
    pub fn read(path: &Path) -> Result<Mark, LogError> {
        Ok(Self::read_slots(path)?.mark)
    }

    pub(super) fn read_slots(path: &Path) -> Result<Slots, LogError> {
        let (marker, valid_slots) = Self::from_file(File::open(path)?, path)?;

        Ok(Slots {
            mark: marker.mark,
            // The other slot is unwritten only after the first write.
            has_invalid: valid_slots == 1 && marker.sequence > 1,
        })
    }

    /// Also returns the number of valid slots.
    fn from_file(file: File, path: &Path) -> Result<(Self, usize), LogError> {
        let damaged = |problem| LogError::Lost(Loss::Marker(path.to_owned(), problem));
        if file.metadata()?.len() < SLOT_STRIDE_BYTES + SLOT_BYTES as u64 {
            return Err(damaged("empty or truncated"));
        }

        let mut valid = Vec::new();
        for slot in 0..2 {
            let mut bytes = [0; SLOT_BYTES];
            file.read_exact_at(&mut bytes, slot * SLOT_STRIDE_BYTES)?;
            valid.extend(decode(&bytes)?);
        }
        let Some(&(sequence, mark)) = valid.iter().max_by_key(|(sequence, _)| sequence) else {
            return Err(damaged("corrupt in both slots"));
        };

        let marker = Self {
            file,
            sequence,
            mark,
        };
        Ok((marker, valid.len()))
    }

    /// Returns the current mark.
    pub fn mark(&self) -> Mark {
        self.mark
    }

    /// Durably stores `mark`. Does nothing if it is unchanged. Blocks, and suspends only in a simulation.
    pub async fn set(&mut self, mark: Mark) -> io::Result<()> {
        if mark == self.mark {
            return Ok(());
        }
        self.write(mark).await
    }

    /// Stores the current mark in the other slot too, so that no damage can bring back an older one.
    pub(crate) async fn duplicate(&mut self) -> io::Result<()> {
        self.write(self.mark).await
    }

    async fn write(&mut self, mark: Mark) -> io::Result<()> {
        let sequence = self.sequence + 1;
        self.file
            .write_all_at(&encode(sequence, &mark), (sequence % 2) * SLOT_STRIDE_BYTES)?;
        fail::fail_point!("marker::before_sync");
        simulated_fsync().await;
        // The file is preallocated, so its metadata does not change and `sync_data` is enough.
        self.file.sync_data()?;
        self.sequence = sequence;
        self.mark = mark;
        Ok(())
    }
}

fn encode(sequence: u64, mark: &Mark) -> [u8; SLOT_BYTES] {
    let mut flags = 0;
    let mut index = 0;
    let mut term = 0;
    let mut vote_term = 0;
    let mut vote_node = 0;

    if let Some(last) = &mark.last {
        flags |= HAS_LAST;
        (index, term) = (last.index(), last.committed_leader_id().term);
    }
    if let Some(vote) = &mark.vote {
        flags |= HAS_VOTE | if vote.committed { VOTE_COMMITTED } else { 0 };
        (vote_term, vote_node) = (vote.leader_id.term, vote.leader_id.voted_for);
    }

    let format = if mark.has_tails {
        FORMAT_WITH_TAILS
    } else {
        FORMAT_WITHOUT_TAILS
    };

    let mut bytes = [0; SLOT_BYTES];
    bytes[..4].copy_from_slice(&MAGIC);
    bytes[4..8].copy_from_slice(&format.to_be_bytes());
    for (position, number) in [sequence, index, term, vote_term, vote_node]
        .into_iter()
        .enumerate()
    {
        let start = 8 + position * 8;
        bytes[start..start + 8].copy_from_slice(&number.to_be_bytes());
    }
    bytes[48] = flags;

    let checksum = crc32fast::hash(&bytes[..SLOT_BYTES - 4]);
    bytes[SLOT_BYTES - 4..].copy_from_slice(&checksum.to_be_bytes());
    bytes
}

/// Decodes a slot. Returns `None` if it is unwritten or torn, and an error if it is intact but has
/// a newer format.
fn decode(bytes: &[u8; SLOT_BYTES]) -> io::Result<Option<(u64, Mark)>> {
    let read_u64 = |offset: usize| {
        let mut part = [0; 8];
        part.copy_from_slice(&bytes[offset..offset + 8]);
        u64::from_be_bytes(part)
    };

    let (body, checksum) = bytes.split_at(SLOT_BYTES - 4);
    if crc32fast::hash(body).to_be_bytes() != checksum || bytes[..4] != MAGIC {
        return Ok(None);
    }

    let format = u32::from_be_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]);
    if !(FORMAT_WITHOUT_TAILS..=FORMAT_WITH_TAILS).contains(&format) {
        return Err(io::Error::new(
            io::ErrorKind::Unsupported,
            format!(
                "the log marker has format {format}, this build reads up to {FORMAT_WITH_TAILS}: \
                 upgrade this node"
            ),
        ));
    }

    let flags = bytes[48];
    let last = (flags & HAS_LAST != 0).then(|| LogId::new(read_u64(24).into(), read_u64(16)));
    let vote = (flags & HAS_VOTE != 0).then(|| {
        if flags & VOTE_COMMITTED != 0 {
            Vote::new_committed(read_u64(32), read_u64(40))
        } else {
            Vote::new(read_u64(32), read_u64(40))
        }
    });

    let mark = Mark {
        last,
        vote,
        has_tails: format == FORMAT_WITH_TAILS,
    };
    Ok(Some((read_u64(8), mark)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(index: u64) -> Mark {
        Mark {
            last: Some(LogId::new(3.into(), index)),
            vote: Some(Vote::new_committed(3, 7)),
            has_tails: index.is_multiple_of(2),
        }
    }

    #[tokio::test]
    async fn reopen_returns_last_mark() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("marker");
        let mut marker = Marker::create(&path).unwrap();
        assert_eq!(Marker::open(&path).unwrap().mark(), Mark::default());
        for index in 1..6 {
            marker.set(mark(index)).await.unwrap();
            assert_eq!(Marker::open(&path).unwrap().mark(), mark(index));
        }
        // The mark can move backwards, as it does before a truncation.
        marker.set(Mark::default()).await.unwrap();
        assert_eq!(Marker::open(&path).unwrap().mark(), Mark::default());
        assert_eq!(
            std::fs::metadata(&path).unwrap().len(),
            2 * SLOT_STRIDE_BYTES
        );
    }

    #[tokio::test]
    async fn a_torn_slot_leaves_the_older_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("marker");
        let mut marker = Marker::create(&path).unwrap();
        marker.set(mark(10)).await.unwrap();
        marker.set(mark(11)).await.unwrap();
        let newer_slot = (marker.sequence % 2) * SLOT_STRIDE_BYTES;
        for torn_at in 0..SLOT_BYTES {
            let whole = encode(marker.sequence, &mark(11));
            let mut torn = whole;
            torn[torn_at] ^= 0x40;
            marker.file.write_all_at(&torn, newer_slot).unwrap();
            assert_eq!(
                Marker::open(&path).unwrap().mark(),
                mark(10),
                "byte {torn_at}"
            );
            marker.file.write_all_at(&whole, newer_slot).unwrap();
        }
        assert_eq!(Marker::open(&path).unwrap().mark(), mark(11));
        // The next write overwrites the older slot, never the newer.
        let mut reopened = Marker::open(&path).unwrap();
        reopened.set(mark(12)).await.unwrap();
        assert_ne!((reopened.sequence % 2) * SLOT_STRIDE_BYTES, newer_slot);
    }

    #[test]
    fn damage_in_both_slots_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("marker");
        let marker = Marker::create(&path).unwrap();
        for slot in 0..2 {
            marker
                .file
                .write_all_at(&[0xff; SLOT_BYTES], slot * SLOT_STRIDE_BYTES)
                .unwrap();
        }
        assert!(Marker::open(&path).is_err());
    }

    #[test]
    fn truncated_marker_error_names_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("marker");
        let marker = Marker::create(&path).unwrap();
        for length in [SLOT_STRIDE_BYTES + 1, 0] {
            marker.file.set_len(length).unwrap();
            let error = Marker::open(&path).err().unwrap().to_string();
            assert!(error.contains(path.to_str().unwrap()), "{error}");
            assert!(error.contains("empty or truncated"), "{error}");
        }
    }
}
