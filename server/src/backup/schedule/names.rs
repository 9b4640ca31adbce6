//! Names snapshot files. A file belongs to a schedule only if this cluster would have given it
//! exactly that name. The cluster ID in the name keeps a new, empty cluster from deleting the
//! snapshots of the cluster that it replaces.

use time::{UtcDateTime, format_description::well_known::Iso8601};

/// The suffix of a file that is still being written.
pub(super) const PARTIAL_SUFFIX: &str = ".partial";

/// A snapshot at a destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Snapshot {
    /// When it was taken, in seconds since the Unix epoch.
    pub time: u64,
    pub name: String,
    /// Its size in bytes.
    pub size: u64,
}

/// The file names of one schedule in one cluster.
pub(super) struct Names {
    prefix: String,
    suffix: String,
}

impl Names {
    pub fn new(stem: &str, cluster_id: [u8; 16]) -> Self {
        Self {
            prefix: format!("{stem}-"),
            suffix: format!("-{}.snap", hex::encode(&cluster_id[..4])),
        }
    }

    /// Returns the start of every name.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the name of a snapshot taken at `time`, or `None` if that is after the year 9999.
    pub fn format(&self, time: u64) -> Option<String> {
        let at = UtcDateTime::from_unix_timestamp(time.try_into().ok()?).ok()?;
        let year = at.year();
        let month = u8::from(at.month());
        let day = at.day();
        let (hour, minute, second) = at.as_hms();
        let Self { prefix, suffix } = self;
        Some(format!(
            "{prefix}{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z{suffix}"
        ))
    }

    fn parse(&self, name: &str) -> Option<u64> {
        let text = name.strip_prefix(&self.prefix)?;
        let at = UtcDateTime::parse(text.strip_suffix(&self.suffix)?, &Iso8601::PARSING).ok()?;
        let time = at.unix_timestamp().try_into().ok()?;
        (self.format(time)? == name).then_some(time)
    }

    /// Returns whether `name` is an incomplete file of this schedule.
    pub fn is_partial(&self, name: &str) -> bool {
        let name = name.strip_suffix(PARTIAL_SUFFIX);
        name.is_some_and(|name| self.parse(name).is_some())
    }

    /// Returns this schedule's snapshots in a listing, oldest first.
    pub fn snapshots(&self, files: Vec<(String, u64)>) -> Vec<Snapshot> {
        let snapshot = |(name, size): (String, u64)| {
            let time = self.parse(&name)?;
            Some(Snapshot { time, name, size })
        };
        let mut snapshots: Vec<_> = files.into_iter().filter_map(snapshot).collect();
        snapshots.sort_by_key(|snapshot| snapshot.time);
        snapshots
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_names_belong_to_a_schedule() {
        let names = Names::new("a-hourly", [0xab; 16]);
        let own = "a-hourly-20010909T014640Z-abababab.snap";
        assert_eq!(names.format(1_000_000_000).unwrap(), own);
        assert_eq!(names.parse(own), Some(1_000_000_000));
        assert!(names.is_partial(&format!("{own}.partial")) && !names.is_partial(own));
        for other in [
            "a-hourly-20010909T014640Z-abababab.snap.partial",
            "a-hourly-20010909T014640Z-abababac.snap",
            "a-hourly-2-20010909T014640Z-abababab.snap",
            "a-hourly-2001-09-09T01:46:40Z-abababab.snap",
            "a-hourly-20011309T014640Z-abababab.snap",
            "a-hourly-keep/a-hourly-20010909T014640Z-abababab.snap",
            "a-hourly-abababab.snap",
        ] {
            assert_eq!(names.parse(other), None, "{other}");
        }
    }
}
