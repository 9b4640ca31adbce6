//! Finds damage in a generation's files, and keeps a damaged generation writable, so that its node
//! can go on replicating and voting.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use rocksdb::{DB, Options};

use super::{Generation, StateError, read_applied};
use crate::{
    data_dir::{
        damage::{self, Damage},
        fault::{Fault, is_damage},
    },
    rocks,
    types::LogId,
};

/// What is known about damage to one generation.
pub(crate) struct Integrity {
    pub damage: Damage,
    /// Whether the observer could not load the damaged state. Only a restart tries again.
    pub(super) is_unusable: AtomicBool,
    /// Whether a compaction has run into the damage.
    blocks_compactions: AtomicBool,
    are_compactions_paused: AtomicBool,
}

impl Integrity {
    /// Loads the findings for `dir`, and makes a database with these options report new ones.
    pub(super) fn attach(dir: &Path, options: &mut Options) -> io::Result<Arc<Self>> {
        let integrity = Arc::new(Self {
            damage: Damage::load(dir)?,
            is_unusable: AtomicBool::new(false),
            blocks_compactions: AtomicBool::new(false),
            are_compactions_paused: AtomicBool::new(false),
        });

        let listener = Arc::clone(&integrity);
        damage::on_compaction_damage(options, move |error| {
            listener.damage.record(&error);
            listener.blocks_compactions.store(true, Ordering::Release);
            true
        });

        Ok(integrity)
    }
}

impl Generation {
    /// Pauses compactions while they cannot succeed, and resumes them afterwards. RocksDB would
    /// otherwise retry every second, and stop writes until one succeeds. Returns whether they are
    /// paused. Blocks.
    pub(super) fn pause_failing_compactions(&self) -> Result<bool, StateError> {
        let integrity = self.integrity();
        let must_pause = integrity.blocks_compactions.load(Ordering::Acquire);

        if must_pause != integrity.are_compactions_paused.load(Ordering::Acquire) {
            rocks::set_compactions_paused(self.db()?, must_pause)?;
            integrity
                .are_compactions_paused
                .store(must_pause, Ordering::Release);
        }

        Ok(must_pause)
    }

    /// Verifies every block at full speed, and records or clears the damage. Blocks.
    pub fn verify_blocks(&self) -> Result<(), StateError> {
        let integrity = self.integrity();
        let was_damaged = integrity.damage.is_found();

        self.verify(|db| Ok(damage::verify_checksums(db)?))?;

        if was_damaged && !integrity.is_unusable.load(Ordering::Acquire) {
            integrity.blocks_compactions.store(false, Ordering::Release);
            integrity.damage.clear()?;
            tracing::warn!("the state that was reported as damaged is readable again");
        }
        Ok(())
    }

    /// Verifies what an open database never reads again, but needs at its next start: the manifest,
    /// and each table's footer and top-level index. Records any damage. Blocks.
    pub fn verify_metadata(&self) -> Result<(), StateError> {
        self.verify(|db| {
            for file in db.live_files()? {
                let mut rows = db.raw_iterator_opt(rocks::read_one_row());
                rows.seek(file.start_key.unwrap_or_default());

                match rows.status() {
                    Err(error) if error.kind() == rocksdb::ErrorKind::Incomplete => {}
                    status => status?,
                }
            }

            Ok(())
        })
    }

    /// Runs `check`, and records damage if a second run confirms it.
    fn verify(&self, check: fn(&DB) -> Result<(), StateError>) -> Result<(), StateError> {
        let mut result = self.check_reopened(check);
        if result.as_ref().is_err_and(is_damage) && !self.integrity().damage.is_found() {
            result = self.check_reopened(check);
        }

        if let Err(error) = &result
            && is_damage(error)
        {
            self.integrity().damage.record(error);
        }
        result
    }

    /// Runs `check` on a second, read-only instance of the database, which has nothing cached.
    fn check_reopened(&self, check: fn(&DB) -> Result<(), StateError>) -> Result<(), StateError> {
        let db = self.db()?;

        db.disable_file_deletions()?;
        let result = self
            .flushed_log_id()
            .and_then(|flushed| check(&open_copy(db.path(), flushed)?));
        db.enable_file_deletions()?;

        result
    }

    /// Returns the last entry that the table files include. Blocks.
    pub fn flushed_log_id(&self) -> Result<Option<LogId>, StateError> {
        let db = self.db()?;
        Ok(read_applied(|key| db.get_opt(key, &rocks::read_flushed()))?.log_id)
    }
}

/// Opens a state's files read-only, and checks that they reach the entry `flushed`. RocksDB takes
/// some damage to a manifest for its end, and then opens an older state.
pub(crate) fn open_copy(dir: &Path, flushed: Option<LogId>) -> Result<DB, StateError> {
    let db = rocks::open_read_only(dir)?;

    if read_applied(|key| db.get(key))?.log_id < flushed {
        return Err(Fault::ShortManifest(dir.to_owned()).into());
    }
    Ok(db)
}
