//! `Txn` collects the writes of a transaction, encrypting values as they are added. It neither
//! reads nor commits.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{
    Event, EventKind, EventSubject, Events, Row, SecretEvent, SecretEvents, SharedTable, TAG,
    Table, Tally, Urgency, View, key_of,
};
use crate::{
    barrier::{Barrier, BarrierError},
    random::Random,
    types::{EntityId, Namespace},
};

/// One write to an opaque key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Writes a record.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// The existing record's create revision, as read. `None` creates a new record.
        create_revision: Option<u64>,
    },
    /// Writes a new record whose key is a prefix followed by the transaction's revision,
    /// big-endian. That revision is not known until the sequencer (the active node's task that
    /// orders transactions) assigns it.
    PutAtRevision {
        /// The key without the revision.
        prefix: Bytes,
        /// The value.
        value: Bytes,
    },
    /// Deletes one key.
    Delete(Bytes),
    /// Deletes from start (inclusive) to end (exclusive).
    DeleteRange(Bytes, Bytes),
}

/// The writes of one transaction, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    ops: Vec<Op>,
    /// Events that have not been encrypted into a write yet.
    events: Vec<Event>,
    secret_events: Vec<SecretEvent>,
    ended_entities: BTreeMap<Namespace, Vec<EntityId>>,
    /// The leases and tokens created and removed, for quotas. See
    /// [`quota::update_lease_counts`](crate::quota::update_lease_counts).
    pub(crate) tally: Tally,
    pub(super) urgency: Urgency,
}

impl Txn {
    /// Creates a row. An existing row is replaced and gets a new create revision.
    pub fn insert<T: SharedTable>(
        &mut self,
        barrier: &Barrier,
        key: &T::Key,
        value: &T::Value,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        self.put::<T>(barrier, key_of::<T>(key), value, None, random)
    }

    /// Replaces a row that was read, preserving its create revision.
    pub fn update<T: SharedTable>(
        &mut self,
        barrier: &Barrier,
        row: &Row<T>,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        self.put::<T>(
            barrier,
            key_of::<T>(&row.key),
            &row.value,
            Some(row.create_revision),
            random,
        )
    }

    /// Like [`Self::insert`], in the view's namespace.
    pub fn insert_in<T: Table>(
        &mut self,
        view: &View<'_>,
        key: &T::Key,
        value: &T::Value,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        self.put::<T>(view.barrier(), view.key_of::<T>(key), value, None, random)
    }

    /// Like [`Self::update`], in the view's namespace.
    pub fn update_in<T: Table>(
        &mut self,
        view: &View<'_>,
        row: &Row<T>,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        let key = view.key_of::<T>(&row.key);
        self.put::<T>(
            view.barrier(),
            key,
            &row.value,
            Some(row.create_revision),
            random,
        )
    }

    /// Creates or replaces a row of an unencrypted table, in the view's namespace.
    pub fn insert_plain_in<T: Table>(&mut self, view: &View<'_>, key: &T::Key, value: &T::Value) {
        const { assert!(!T::ENCRYPTED, "plain rows require an unencrypted table") };
        self.ops.push(Op::Put {
            key: view.key_of::<T>(key),
            value: Bytes::copy_from_slice(&T::encode(value)),
            create_revision: None,
        });
    }

    /// Like [`Self::delete`], in the view's namespace.
    pub fn delete_in<T: Table>(&mut self, view: &View<'_>, key: &T::Key) {
        self.ops.push(Op::Delete(view.key_of::<T>(key)));
    }

    fn put<T: Table>(
        &mut self,
        barrier: &Barrier,
        key: Bytes,
        value: &T::Value,
        create_revision: Option<u64>,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        let plain = T::encode(value);
        let value = if T::ENCRYPTED {
            barrier.seal(&key, &plain, random)?.into()
        } else {
            Bytes::copy_from_slice(&plain)
        };
        self.ops.push(Op::Put {
            key,
            value,
            create_revision,
        });
        Ok(())
    }

    /// Creates or replaces a row of an unencrypted table, for use when no barrier is available.
    /// Fails for encrypted tables.
    pub fn insert_plain<T: SharedTable>(
        &mut self,
        key: &T::Key,
        value: &T::Value,
    ) -> Result<(), BarrierError> {
        if T::ENCRYPTED {
            return Err(BarrierError::Key);
        }
        let value = Bytes::copy_from_slice(&T::encode(value));
        self.ops.push(Op::Put {
            key: key_of::<T>(key),
            value,
            create_revision: None,
        });
        Ok(())
    }

    /// Creates a row without a value in an unencrypted table.
    pub fn insert_key<T: SharedTable<Value = ()>>(&mut self, key: &T::Key) {
        const { assert!(!T::ENCRYPTED, "key-only rows require an unencrypted table") };
        self.ops.push(Op::Put {
            key: key_of::<T>(key),
            value: Bytes::new(),
            create_revision: None,
        });
    }

    /// Deletes a row, if it exists.
    pub fn delete<T: SharedTable>(&mut self, key: &T::Key) {
        self.ops.push(Op::Delete(key_of::<T>(key)));
    }

    /// Deletes all rows in the range.
    pub fn delete_range(&mut self, (start, end): (Bytes, Bytes)) {
        self.ops.push(Op::DeleteRange(start, end));
    }

    /// Emits an event to watchers when this transaction commits.
    pub fn emit(&mut self, event: Event) {
        if event.kind == EventKind::Revoked {
            self.mark_urgent(Urgency::Revocation);
        }
        self.events.push(event);
    }

    /// Returns the events that have been emitted but not yet encrypted.
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Emits an event to watchers of secrets. It reads nothing, so it causes no conflicts between
    /// writes.
    pub fn emit_secret_event(&mut self, event: SecretEvent) {
        self.secret_events.push(event);
    }

    /// Records that the transaction disables, deletes or revokes the entities with these IDs.
    pub(crate) fn end_entities(&mut self, home: &Namespace, ids: Vec<EntityId>) {
        self.ended_entities
            .entry(home.clone())
            .or_default()
            .extend(ids);
    }

    /// Removes and returns the IDs of the entities that the transaction disables, deletes or
    /// revokes, by namespace. Backends add their own writes for them.
    pub fn take_ended_entities(&mut self) -> BTreeMap<Namespace, Vec<EntityId>> {
        std::mem::take(&mut self.ended_entities)
    }

    /// Encrypts all emitted events into one row per table. No event may be emitted afterwards.
    pub fn seal_events(
        &mut self,
        barrier: &Barrier,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        let secret_events = std::mem::take(&mut self.secret_events);
        if !secret_events.is_empty() {
            self.put_at_revision::<SecretEvents>(barrier, &secret_events, random)?;
        }
        if self.events.is_empty() {
            return Ok(());
        }
        let mut events = std::mem::take(&mut self.events);
        // One transaction can both expire a lease and revoke it with its token. Report it once.
        let mut terminated = BTreeSet::new();
        events.retain(|event| match (&event.subject, event.kind) {
            (EventSubject::Lease(id), EventKind::Expired | EventKind::Revoked) => {
                terminated.insert(id.text())
            }
            _ => true,
        });
        self.put_at_revision::<Events>(barrier, &events, random)
    }

    fn put_at_revision<T: Table>(
        &mut self,
        barrier: &Barrier,
        value: &T::Value,
        random: &mut dyn Random,
    ) -> Result<(), BarrierError> {
        let table_prefix = [TAG, T::ID];
        let plain = T::encode(value);
        self.ops.push(Op::PutAtRevision {
            prefix: Bytes::copy_from_slice(&table_prefix),
            value: barrier.seal(&table_prefix, &plain, random)?.into(),
        });
        Ok(())
    }

    /// Returns the writes added so far.
    pub fn ops(&self) -> &[Op] {
        &self.ops
    }

    /// Returns the total size of the written keys and values, excluding pending events.
    pub fn size_bytes(&self) -> usize {
        let size = |op: &Op| match op {
            Op::Put { key, value, .. } => key.len() + value.len(),
            Op::PutAtRevision { prefix, value } => prefix.len() + value.len(),
            Op::Delete(key) => key.len(),
            Op::DeleteRange(start, end) => start.len() + end.len(),
        };
        self.ops.iter().map(size).sum()
    }

    /// Returns whether the transaction has no writes and no events.
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty() && self.events.is_empty() && self.secret_events.is_empty()
    }

    /// Appends the writes of another transaction.
    pub fn append(&mut self, other: Self) {
        self.ops.extend(other.ops);
        self.events.extend(other.events);
        self.secret_events.extend(other.secret_events);
        for (home, ids) in other.ended_entities {
            self.end_entities(&home, ids);
        }
        self.tally.append(other.tally);
        self.mark_urgent(other.urgency);
    }

    /// Returns the writes. They include events only after [`seal_events`](Self::seal_events).
    pub fn into_ops(self) -> Vec<Op> {
        self.ops
    }
}
