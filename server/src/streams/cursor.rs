//! A watch's position in the event log.

use crate::state::{RevisionRange, Wakeup};

/// Tracks which revisions a watch has delivered, and which it still has to read.
pub(super) struct Cursor {
    /// All events up to this revision have been delivered.
    pub(super) delivered_to: u64,
    /// The revision up to which the watch must read: the last one that may have an event for it.
    pub(super) read_to: u64,
    /// Whether the backlog began with revisions that were not matched against the watch's topics
    /// when they were applied: those before it opened, or in an installed snapshot.
    pub(super) is_catching_up: bool,
}

impl Cursor {
    pub(super) fn after(revision: u64) -> Self {
        Self {
            delivered_to: revision,
            read_to: revision,
            is_catching_up: false,
        }
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.delivered_to < self.read_to
    }

    pub(super) fn backlog(&self) -> RevisionRange {
        (self.delivered_to, self.read_to)
    }

    /// Skips the revisions that are known to have no events for the watch.
    pub(super) fn advance(&mut self, wakeup: &Wakeup) {
        if !self.has_backlog() {
            let first = wakeup.events.as_ref().map(|events| *events.start());
            let quiet_to = first.map_or(wakeup.revision, |first| first.saturating_sub(1));
            self.delivered_to = self.delivered_to.max(quiet_to);
            self.is_catching_up = false;
        }
        if let Some(events) = &wakeup.events {
            self.read_to = self.read_to.max(*events.end());
            self.is_catching_up |= *events.start() == 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_revisions_without_events_are_skipped() {
        let mut cursor = Cursor::after(3);
        for (delivered, revision, events, expected) in [
            // The first wakeup reports that any earlier revision may have events.
            (3, 10, Some(0..=10), (3, 10)),
            (5, 20, None, (5, 10)),
            (5, 30, Some(25..=26), (5, 26)),
            (26, 40, None, (40, 26)),
            (40, 50, Some(45..=47), (44, 47)),
            // This node may not have applied the revision at which the watch started yet.
            (70, 60, Some(55..=56), (70, 56)),
        ] {
            cursor.delivered_to = delivered;
            cursor.advance(&Wakeup {
                revision,
                events,
                must_recheck: false,
            });
            assert_eq!((cursor.delivered_to, cursor.read_to), expected);
        }
    }
}
