//! Loads and updates the mount table, and defines the reserved paths.

use super::{
    MountError, MountKind, MountPrecondition,
    built_in::{BUILT_IN, CUBBYHOLE, IDENTITY},
};
use crate::{
    barrier::BarrierError,
    random::Random,
    state::{MountRecord, Mounts, ReadError, Row, Table, Txn, View},
    types::{Path, limits::MOUNT_TABLE_BYTES_MAX},
};

/// First path segments under which secrets engines cannot be mounted.
pub(crate) const RESERVED: [&str; 5] = ["audit", "auth", CUBBYHOLE, IDENTITY, "sys"];

/// The last segment of the policy paths that authorize tuning.
const TUNE: &str = "tune";

/// An editable copy of the mount table.
pub(super) struct MountTable {
    row: Row<Mounts>,
    is_new: bool,
}

impl MountTable {
    /// Loads the table and adds it to the view's read set.
    pub(super) fn load(view: &View<'_>) -> Result<Self, ReadError> {
        let row = view.get::<Mounts>(&())?;
        let is_new = row.is_none();
        let row = row.unwrap_or(Row {
            key: (),
            value: Vec::new(),
            create_revision: 0,
            mod_revision: 0,
        });
        Ok(Self { row, is_new })
    }

    /// Returns the mounts, sorted by path.
    pub(super) fn mounts(&self) -> &[MountRecord] {
        &self.row.value
    }

    pub(super) fn mounts_mut(&mut self) -> &mut Vec<MountRecord> {
        &mut self.row.value
    }

    /// Returns the index of the mount with exactly this path.
    pub(super) fn position(&self, path: &Path) -> Option<usize> {
        self.mounts().iter().position(|mount| mount.path == *path)
    }

    /// Checks that the edited table fits in its record. An earlier release may have stored a table
    /// that exceeds the limit, so a change that does not grow the table is always allowed.
    pub(super) fn check_size(&self, view: &View<'_>) -> Result<(), MountError> {
        let bytes = self.encoded_bytes();
        if bytes <= MOUNT_TABLE_BYTES_MAX || bytes <= Self::load(view)?.encoded_bytes() {
            Ok(())
        } else {
            Err(MountPrecondition::TableTooLarge.into())
        }
    }

    fn encoded_bytes(&self) -> usize {
        Mounts::encode(&self.row.value).len()
    }

    /// Sorts the table and writes it to `txn`.
    pub(super) fn store(
        mut self,
        view: &View<'_>,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        let mounts = &mut self.row.value;
        mounts.sort_by(|one, other| one.path.as_str().cmp(other.path.as_str()));
        if self.is_new {
            return txn.insert_in::<Mounts>(view, &(), &self.row.value, random);
        }
        txn.update_in::<Mounts>(view, &self.row, random)
    }

    /// Checks that a mount of this kind can be created at `path`.
    pub(super) fn check_free(
        &self,
        field: &'static str,
        path: &Path,
        kind: MountKind,
    ) -> Result<(), MountError> {
        let invalid = |problem: &'static str| Err(MountError::argument(field, problem));
        let first = path.segments().next().unwrap_or_default();
        match kind {
            MountKind::Auth
                if MountKind::for_path(path) != MountKind::Auth || path.segments().count() < 2 =>
            {
                return invalid("an auth method must be mounted under auth/");
            }
            MountKind::Secrets if RESERVED.contains(&first) => {
                return invalid("secrets engines cannot be mounted at or under this reserved path");
            }
            _ => {}
        }

        if path.as_str().contains(['*', '+']) {
            return invalid(
                "a mount path must not contain * or +, which are wildcards in policies",
            );
        }
        if path.segments().last() == Some(TUNE) {
            return invalid(
                "a mount path must not end in \"tune\", because policies use that path to \
                 authorize tuning the parent mount",
            );
        }

        let built_in = BUILT_IN.map(Path::literal);
        let mounts = self.mounts().iter().map(|mount| &mount.path);
        let mut taken = built_in.iter().chain(mounts);
        match taken.find(|taken| covers(taken, path) || covers(path, taken)) {
            Some(taken) => Err(MountError::InUse(taken.clone())),
            None => Ok(()),
        }
    }
}

/// Returns whether `mount` is a whole-segment prefix of `path`, or equal to it.
pub(super) fn covers(mount: &Path, path: &Path) -> bool {
    strip_mount(mount.as_str(), path).is_some()
}

/// Returns `path` relative to `mount`, or `None` if it is outside the mount. The result is empty
/// for the mount path itself.
pub(super) fn strip_mount<'p>(mount: &str, path: &'p Path) -> Option<&'p str> {
    let rest = path.as_str().strip_prefix(mount)?;
    match rest {
        "" => Some(""),
        rest => rest.strip_prefix('/'),
    }
}

/// Returns whether `path` is a built-in mount.
pub(super) fn is_built_in(path: &Path) -> bool {
    BUILT_IN.contains(&path.as_str())
}

/// Returns whether `path` is a built-in mount or a reserved name.
pub(super) fn is_reserved(path: &Path) -> bool {
    is_built_in(path) || RESERVED.contains(&path.as_str())
}
