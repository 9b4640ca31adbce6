//! The state file, which lets a later run tell its own copies from changes that others made.
//!
//! The file has a header and then one JSON line per change, so an interrupted run loses nothing.
//! Objects appear only as HMACs, whose key is not in the file. Losing the file is safe: differences
//! then become conflicts.
//!
//! The entries of a descendant namespace are named `/shop/eu//NAME`. No other name starts with a slash.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs::{DirBuilder, File, OpenOptions, TryLockError},
    io::{self, ErrorKind, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
    rc::Rc,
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

/// The entries of one namespace, by the local name of the object.
pub(crate) struct State {
    key: hmac::Key,
    /// The start of this namespace's names in `entries`, which all namespaces share.
    scope: String,
    entries: Rc<RefCell<BTreeMap<String, Entry>>>,
    /// `None` in a dry run.
    file: Option<Rc<File>>,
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
            scope: String::new(),
            entries: Rc::new(RefCell::new(entries)),
            file: file.map(Rc::new),
        })
    }

    /// Creates a state that has no file.
    pub fn in_memory() -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &[]),
            scope: String::new(),
            entries: Rc::default(),
            file: None,
        }
    }

    /// Returns the state of the descendant with this path from the selected namespace.
    pub fn for_descendant(&self, path: &str) -> Self {
        Self {
            key: self.key.clone(),
            scope: format!("/{path}/"),
            entries: Rc::clone(&self.entries),
            file: self.file.clone(),
        }
    }

    fn scoped(&self, name: &str) -> String {
        format!("{}{name}", self.scope)
    }

    /// Returns the fingerprint of an object. Equal contents under other names have other ones.
    pub fn fingerprint(&self, name: &str, content: &str) -> String {
        let mut context = hmac::Context::with_key(&self.key);
        for part in [self.scope.as_str(), name, "\0", content] {
            context.update(part.as_bytes());
        }
        hex::encode(context.sign())
    }

    pub fn get(&self, name: &str) -> Option<Entry> {
        self.entries.borrow().get(&self.scoped(name)).cloned()
    }

    /// Returns a copy of the entries whose names start with `prefix`.
    pub fn under(&self, prefix: &str) -> Vec<(String, Entry)> {
        let prefix = self.scoped(prefix);
        let entries = self.entries.borrow();
        entries
            .range(prefix.clone()..)
            .take_while(|(name, _)| name.starts_with(&prefix))
            .filter(|(name, _)| !self.scope.is_empty() || !name.starts_with('/'))
            .map(|(name, entry)| (name[self.scope.len()..].to_owned(), entry.clone()))
            .collect()
    }

    /// Returns every namespace's entries that start with `prefix`, each with the namespace's path
    /// and the rest of its name.
    pub fn in_all_namespaces(&self, prefix: &str) -> Vec<(String, String, Entry)> {
        let entries = self.entries.borrow();
        let found = entries.iter().filter_map(|(name, entry)| {
            let (namespace, local) = match name.strip_prefix('/') {
                Some(scoped) => {
                    let (namespace, local) = scoped.split_once("//")?;
                    (format!("{namespace}/"), local)
                }
                None => (String::new(), name.as_str()),
            };
            Some((
                namespace,
                local.strip_prefix(prefix)?.to_owned(),
                entry.clone(),
            ))
        });

        found.collect()
    }

    /// Stores an entry, or removes it.
    pub fn set(&self, name: &str, entry: Option<Entry>) -> Result<()> {
        let name = &self.scoped(name);
        let mut entries = self.entries.borrow_mut();
        if entries.get(name) == entry.as_ref() {
            return Ok(());
        }
        if let Some(mut file) = self.file.as_deref() {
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
    fn namespaces_share_a_file_with_the_entries_of_earlier_releases() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = r#"tenure migrate 1 a-to-b
["shop/kv/a",{"target":"top"}]
["/shop//kv/a",{"target":"shop"}]
["/shop/kv//a",{"target":"nested"}]
"#;
        std::fs::write(&file, lines).unwrap();
        let top = State::open(file.path(), "a-to-b", "key", true).unwrap();
        let shop = top.for_descendant("shop/");

        assert_eq!(top.under("").len(), 1);
        assert_eq!(top.get("shop/kv/a").unwrap().target, "top");
        assert_eq!(shop.under("").len(), 1);
        assert_eq!(shop.get("kv/a").unwrap().target, "shop");
        assert_eq!(top.in_all_namespaces("kv/")[0].0, "shop/");
        assert_ne!(top.fingerprint("a", "b"), shop.fingerprint("a", "b"));
    }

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
            .as_deref()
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
