//! Enforces the age and size limits on stored events. Events are grouped into segments as they are
//! written, and the oldest segments are deleted. The active node runs this in bounded steps. A
//! segment covers a range of revisions in both event tables.
//!
//! When a segment is closed, an `EventMark` row stores its size and closing time under its last
//! revision. The `EventFloor` row stores the revision up to which events have been deleted.

use std::collections::VecDeque;

use crate::{
    random::Random,
    state::{
        EventFloor, EventMark, EventMarks, Events, ReadError, SecretEvents, Txn, View, key_of,
        range_of, successor,
    },
    token::TokenError,
    types::{
        UnixMillis,
        limits::{
            EVENT_AGE_MS_MAX, EVENT_BYTES_MAX, EVENT_ROWS_COUNTED_MAX, EVENT_SEGMENT_BYTES,
            EVENT_SEGMENT_MS, PAGE_ROWS_MAX,
        },
    },
};

/// In-memory accounting of stored events. It is empty on a newly active node, which loads the
/// segment marks and then counts the events written since the last mark.
#[derive(Clone, Debug)]
pub struct EventTidy {
    /// Size limit for all events together. `segment_bytes` is the size at which a segment is
    /// closed.
    bytes_max: u64,
    segment_bytes: u64,
    loaded: bool,
    /// Closed segments with their last revision, oldest first.
    closed_segments: VecDeque<(u64, EventMark)>,
    /// The last revision that was counted.
    counted_revision: u64,
    /// Size of the open segment in bytes. `open_segment_since` is when its first event was counted.
    open_segment_bytes: u64,
    open_segment_since: Option<UnixMillis>,
}

/// The effect of a planned tidy step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventTidyStep {
    /// Closes a segment at this revision.
    Closed(u64, EventMark),
    /// Deletes the segment that ends at this revision.
    Deleted(u64),
}

impl Default for EventTidy {
    fn default() -> Self {
        Self::with_limits(EVENT_BYTES_MAX, EVENT_SEGMENT_BYTES)
    }
}

impl EventTidy {
    /// Creates an instance with custom size limits.
    pub fn with_limits(bytes_max: u64, segment_bytes: u64) -> Self {
        Self {
            bytes_max,
            segment_bytes,
            loaded: false,
            closed_segments: VecDeque::new(),
            counted_revision: 0,
            open_segment_bytes: 0,
            open_segment_since: None,
        }
    }

    /// Plans the next step, or returns `None` if there is nothing to do.
    pub fn step(
        &mut self,
        view: &View<'_>,
        now: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<Option<(Txn, EventTidyStep)>, TokenError> {
        self.load_closed_segments(view)?;
        self.count_new_events(view, now)?;

        let mut txn = Txn::default();
        if self.exceeds_limits(now)
            && let Some((to, _)) = self.closed_segments.front().copied()
        {
            // Start at the previous floor: overlapping range deletions cost RocksDB time quadratic
            // in their number.
            let deleted = view.get::<EventFloor>(&())?.map_or(0, |row| row.value);
            txn.delete_range(Events::range_between(deleted, to));

            let secret_events = SecretEvents::range_between(deleted, to);
            if !view
                .peek_keys::<SecretEvents>(secret_events.clone(), 1)?
                .is_empty()
            {
                txn.delete_range(secret_events);
            }

            txn.delete::<EventMarks>(&to);
            txn.insert::<EventFloor>(view.barrier(), &(), &to, random)?;
            return Ok(Some((txn, EventTidyStep::Deleted(to))));
        }

        let is_too_old =
            |since: UnixMillis| now.get().saturating_sub(since.get()) >= EVENT_SEGMENT_MS;
        if self.open_segment_bytes >= self.segment_bytes
            || self.open_segment_since.is_some_and(is_too_old)
        {
            let mark = EventMark {
                bytes: self.open_segment_bytes,
                closed: now,
            };
            txn.insert::<EventMarks>(view.barrier(), &self.counted_revision, &mark, random)?;
            return Ok(Some((
                txn,
                EventTidyStep::Closed(self.counted_revision, mark),
            )));
        }

        Ok(None)
    }

    /// Updates the accounting after a step has been committed.
    pub fn record_commit(&mut self, step: EventTidyStep) {
        match step {
            EventTidyStep::Closed(to, mark) => {
                self.closed_segments.push_back((to, mark));
                (self.open_segment_bytes, self.open_segment_since) = (0, None);
            }
            EventTidyStep::Deleted(to) => self.closed_segments.retain(|(mark, _)| *mark != to),
        }
    }

    fn load_closed_segments(&mut self, view: &View<'_>) -> Result<(), ReadError> {
        if self.loaded {
            return Ok(());
        }
        let mut marks = VecDeque::new();
        let (mut start, end) = range_of::<EventMarks>(&[]);
        loop {
            let rows = view.peek::<EventMarks>((start, end.clone()), PAGE_ROWS_MAX)?;
            let Some(last) = rows.last().map(|row| row.key) else {
                break;
            };
            start = successor(&key_of::<EventMarks>(&last));
            marks.extend(rows.into_iter().map(|row| (row.key, row.value)));
        }
        let floor = super::floor(view)?;
        self.counted_revision = marks.back().map_or(floor, |(to, _)| *to);
        self.closed_segments = marks;
        self.loaded = true;
        Ok(())
    }

    fn count_new_events(&mut self, view: &View<'_>, now: UnixMillis) -> Result<(), ReadError> {
        let after = Events::range_after(self.counted_revision);
        let leases = view.peek_sizes::<Events>(after, EVENT_ROWS_COUNTED_MAX)?;
        let after = SecretEvents::range_between(self.counted_revision, u64::MAX);
        let secrets = view.peek_sizes::<SecretEvents>(after, EVENT_ROWS_COUNTED_MAX)?;
        // Either table may have more rows than were read, so count only up to the lower of the two
        // pages' last revisions.
        let ends = [leases.last(), secrets.last()].into_iter().flatten();
        let Some(end) = ends.map(|(revision, _)| *revision).min() else {
            return Ok(());
        };
        self.counted_revision = end;
        let rows = leases.into_iter().chain(secrets);
        for (_, bytes) in rows.filter(|(revision, _)| *revision <= end) {
            self.open_segment_bytes += u64::try_from(bytes).unwrap_or(u64::MAX);
            self.open_segment_since = self.open_segment_since.or(Some(now));
        }
        Ok(())
    }

    fn exceeds_limits(&self, now: UnixMillis) -> bool {
        let bytes: u64 = self
            .closed_segments
            .iter()
            .map(|(_, mark)| mark.bytes)
            .sum();
        let age = self
            .closed_segments
            .front()
            .map(|(_, mark)| mark.closed)
            .map_or(0, |closed| now.get().saturating_sub(closed.get()));
        bytes.saturating_add(self.open_segment_bytes) > self.bytes_max || age > EVENT_AGE_MS_MAX
    }
}
