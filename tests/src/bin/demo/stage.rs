//! How a demo runs and speaks: numbered steps, short lines, no secret.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use tenure_tests::server_cluster::Outcome;
use tokio::signal::unix::{SignalKind, signal};

/// The whole demo must be over by then.
const BOUND: Duration = Duration::from_secs(120);
/// Ctrl-C.
const INTERRUPTED: u8 = 130;

/// Runs a demo until it is over, takes too long, or is interrupted.
pub fn run(show: impl Future<Output = Outcome<()>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return failed(&format!("no threads: {error}")),
    };
    // The folder and the processes end with what `show` holds, however it ends.
    runtime.block_on(async {
        let (mut interrupt, mut end) = match (
            signal(SignalKind::interrupt()),
            signal(SignalKind::terminate()),
        ) {
            (Ok(interrupt), Ok(end)) => (interrupt, end),
            (Err(error), _) | (_, Err(error)) => return failed(&format!("signals: {error}")),
        };
        tokio::select! {
            shown = tokio::time::timeout(BOUND, show) => match shown {
                Ok(Ok(())) => ExitCode::SUCCESS,
                Ok(Err(reason)) => failed(&reason),
                Err(_) => failed(&format!("it took longer than {} s", BOUND.as_secs())),
            },
            _ = interrupt.recv() => interrupted(),
            _ = end.recv() => interrupted(),
        }
    })
}

fn failed(reason: &str) -> ExitCode {
    eprintln!("\nThe demo failed: {reason}");
    ExitCode::FAILURE
}

fn interrupted() -> ExitCode {
    eprintln!("\nInterrupted: all processes are stopped and their data is deleted.");
    ExitCode::from(INTERRUPTED)
}

/// Numbers the steps and shows the time of each.
pub struct Stage {
    pub began: Instant,
    pub steps: u32,
}

impl Stage {
    pub fn step(&mut self, title: &str) {
        self.steps += 1;
        let at = self.began.elapsed().as_secs_f64();
        println!("\n{:2}. {title}  [{at:.1} s]", self.steps);
    }
}

pub fn say(text: impl AsRef<str>) {
    println!("    {}", text.as_ref());
}

/// The first characters of a secret: enough to tell two apart, too few to use.
pub fn hint(secret: &str) -> String {
    format!("{}…", secret.chars().take(8).collect::<String>())
}
