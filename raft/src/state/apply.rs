//! Applies committed entries as atomic writes. Apply is deterministic: what it writes depends on no
//! stored record and no application logic. An entry that it cannot interpret stops the node with an
//! error. Only the observer reads records, for its in-memory state: the server's makes a point read
//! for each changed group membership.

use std::{collections::BTreeMap, io, sync::Arc};

use bytes::Bytes;
use openraft::EntryPayload;
use prost::Message;
use rocksdb::{ErrorKind, WriteBatch};
use tenure_platform::{blocking::spawn_blocking, pause_point, reached, replica};
use tenure_proto::internal;

use super::{AppliedBatch, AppliedRecord, Change, Inner, StateError, keys, restore};
use crate::{
    codec, identity, rocks,
    state_check::CheckRecords,
    txn::Record,
    types::{Entry, LogId, Revision, StoredMembership},
    view::{self, View},
};

/// The combined write of a group of entries.
struct WritePlan {
    batch: WriteBatch,
    /// The last write to each key that is not in `batch` yet. `None` is a deletion. RocksDB inserts
    /// sorted keys faster, and a row that many transactions wrote is stored once.
    rows: BTreeMap<Bytes, Option<Record>>,
    after: AppliedRecord,
    membership: Option<StoredMembership>,
    /// One per entry.
    effects: Vec<EntryEffect>,
    /// Whether the last entry writes a record of the state checks. Such an entry ends its group, so
    /// that every node pins the same state.
    ends_with_check: bool,
}

struct EntryEffect {
    log_index: u64,
    revision: Revision,
    time_ms: u64,
    changes: Vec<Change>,
}

/// Applies entries in order, one write per group. A restore entry is applied on its own.
pub(super) async fn apply(inner: &Arc<Inner>, entries: &[Entry]) -> io::Result<()> {
    for entry in entries {
        replica::report_entry(entry.log_id.index(), || codec::encode_entry(entry));
    }

    let mut remaining = entries;
    while !remaining.is_empty() {
        let before = *inner.current.load().applied_record();
        let (group, activation) = plan(&before, remaining)?;

        let version = group.after.cluster_version;
        if version > before.cluster_version {
            let dir = inner.dirs.data.clone();
            spawn_blocking(move || identity::require_cluster_version(&dir, version))
                .await
                .map_err(io::Error::other)?
                .map_err(io::Error::other)?;
        }

        let group_len = group.effects.len();
        match activation {
            Some(activation) => apply_restore_entry(inner, group, activation).await?,
            None => write(inner, group, &remaining[..group_len]).await?,
        }
        remaining = remaining.get(group_len..).unwrap_or_default();
    }

    Ok(())
}

/// Replaces the state with a staged backup (one uploaded into the state in chunks) and applies the
/// entry's own writes on top.
async fn apply_restore_entry(
    inner: &Arc<Inner>,
    group: WritePlan,
    activation: internal::SwapIn,
) -> io::Result<()> {
    let WritePlan {
        mut batch,
        mut after,
        ..
    } = group;
    after.restores = after
        .restores
        .checked_add(1)
        .ok_or_else(|| invalid("the restore epoch overflowed".to_owned()))?;
    batch.put(keys::APPLIED, after.encode());
    reached("restore applied");
    let inner = Arc::clone(inner);
    spawn_blocking(move || restore::replace_state(&inner, &activation, batch, &after))
        .await
        .map_err(io::Error::other)?
        .map_err(StateError::into)
}

/// Writes a group of entries atomically and publishes the resulting state.
async fn write(inner: &Arc<Inner>, group: WritePlan, entries: &[Entry]) -> io::Result<()> {
    fail::fail_point!("apply::before");
    if entries.len() > 1 {
        reached("several entries applied in one write");
    }

    let current = View::clone(&inner.current.load());
    let generation = Arc::clone(current.generation());
    let WritePlan {
        batch,
        after,
        membership,
        effects,
        ends_with_check,
        ..
    } = group;

    let db = generation.db().map_err(StateError::from)?;
    match db.write_opt(batch, &rocks::state_write()) {
        Ok(()) => {}
        // RocksDB has a write stall, so wait for it on a blocking thread.
        Err(error) if error.kind() == ErrorKind::Incomplete => {
            let batch = plan(current.applied_record(), entries)?.0.batch;
            let generation = Arc::clone(&generation);
            spawn_blocking(move || -> Result<(), StateError> {
                Ok(generation
                    .db()?
                    .write_opt(batch, &rocks::state_write_blocking())?)
            })
            .await
            .map_err(io::Error::other)??;
        }
        Err(error) => return Err(io::Error::other(error)),
    }

    let view = View::pin(generation).map_err(StateError::from)?;
    if *view.applied_record() != after {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the state was modified outside of apply",
        ));
    }
    replica::report_state(&view);

    let mut derived = current.clone_derived();
    for effect in &effects {
        let applied = AppliedBatch {
            revision: effect.revision,
            time_ms: effect.time_ms,
            log_index: effect.log_index,
            changes: &effect.changes,
        };
        inner.observer.applied(applied, &mut derived);
    }
    let changes = Vec::from_iter(effects.iter().map(|effect| &effect.changes[..]));
    inner.observer.written(&current, &changes, &mut derived);
    pause_point("apply notified the observer").await;

    view.set_derived(derived);
    if ends_with_check && let Some(last) = effects.last() {
        inner.checks.applied(&last.changes, &view);
    }
    if let Some(membership) = membership {
        *inner.membership() = membership;
    }
    let applied = view.applied();
    inner.current.store(Arc::new(view));
    pause_point("apply published the view").await;
    inner.applied.send_replace(applied);
    pause_point("apply published the applied index").await;

    fail::fail_point!("apply::after");
    Ok(())
}

/// Builds one write from the entries before the next restore entry. If the first entry is a
/// restore, builds the write from only that entry and also returns its restore message.
fn plan(
    before: &AppliedRecord,
    entries: &[Entry],
) -> io::Result<(WritePlan, Option<internal::SwapIn>)> {
    let mut plan = WritePlan {
        batch: rocks::batch_for(entries),
        rows: BTreeMap::new(),
        after: *before,
        membership: None,
        effects: Vec::with_capacity(entries.len()),
        ends_with_check: false,
    };

    for entry in entries {
        let command = decode_command(entry)?;
        let activation = command.as_ref().and_then(|command| command.swap_in.clone());
        if activation.is_some() {
            if plan.effects.is_empty() {
                plan.add(entry, command)?;
                plan.flush_rows();
                return Ok((plan, activation));
            }
            break;
        }

        plan.add(entry, command)?;
        if plan.ends_with_check {
            break;
        }
    }

    plan.flush_rows();
    plan.batch.put(keys::APPLIED, plan.after.encode());
    if let Some(membership) = &plan.membership {
        let bytes = codec::stored_membership_to_proto(membership).encode_to_vec();
        plan.batch.put(keys::MEMBERSHIP, bytes);
    }

    Ok((plan, None))
}

fn decode_command(entry: &Entry) -> io::Result<Option<internal::Command>> {
    let EntryPayload::Normal(command) = &entry.payload else {
        return Ok(None);
    };
    let command: internal::Command = codec::decode("command", command.0.clone())?;
    codec::check_cluster_version("command", command.format)?;
    Ok(Some(command))
}

impl WritePlan {
    fn add(&mut self, entry: &Entry, command: Option<internal::Command>) -> io::Result<()> {
        let log_id: LogId = entry.log_id;
        if let Some(applied) = self.after.log_id
            && (log_id.index() <= applied.index() || log_id < applied)
        {
            return Err(invalid(format!(
                "entry {log_id} cannot follow the applied entry {applied}"
            )));
        }

        let mut changes = Vec::new();
        if let EntryPayload::Membership(membership) = &entry.payload {
            self.membership = Some(StoredMembership::new(Some(log_id), membership.clone()));
        }
        if let Some(command) = command {
            self.add_command(command, &mut changes)?;
        }
        self.after.log_id = Some(log_id);
        self.effects.push(EntryEffect {
            log_index: log_id.index(),
            revision: self.after.revision,
            time_ms: self.after.time_ms,
            changes,
        });
        Ok(())
    }

    fn add_command(
        &mut self,
        command: internal::Command,
        changes: &mut Vec<Change>,
    ) -> io::Result<()> {
        if !command.transactions.is_empty() {
            // An entry that Raft rejected leaves a gap in the revisions, which is harmless because
            // no client has seen them. Revisions must never go backwards.
            match command.first_revision.checked_sub(1) {
                Some(before) if before >= self.after.revision => self.after.revision = before,
                _ => {
                    return Err(invalid(format!(
                        "a command starts at revision {}, but the state is already at revision {}",
                        command.first_revision, self.after.revision
                    )));
                }
            }
        }

        // A command's format is the cluster version that it requires. A binary that does not
        // support the version stops at this entry, so it never sees what later entries write.
        self.after.cluster_version = self.after.cluster_version.max(command.format);
        // Cluster time never runs backwards, whatever a leader proposed.
        self.after.time_ms = self.after.time_ms.max(command.time_ms);
        self.after.time_ahead_ms = command.time_ahead_ms;

        let transactions = command.transactions.iter();
        changes.reserve(transactions.map(|txn| txn.operations.len()).sum());
        for transaction in command.transactions {
            let revision = self
                .after
                .revision
                .checked_add(1)
                .ok_or_else(|| invalid("the revision overflowed".to_owned()))?;
            for operation in transaction.operations {
                let change = self.add_operation(operation, revision)?;
                changes.push(change);
            }
            self.after.revision = revision;
        }

        Ok(())
    }

    fn add_operation(
        &mut self,
        operation: internal::Operation,
        revision: Revision,
    ) -> io::Result<Change> {
        use internal::operation::Operation;

        match operation.operation {
            Some(Operation::Put(put)) => {
                check_key(&put.key)?;
                self.ends_with_check |= CheckRecords::owns_key(&put.key);
                let record = Record {
                    value: put.value.clone(),
                    create_revision: put.create_revision.unwrap_or(revision),
                    mod_revision: revision,
                };
                self.rows.insert(put.key.clone(), Some(record));
                Ok(Change::Put {
                    key: put.key,
                    value: put.value,
                    revision,
                    created: put.create_revision.is_none(),
                })
            }
            Some(Operation::Delete(key)) => {
                check_key(&key)?;
                self.rows.insert(key.clone(), None);
                Ok(Change::Delete { key, revision })
            }
            Some(Operation::DeleteRange(range)) => {
                check_key(&range.start)?;
                // An empty range deletes nothing, and RocksDB rejects an inverted one.
                if range.start < range.end {
                    self.flush_rows();
                    self.batch.delete_range(&range.start, &range.end);
                }
                Ok(Change::DeleteRange {
                    start: range.start,
                    end: range.end,
                    revision,
                })
            }
            None => Err(invalid("unknown operation type".to_owned())),
        }
    }

    /// Moves `rows` into the batch.
    fn flush_rows(&mut self) {
        let mut buffer = Vec::new();
        for (key, record) in std::mem::take(&mut self.rows) {
            let Some(record) = record else {
                self.batch.delete(&key);
                continue;
            };
            let created = record.create_revision;
            let modified = record.mod_revision;
            view::encode_record(&mut buffer, created, modified, &record.value);
            self.batch.put(&key, &buffer);
        }
    }
}

/// Rejects empty keys and the state's metadata keys, which commands must not write.
fn check_key(key: &[u8]) -> io::Result<()> {
    match key.first() {
        Some(&tag) if tag != keys::TAG => Ok(()),
        _ => Err(invalid(
            "a command writes an empty or reserved key".to_owned(),
        )),
    }
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
