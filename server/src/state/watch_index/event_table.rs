//! What the tables of lease events and of secret events have in common.

use bytes::Bytes;
use tenure_core::{
    state::{Events, ReadError, Row, SecretEvent, SecretEvents, Table, View},
    types::limits::EVENT_ROWS_READ_MAX,
};
use tenure_platform::limit;

use super::{RevisionRange, Topic, Trigger};

/// A table with one row of events per transaction, keyed by revision.
pub trait EventTable: Table<Key = u64> + Sized {
    /// Returns the storage keys of a range of revisions.
    fn key_range(range: RevisionRange) -> (Bytes, Bytes);

    /// Passes the triggers of each of a row's events to `visit`.
    fn for_each_trigger(events: &Self::Value, visit: impl FnMut(Trigger<'_>));

    /// Returns the first rows of a range, and the revision up to which they are complete.
    ///
    /// # Errors
    /// The state cannot be read.
    fn page(
        view: &View<'_>,
        (after, last): RevisionRange,
    ) -> Result<(Vec<Row<Self>>, u64), ReadError> {
        let keys = Self::key_range((after, last));
        let rows = view.peek::<Self>(keys, limit!(EVENT_ROWS_READ_MAX))?;

        // A page can be short because its rows are large.
        let newest = rows.last().map_or(last, |row| row.key);
        let rest = Self::key_range((newest, last));
        let has_more = newest < last && !view.peek_keys::<Self>(rest, 1)?.is_empty();

        Ok((rows, if has_more { newest } else { last }))
    }
}

impl EventTable for Events {
    fn key_range((after, last): RevisionRange) -> (Bytes, Bytes) {
        Self::range_between(after, last)
    }

    fn for_each_trigger(events: &Self::Value, mut visit: impl FnMut(Trigger<'_>)) {
        for event in events {
            event.for_each_topic(|topic| visit(Trigger::Topic(Topic::Leases(topic))));
        }
    }
}

impl EventTable for SecretEvents {
    fn key_range((after, last): RevisionRange) -> (Bytes, Bytes) {
        Self::range_between(after, last)
    }

    fn for_each_trigger(events: &Self::Value, mut visit: impl FnMut(Trigger<'_>)) {
        for event in events {
            let SecretEvent::Changed(change) = event else {
                visit(Trigger::EventTable(Self::ID));
                continue;
            };
            visit(Trigger::Topic(Topic::AnySecret(change.namespace)));

            let name = change.name.as_str();
            let directories = name.match_indices('/').map(|(end, _)| (&name[..end], true));
            for (name, is_prefix) in directories.chain([("", true), (name, false)]) {
                visit(Trigger::Topic(Topic::Secrets {
                    mount: change.mount,
                    name,
                    is_prefix,
                }));
            }
        }
    }
}
