//! The summary that a run prints, and the report that adds up many of them.

use std::{collections::BTreeMap, fmt, time::Duration};

use crate::faults::Fault;

/// The faults that are not a [`Fault`].
const OTHER_FAULTS: &[&str] = &[
    "Restore",
    "cluster version raised",
    "connection stalls",
    "leader killed during a restore",
    "long outage",
    "power lost during a start",
    "quorum recovery",
    "region lost",
    "slow stream reader",
    "tail corrupted",
    "tail cut short",
    "tail removed",
    "tail's last write lost",
    "write-ahead file damaged",
    "wrong hash",
];
/// The rare paths of the server and the clients.
const PATHS: &[&str] = &[
    "abandoned transaction dropped",
    "append made durable in the tails",
    "audit log checked",
    "bulk cleanup paced",
    "commit notice merged",
    "entries replayed from the tails",
    "entries wait for apply",
    "graceful shutdown completed",
    "index of past events reused",
    "interrupted demotion completed",
    "join proposed",
    "key moved to a new ID",
    "lagging member reported",
    "leader elected by sealed nodes",
    "leader is leaving the voters",
    "leader replaced in a liveness run",
    "log flushed after a state check",
    "log purged",
    "log rebased onto the state",
    "log retained for a follower's snapshot",
    "log synced behind the tails",
    "log truncated",
    "majority served beside a disabled node",
    "marker raised at startup",
    "member's read confirmed without openraft",
    "read confirmed by the only voter",
    "namespace created again",
    "non-voters lost without a failed call",
    "past events indexed by topic",
    "plan on uncommitted rows discarded",
    "proposed entry failed",
    "read confirmed by a member's vote",
    "read waits for apply",
    "replaced key share submitted",
    "request raced its own retry",
    "request repeated with its request ID",
    "request waits until an expiry is final",
    "restore applied",
    "restore caught up with concurrent writes",
    "restore staged corrections",
    "restore used an earlier draft",
    "role change proposed",
    "several entries applied in one write",
    "snapshot built",
    "snapshot installed",
    "state check failed",
    "state check incomplete",
    "state check passed",
    "state check repeated",
    "state check skipped",
    "stream closed while its renewal waited",
    "stream's renewal waits for an active node",
    "suspect leader hands over",
    "tails created",
    "tails wrapped",
    "tails zeroed by a truncation",
    "time index trimmed",
    "transaction conflicted",
    "transaction sequenced after an expiry that it depends on",
    "write before the recovery point checked",
    "write evicted from the conflict window",
    "write rejected for lack of request slots",
    "write waits for the backlog",
];

/// The situations that recovery histories reach.
const HISTORIES: &[&str] = &[
    "confirmation awaited",
    "join interrupted",
    "recovered cluster recovered again",
    "recovered cluster restored",
    "removed member recovered",
    "two survivors reported each other",
];

/// The result of one seed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub simulated: Duration,
    /// The hash of every fault, response and network segment, with their times.
    pub trace: String,
    /// How often each fault, rare path and result occurred.
    pub counts: BTreeMap<String, u64>,
    pub failure: Option<String>,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, count) in &self.counts {
            writeln!(f, "{count}\t{name}")?;
        }
        writeln!(f, "simulated ms\t{}", self.simulated.as_millis())?;
        writeln!(f, "trace\t{}", self.trace)?;
        match &self.failure {
            Some(failure) => writeln!(f, "failed\t{}", failure.replace('\n', " ")),
            None => Ok(()),
        }
    }
}

impl Summary {
    /// Parses the printed form.
    pub fn parse(text: &str) -> Self {
        let mut summary = Self::default();
        for (key, value) in text.lines().filter_map(|line| line.split_once('\t')) {
            match (key, key.parse()) {
                ("trace", _) => summary.trace = value.to_owned(),
                ("failed", _) => summary.failure = Some(value.to_owned()),
                ("simulated ms", _) => {
                    summary.simulated = Duration::from_millis(value.parse().unwrap_or_default());
                }
                (_, Ok(count)) => drop(summary.counts.insert(value.to_owned(), count)),
                (_, Err(_)) => {}
            }
        }
        summary
    }
}

/// The totals of many seeds.
#[derive(Default)]
pub struct Report {
    pub seeds: u64,
    pub failures: u64,
    simulated: Duration,
    /// For each count, its total and the number of seeds that reached it.
    counts: BTreeMap<String, (u64, u64)>,
}

impl Report {
    /// Creates a report that lists every fault and rare path, even if it is never reached.
    pub fn new() -> Self {
        let names = (Fault::ALL.iter().map(|fault| format!("fault: {fault:?}")))
            .chain(OTHER_FAULTS.iter().map(|name| format!("fault: {name}")))
            .chain(HISTORIES.iter().map(|name| format!("history: {name}")))
            .chain(PATHS.iter().map(|name| format!("path: {name}")));
        Self {
            counts: names.map(|name| (name, (0, 0))).collect(),
            ..Self::default()
        }
    }

    pub fn add(&mut self, summary: &Summary) {
        self.seeds += 1;
        self.failures += u64::from(summary.failure.is_some());
        self.simulated += summary.simulated;
        for (name, count) in &summary.counts {
            let (total, seeds) = self.counts.entry(name.clone()).or_default();
            *total += count;
            *seeds += 1;
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:>9} {:>6}", "times", "seeds")?;
        for (name, (total, seeds)) in &self.counts {
            writeln!(f, "{total:9} {seeds:6}  {name}")?;
        }
        let hours = self.simulated.as_secs_f64() / 3_600.0;
        let Self {
            seeds, failures, ..
        } = self;
        write!(
            f,
            "{seeds} seeds, {failures} failed, {hours:.2} simulated hours"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_survives_printing() {
        let summary = Summary {
            simulated: Duration::from_millis(1_500),
            trace: "00ff".to_owned(),
            counts: BTreeMap::from([("fault: Pause".to_owned(), 3)]),
            failure: Some("a\tb".to_owned()),
        };
        assert_eq!(Summary::parse(&summary.to_string()), summary);
    }
}
