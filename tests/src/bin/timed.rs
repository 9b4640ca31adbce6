//! Runs one test for nextest and records its times: `timed FILE PROGRAM [ARGUMENT...]`.
//!
//! It appends a line to `FILE` with the elapsed seconds, the CPU seconds, the test binary and the
//! test name, separated by tabs. The CPU time includes every descendant that has exited, even if its
//! parent never waited for it. It exits with the test's status, or with 1 after a signal.
//!
//! The test runs at the CPU priority of its group in `.config/nextest.toml`.
#![allow(clippy::print_stderr)]

use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};
use std::{env, thread};

use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions, WaitStatus, getpid, nice, set_child_subreaper, wait};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// How long to wait for processes that the test killed just before it exited.
const DESCENDANT_WAIT: Duration = Duration::from_millis(200);

fn main() -> ExitCode {
    let arguments: Vec<OsString> = env::args_os().skip(1).collect();
    run(&arguments).unwrap_or_else(|error| {
        eprintln!("timed: {arguments:?}: {error}");
        ExitCode::FAILURE
    })
}

fn run(arguments: &[OsString]) -> Result<ExitCode> {
    let [file, program, arguments @ ..] = arguments else {
        return Err("usage: timed FILE PROGRAM [ARGUMENT...]".into());
    };
    // Orphans become children of this process, so that their CPU time is counted.
    set_child_subreaper(Some(getpid()))?;
    nice(match env::var("NEXTEST_TEST_GROUP").as_deref() {
        Ok("elections" | "busy-elections") => 0,
        Ok("background") => 12,
        _ => 5,
    })?;
    let started = Instant::now();
    // The test needs the environment that nextest prepared.
    #[allow(clippy::disallowed_methods)]
    let test = Pid::from_child(&Command::new(program).args(arguments).spawn()?);
    let status = reap_until_exit(test)?;
    let elapsed = started.elapsed().as_secs_f64();
    reap_remaining();

    // nextest sets no name when it lists the tests.
    if let Ok(name) = env::var("NEXTEST_TEST_NAME") {
        let (binary, cpu) = (env::var("NEXTEST_BINARY_ID")?, children_cpu_seconds()?);
        // A single write, because other tests append at the same time.
        let line = format!("{elapsed:.2}\t{cpu:.2}\t{binary}\t{name}\n");
        let mut file = OpenOptions::new().create(true).append(true).open(file)?;
        file.write_all(line.as_bytes())?;
    }
    match status.terminating_signal() {
        Some(signal) => Err(format!("the test was terminated by signal {signal}").into()),
        None => Ok(u8::try_from(status.exit_status().unwrap_or(1))?.into()),
    }
}

/// Reaps children until `test` exits, and returns its status.
fn reap_until_exit(test: Pid) -> Result<WaitStatus> {
    loop {
        match wait(WaitOptions::empty()) {
            Ok(Some((pid, status))) if pid == test => return Ok(status),
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Reaps children until none is left, for at most [`DESCENDANT_WAIT`].
fn reap_remaining() {
    let deadline = Instant::now() + DESCENDANT_WAIT;
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            Ok(None) if Instant::now() < deadline => thread::sleep(Duration::from_millis(5)),
            Ok(None) | Err(_) => return,
        }
    }
}

/// Returns the user and system time of the reaped children.
fn children_cpu_seconds() -> Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // `cutime` and `cstime` are the 14th and 15th fields after the process name.
    let fields = stat.rsplit(')').next().unwrap_or_default();
    let times = fields.split_whitespace().skip(13).take(2);
    let ticks = times
        .map(str::parse::<f64>)
        .sum::<std::result::Result<f64, _>>()?;
    Ok(ticks / rustix::param::clock_ticks_per_second() as f64)
}
