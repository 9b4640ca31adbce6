//! The server's limits that a run may shrink, so that a light load reaches the paths behind them.
//! The server marks each one with `tenure_platform::limit!`, unless it is a setting.

use std::{collections::BTreeMap, ops::RangeInclusive};

use crate::{liveness::Condition, random::Random, world::world};

/// The name of a constant, and the range of its small values.
type Limit = (&'static str, RangeInclusive<u64>);

const CLEANUP_STEPS: &[Limit] = &[
    ("CLEANUP_ROWS_MAX", 1..=3),
    ("CLEANUP_LARGE_STEP_ROWS_MAX", 3..=8),
    ("BULK_AFTER_STEPS", 1..=2),
];

/// Room for 1 to 15 records, after the header.
const SHORT_TAILS: Limit = ("LOG_TAIL_BYTES", 8_192..=65_536);

/// The limits of a group shrink together, because one has no effect without the others.
const GROUPS: &[&[Limit]] = &[
    &[("ENTRY_TRANSACTIONS_MAX", 2..=4)],
    &[("BACKLOG_TRANSACTIONS_MAX", 2..=8)],
    &[("WINDOW_WRITES_MAX", 1..=32), ("SEGMENT_KEYS", 1..=8)],
    &[("APPLY_ENTRIES_MAX", 1..=3)],
    &[("UNAPPLIED_BYTES_MAX", 0..=0)],
    &[("CHECK_STEP_BYTES", 8_000..=32_000)],
    &[("REPLAYED_ROWS_MAX", 1..=100)],
    &[("APPEND_BYTES_MAX", 1_000..=8_000)],
    &[("APPEND_WINDOW_REQUESTS", 2..=4)],
    &[("LOG_CACHE_BYTES_MAX", 1..=8_000)],
    &[SHORT_TAILS],
    &[("BACKUP_FRAME_BYTES", 1..=2_000)],
    &[("RESTORE_CHUNK_BYTES", 4_000..=16_000)],
    &[("FORWARD_CALLS_MAX", 1..=4)],
    &[
        ("FORWARD_PART_BYTES", 50..=200),
        ("FORWARD_BATCH_BYTES", 1..=400),
    ],
    CLEANUP_STEPS,
    &[("INFLIGHT_REQUESTS_MAX", 16..=32)],
    &[("TRIM_AFTER_ROWS", 1..=3)],
    &[
        ("EVENT_BYTES_MAX", 500..=4_000),
        ("EVENT_SEGMENT_BYTES", 100..=500),
    ],
    &[("EVENT_ROWS_READ_MAX", 1..=3)],
    &[("WATCH_EVENTS_SHARED_MAX", 1..=4)],
    &[("WATCH_MESSAGE_BYTES", 1..=300)],
    &[("UNWATCHED_ROW_EVENTS_MAX", 0..=1)],
    &[("WATCH_HISTORY_BYTES_MAX", 1..=2_000)],
    &[("WATCH_UNINDEXED_REVISIONS_MAX", 0..=2)],
];

/// The queues on the path of a write that make it wait when they are full, instead of rejecting it.
const WRITE_QUEUES: &[&str] = &[
    "ENTRY_TRANSACTIONS_MAX",
    "BACKLOG_TRANSACTIONS_MAX",
    "APPLY_ENTRIES_MAX",
    "APPEND_BYTES_MAX",
    "APPEND_WINDOW_REQUESTS",
    "FORWARD_CALLS_MAX",
];

/// The limits that a run shrinks.
#[derive(Debug, Default)]
pub struct SmallLimits(BTreeMap<&'static str, u64>);

impl SmallLimits {
    /// Shrinks about half of the limits.
    pub fn choose(random: &Random, has_distant_node: bool) -> Self {
        let groups = GROUPS.iter().filter(|_| random.chance(50));
        let limits = groups.flat_map(|group| group.iter().cloned());
        let values = limits.map(|(name, range)| (name, random.between(range)));
        let mut values: BTreeMap<_, _> = values.collect();

        // Writers do not wait for a distant non-voter. With one entry in each request, a window per
        // round trip is less than the workloads write, so that node would never catch up.
        if has_distant_node && values.contains_key("APPEND_WINDOW_REQUESTS") {
            values.remove("APPEND_BYTES_MAX");
        }

        Self(values)
    }

    /// Shrinks most of the queues that writes wait for.
    pub fn choose_write_queues(random: &Random, condition: Condition) -> Self {
        let limits = GROUPS.iter().copied().flatten().cloned();
        let mut queues: BTreeMap<_, _> = limits
            .filter(|(name, _)| WRITE_QUEUES.contains(name) && random.chance(70))
            .map(|(name, range)| (name, random.between(range)))
            .collect();

        // Writers do not wait for a slow standby, which keeps up only by receiving larger messages.
        if condition == Condition::SlowStandbyDisk {
            queues.remove("APPEND_BYTES_MAX");
        }

        Self(queues)
    }

    /// Makes the cleanup of a few tokens take many steps, like that of a large fleet.
    pub fn shorten_cleanup_steps(&mut self, random: &Random) {
        let limits = CLEANUP_STEPS.iter().cloned();
        (self.0).extend(limits.map(|(name, range)| (name, random.between(range))));
    }

    /// Makes the log's tails wrap after a few appends.
    pub fn shorten_tails(&mut self, random: &Random) {
        let (name, range) = SHORT_TAILS;
        self.0.insert(name, random.between(range));
    }

    /// Replicates the log in small parts, so that a node can be cut off anywhere in it.
    pub fn short_appends() -> Self {
        Self([("APPEND_BYTES_MAX", 1_000), ("APPEND_WINDOW_REQUESTS", 2)].into())
    }

    /// Returns a limit's small value, if it has one. Ends the run if the limit is unknown.
    pub fn get(&self, name: &str) -> Option<u64> {
        if !(GROUPS.iter().copied().flatten()).any(|(known, _)| *known == name) {
            world().fail(format_args!("add {name} to tests/sim/src/limits.rs"));
        }
        self.0.get(name).copied()
    }

    /// Returns whether events may be deleted before a watch has received them.
    pub fn shortens_event_retention(&self) -> bool {
        self.get("EVENT_BYTES_MAX").is_some()
    }
}
