//! Wakes the watches of secrets that an applied Raft entry concerns: those of a changed secret or
//! one of its directories, and those whose authorization depends on a changed row. The cost of an
//! entry does not depend on the number of unaffected watches.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    hash::Hash,
    ops::RangeInclusive,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use tenure_core::{
    barrier::Barrier,
    state::{SecretEvent, SecretEvents, TAG, Table},
    types::MountId,
};
use tenure_raft::state::Change;
use tokio::sync::Notify;

/// The secrets that a watch follows.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Topic {
    /// The mount.
    pub mount: MountId,
    /// The secret or directory. Empty for the whole mount.
    pub name: String,
    /// Whether `name` is a directory.
    pub is_prefix: bool,
}

/// What a watch has to do, as of a revision.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Wakeup {
    /// The last revision that this node has applied. It may not be readable yet.
    pub revision: u64,
    /// The revisions since the previous wakeup that may have events for the watch.
    pub events: Option<RangeInclusive<u64>>,
    /// Whether the watch must be authorized again.
    pub must_recheck: bool,
}

/// A node's open watches of secrets.
#[derive(Default)]
pub struct WatchIndex(Mutex<Index>);

#[derive(Default)]
struct Index {
    revision: u64,
    last_id: u64,
    watches: HashMap<u64, Watch>,
    by_topic: HashMap<Topic, HashSet<u64>>,
    by_row: HashMap<Bytes, HashSet<u64>>,
}

struct Watch {
    notify: Arc<Notify>,
    pending: Wakeup,
}

impl Watch {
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

impl WatchIndex {
    /// Adds a watch. Its first wakeup covers all earlier revisions.
    pub fn subscribe(self: &Arc<Self>, topic: Topic) -> Subscription {
        let notify = Arc::new(Notify::new());
        let mut index = self.lock();
        index.last_id += 1;
        let id = index.last_id;
        let mut watch = Watch {
            notify: Arc::clone(&notify),
            pending: Wakeup::default(),
        };
        watch.add_events(0, index.revision);
        index.watches.insert(id, watch);
        index.by_topic.entry(topic.clone()).or_default().insert(id);
        Subscription {
            index: Arc::clone(self),
            id,
            notify,
            topic,
            rows: BTreeSet::new(),
        }
    }

    /// Makes every watch check again whether it can continue.
    pub fn recheck_all(&self) {
        (self.lock().watches.values_mut()).for_each(Watch::request_recheck);
    }

    /// Processes an applied entry, which ends at `revision`. `barrier` is `None` while sealed.
    pub(super) fn applied(&self, changes: &[Change], revision: u64, barrier: Option<&Barrier>) {
        let mut index = self.lock();
        index.revision = revision;
        if index.watches.is_empty() {
            return;
        }
        for change in changes {
            match change {
                Change::Put {
                    key,
                    value,
                    revision,
                    ..
                } if key.starts_with(&[TAG, SecretEvents::ID]) => {
                    match barrier.and_then(|barrier| SecretEvents::open_row(barrier, key, value)) {
                        Some(events) => {
                            (events.iter()).for_each(|one| index.emitted(one, *revision))
                        }
                        // The events cannot be read, so wake all watches. Each then fails when it
                        // reads the row itself.
                        None => index.wake_all(*revision, *revision),
                    }
                }
                Change::Put { key, .. } | Change::Delete { key, .. } => index.row_changed(key),
                Change::DeleteRange { .. } => {}
            }
        }
    }

    /// Processes the replacement of the whole state, after which any revision may have events.
    pub(super) fn reset(&self, revision: u64) {
        let mut index = self.lock();
        index.revision = revision;
        index.wake_all(0, revision);
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Index {
    fn emitted(&mut self, event: &SecretEvent, revision: u64) {
        let SecretEvent::Changed(change) = event else {
            return self.wake_all(revision, revision);
        };
        let name = change.name.as_str();
        let directories = name.match_indices('/').map(|(end, _)| (&name[..end], true));
        for (name, is_prefix) in directories.chain([("", true), (name, false)]) {
            let topic = Topic {
                mount: change.mount,
                name: name.to_owned(),
                is_prefix,
            };
            for id in self.by_topic.get(&topic).into_iter().flatten() {
                if let Some(watch) = self.watches.get_mut(id) {
                    watch.add_events(revision, revision);
                }
            }
        }
    }

    fn row_changed(&mut self, key: &Bytes) {
        for id in self.by_row.get(key).into_iter().flatten() {
            if let Some(watch) = self.watches.get_mut(id) {
                watch.request_recheck();
            }
        }
    }

    fn wake_all(&mut self, first: u64, last: u64) {
        (self.watches.values_mut()).for_each(|watch| watch.add_events(first, last));
    }
}

/// One watch's entry in the index. Dropping it removes the entry.
pub struct Subscription {
    index: Arc<WatchIndex>,
    id: u64,
    notify: Arc<Notify>,
    topic: Topic,
    rows: BTreeSet<Bytes>,
}

impl Subscription {
    /// Returns what has happened since the previous call.
    pub fn take(&self) -> Wakeup {
        let mut index = self.index.lock();
        let watch = index.watches.get_mut(&self.id);
        let pending = watch.map(|watch| std::mem::take(&mut watch.pending));
        Wakeup {
            revision: index.revision,
            ..pending.unwrap_or_default()
        }
    }

    /// Waits until there may be something to take.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }

    /// Sets the storage keys of the rows that the watch's authorization has read.
    pub fn depend_on(&mut self, rows: BTreeSet<Bytes>) {
        if rows == self.rows {
            return;
        }
        let mut index = self.index.lock();
        for row in self.rows.difference(&rows) {
            remove(&mut index.by_row, row, self.id);
        }
        for row in rows.difference(&self.rows) {
            index.by_row.entry(row.clone()).or_default().insert(self.id);
        }
        // A newly added row may have changed between being read and being registered here.
        if let Some(watch) = index.watches.get_mut(&self.id) {
            watch.request_recheck();
        }
        drop(index);
        self.rows = rows;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut index = self.index.lock();
        index.watches.remove(&self.id);
        remove(&mut index.by_topic, &self.topic, self.id);
        for row in &self.rows {
            remove(&mut index.by_row, row, self.id);
        }
    }
}

fn remove<K: Eq + Hash>(map: &mut HashMap<K, HashSet<u64>>, key: &K, id: u64) {
    if let Some(ids) = map.get_mut(key) {
        ids.remove(&id);
        if ids.is_empty() {
            map.remove(key);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tenure_core::{
        state::{SecretChange, SecretOperation},
        types::{Path, UnixMillis},
    };

    use super::*;

    fn mount(byte: u8) -> MountId {
        MountId::from_slice(&[byte; 16]).unwrap()
    }

    /// Subscribes, and discards the first wakeup.
    fn subscribe(index: &Arc<WatchIndex>, id: u8, name: &str, is_prefix: bool) -> Subscription {
        let subscription = index.subscribe(Topic {
            mount: mount(id),
            name: name.to_owned(),
            is_prefix,
        });
        assert_eq!(subscription.take().events, Some(0..=0));
        subscription
    }

    #[test]
    fn a_change_wakes_only_the_watches_of_its_secret_and_directories() {
        let index = Arc::new(WatchIndex::default());
        let watches = [
            (1, "a/b/c", false, true),
            (1, "a/b", true, true),
            (1, "a", true, true),
            (1, "", true, true),
            (1, "a/b/c", true, false),
            (1, "a/b", false, false),
            (1, "a/bb", true, false),
            (2, "", true, false),
        ]
        .map(|(id, name, is_prefix, wakes)| (subscribe(&index, id, name, is_prefix), wakes));
        let event = SecretEvent::Changed(SecretChange {
            mount: mount(1),
            name: Path::parse("a/b/c").unwrap(),
            operation: SecretOperation::Write,
            versions: Vec::new(),
            latest_version: 0,
            at: UnixMillis::default(),
        });
        for revision in [5, 7] {
            index.lock().emitted(&event, revision);
        }
        for (watch, wakes) in &watches {
            assert_eq!(watch.take().events, wakes.then_some(5..=7));
            assert_eq!(watch.take().events, None);
        }
        index.reset(9);
        assert!((watches.iter()).all(|(watch, _)| watch.take().events == Some(0..=9)));
    }

    #[test]
    fn a_row_wakes_only_the_watches_that_depend_on_it() {
        let index = Arc::new(WatchIndex::default());
        let mut watch = subscribe(&index, 1, "a", false);
        let row = |byte| Bytes::from(vec![TAG, 0, byte]);
        for byte in [1, 2] {
            watch.depend_on([row(byte)].into());
            assert!(watch.take().must_recheck);
        }
        for (byte, must_recheck) in [(1, false), (2, true), (3, false)] {
            let (key, revision) = (row(byte), u64::from(byte));
            index.applied(&[Change::Delete { key, revision }], revision, None);
            let expected = Wakeup {
                revision,
                events: None,
                must_recheck,
            };
            assert_eq!(watch.take(), expected);
        }
        drop(watch);
        let index = index.lock();
        assert!(index.watches.is_empty() && index.by_topic.is_empty() && index.by_row.is_empty());
    }
}
