//! The ways in which this node's disk can fail a read. No other file reads the text of RocksDB's
//! errors. A record that fails to decode or decrypt is not a fault, because it can be the same on
//! every node. Nor is a lack of space or of file descriptors.

use std::{error::Error, io, iter::successors, path::PathBuf};

/// Damage to a database's files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A file has wrong bytes.
    #[error("{0}")]
    Checksum(String),
    /// The disk failed to read a sector.
    #[error("{0}")]
    Unreadable(String),
    /// A file or a directory is missing.
    #[error("{0}")]
    MissingFile(String),
    /// RocksDB took damage for the end of this directory's manifest, which hides table files.
    #[error("the manifest in {} ends early", .0.display())]
    ShortManifest(PathBuf),
    /// The log lacks the entry with this index, although it is within the log's bounds.
    #[error("entry {0} is missing from the log")]
    Gap(u64),
}

impl Fault {
    /// Returns the fault that caused `error`, if one did.
    pub(crate) fn find(error: &(impl Error + 'static)) -> Option<Self> {
        successors(Some(error as &dyn Error), |error| cause(*error)).find_map(|error| {
            match error.downcast_ref::<rocksdb::Error>() {
                Some(error) => Self::from_rocksdb(error.as_ref()),
                None => error.downcast_ref().cloned(),
            }
        })
    }

    /// Classifies a RocksDB error. Its C API provides only the text.
    pub(super) fn from_rocksdb(text: &str) -> Option<Self> {
        let missing = "No such file or directory: ";
        let has = |sign: &str| text.contains(sign);

        let fault = if has("Corruption: ") {
            Self::Checksum
        } else if has("While pread offset") || has("While reading file sequentially") {
            Self::Unreadable
        } else if has(&format!("{missing}while link file to"))
            || has(&format!("{missing}While open a file for random read"))
            || has(&format!("{missing}While opening a file for sequentially"))
        {
            Self::MissingFile
        } else {
            return None;
        };
        Some(fault(text.to_owned()))
    }
}

impl From<Fault> for io::Error {
    fn from(fault: Fault) -> Self {
        Self::new(io::ErrorKind::InvalidData, fault)
    }
}

/// Returns whether a [`Fault`] caused `error`.
pub(crate) fn is_damage(error: &(impl Error + 'static)) -> bool {
    Fault::find(error).is_some()
}

/// The source of an [`io::Error`] skips the error that it wraps.
fn cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref::<io::Error>() {
        Some(error) => Some(error.get_ref()?),
        None => error.source(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{log::LogError, state::StateError, storage::OpenError};

    #[test]
    fn a_lack_of_resources_is_not_damage() {
        for (error, expected) in [
            ("Corruption: block checksum mismatch", true),
            (
                "IO error: While pread offset 0 len 9: 1.sst: Input/output error",
                true,
            ),
            (
                "IO error: While open a file for random read: 1.sst: Too many open files",
                false,
            ),
            (
                "IO error: No space left on device: While appending to file: 1.sst",
                false,
            ),
        ] {
            assert_eq!(Fault::from_rocksdb(error).is_some(), expected, "{error}");
        }
    }

    #[test]
    fn a_fault_is_found_by_its_type_and_never_by_its_text() {
        let wrapped = io::Error::other(StateError::from(Fault::Gap(7)));
        let error = OpenError::from(LogError::from(wrapped));

        assert_eq!(Fault::find(&error), Some(Fault::Gap(7)));
        assert!(!is_damage(&io::Error::other("Corruption: a file's name")));
    }
}
