//! Bounds the strings of a record that can quote a request.

use std::borrow::Cow;

use crate::limits::{AUDIT_TEXT_BYTES_MAX, AUDIT_WARNINGS_MAX};

/// Returns the start of a long string, followed by the number of omitted bytes.
pub(super) fn clip_text(text: Cow<'_, str>) -> Cow<'_, str> {
    if text.len() <= AUDIT_TEXT_BYTES_MAX {
        return text;
    }

    let (start, rest) = text.split_at(text.floor_char_boundary(AUDIT_TEXT_BYTES_MAX));
    format!("{start}... ({} more bytes)", rest.len()).into()
}

/// Returns the first warnings, followed by the number of omitted ones.
pub(super) fn clip_warnings(warnings: &[String]) -> Vec<Cow<'_, str>> {
    let first = warnings.iter().take(AUDIT_WARNINGS_MAX);
    let mut clipped: Vec<_> = first.map(|warning| clip_text(warning.into())).collect();

    let omitted = warnings.len() - clipped.len();
    if omitted > 0 {
        clipped.push(format!("and {omitted} others").into());
    }
    clipped
}
