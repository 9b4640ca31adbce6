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

/// Returns whether tests use random seeds and check their time limits. They do in the system tier,
/// and if `TENURE_TEST_STRICT` is set, as it is in CI.
pub fn is_strict() -> bool {
    is_system_tier() || env::var_os("TENURE_TEST_STRICT").is_some()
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

/// Keeps a test out of the first tier if it uses `resource`, which not every machine provides.
///
/// # Panics
///
/// Panics if the process runs the first tier.
#[track_caller]
pub fn require_system_tier(resource: &str) {
    // The demos and benchmarks share the tests' helpers, and are not in `deps`.
    let is_test = env::current_exe()
        .is_ok_and(|path| path.parent().is_some_and(|parent| parent.ends_with("deps")));

    assert!(
        !is_test || is_system_tier(),
        "this test needs {resource}: mark it #[ignore = \"system: {resource}\"]"
    );
}
