//! Tells an inconclusive test from a violation. Both fail, but `.ci/tests` reruns the former.
//!
//! A test is inconclusive only if it missed its own precondition, or if a step succeeded late while
//! one of its processes was starved of CPU. A step that never succeeds is a violation on any machine,
//! and any other sign of a fault takes precedence. The state here belongs to the process, because
//! nextest runs each test in its own.

use std::fmt::Display;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Once, OnceLock};
use std::time::Duration;
use std::{env, panic};

use crate::cpu_wait;

/// Starts the message of an inconclusive failure.
pub const INCONCLUSIVE: &str = "INCONCLUSIVE: ";
/// Names the file in which `.ci/tests` collects the inconclusive tests.
const REPORT_VARIABLE: &str = "TENURE_TEST_INCONCLUSIVE";

static HAS_VIOLATION: AtomicBool = AtomicBool::new(false);
static INCONCLUSIVE_REASON: OnceLock<String> = OnceLock::new();

/// Returns the message for a step that has just succeeded after `took`, which exceeds `limit`. It is
/// inconclusive if a process was starved for long enough to explain the delay.
pub fn finished_late(took: Duration, limit: Duration, message: impl Display) -> String {
    match cpu_wait::starved_process(took) {
        Some(starvation) if took < limit + starvation.waited => {
            format!("{INCONCLUSIVE}{starvation}: {message}")
        }
        _ => message.to_string(),
    }
}

/// Prevents a rerun. Call it when background work or a probe sees wrong data, because the test
/// could otherwise report only a timeout.
pub fn note_violation() {
    HAS_VIOLATION.store(true, Ordering::SeqCst);
}

/// Starts to classify the panics of all threads, and to measure starvation.
pub(crate) fn observe() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        cpu_wait::start_sampling();
        let print_panic = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            match info
                .payload_as_str()
                .and_then(|text| text.strip_prefix(INCONCLUSIVE))
            {
                Some(reason) => drop(INCONCLUSIVE_REASON.set(reason.to_owned())),
                None => note_violation(),
            }
            print_panic(info);
        }));
    });
}

/// Reports the failed test to `.ci/tests` if it was inconclusive. Without a report it stays failed.
pub(crate) fn report_if_inconclusive(seed: u64, directory: &Path) -> Option<()> {
    let reason = INCONCLUSIVE_REASON
        .get()
        .filter(|_| !HAS_VIOLATION.load(Ordering::SeqCst))?;
    let report = serde_json::json!({
        "binary": env::var("NEXTEST_BINARY_ID").ok()?,
        "name": env::var("NEXTEST_TEST_NAME").ok()?,
        "seed": seed,
        "directory": directory.to_str()?,
        "reason": reason.lines().next(),
    });
    let mut file = OpenOptions::new()
        .append(true)
        .open(env::var_os(REPORT_VARIABLE)?)
        .ok()?;
    // A single write, because other tests append at the same time.
    file.write_all(format!("{report}\n").as_bytes()).ok()
}
