//! Go's `time.Time` as a template value.

use std::fmt;

use tenure_core::go_time;
use time::OffsetDateTime;

/// A point in time, with the offset that it was written in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time(pub(super) OffsetDateTime);

const RFC_3339: &str = "2006-01-02T15:04:05.999999999Z07:00";

impl Time {
    /// Parses an RFC 3339 timestamp.
    pub fn from_rfc3339(text: &str) -> Option<Self> {
        go_time::parse(text, RFC_3339).map(Self)
    }

    pub(crate) fn to_rfc3339(self) -> String {
        go_time::format_time(self.0, RFC_3339)
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&go_time::format_time(
            self.0,
            "2006-01-02 15:04:05.999999999 -0700 MST",
        ))
    }
}
