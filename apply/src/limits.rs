//! The limits of this crate.

use std::time::Duration;

/// The maximum size of a configuration file.
pub(crate) const FILE_BYTES_MAX: u64 = 64 << 20;
/// The maximum size of a file that a secret reference names.
pub(crate) const SECRET_FILE_BYTES_MAX: u64 = 1 << 20;
/// The number of reads that are in flight at once.
pub(crate) const CONCURRENT_READS_MAX: usize = 16;
/// The number of changes, or of requests of another bulk command, that are in flight at once.
pub(crate) const CONCURRENT_TASKS_MAX: usize = 32;
/// The total wait of one task after which its next rejection by a rate limit is a failure.
pub(crate) const RATE_LIMIT_WAIT_MAX: Duration = Duration::from_hours(1);
/// The longest retry delay that is followed. It equals the longest `block_interval` of a quota.
pub(crate) const RATE_LIMIT_DELAY_MAX: Duration = Duration::from_hours(24);
/// The first pause after a rate limit's rejection that states no retry delay.
pub(crate) const RATE_LIMIT_POLL_MIN: Duration = Duration::from_secs(1);
/// The longest such pause.
pub(crate) const RATE_LIMIT_POLL_MAX: Duration = Duration::from_secs(30);
/// The length from which a wait for a rate limit is reported to the user.
pub(crate) const RATE_LIMIT_NOTICE_AFTER: Duration = Duration::from_secs(10);
/// The number of namespaces that an access report reads at once.
pub(crate) const CONCURRENT_NAMESPACES_MAX: usize = 4;
/// The number of problems that an error prints.
pub(crate) const PROBLEMS_SHOWN_MAX: usize = 50;
/// The product of two texts' line counts above which a diff replaces all lines.
pub(crate) const DIFF_CELLS_MAX: usize = 1 << 20;
/// The work of one access report or review. A step is about one comparison of a pattern's segment.
pub(crate) const ACCESS_STEPS_MAX: usize = 20_000_000;
/// The part of that work that the rules of one principal can take.
pub(crate) const COMPARISON_STEPS_MAX: usize = 500_000;
/// The work of checking the states between a plan's writes.
pub(crate) const ORDER_STEPS_MAX: usize = 1_000_000;
/// The number of states with excess access after which the search for a better order ends.
pub(crate) const REJECTED_STATES_MAX: usize = 32;
/// The maximum size of a line in an audit file.
pub(crate) const AUDIT_LINE_BYTES_MAX: u64 = 16 << 20;
/// The number of times that audit files are read to find a token's descendants.
pub(crate) const AUDIT_PASSES_MAX: usize = 100;
/// The number of requests that are remembered to pair their records and to detect duplicates.
pub(crate) const RECENT_REQUESTS_MAX: usize = 100_000;
/// The number of people, or of groups of tokens, above which similar ones are reported together.
pub(crate) const NAMED_HOLDERS_MAX: usize = 100;
/// The number of namespaces that one line of a plan names.
pub(crate) const NAMESPACES_SHOWN_MAX: usize = 20;
/// The work of finding the combinations that reduce the access in one answer of `who`.
pub(crate) const CONDITION_STEPS_MAX: usize = 3_000_000;
