//! The state file, which lets a later run tell its own copies from changes that others made.
//!
//! The file has a header and then one JSON line per change, so an interrupted run loses nothing.
//! Objects appear only as HMACs, whose key is not in the file. Losing the file is safe: differences
//! then become conflicts.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs::{DirBuilder, File, OpenOptions, TryLockError},
    io::{self, ErrorKind, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
};

use aws_lc_rs::hmac;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// What is known about one copied object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Entry {
    /// The fingerprint of the source when it was copied. Empty if the copy is unfinished.
    pub source: String,
    /// The fingerprint of the copy. For an unfinished mount or recovery, its accessor or creation time.
    pub target: String,
    /// For an unfinished kv secret: the number of versions that are known to be copies.
    pub versions: u64,
    /// Tenure's warnings about the copy, which every run repeats.
    pub warnings: Vec<String>,
    /// Where the object is on the source and in Tenure, if `-prune` may delete it.
    pub paths: Option<(String, String)>,
}

/// The entries of one source and target, by the name of the object in the report.
pub(crate) struct State {
    key: hmac::Key,
    entries: RefCell<BTreeMap<String, Entry>>,
    /// `None` in a dry run.
    file: Option<File>,
}

impl State {
    /// Loads the file. Unless this is a dry run, also creates and locks it.
    pub fn open(path: &Path, pair: &str, key: &str, dry_run: bool) -> io::Result<Self> {
        // Check before opening, which would block on a FIFO.
        if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }

        let mut file = if dry_run {
            match File::open(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                file => Some(file?),
            }
        } else {
            Some(open_locked(path)?)
        };
        let mut bytes = Vec::new();
        if let Some(file) = &mut file {
            file.read_to_end(&mut bytes)?;
        }

        let header = format!("tenure migrate 1 {pair}\n");
        let lines = match bytes.strip_prefix(header.as_bytes()) {
            Some(lines) => lines,
            None if bytes.is_empty() => &[],
            None => {
                return Err(io::Error::other(
                    "it is not the state of this source and target",
                ));
            }
        };

        let mut entries = BTreeMap::new();
        for line in lines.split(|byte| *byte == b'\n') {
            // An invalid line was cut off by a crash.
            match serde_json::from_slice::<(String, Option<Entry>)>(line) {
                Ok((name, Some(entry))) => drop(entries.insert(name, entry)),
                Ok((name, None)) => drop(entries.remove(&name)),
                Err(_) => {}
            }
        }

        let mut file = file.filter(|_| !dry_run);
        match (&mut file, bytes.last()) {
            (None, _) | (_, Some(b'\n')) => {}
            (Some(file), None) => file.write_all(header.as_bytes())?,
            (Some(file), Some(_)) => file.write_all(b"\n")?,
        }

        Ok(Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()),
            entries: RefCell::new(entries),
            file,
        })
    }

    /// Creates a state that has no file.
    pub fn in_memory() -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &[]),
            entries: RefCell::default(),
            file: None,
        }
    }

    /// Returns the fingerprint of an object. Equal contents under other names have other ones.
    pub fn fingerprint(&self, name: &str, content: &str) -> String {
        let mut context = hmac::Context::with_key(&self.key);
        for part in [name, "\0", content] {
            context.update(part.as_bytes());
        }
        hex::encode(context.sign())
    }

    pub fn get(&self, name: &str) -> Option<Entry> {
        self.entries.borrow().get(name).cloned()
    }

    /// Returns a copy of the entries whose names start with `prefix`.
    pub fn under(&self, prefix: &str) -> Vec<(String, Entry)> {
        let entries = self.entries.borrow();
        entries
            .range(prefix.to_owned()..)
            .take_while(|(name, _)| name.starts_with(prefix))
            .map(|(name, entry)| (name.clone(), entry.clone()))
            .collect()
    }

    /// Stores an entry, or removes it.
    pub fn set(&self, name: &str, entry: Option<Entry>) -> Result<()> {
        let mut entries = self.entries.borrow_mut();
        if entries.get(name) == entry.as_ref() {
            return Ok(());
        }
        if let Some(mut file) = self.file.as_ref() {
            let line = serde_json::to_string(&(name, &entry)).map_err(io::Error::other);
            line.and_then(|line| file.write_all(format!("{line}\n").as_bytes()))
                .map_err(|error| {
                    Error::fatal(format!("Failed to write the state file: {error}"))
                })?;
        }
        match entry {
            Some(entry) => entries.insert(name.to_owned(), entry),
            None => entries.remove(name),
        };
        Ok(())
    }
}

fn open_locked(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)?;
    }
    let mut options = OpenOptions::new();
    let file = options
        .read(true)
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(io::Error::other("another migration is using it")),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_survive_a_line_that_was_cut_off() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new/state");
        let open = |pair, dry_run| State::open(&path, pair, "key", dry_run);
        open("a-to-b", true)
            .unwrap()
            .set("dry", Some(Entry::default()))
            .unwrap();
        assert!(!path.exists());

        let state = open("a-to-b", false).unwrap();
        for name in ["kv/a", "kv/b", "kv2/c"] {
            state.set(name, Some(Entry::default())).unwrap();
        }
        state.set("kv/b", None).unwrap();
        assert!(open("a-to-b", false).is_err(), "the file is locked");
        state
            .file
            .as_ref()
            .unwrap()
            .write_all(b"[\"kv/cut\",{")
            .unwrap();
        drop(state);
        open("a-to-b", false)
            .unwrap()
            .set("kv/d", Some(Entry::default()))
            .unwrap();

        let entries = open("a-to-b", true).unwrap().under("kv/");
        let names: Vec<_> = entries.iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["kv/a", "kv/d"]);
        assert!(open("a-to-c", true).is_err());
    }
}
