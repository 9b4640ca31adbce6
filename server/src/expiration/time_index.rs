//! Positions in the time index, which lists tokens, leases and idempotency records by expiry time.

use tenure_core::{
    state::{Due, DueCursor},
    types::UnixMillis,
};

use super::due_reader::DueReader;

/// After this many individual row deletions, a range deletion covers them in the time index.
const TRIM_AFTER_ROWS: usize = 4_096;
/// The longest span of expiry times in one trim. A trim first verifies that its range is empty, and
/// hours of renewals would make that scan slow. Earlier deleted rows are left to compaction.
const TRIM_SPAN_MS_MAX: u64 = 5_000;

/// The cursors of the jobs that work on the time index.
#[derive(Default)]
pub(super) struct TimeIndexCursors {
    /// Positioned before the first unprocessed row.
    pub(super) due: DueReader,
    /// Positioned after the last row scanned for idempotency records while expiration is suspended
    /// after a restore. It is separate from `due`, because the token and lease rows that this scan
    /// skips still have to be processed.
    pub(super) idempotency_scan: DueReader,
    /// Where the last trim (range deletion) ended.
    trimmed: DueCursor,
    /// The number of rows deleted individually since the last trim.
    deleted_since_trim: usize,
    /// The latest expiry time among the deleted rows.
    latest_deleted_expiry: Option<UnixMillis>,
}

impl TimeIndexCursors {
    /// Moves the read cursors back, if necessary, to before all rows that expire at `at`.
    pub(super) fn rewind(&mut self, at: UnixMillis) {
        self.due.cursor().rewind(at);
        self.idempotency_scan.cursor().rewind(at);
    }

    /// Records that these due rows were processed.
    pub(super) fn record_expired(&mut self, rows: &[Due]) {
        if let Some(last) = rows.last() {
            *self.due.cursor() = DueCursor::after(last);
            self.latest_deleted_expiry = self.latest_deleted_expiry.max(Some(last.at));
        }
        self.deleted_since_trim += rows.len();
    }

    /// Records that these due rows were scanned for idempotency records.
    pub(super) fn record_idempotency_scan(&mut self, rows: &[Due]) {
        if let Some(last) = rows.last() {
            *self.idempotency_scan.cursor() = DueCursor::after(last);
        }
    }

    /// Returns the time up to which the index should be trimmed, if a trim is due.
    pub(super) fn trim_to(&self) -> Option<UnixMillis> {
        self.latest_deleted_expiry
            .filter(|_| self.deleted_since_trim >= tenure_platform::limit!(TRIM_AFTER_ROWS))
    }

    /// Returns where the trim up to `end` starts.
    pub(super) fn trim_from(&self, end: UnixMillis) -> DueCursor {
        let mut start = self.trimmed.clone();
        start.advance(UnixMillis::new(end.get().saturating_sub(TRIM_SPAN_MS_MAX)));
        start
    }

    /// Records that the index was trimmed up to `end`.
    pub(super) fn record_trimmed(&mut self, end: UnixMillis) {
        tenure_platform::reached("time index trimmed");
        self.trimmed = DueCursor::at(end);
        self.deleted_since_trim = 0;
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::{barrier::TokenHash, state::DueKind};

    use super::*;

    fn due(at: u64) -> Due {
        Due {
            at: UnixMillis::new(at),
            kind: DueKind::Token(TokenHash::from_slice(&[1; 32]).unwrap()),
        }
    }

    #[test]
    fn response_scan_does_not_advance_expiry_cursor() {
        let mut cursors = TimeIndexCursors::default();
        cursors.record_idempotency_scan(&[due(50)]);
        assert_eq!(
            *cursors.idempotency_scan.cursor(),
            DueCursor::after(&due(50))
        );
        assert_eq!(*cursors.due.cursor(), DueCursor::default());
    }

    #[test]
    fn cursor_advances_and_rewinds_for_earlier_rows() {
        let mut cursors = TimeIndexCursors::default();
        cursors.record_expired(&[due(50)]);
        assert_eq!(*cursors.due.cursor(), DueCursor::after(&due(50)));
        cursors.rewind(UnixMillis::new(60));
        assert_eq!(*cursors.due.cursor(), DueCursor::after(&due(50)));
        cursors.rewind(UnixMillis::new(50));
        assert_eq!(*cursors.due.cursor(), DueCursor::at(UnixMillis::new(50)));
    }

    #[test]
    fn trims_are_short_and_do_not_overlap() {
        let mut cursors = TimeIndexCursors::default();
        cursors.record_trimmed(UnixMillis::new(8_000));

        for (end, start) in [(9_000, 8_000), (60_000, 55_000)] {
            let expected = DueCursor::at(UnixMillis::new(start));
            assert_eq!(cursors.trim_from(UnixMillis::new(end)), expected);
        }
    }

    #[test]
    fn time_index_is_trimmed_after_enough_deletions() {
        let mut cursors = TimeIndexCursors::default();
        assert_eq!(cursors.trim_to(), None);
        cursors.record_expired(&vec![due(50); TRIM_AFTER_ROWS - 1]);
        assert_eq!(cursors.trim_to(), None);
        // An earlier row does not move the trim point back.
        cursors.record_expired(&[due(40)]);
        let end = cursors.trim_to().unwrap();
        assert_eq!(end, UnixMillis::new(50));
        cursors.record_trimmed(end);
        assert_eq!(cursors.trim_to(), None);
        assert_eq!(cursors.trimmed, DueCursor::at(end));
    }
}
