//! A mount's directories, stored as rows of [`SecretNames`].
//!
//! Adding or removing a name puts the rows that it reads into the transaction's read set. Removing
//! a directory's last name deletes the directory, and so conflicts with concurrently adding a name
//! to it. Adding different names to a directory that already exists causes no conflict.

use std::fmt;

use crate::{
    barrier::{Barrier, BarrierError, NameChain, NameHash},
    random::Random,
    state::{
        ReadError, SecretKey, SecretNameKey, SecretNameRecord, SecretNames, Txn, View, key_of,
        range_of, successor,
    },
    types::{MountId, Path, limits::PAGE_ROWS_MAX},
};

/// A location in a mount's name tree: the mount's root, a directory or a secret. `Debug` hides the
/// path.
#[derive(Clone)]
pub struct NamePath<'a> {
    mount: MountId,
    /// The path segments and their hashes, starting at the root.
    steps: Vec<(&'a str, NameHash)>,
}

impl fmt::Debug for NamePath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NamePath")
            .field("mount", &self.mount)
            .finish_non_exhaustive()
    }
}

/// A page of a directory listing. `Debug` hides the names.
#[derive(Clone, PartialEq, Eq)]
pub struct NamePage {
    /// The names. Directories end in "/".
    pub names: Vec<String>,
    /// Cursor for the next page, or `None` on the last page.
    pub next: Option<NameHash>,
}

impl fmt::Debug for NamePage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NamePage")
            .field("names", &self.names.len())
            .finish_non_exhaustive()
    }
}

impl<'a> NamePath<'a> {
    /// Creates the path with these segments. No segments means the mount's root.
    pub fn new(barrier: &Barrier, mount: MountId, segments: &[&'a str]) -> Self {
        let mut hash = root_hash(mount);
        let step = |segment: &&'a str| {
            hash = barrier.name_hash(&hash, segment);
            (*segment, hash)
        };
        Self {
            mount,
            steps: segments.iter().map(step).collect(),
        }
    }

    /// Returns the key under which this name's records are stored.
    pub fn key(&self) -> SecretKey {
        (self.mount, self.hash())
    }

    /// Returns the hashes of the segments, from which [`resolve`] recovers the name.
    pub fn chain(&self) -> NameChain {
        self.steps.iter().map(|(_, hash)| *hash).collect()
    }

    fn hash(&self) -> NameHash {
        self.steps
            .last()
            .map_or(root_hash(self.mount), |(_, hash)| *hash)
    }

    /// Returns the key of the name row at `depth`, counted from 0.
    fn name_key(&self, depth: usize) -> Option<SecretNameKey> {
        let (_, name) = self.steps.get(depth)?;
        let directory = match depth.checked_sub(1) {
            None => root_hash(self.mount),
            Some(above) => self.steps.get(above)?.1,
        };
        Some(SecretNameKey {
            mount: self.mount,
            directory,
            name: *name,
        })
    }

    /// Adds this name as a secret, and its ancestors as directories.
    pub fn add(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<(), NameError> {
        self.add_from(0, view, txn, random)
    }

    /// Like [`Self::add`], for only the rows at `first_depth` and below.
    fn add_from(
        &self,
        first_depth: usize,
        view: &View<'_>,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<(), NameError> {
        let barrier = view.barrier();
        for (depth, (name, _)) in self.steps.iter().enumerate().skip(first_depth) {
            let Some(key) = self.name_key(depth) else {
                continue;
            };

            let is_secret = depth + 1 == self.steps.len();
            match view.get::<SecretNames>(&key)? {
                None => {
                    let record = SecretNameRecord {
                        name: (*name).to_owned(),
                        secret: is_secret,
                        is_directory: !is_secret,
                    };
                    txn.insert::<SecretNames>(barrier, &key, &record, random)?;
                }
                Some(row)
                    if is_secret && row.value.secret || !is_secret && row.value.is_directory => {}
                Some(mut row) => {
                    row.value.secret |= is_secret;
                    row.value.is_directory |= !is_secret;
                    txn.update::<SecretNames>(barrier, &row, random)?;
                }
            }
        }

        Ok(())
    }

    /// Removes this secret's name, and any ancestor directories that become empty.
    pub fn remove(
        &self,
        view: &View<'_>,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<(), NameError> {
        self.remove_from(0, view, txn, random).map(drop)
    }

    /// Like [`Self::remove`], for only the rows at `first_depth` and below. Returns whether the
    /// directory above those rows loses its last name.
    fn remove_from(
        &self,
        first_depth: usize,
        view: &View<'_>,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<bool, NameError> {
        let mut is_secret = true;
        for depth in (first_depth..self.steps.len()).rev() {
            let Some(key) = self.name_key(depth) else {
                return Ok(false);
            };
            let Some(mut row) = view.get::<SecretNames>(&key)? else {
                return Ok(false);
            };

            if is_secret {
                row.value.secret = false;
            } else {
                row.value.is_directory = false;
            }
            is_secret = false;

            if row.value.secret || row.value.is_directory {
                txn.update::<SecretNames>(view.barrier(), &row, random)?;
                return Ok(false);
            }
            txn.delete::<SecretNames>(&key);

            // The range enters the read set, so a concurrently added name causes a conflict.
            let siblings = directory_range(self.mount, &key.directory);
            let left = view.scan::<SecretNames>(siblings, 2)?;
            if left.iter().any(|other| other.key != key) {
                return Ok(false);
            }
        }

        Ok(true)
    }

    /// Replaces this secret's name, which must exist, with `destination`.
    ///
    /// A view does not show its transaction's writes, so [`Self::remove`] and [`Self::add`] cannot
    /// be combined: the first could delete a directory that the second expects to stay.
    pub fn rename(
        &self,
        destination: &NamePath<'_>,
        view: &View<'_>,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<(), NameError> {
        let pairs = self.steps.iter().zip(&destination.steps);
        let shared = pairs.take_while(|((_, old), (_, new))| old == new).count();

        // Below their shared segments, the two names have no row in common.
        let is_emptied = self.remove_from(shared, view, txn, random)?;
        destination.add_from(shared, view, txn, random)?;

        // The shared rows stay directories, except that the last can be one of the two names.
        let is_source = shared == self.steps.len();
        let is_destination = shared == destination.steps.len();
        if is_source != is_destination
            && let Some(key) = shared.checked_sub(1).and_then(|depth| self.name_key(depth))
            && let Some(mut row) = view.get::<SecretNames>(&key)?
        {
            row.value.secret = is_destination;
            row.value.is_directory = is_source || !is_emptied;
            txn.update::<SecretNames>(view.barrier(), &row, random)?;
        }

        Ok(())
    }

    /// Lists the names in this directory, from at most `limit` rows after `after`.
    pub fn list(
        &self,
        view: &View<'_>,
        after: Option<&NameHash>,
        limit: usize,
    ) -> Result<NamePage, ReadError> {
        let limit = limit.clamp(1, PAGE_ROWS_MAX);
        let range = range_after(self.mount, self.hash(), after);
        let rows = view.scan::<SecretNames>(range, limit)?;
        let next = rows
            .last()
            .filter(|_| rows.len() >= limit)
            .map(|row| row.key.name);

        let mut names = Vec::with_capacity(rows.len());
        for row in rows {
            let SecretNameRecord {
                name,
                secret,
                is_directory,
            } = row.value;
            if is_directory {
                names.push(format!("{name}/"));
            }
            if secret {
                names.push(name);
            }
        }

        Ok(NamePage { names, next })
    }
}

/// Returns the name that has this [chain](NamePath::chain), if it exists. Nothing enters the read
/// set.
pub fn resolve(
    view: &View<'_>,
    mount: MountId,
    chain: &NameChain,
) -> Result<Option<Path>, ReadError> {
    let mut directory = root_hash(mount);
    let mut segments = Vec::new();
    for name in chain.names() {
        let key = SecretNameKey {
            mount,
            directory,
            name,
        };
        let Some(row) = view.peek_row::<SecretNames>(&key)? else {
            return Ok(None);
        };
        segments.push(row.value.name);
        directory = name;
    }
    Ok(Path::parse(&segments.join("/")).ok())
}

/// An error from adding or removing a name.
#[derive(Debug, thiserror::Error)]
pub enum NameError {
    /// The state cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A value cannot be encrypted.
    #[error(transparent)]
    Seal(#[from] BarrierError),
}

/// Returns the hash of the mount's root directory.
fn root_hash(mount: MountId) -> NameHash {
    NameHash::for_mount(&mount)
}

fn directory_range(mount: MountId, directory: &NameHash) -> (bytes::Bytes, bytes::Bytes) {
    let prefix = [mount.as_bytes().as_slice(), directory.as_bytes()].concat();
    range_of::<SecretNames>(&prefix)
}

/// Returns the key range of a directory's names after `after`.
pub(super) fn range_after(
    mount: MountId,
    directory: NameHash,
    after: Option<&NameHash>,
) -> (bytes::Bytes, bytes::Bytes) {
    let (start, end) = directory_range(mount, &directory);
    let Some(name) = after.copied() else {
        return (start, end);
    };
    let last = SecretNameKey {
        mount,
        directory,
        name,
    };
    (successor(&key_of::<SecretNames>(&last)), end)
}
