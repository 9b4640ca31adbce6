//! Runs a demo and prints its output as numbered steps, with secrets truncated.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use tenure_tests::server_cluster::Outcome;
use tokio::signal::unix::{SignalKind, signal};

/// The time limit for the whole demo.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The conventional exit code after Ctrl-C.
const INTERRUPTED: u8 = 130;

/// Runs a demo until it finishes, times out or is interrupted.
pub fn run(demo: impl AsyncFnOnce(&mut Stage) -> Outcome<()>) -> ExitCode {
    let mut stage = Stage {
        started: Instant::now(),
        steps: 0,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return failed(&format!("failed to start the async runtime: {error}")),
    };
    // Dropping the demo's future kills its processes and deletes its directory, on every exit path.
    runtime.block_on(async {
        let (mut interrupt, mut terminate) = match (
            signal(SignalKind::interrupt()),
            signal(SignalKind::terminate()),
        ) {
            (Ok(interrupt), Ok(terminate)) => (interrupt, terminate),
            (Err(error), _) | (_, Err(error)) => {
                return failed(&format!("failed to install signal handlers: {error}"));
            }
        };
        tokio::select! {
            result = tokio::time::timeout(TIMEOUT, demo(&mut stage)) => match result {
                Ok(Ok(())) => {
                    let seconds = stage.started.elapsed().as_secs_f64();
                    println!("\nAll checks passed in {seconds:.1} s.");
                    ExitCode::SUCCESS
                }
                Ok(Err(reason)) => failed(&reason),
                Err(_) => failed(&format!("timed out after {} s", TIMEOUT.as_secs())),
            },
            _ = interrupt.recv() => interrupted(),
            _ = terminate.recv() => interrupted(),
        }
    })
}

fn failed(reason: &str) -> ExitCode {
    eprintln!("\nThe demo failed: {reason}");
    ExitCode::FAILURE
}

fn interrupted() -> ExitCode {
    eprintln!("\nInterrupted. All processes were stopped and their data was deleted.");
    ExitCode::from(INTERRUPTED)
}

/// Numbers the steps and prints the elapsed time at each.
pub struct Stage {
    started: Instant,
    steps: u32,
}

impl Stage {
    pub fn step(&mut self, title: &str) {
        self.steps += 1;
        let elapsed = self.started.elapsed().as_secs_f64();
        println!("\n{:2}. {title}  [{elapsed:.1} s]", self.steps);
    }
}

pub fn detail(text: impl AsRef<str>) {
    println!("    {}", text.as_ref());
}

/// Returns a prefix of a secret that is long enough to distinguish it but too short to use.
pub fn abbreviate(secret: &str) -> String {
    format!("{}…", secret.chars().take(8).collect::<String>())
}
