//! Chooses the revisions that a watch reads next. A watch that is catching up skips other clients'
//! events through the node's index of past events, and extends that index where it has a gap.
//!
//! The index only narrows what is read. The watch still filters and authorizes every event itself.

use std::{sync::Arc, time::Duration};

use tenure_core::{state::View, types::limits::EVENT_ROWS_READ_MAX};
use tenure_platform::{limit, reached};
use tokio::time::timeout;

use super::cursor::Cursor;
use crate::{
    limits::{STREAM_RECHECK_MS_MIN, WATCH_SEGMENTS_PER_STEP, WATCH_UNINDEXED_REVISIONS_MAX},
    state::{EventTable, RevisionRange, Segment, State, Subscription},
};

/// Moves the cursor past revisions without events for the watch, and returns the next ranges to
/// read. The revisions between them have no such events either.
///
/// One call does a bounded amount of work and waiting, so that the watch still notices a revocation
/// in time. It can therefore return nothing while the cursor has a backlog.
pub(super) async fn next_ranges<T: EventTable>(
    state: &State,
    subscription: &Subscription,
    cursor: &mut Cursor,
) -> Vec<RevisionRange> {
    if let Some(ranges) = without_indexing::<T>(subscription, cursor) {
        return ranges;
    }

    let wait = Duration::from_millis(STREAM_RECHECK_MS_MIN);
    let (after, last) = cursor.backlog();
    let Ok(turn) = timeout(wait, subscription.indexing_turn()).await else {
        // A watch that is only a page behind must not wait for others' long replays.
        let is_short = last - after <= EVENT_ROWS_READ_MAX as u64;
        return Vec::from_iter(is_short.then_some((after, last)));
    };

    // Other watches may have extended the index meanwhile. Advance to its end without giving up the
    // turn, or every watch would queue again for every page.
    if let Some(ranges) = without_indexing::<T>(subscription, cursor) {
        return ranges;
    }
    let segment = create_segment::<T>(state, subscription, cursor.delivered_to);
    drop(turn);

    match segment {
        Some(segment) => search(subscription, &segment, cursor),
        // The watch's own read reports why the events are unavailable.
        None => vec![cursor.backlog()],
    }
}

/// Like [`next_ranges`], but returns `None` at a gap in the index that is worth filling.
fn without_indexing<T: EventTable>(
    subscription: &Subscription,
    cursor: &mut Cursor,
) -> Option<Vec<RevisionRange>> {
    for _ in 0..WATCH_SEGMENTS_PER_STEP {
        if !cursor.has_backlog() {
            break;
        }

        let (after, last) = cursor.backlog();
        if !cursor.is_catching_up {
            return Some(vec![(after, last)]);
        }
        let Some(segment) = subscription.segment::<T>(after) else {
            let is_short = last - after <= limit!(WATCH_UNINDEXED_REVISIONS_MAX);
            return is_short.then(|| vec![(after, last)]);
        };

        reached("index of past events reused");
        let ranges = search(subscription, &segment, cursor);
        if !ranges.is_empty() {
            return Some(ranges);
        }
    }

    Some(Vec::new())
}

/// Returns the ranges to read in the segment at the cursor, and skips the revisions before them.
fn search(
    subscription: &Subscription,
    segment: &Segment,
    cursor: &mut Cursor,
) -> Vec<RevisionRange> {
    let ranges = subscription.ranges_in(segment, cursor.backlog());
    cursor.delivered_to = match ranges.first() {
        Some(&(after, _)) => after,
        None => segment.last.min(cursor.read_to),
    };
    ranges
}

fn create_segment<T: EventTable>(
    state: &State,
    subscription: &Subscription,
    after: u64,
) -> Option<Arc<Segment>> {
    let (pinned, keys) = state.try_pin_local()?;
    let view = View::root(&pinned.state, &keys.barrier);
    subscription.create_segment::<T>(&view, after).ok()?
}
