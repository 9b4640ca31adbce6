//! Wakes the streams that an applied Raft entry concerns: the watches of its events, and the
//! streams whose authorization depends on a changed row. It also wakes a stream when its
//! authorization expires. The cost of an entry does not depend on the number of unaffected streams.

mod event_table;
mod history;
mod recent_events;

use std::{
    collections::{BTreeSet, HashMap},
    hash::{BuildHasher, Hash, RandomState},
    ops::RangeInclusive,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use tenure_core::{
    barrier::Barrier,
    event::EventTopic,
    state::{Events, SecretEvents, TAG, Table, ViewReadSet},
    types::{MountId, NamespaceId, UnixMillis},
};
use tenure_raft::state::Change;
use tokio::sync::Notify;

pub use self::{
    event_table::EventTable,
    history::{RevisionRange, Segment},
    recent_events::{EventPage, RevisionEvents},
};
use self::{history::History, recent_events::RecentEvents};
use crate::limits::{STREAM_RECHECK_MS_MAX, STREAM_RECHECK_MS_MIN};

/// A class of events that a watch follows.
#[derive(Clone, Copy, Hash)]
pub enum Topic<'a> {
    /// Changes to a secret, or to those in a directory.
    Secrets {
        /// The mount.
        mount: MountId,
        /// The secret or directory. Empty for the whole mount.
        name: &'a str,
        /// Whether `name` is a directory.
        is_prefix: bool,
    },
    /// Changes to any secret in any mount of a namespace.
    AnySecret(NamespaceId),
    /// Lease or token events.
    Leases(EventTopic<'a>),
}

/// A reason to wake a stream. The index stores only a keyed hash of it. A collision causes nothing
/// but a needless wakeup.
#[derive(Hash)]
pub enum Trigger<'a> {
    /// An event with this topic.
    Topic(Topic<'a>),
    /// Every watch has this trigger for the table that holds its events.
    EventTable(u8),
    /// A change to the row with this storage key.
    Row(&'a [u8]),
}

/// What a stream has to do, as of a revision.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Wakeup {
    /// The last revision that this node has applied. It may not be readable yet.
    pub revision: u64,
    /// The revisions since the previous wakeup that may have events for the watch.
    pub events: Option<RangeInclusive<u64>>,
    /// Whether the stream must be authorized again.
    pub must_recheck: bool,
}

/// A node's open watches and keep-alive streams.
#[derive(Default)]
pub struct WatchIndex {
    index: Mutex<Index>,
    /// Held while a watch indexes past events.
    indexing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Index {
    revision: u64,
    /// Cluster time, as last reported.
    now_ms: u64,
    last_id: u64,
    hasher: RandomState,
    streams: HashMap<u64, IndexedStream>,
    /// Pairs of a trigger's hash and a stream's ID.
    triggers: BTreeSet<(u64, u64)>,
    /// Pairs of a stream's `recheck_at_ms` and its ID.
    timers: BTreeSet<(u64, u64)>,
    /// The newest lease events, while a watch follows any.
    recent: Option<RecentEvents>,
    history: History,
    /// The tables that any authorization has read. Most changed rows are in other tables, and need
    /// not be hashed.
    row_tables: TableSet,
}

/// A set of tables, each identified by the storage key of any of its rows.
#[derive(Default)]
struct TableSet([u64; 4]);

impl TableSet {
    fn insert(&mut self, key: &[u8]) {
        let (word, bit) = Self::position(key);
        self.0[word] |= bit;
    }

    fn contains(&self, key: &[u8]) -> bool {
        let (word, bit) = Self::position(key);
        self.0[word] & bit != 0
    }

    fn position(key: &[u8]) -> (usize, u64) {
        let table = key.get(1).copied().unwrap_or_default();
        (usize::from(table / 64), 1 << (table % 64))
    }
}

#[derive(Default)]
struct IndexedStream {
    notify: Arc<Notify>,
    pending: Wakeup,
    /// When the stream must be authorized again. Zero if it has been woken to do so.
    recheck_at_ms: u64,
    /// A changed row does not wake the stream before this time.
    earliest_recheck_ms: u64,
    /// The last revision that changed a row that the authorization depends on.
    changed_revision: u64,
}

impl WatchIndex {
    /// Adds a stream. Its first wakeup covers all earlier revisions, and requests an authorization.
    pub fn subscribe<'a>(
        self: &Arc<Self>,
        topics: impl IntoIterator<Item = Topic<'a>>,
    ) -> Subscription {
        let mut index = self.lock();
        index.last_id += 1;
        let id = index.last_id;

        let triggers = topics.into_iter().flat_map(|topic| {
            let table = match topic {
                Topic::Secrets { .. } | Topic::AnySecret(_) => SecretEvents::ID,
                Topic::Leases(_) => Events::ID,
            };
            [Trigger::Topic(topic), Trigger::EventTable(table)]
        });
        let topics = index.hash_all(triggers);
        index
            .triggers
            .extend(topics.iter().map(|topic| (*topic, id)));
        if index.recent.is_none() && index.is_watched(Events::ID) {
            index.recent = Some(RecentEvents::after(index.revision));
        }

        let mut stream = IndexedStream::default();
        stream.add_events(0, index.revision);
        stream.request_recheck();
        let notify = Arc::clone(&stream.notify);
        index.streams.insert(id, stream);

        Subscription {
            index: Arc::clone(self),
            id,
            subscribed_at: index.revision,
            notify,
            topics,
            rows: Box::default(),
        }
    }

    /// Makes every stream check again whether it can continue.
    pub fn recheck_all(&self) {
        self.lock()
            .streams
            .values_mut()
            .for_each(IndexedStream::request_recheck);
    }

    /// Wakes the streams that are due for an authorization at this cluster time. Timers follow
    /// cluster time because that is what tokens expire by, and it can jump forward.
    pub fn advance_time(&self, now_ms: u64) {
        let mut index = self.lock();
        index.now_ms = now_ms;
        index.history.evict(now_ms);

        while let Some(&(at_ms, id)) = index.timers.first()
            && at_ms <= now_ms
        {
            index.timers.pop_first();
            index.schedule_recheck(id, 0);
        }
    }

    /// Processes an applied entry, which ends at `revision`. `barrier` is `None` while sealed.
    pub(super) fn applied(&self, changes: &[Change], revision: u64, barrier: Option<&Barrier>) {
        let mut index = self.lock();
        index.revision = revision;
        if index.streams.is_empty() {
            return;
        }

        for change in changes {
            match change {
                Change::Put {
                    key,
                    value,
                    revision,
                    ..
                } => match **key {
                    [TAG, table @ (Events::ID | SecretEvents::ID), ..] => {
                        index.events_written(table, (key, value), *revision, barrier);
                    }
                    _ => index.row_changed(key, *revision),
                },
                Change::Delete { key, revision } => index.row_changed(key, *revision),
                // No range deletion withdraws an authorization.
                Change::DeleteRange { .. } => {}
            }
        }
    }

    /// Processes the replacement of the whole state, after which any revision may have events, and
    /// any row may have changed.
    pub(super) fn reset(&self, revision: u64) {
        let mut index = self.lock();
        index.revision = revision;
        index.forget_events(revision);
        index.history = History::default();
        for stream in index.streams.values_mut() {
            stream.add_events(0, revision);
            stream.request_recheck();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl IndexedStream {
    fn add_events(&mut self, first: u64, last: u64) {
        let earlier = self.pending.events.as_ref().map(|events| *events.start());
        self.pending.events = Some(earlier.map_or(first, |earlier| earlier.min(first))..=last);
        self.notify.notify_one();
    }

    fn request_recheck(&mut self) {
        self.pending.must_recheck = true;
        self.notify.notify_one();
    }
}

/// Returns the IDs of the streams that have a trigger.
fn subscribers(triggers: &BTreeSet<(u64, u64)>, trigger: u64) -> impl Iterator<Item = u64> {
    let pairs = triggers.range((trigger, 0)..);
    pairs.map_while(move |&(other, id)| (other == trigger).then_some(id))
}

impl Index {
    /// Returns the sorted, distinct hashes of the triggers.
    fn hash_all<'a>(&self, triggers: impl Iterator<Item = Trigger<'a>>) -> Box<[u64]> {
        let mut hashes: Vec<u64> = triggers.map(|one| self.hasher.hash_one(one)).collect();
        hashes.sort_unstable();
        hashes.dedup();
        hashes.into()
    }

    /// Returns whether a watch follows any of the events in a table.
    fn is_watched(&self, table: u8) -> bool {
        let trigger = self.hasher.hash_one(Trigger::EventTable(table));
        subscribers(&self.triggers, trigger).next().is_some()
    }

    fn events_written(
        &mut self,
        table: u8,
        (key, value): (&Bytes, &Bytes),
        revision: u64,
        barrier: Option<&Barrier>,
    ) {
        if !self.is_watched(table) {
            return;
        }
        let read = barrier.and_then(|barrier| {
            if table == Events::ID {
                let events = Events::open_row(barrier, key, value)?;
                let has_watch = self.row_emitted::<Events>(&events, revision);
                if let Some(recent) = &mut self.recent {
                    recent.push(revision, events, has_watch);
                }
            } else {
                let events = SecretEvents::open_row(barrier, key, value)?;
                self.row_emitted::<SecretEvents>(&events, revision);
            }
            Some(())
        });
        if read.is_none() {
            // Wake all watches of the table. Each then fails when it reads the row itself.
            self.forget_events(revision);
            self.emitted(Trigger::EventTable(table), revision);
        }
    }

    /// Makes the watches read the lease events up to this revision from the state.
    fn forget_events(&mut self, revision: u64) {
        if let Some(recent) = &mut self.recent {
            *recent = RecentEvents::after(revision);
        }
    }

    /// Wakes the watches of a row's events, and returns whether there are any.
    fn row_emitted<T: EventTable>(&mut self, events: &T::Value, revision: u64) -> bool {
        let mut has_watch = false;
        T::for_each_trigger(events, |trigger| {
            has_watch |= self.emitted(trigger, revision)
        });
        has_watch
    }

    fn emitted(&mut self, trigger: Trigger<'_>, revision: u64) -> bool {
        let mut has_watch = false;
        for id in subscribers(&self.triggers, self.hasher.hash_one(trigger)) {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.add_events(revision, revision);
                has_watch = true;
            }
        }
        has_watch
    }

    fn row_changed(&mut self, key: &[u8], revision: u64) {
        if !self.row_tables.contains(key) {
            return;
        }

        let row = self.hasher.hash_one(Trigger::Row(key));
        let ids: Vec<u64> = subscribers(&self.triggers, row).collect();
        for id in ids {
            let Some(stream) = self.streams.get_mut(&id) else {
                continue;
            };
            stream.changed_revision = revision;
            let earliest_ms = stream.earliest_recheck_ms;
            if earliest_ms < stream.recheck_at_ms {
                self.schedule_recheck(id, earliest_ms);
            }
        }
    }

    /// Replaces a stream's timer, or wakes the stream if that time has come.
    fn schedule_recheck(&mut self, id: u64, at_ms: u64) {
        let Some(stream) = self.streams.get_mut(&id) else {
            return;
        };
        self.timers.remove(&(stream.recheck_at_ms, id));
        if at_ms <= self.now_ms {
            stream.recheck_at_ms = 0;
            stream.request_recheck();
        } else {
            stream.recheck_at_ms = at_ms;
            self.timers.insert((at_ms, id));
        }
    }
}

/// One stream's entry in the index. Dropping it removes the entry.
pub struct Subscription {
    index: Arc<WatchIndex>,
    id: u64,
    /// The last revision that was applied before the stream was added.
    subscribed_at: u64,
    notify: Arc<Notify>,
    /// The hashes of the stream's triggers.
    topics: Box<[u64]>,
    rows: Box<[u64]>,
}

impl Subscription {
    /// Returns what has happened since the previous call.
    pub fn take(&self) -> Wakeup {
        let mut index = self.index.lock();
        let stream = index.streams.get_mut(&self.id);
        let pending = stream.map(|stream| std::mem::take(&mut stream.pending));
        Wakeup {
            revision: index.revision,
            ..pending.unwrap_or_default()
        }
    }

    /// Waits until there may be something to take.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }

    /// Records an authorization at the time `now`. It holds until one of the rows in `reads`
    /// changes, or until `expires`.
    pub fn authorized(
        &mut self,
        reads: &ViewReadSet,
        now: UnixMillis,
        expires: Option<UnixMillis>,
    ) {
        let mut index = self.index.lock();
        let rows = index.hash_all(reads.keys.iter().map(|key| Trigger::Row(key)));
        let has_other_rows = rows != self.rows;
        if has_other_rows {
            for row in &self.rows {
                index.triggers.remove(&(*row, self.id));
            }
            index
                .triggers
                .extend(rows.iter().map(|row| (*row, self.id)));
            self.rows = rows;
            for key in &reads.keys {
                index.row_tables.insert(key);
            }
        }

        let applied_revision = index.revision;
        let Some(stream) = index.streams.get_mut(&self.id) else {
            return;
        };
        // A row may have changed since the state was read. Changes to a row that was not in the
        // index went unnoticed, so any later entry may have changed it.
        if has_other_rows {
            stream.changed_revision = applied_revision;
        }

        stream.earliest_recheck_ms = now.get().saturating_add(STREAM_RECHECK_MS_MIN);
        let recheck_at_ms = if stream.changed_revision > reads.revision {
            stream.earliest_recheck_ms
        } else {
            now.get().saturating_add(STREAM_RECHECK_MS_MAX)
        };
        let expires_ms = expires.map_or(u64::MAX, UnixMillis::get);
        // A time in the past must not make the stream spin, so it waits for the clock to advance.
        let at_ms = recheck_at_ms
            .min(expires_ms)
            .max(index.now_ms.saturating_add(1));
        index.schedule_recheck(self.id, at_ms);
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut index = self.index.lock();
        if let Some(stream) = index.streams.remove(&self.id) {
            index.timers.remove(&(stream.recheck_at_ms, self.id));
        }
        for trigger in self.topics.iter().chain(&self.rows) {
            index.triggers.remove(&(*trigger, self.id));
        }
        if !index.is_watched(Events::ID) {
            index.recent = None;
        }
    }
}

#[cfg(test)]
mod tests;
