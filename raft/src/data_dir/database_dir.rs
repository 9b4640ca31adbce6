//! Recognizes and removes the directories that hold a RocksDB database. Operators put backups and
//! logs on the same volume, so this must never delete a name that Tenure does not generate.

use std::{collections::BTreeSet, io, path::Path};

use fs_err as fs;
use rocksdb::DB;

use crate::data_dir::{damage, files};

/// The table files that a database's manifest does not list, which opening it for writing deletes. A
/// crash during a flush or a compaction leaves some, and so does damage to the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnlistedTables {
    None,
    /// They may be the inputs of a finished compaction, which hold deleted rows.
    SomeOlder,
    AllNewer,
}

impl UnlistedTables {
    pub fn find(db: &DB) -> io::Result<Self> {
        let listed = db.live_files().map_err(io::Error::other)?;
        let listed: BTreeSet<_> = (listed.iter())
            .filter_map(|file| table_number(file.name.trim_start_matches('/')))
            .collect();

        Ok(match table_numbers(db.path())?.difference(&listed).next() {
            None => Self::None,
            Some(oldest) if Some(oldest) > listed.last() => Self::AllNewer,
            Some(_) => Self::SomeOlder,
        })
    }
}

/// Returns the subdirectories of `parent` that Tenure created, and warns about its other entries,
/// except `own_files`.
pub(crate) fn list_and_warn(
    parent: &Path,
    is_generated: impl Fn(&str) -> bool,
    own_files: &[&str],
) -> io::Result<Vec<String>> {
    let (own, mut others): (Vec<_>, Vec<_>) = files::names_in(parent)?
        .into_iter()
        .partition(|name| is_generated(name) && is_own(&parent.join(name)));

    others.retain(|name| !own_files.contains(&name.as_str()));
    warn_about(parent, &others);
    Ok(own)
}

/// Returns whether `dir` holds a database, or the remains of one. Its name does not prove that: a
/// snapshot's looks like a date.
pub(crate) fn is_own(dir: &Path) -> bool {
    !dir.is_symlink()
        && files::names_in(dir).is_ok_and(|names| {
            // Log files are often named by their date, too.
            let has_only_logs =
                !names.is_empty() && names.iter().all(|name| name.ends_with(".log"));

            names.iter().any(|name| name == "CURRENT")
                || (names.iter().all(|name| is_database_file(name)) && !has_only_logs)
        })
}

/// Returns whether `dir` exists and holds any file of a database.
pub(crate) fn has_database_files(dir: &Path) -> io::Result<bool> {
    Ok(dir.is_dir()
        && files::names_in(dir)?
            .iter()
            .any(|name| is_database_file(name)))
}

/// Warns about the entries of a database's directory that are not its own. Fails if RocksDB would
/// take one for a write-ahead log, which it replays and deletes.
pub(crate) fn check_other_files(dir: &Path) -> io::Result<()> {
    reject_false_wal(dir)?;

    let mut names = files::names_in(dir)?;
    names.retain(|name| !is_database_file(name));

    warn_about(dir, &names);
    Ok(())
}

/// Like [`check_other_files`], without the warning.
pub(crate) fn reject_false_wal(dir: &Path) -> io::Result<()> {
    match find_false_wal(&files::names_in(dir)?) {
        Some(name) => Err(io::Error::other(format!(
            "{} was not created by Tenure, and opening the database would delete it; move it out \
             of this reserved directory",
            dir.join(name).display()
        ))),
        None => Ok(()),
    }
}

/// Returns a name such as `1.log` or `20261231.log`. RocksDB numbers all its files from one counter,
/// and replaces its manifest long before that has advanced by millions.
fn find_false_wal(names: &[String]) -> Option<&String> {
    const DISTANCE_MAX: u64 = 10_000_000;

    let manifests = names
        .iter()
        .filter_map(|name| name.strip_prefix("MANIFEST-")?.parse().ok());
    let number_max = DISTANCE_MAX.saturating_add(manifests.max().unwrap_or(0));

    names.iter().find(|name| {
        let number = name
            .strip_suffix(".log")
            .and_then(|stem| stem.parse::<u64>().ok());
        number.is_some_and(|number| number > number_max || !is_database_file(name))
    })
}

/// Removes a database's files, and then its directory unless that holds anything else.
pub(crate) fn remove(dir: &Path) -> io::Result<()> {
    let names = match files::names_in(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names?,
    };

    let (own, others): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| is_database_file(name));

    // Without this file, the next start recognizes an interrupted removal.
    files::remove_file_if_exists(&dir.join("CURRENT"))?;
    for name in own {
        files::remove_file_if_exists(&dir.join(name))?;
    }

    warn_about(dir, &others);
    if !others.is_empty() || dir.is_symlink() {
        return Ok(());
    }

    match fs::remove_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Removes a database's files other than `kept`, and leaves its directory.
pub(crate) fn remove_files_except(dir: &Path, kept: &str) -> io::Result<()> {
    files::names_in(dir)?
        .iter()
        .filter(|name| is_database_file(name) && *name != kept)
        .try_for_each(|name| files::remove_file_if_exists(&dir.join(name)))
}

/// Copies those of a database's files that are `wanted` into `to`. Table files are linked if possible.
pub(crate) fn copy(from: &Path, to: &Path, wanted: fn(&str) -> bool) -> io::Result<()> {
    files::create_private_dir(to)?;

    for name in files::names_in(from)?
        .into_iter()
        .filter(|name| wanted(name))
    {
        if is_table(&name) {
            files::link_or_copy(&from.join(&name), &to.join(&name))?;
        } else if is_database_file(&name) && name != "LOCK" {
            // Closing the lock file would release this process's lock.
            files::copy_file(&from.join(&name), &to.join(&name))?;
        }
    }

    files::sync_dir(to)
}

/// Returns the size of the files in `dir`.
pub(crate) fn size_bytes(dir: &Path) -> io::Result<u64> {
    let names = files::names_in(dir)?;
    let sizes = names.iter().map(|name| fs::metadata(dir.join(name)));

    // A compaction can delete a file meanwhile.
    Ok(sizes.flatten().map(|file| file.len()).sum())
}

fn warn_about(dir: &Path, names: &[String]) {
    const NAMES_MAX: usize = 10;

    if !names.is_empty() {
        tracing::warn!(
            count = names.len(),
            names = ?&names[..names.len().min(NAMES_MAX)],
            "ignoring entries that Tenure did not create in {}; move them out of this reserved \
             directory",
            dir.display()
        );
    }
}

/// Parses a number in the form that Tenure writes in names: without a sign or leading zeros.
pub(crate) fn parse_number(text: &str) -> Option<u64> {
    let number: u64 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}

/// Returns whether `name` is an SST file. These are immutable.
pub(crate) fn is_table(name: &str) -> bool {
    is_numbered(name, "", ".sst")
}

/// Returns the number of an SST file. A later file has a higher one.
fn table_number(name: &str) -> Option<u64> {
    let number = name.strip_suffix(".sst").filter(|_| is_table(name))?;
    number.parse().ok()
}

/// Returns the numbers of the SST files in `dir`.
pub(crate) fn table_numbers(dir: &Path) -> io::Result<BTreeSet<u64>> {
    let names = files::names_in(dir)?;
    Ok(names.iter().filter_map(|name| table_number(name)).collect())
}

pub(crate) fn is_write_ahead_file(name: &str) -> bool {
    is_numbered(name, "", ".log")
}

/// Returns whether `name` is allowed in a snapshot. This also rules out path traversal.
pub(crate) fn is_snapshot_file(name: &str) -> bool {
    name == "CURRENT"
        || is_table(name)
        || is_numbered(name, "MANIFEST-", "")
        || is_numbered(name, "OPTIONS-", "")
}

fn is_database_file(name: &str) -> bool {
    is_snapshot_file(name)
        || matches!(
            name,
            "IDENTITY" | "LOCK" | damage::FILE | damage::STAGED_FILE
        )
        || is_write_ahead_file(name)
        || is_numbered(name, "", ".dbtmp")
        || is_numbered(name, "OPTIONS-", ".dbtmp")
}

/// RocksDB pads its file numbers to six digits.
fn is_numbered(name: &str, prefix: &str, suffix: &str) -> bool {
    name.strip_prefix(prefix)
        .and_then(|rest| rest.strip_suffix(suffix))
        .is_some_and(|number| {
            (6..=20).contains(&number.len()) && number.bytes().all(|byte| byte.is_ascii_digit())
        })
}
