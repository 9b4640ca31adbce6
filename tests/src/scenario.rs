//! A test scenario: its seed, its temporary directory and its failure report.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tenure_testing::{is_strict, is_system_tier, require_system_tier, time_limit};

use crate::process::tail;
use crate::random::Random;
use crate::server_cluster::WAIT_TIMEOUT;
use crate::{invariants, verdict};

/// Under `cargo test`, the system tier's scenarios run one at a time. nextest gives each its own
/// process and schedules them by `.config/nextest.toml`.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// The seed of every scenario in a run that is not strict.
const FIXED_SEED: u64 = 1;

/// Returns `TENURE_FAULT_SCALE`, the multiplier for the number of rounds (default 1).
pub fn scale() -> usize {
    std::env::var("TENURE_FAULT_SCALE")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(1)
        .max(1)
}

/// Returns whether `TENURE_TEST_SLOW` is set, as it is by `make suite S=slow`. Tests then assume a quiet
/// machine: they check their time bounds, and sweeps try every case.
pub fn is_slow_run() -> bool {
    std::env::var_os("TENURE_TEST_SLOW").is_some()
}

/// Returns `limit` in a [slow run](is_slow_run), and otherwise a limit that a busy machine meets.
pub fn time_bound(limit: Duration) -> Duration {
    if is_slow_run() {
        limit
    } else {
        time_limit(limit + WAIT_TIMEOUT)
    }
}

/// Returns the step between the cases that a sweep tries: 1 in a [slow run](is_slow_run). The other
/// step is prime, so that successive fields get different values.
pub fn sweep_step() -> usize {
    if is_slow_run() { 1 } else { 7 }
}

/// Fails if nextest runs this test outside the groups that get the CPU first.
pub(crate) fn require_elections_group() -> Result<(), String> {
    require_system_tier("elections");

    match std::env::var("NEXTEST_TEST_GROUP") {
        Ok(group) if !group.ends_with("elections") && !is_slow_run() => Err(format!(
            "this test is in the group {group}, where nodes can miss the default election timeout: \
             use a stable leader, or add the test to `elections` in .config/nextest.toml"
        )),
        _ => Ok(()),
    }
}

/// Returns `TENURE_FAULT_SEED` if it is set. Otherwise only a strict run gets a new seed.
fn choose_seed() -> u64 {
    let given = std::env::var("TENURE_FAULT_SEED").ok();
    if let Some(seed) = given.and_then(|text| text.parse().ok()) {
        return seed;
    }
    if !is_strict() {
        return FIXED_SEED;
    }

    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    Random::new(now.unwrap_or_default().as_nanos() as u64).below(1 << 48)
}

/// A running scenario. Dropping it fails the test if one of its processes logged a panic.
pub struct Scenario {
    name: String,
    binary: String,
    /// The seed of the run.
    pub seed: u64,
    dir: PathBuf,
    started: Instant,
    failure: Option<String>,
    _guard: Option<MutexGuard<'static, ()>>,
}

impl Scenario {
    /// Starts a scenario. `name` prefixes its output and is part of its directory name.
    pub fn new(name: &str) -> Self {
        let guard =
            is_system_tier().then(|| ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner));
        verdict::observe();
        let seed = choose_seed();

        // Tests create Unix sockets in the directory, and their paths are limited to 108 bytes.
        let short_name = name.rsplit("::").next().unwrap_or(name);
        let dir = tempfile::Builder::new()
            .prefix(&format!("tenure-{short_name:.32}-"))
            .tempdir()
            .expect("failed to create a temporary directory")
            .keep();
        let dir = dir.canonicalize().expect("the directory's canonical path");
        fs::create_dir(dir.join("logs")).expect("failed to create the log directory");
        let binary = std::env::current_exe()
            .ok()
            .and_then(|path| Some(path.file_stem()?.to_str()?.to_owned()))
            .and_then(|stem| Some(stem.rsplit_once('-')?.0.to_owned()))
            .unwrap_or_default();
        println!(
            "{name}: seed {seed}, scale {}, directory {}",
            scale(),
            dir.display()
        );
        Self {
            name: name.to_owned(),
            binary,
            seed,
            dir,
            started: Instant::now(),
            failure: None,
            _guard: guard,
        }
    }

    /// Returns the scenario's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the directory for process logs.
    pub fn logs(&self) -> PathBuf {
        self.dir.join("logs")
    }

    /// Returns a random generator with the scenario's seed.
    pub fn random(&self) -> Random {
        Random::new(self.seed)
    }

    /// Fails the test. The reason is repeated after the logs, so that it is visible at the end of a
    /// long output.
    pub fn fail(mut self, reason: String) -> ! {
        panic!("{}", self.failure.insert(reason))
    }

    /// Prints a progress message with the elapsed time.
    pub fn log(&self, text: impl AsRef<str>) {
        println!(
            "{}: {:6.2}s {}",
            self.name,
            self.started.elapsed().as_secs_f64(),
            text.as_ref()
        );
    }

    /// Prints the end of the logs, and how to replay the test.
    fn print_failure(&self) {
        let mut logs: Vec<PathBuf> = fs::read_dir(self.logs())
            .map(|entries| entries.flatten().map(|entry| entry.path()).collect())
            .unwrap_or_default();
        // Print the most recent logs, which are the most relevant.
        logs.sort_by_key(|path| fs::metadata(path).and_then(|meta| meta.modified()).ok());
        for path in logs.iter().rev().take(4).rev() {
            eprint!("{}", tail(path, 25));
        }
        if let Some(reason) = self.failure.as_ref().and_then(|text| text.lines().next()) {
            eprintln!("reason: {reason}");
        }
        // A test's thread is named after the test, unless all tests run on the main thread.
        let thread = std::thread::current();
        let test = thread.name().filter(|name| *name != "main");
        eprintln!(
            "{} FAILED: seed {}; files kept in {}\nreplay: TENURE_FAULT_SEED={} \
             TENURE_FAULT_SCALE={} .ci/tests --test {} {} --no-capture",
            self.name,
            self.seed,
            self.dir.display(),
            self.seed,
            scale(),
            self.binary,
            test.unwrap_or(&self.name),
        );
    }
}

impl Drop for Scenario {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_failure();
            match invariants::check(&self.logs()) {
                Ok(_) => _ = verdict::report_if_inconclusive(self.seed, &self.dir),
                Err(violation) => eprintln!("in the logs: {violation}"),
            }
        } else if let Err(reason) = invariants::check_no_panic(&self.logs()) {
            self.print_failure();
            panic!("{reason}");
        } else {
            self.log("passed");
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}
