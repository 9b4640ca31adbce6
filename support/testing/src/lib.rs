//! The rules of the two test tiers. Only tests may depend on this crate.
//!
//! The first tier, `make test`, is every test without `#[ignore]`. It must pass on a busy machine
//! that has only the build's prerequisites. The system tier, `make test-system`, runs the ignored
//! tests. docs/internals/testing.md describes both.

use std::env;
use std::time::Duration;

/// The time after which a step of a first-tier test counts as hung.
pub const HANG_LIMIT: Duration = Duration::from_secs(120);

/// Returns whether this process runs ignored tests. nextest passes the same flag as `cargo test`.
pub fn is_system_tier() -> bool {
    env::args_os().any(|argument| argument == "--ignored" || argument == "--include-ignored")
}

/// Returns whether this process runs first-tier tests. The demos and benchmarks, which share the
/// tests' helpers, belong to neither tier.
fn is_first_tier() -> bool {
    // Cargo appends a hash to the name of a test program.
    let program = env::args_os().next().unwrap_or_default();
    let is_test = (program.to_string_lossy().rsplit_once('-'))
        .is_some_and(|(_, hash)| hash.len() == 16 && u64::from_str_radix(hash, 16).is_ok());

    is_test && !is_system_tier()
}

/// Returns whether tests use random seeds and check their time limits. The first tier does so only
/// if `TENURE_TEST_STRICT` is set, as it is in CI.
pub fn is_strict() -> bool {
    !is_first_tier() || env::var_os("TENURE_TEST_STRICT").is_some()
}

/// Returns how long a step may take: `limit` in a [strict](is_strict) run, and otherwise at least
/// [`HANG_LIMIT`]. Do not use it for a wait that is expected to time out.
pub fn time_limit(limit: Duration) -> Duration {
    if is_strict() {
        limit
    } else {
        limit.max(HANG_LIMIT)
    }
}

/// Keeps a test out of the first tier for `reason`, such as "elections" or "other programs".
///
/// # Panics
///
/// Panics if the process runs the first tier.
#[track_caller]
pub fn require_system_tier(reason: &str) {
    assert!(
        !is_first_tier(),
        "this test needs the system tier: mark it #[ignore = \"system: {reason}\"]"
    );
}

#[test]
fn only_a_run_of_ignored_tests_may_use_the_system_tier() {
    let required = std::panic::catch_unwind(|| require_system_tier("elections"));

    assert_eq!(required.is_ok(), is_system_tier());
}
