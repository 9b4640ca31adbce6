//! The hook through which a backend keeps a restore from reviving credentials in its records; see
//! [`tenure_core::restore`]. Records that the hook leaves alone return as the snapshot has them.

use tenure_core::{
    request_error::RequestError,
    restore::{Corrections, ReturnedKind, States},
    state::{BackendKey, BackendRecord, BackendRows, Row, Txn},
    types::Secret,
};

use super::{
    external_call::ExternalCalls,
    records::{Record, decode},
    request::{Request, Scope},
    values::Body,
};

/// Corrects one mount of the snapshot. Writes to backend records are paused meanwhile.
pub(crate) type RestoreHook = fn(&mut MountRestore<'_, '_>) -> Result<(), RequestError>;

/// A mount in a snapshot and in the live state.
pub(crate) struct MountRestore<'a, 'o> {
    pub snapshot: Scope<'a>,
    /// Reads the live records, but has the snapshot's mount.
    pub live: Scope<'a>,
    /// Whether the mount was deleted, so that it has no live records.
    pub is_deleted: bool,
    pub out: &'a mut Corrections<'o>,
}

/// A record that was written or deleted since the snapshot.
pub(crate) struct RecordChange<R> {
    pub name: String,
    pub saved: Option<R>,
    pub live: Option<R>,
    key: BackendKey,
    live_row: Option<Row<BackendRows>>,
}

impl<'a> MountRestore<'a, '_> {
    /// Returns both states, in the mount's namespace.
    pub fn states(&self) -> States<'a> {
        States {
            snapshot: self.snapshot.context,
            live: self.live.context,
        }
    }

    /// Calls `visit` for each changed record of a group, or else of all groups.
    pub fn for_each_change<R: Record>(
        &mut self,
        group: Option<&str>,
        mut visit: impl FnMut(&mut Self, RecordChange<R>) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        let states = self.states();
        let record =
            |row: &Option<Row<BackendRows>>| row.as_ref().map(|row| decode(&row.value)).transpose();

        let prefix = self.snapshot.key_prefix::<R>(group);
        states.for_each_difference::<BackendRows>(&prefix, |difference| {
            let saved_row = difference.saved()?;
            let live_row = difference.live()?;
            let Some(row) = saved_row.as_ref().or(live_row.as_ref()) else {
                return Ok(());
            };

            let change = RecordChange {
                name: row.value.name.clone(),
                key: row.key,
                saved: record(&saved_row)?,
                live: record(&live_row)?,
                live_row,
            };
            visit(self, change)
        })
    }

    /// Keeps the live record with its revisions, or its absence.
    pub fn keep_live<R>(&mut self, change: &RecordChange<R>) -> Result<(), RequestError> {
        match &change.live_row {
            Some(row) => self.out.copy(self.snapshot.context.view, row),
            None => self.delete(change),
        }
    }

    /// Keeps the live state of all records of a type.
    pub fn keep_all_live<R: Record>(&mut self) -> Result<(), RequestError> {
        self.for_each_change::<R>(None, |mount, change| mount.keep_live(&change))
    }

    /// Copies a live record that has no group, if it exists.
    pub fn copy<R: Record>(&mut self, name: &str) -> Result<(), RequestError> {
        let live = self.live.context.view;
        let key = BackendKey::new(live.barrier(), self.live.mount.id, R::KIND, name);
        match live.peek_row::<BackendRows>(&key)? {
            Some(row) => self.out.copy(self.snapshot.context.view, &row),
            None => Ok(()),
        }
    }

    /// Replaces the snapshot's record.
    pub fn replace<R: Record>(
        &mut self,
        change: &RecordChange<R>,
        record: &R,
    ) -> Result<(), RequestError> {
        let row = BackendRecord {
            name: change.name.clone(),
            data: Secret::new(record.encode_to_vec()),
        };

        let mut txn = Txn::default();
        let view = self.snapshot.context.view;
        txn.insert_in::<BackendRows>(view, &change.key, &row, self.out.random)?;
        self.out.write(txn)
    }

    /// Deletes the snapshot's record. Its row in the expiry index is deleted when that is due.
    pub fn delete<R>(&mut self, change: &RecordChange<R>) -> Result<(), RequestError> {
        let mut txn = Txn::default();
        txn.delete::<BackendRows>(&change.key);
        self.out.write(txn)
    }

    /// Writes the records that `plan` writes to the snapshot. It does not see earlier corrections.
    pub fn write(
        &mut self,
        plan: impl FnOnce(&mut Request<'_>) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        let (body, calls) = (Body::read(&[])?, ExternalCalls::default());
        let mut request = Request::new(self.snapshot, &body, self.out.random, &calls);
        plan(&mut request)?;

        let txn = request.txn;
        self.out.write(txn)
    }

    /// Reports that a deleted object returns. `path` is relative to the mount.
    pub fn report_returned(&mut self, kind: ReturnedKind, path: &str) {
        let path = format!("{}/{path}", self.snapshot.mount.path.as_str());
        let namespace = self.snapshot.context.namespace();
        self.out.report.add_returned(kind, namespace, &path);
    }
}
