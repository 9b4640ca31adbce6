//! The output of a restore's rules: changes to the snapshot's rows, and a report for the operator.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{
    random::Random,
    request_error::RequestError,
    state::{Op, Row, StoredRecord, Table, Txn, View},
    token::ErrorKind,
    types::{EntityId, MountId, Namespace, limits::RESTORE_RETURNED_OBJECTS_MAX},
};

const UNSUPPORTED_WRITE: RequestError = RequestError::new(
    ErrorKind::Storage,
    "STORAGE",
    "a correction must write or delete a single row",
);

/// A change to one row of the snapshot. A later one replaces an earlier one with the same key.
pub struct Correction {
    /// The row's storage key.
    pub key: Bytes,
    /// The row, encrypted with the snapshot's keys. `None` deletes it.
    pub record: Option<StoredRecord>,
}

/// The kind of a deleted object that a restore brings back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReturnedKind {
    /// A namespace. The objects inside it are not listed.
    Namespace,
    /// A secrets engine or an auth method. The objects inside it are not listed.
    Mount,
    /// An AppRole role.
    Role,
    /// A userpass user.
    User,
    /// An entity.
    Entity,
}

impl ReturnedKind {
    /// Returns the kind's name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Namespace => "namespace",
            Self::Mount => "mount",
            Self::Role => "role",
            Self::User => "user",
            Self::Entity => "entity",
        }
    }
}

/// The credentials that a restore keeps invalid, and the deleted objects that it brings back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Tokens that stay revoked or spent, except those that only a tombstone covers.
    pub tokens: u64,
    /// Leases that stay revoked, except those that only a tombstone covers.
    pub leases: u64,
    /// Secret IDs that stay destroyed or spent.
    pub secret_ids: u64,
    /// Passwords that stay replaced or deleted.
    pub passwords: u64,
    /// MFA secrets that stay replaced or deleted.
    pub mfa_secrets: u64,
    /// Entities that stay disabled.
    pub disabled_entities: BTreeSet<EntityId>,
    /// Certificates that stay revoked.
    pub certificates: u64,
    /// The auth methods that are known to have no credentials left.
    pub unusable_auth_methods: BTreeSet<MountId>,
    /// The first objects that return, each with its path from the root namespace.
    pub returned: Vec<(ReturnedKind, String)>,
    /// The number of objects that return.
    pub returned_count: u64,
}

impl Report {
    /// Records that the object at `path` in `namespace` returns.
    pub fn add_returned(&mut self, kind: ReturnedKind, namespace: &Namespace, path: &str) {
        self.returned_count += 1;
        if self.returned.len() < RESTORE_RETURNED_OBJECTS_MAX {
            self.returned
                .push((kind, [namespace.path(), path].concat()));
        }
    }
}

/// Receives the corrections of one step.
pub struct Corrections<'a> {
    /// Takes each correction, in order.
    pub sink: &'a mut dyn FnMut(Correction) -> Result<(), RequestError>,
    /// The live state's revision, at which new and changed rows count as written.
    pub revision: u64,
    /// A source of randomness.
    pub random: &'a mut dyn Random,
    /// The report of this and all earlier steps.
    pub report: &'a mut Report,
}

impl Corrections<'_> {
    /// Emits the writes of a transaction that was planned on the snapshot. Its events are dropped,
    /// because a restore closes every watch.
    ///
    /// # Errors
    /// The sink fails, or the transaction deletes a range.
    pub fn write(&mut self, txn: Txn) -> Result<(), RequestError> {
        self.write_at(txn, self.revision)
    }

    /// Copies a live row into the snapshot. It keeps its revisions, so that a tombstone revokes only
    /// what it revokes in the live state.
    ///
    /// # Errors
    /// The sink fails, or the row cannot be encrypted.
    pub fn copy<T: Table>(
        &mut self,
        snapshot: &View<'_>,
        row: &Row<T>,
    ) -> Result<(), RequestError> {
        let mut txn = Txn::default();
        txn.update_in(snapshot, row, self.random)?;
        self.write_at(txn, row.mod_revision)
    }

    fn write_at(&mut self, txn: Txn, revision: u64) -> Result<(), RequestError> {
        for op in txn.into_ops() {
            let (key, record) = match op {
                Op::Put {
                    key,
                    value,
                    create_revision,
                } => {
                    let record = StoredRecord {
                        value,
                        create_revision: create_revision.unwrap_or(revision),
                        mod_revision: revision,
                    };
                    (key, Some(record))
                }
                Op::Delete(key) => (key, None),
                Op::PutAtRevision { .. } | Op::DeleteRange(..) => return Err(UNSUPPORTED_WRITE),
            };
            (self.sink)(Correction { key, record })?;
        }
        Ok(())
    }
}
