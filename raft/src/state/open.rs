//! Opens the state: finds the current generation (state database) and removes what a crash left
//! unfinished.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use arc_swap::ArcSwap;
use rocksdb::{Cache, DB};
use tokio::sync::watch;

use super::{
    ApplyObserver, CURRENT_FILE, Closer, Dirs, Generation, Inner, RowsRead, State, StateError,
    generation,
};
use crate::{
    data_dir::{
        damage, database_dir,
        fault::{Fault, is_damage},
        files,
        layout::{DAMAGED_STATE_DIR, INCOMING_DIR, SNAPSHOTS_DIR, STATE_DIR},
    },
    rocks::{self, STATE_CACHE_BYTES},
    snapshot,
    view::View,
};

const GENERATION_PREFIX: &str = "gen-";
const FIRST_GENERATION: u64 = 1;

impl State {
    /// Opens the state in a data directory, or creates an empty one for the cluster. Entries
    /// applied after the last flush are missing, and are replayed from the log.
    pub fn open(
        data_dir: &Path,
        cluster_id: [u8; 16],
        observer: Arc<dyn ApplyObserver>,
    ) -> Result<Self, StateError> {
        let dirs = Dirs {
            data: data_dir.to_owned(),
            state: data_dir.join(STATE_DIR),
            snapshots: data_dir.join(SNAPSHOTS_DIR),
            incoming: data_dir.join(INCOMING_DIR),
        };
        for dir in [&dirs.state, &dirs.snapshots, &dirs.incoming] {
            files::create_private_dir(dir)?;
        }

        // Interrupted transfers restart from the beginning.
        for name in database_dir::list_and_warn(&dirs.incoming, is_incoming_name, &[])? {
            database_dir::remove(&dirs.incoming.join(name))?;
        }

        let number = current_generation(&dirs.state)?;

        let cache = Cache::new_lru_cache(STATE_CACHE_BYTES);
        let dir = dirs.state.join(generation_name(number));
        let rows_read = RowsRead::default();
        let closer = Closer::default();
        let generation = Generation::open(
            dir,
            number,
            &cache,
            &cluster_id,
            rows_read.clone(),
            closer.clone(),
        )?;
        let membership = generation::read_membership(generation.db()?)?;
        let view = View::pin(Arc::new(generation))?;

        // Delete other copies only now that the state is known to open, and to belong to this cluster.
        remove_other_generations(&dirs.state, number)?;
        let newest_snapshot = snapshot::keep_newest(&dirs.snapshots, &cluster_id)?;

        let state = Self {
            inner: Arc::new(Inner {
                applied: watch::Sender::new(view.applied()),
                current: ArcSwap::from_pointee(view.clone()),
                dirs,
                cluster_id,
                cache,
                rows_read,
                closer,
                observer,
                membership: Mutex::new(membership),
                snapshot: Mutex::new(newest_snapshot),
                checks: Default::default(),
                restore_drafts: Mutex::default(),
            }),
            unpublished_view: None,
        };

        // Flushed entries are not replayed, so the observer must load them from the state.
        state.inner.reset_observer(&view);
        Ok(state)
    }
}

/// Opens read-only the database that [`State::open`] would use. Returns `None` if it has not been
/// created. Blocks.
pub(crate) fn open_stored(data_dir: &Path) -> Result<Option<DB>, StateError> {
    let state_dir = data_dir.join(STATE_DIR);
    let Some(number) = stored_generation(&state_dir).or_else(|e| only_generation(&state_dir, e))?
    else {
        return Ok(None);
    };
    let dir = state_dir.join(generation_name(number));
    let names = if dir.is_dir() {
        files::names_in(&dir)?
    } else {
        Vec::new()
    };

    // RocksDB would create a new database, and delete the tables.
    if !names.iter().any(|name| name == CURRENT_FILE) {
        let has_data =
            |name: &String| database_dir::is_table(name) || database_dir::is_write_ahead_file(name);
        if names.iter().any(has_data) {
            return Err(missing(&dir.join(CURRENT_FILE)));
        }
        return Ok(None);
    }

    database_dir::reject_false_wal(&dir)?;
    let options = rocks::state_options(&Cache::new_lru_cache(STATE_CACHE_BYTES))?;
    Ok(Some(rocks::open_for_reading(&dir, &options)?))
}

/// Fails if the file that names the current generation is missing or damaged. Blocks.
pub(crate) fn check_current(data_dir: &Path) -> Result<(), StateError> {
    stored_generation(&data_dir.join(STATE_DIR)).map(drop)
}

fn missing(path: &Path) -> StateError {
    Fault::MissingFile(format!("{} is missing", path.display())).into()
}

/// Moves a closed state and these snapshots out of use, so that the state next opens empty. They
/// replace those of an earlier call. If a crash interrupts this, the state is still damaged.
pub(crate) fn set_aside(data_dir: &Path, snapshots: &[PathBuf]) -> io::Result<()> {
    let state_dir = data_dir.join(STATE_DIR);
    let aside = data_dir.join(DAMAGED_STATE_DIR);
    files::create_private_dir(&aside)?;

    let is_generation = |name: &String| generation_number(name).is_some();
    let mut generations = files::names_in(&state_dir)?;
    generations.retain(is_generation);

    if !generations.is_empty() {
        for name in files::names_in(&aside)? {
            if is_generation(&name) || snapshot::is_complete_name(&name) {
                database_dir::remove(&aside.join(name))?;
            }
        }
    }

    // The snapshots go first, because an empty state would be restored from them.
    let generations = generations.iter().map(|name| state_dir.join(name));
    for dir in snapshots.iter().cloned().chain(generations) {
        fs_err::rename(&dir, aside.join(dir.file_name().unwrap_or_default()))?;
        files::sync_dir(&aside)?;
        files::sync_parent(&dir)?;
        damage::crash_point("state_rebuild::moved");
    }

    files::remove_file_if_exists(&state_dir.join(CURRENT_FILE))?;
    files::sync_dir(&state_dir)
}

/// Keeps a copy of the generation in `dir`, which stays in use. Blocks.
pub(crate) fn copy_aside(data_dir: &Path, dir: &Path) -> io::Result<()> {
    let aside = data_dir.join(DAMAGED_STATE_DIR);
    let copy = aside.join(dir.file_name().unwrap_or_default());

    database_dir::remove(&copy)?;
    database_dir::copy(dir, &copy, |_| true)
}

/// Returns a generation's directory name.
pub(super) fn generation_name(number: u64) -> String {
    format!("{GENERATION_PREFIX}{number}")
}

/// Atomically makes a generation the current one.
pub(super) fn set_current(state_dir: &Path, number: u64) -> io::Result<()> {
    files::replace_file(
        &state_dir.join(CURRENT_FILE),
        generation_name(number).as_bytes(),
    )
}

fn generation_number(name: &str) -> Option<u64> {
    database_dir::parse_number(name.strip_prefix(GENERATION_PREFIX)?)
}

/// Releases up to 0.6.0 wrote the tables of a restore to `restore`.
fn is_incoming_name(name: &str) -> bool {
    name == "restore" || database_dir::parse_number(name).is_some()
}

fn has_generation(state_dir: &Path) -> io::Result<bool> {
    Ok(state_dir.is_dir()
        && files::names_in(state_dir)?
            .iter()
            .any(|name| generation_number(name).is_some()))
}

pub(super) fn current_generation(state_dir: &Path) -> Result<u64, StateError> {
    let number = match stored_generation(state_dir) {
        Ok(Some(number)) => return Ok(number),
        stored => stored.or_else(|error| only_generation(state_dir, error))?,
    };

    let number = number.unwrap_or(FIRST_GENERATION);
    set_current(state_dir, number)?;
    Ok(number)
}

/// Makes up for the damage to `CURRENT` that `error` reports, if there is only one generation to name.
fn only_generation(state_dir: &Path, error: StateError) -> Result<Option<u64>, StateError> {
    let names = files::names_in(state_dir)?;
    let numbers = Vec::from_iter(names.iter().filter_map(|name| generation_number(name)));

    match numbers[..] {
        [number] if is_damage(&error) => Ok(Some(number)),
        _ => Err(error),
    }
}

/// Returns the generation that `CURRENT` names, or `None` if the state has not been created.
fn stored_generation(state_dir: &Path) -> Result<Option<u64>, StateError> {
    let file = state_dir.join(CURRENT_FILE);
    let unnamed = || Fault::MissingFile(format!("{} is missing or invalid", file.display()));
    if !fs_err::exists(&file)? {
        // `CURRENT` is written before the first generation is created. If generations exist without
        // it, it was lost.
        if has_generation(state_dir)? {
            return Err(unnamed().into());
        }
        return Ok(None);
    }

    let name = String::from_utf8_lossy(&fs_err::read(&file)?).into_owned();
    let number = generation_number(&name).ok_or_else(unnamed)?;
    // Only a new state can lack its directory: an install creates the new directory before it
    // writes that name to `CURRENT`.
    let is_new = number == FIRST_GENERATION && !has_generation(state_dir)?;
    if !is_new && !state_dir.join(&name).is_dir() {
        return Err(missing(&state_dir.join(name)));
    }

    Ok(Some(number))
}

/// Removes the old or new generation that a crash during an install left behind.
fn remove_other_generations(state_dir: &Path, current: u64) -> Result<(), StateError> {
    let current_name = generation_name(current);
    let leftovers = database_dir::list_and_warn(
        state_dir,
        |name| {
            generation_number(name).is_some_and(|number| number < current || number - current == 1)
        },
        &[CURRENT_FILE, "CURRENT.new", &current_name],
    )?;

    for name in leftovers {
        database_dir::remove(&state_dir.join(name))?;
    }

    files::sync_dir(state_dir)?;
    Ok(())
}
