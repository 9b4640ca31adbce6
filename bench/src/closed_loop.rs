//! A closed-loop load generator: each client sends its next request when it receives the previous
//! response. It runs on one thread, to leave the rest of the machine to the system under test, and
//! reports that thread's CPU usage.

use std::{
    cell::RefCell,
    rc::Rc,
    time::{Duration, Instant},
};

use hdrhistogram::Histogram;
use rustix::time::{ClockId, clock_gettime};
use tenure_tests::server_cluster::Outcome;
use tokio::{task::JoinSet, time::sleep};

use crate::{limits::LATENCY_US_MAX, sample::Sample};

/// Delay after a failed request, so that a broken server does not cause a busy loop.
const FAILURE_BACKOFF: Duration = Duration::from_millis(5);

/// A closed-loop client.
pub trait Worker: 'static {
    /// Runs one operation, which is usually one request.
    ///
    /// # Errors
    /// Returns a description of the failure.
    fn step(&mut self) -> impl Future<Output = Outcome<()>>;
}

/// A worker that calls a function for each request.
pub struct Repeat<F>(pub F);

impl<F: AsyncFnMut() -> Outcome<()> + 'static> Worker for Repeat<F> {
    async fn step(&mut self) -> Outcome<()> {
        self.0().await
    }
}

/// The durations of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// Warm-up time, during which requests are not counted.
    pub warm_up: Duration,
    /// The time during which measured operations start.
    pub measured: Duration,
}

struct Tally {
    latency: Histogram<u64>,
    failures: u64,
    first_failure: Option<String>,
}

impl Tally {
    fn record_success(&mut self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.latency.saturating_record(micros.max(1));
    }

    fn record_failure(&mut self, reason: String) {
        self.failures += 1;
        self.first_failure.get_or_insert(reason);
    }
}

fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Runs the workers for the window and returns the result. Must run in a `LocalSet`.
///
/// The measurement starts and ends with no operation in progress. Slow operations are therefore
/// counted in full, and none of their work spills into the next measurement.
///
/// # Errors
/// Fails if a worker panics. Failed operations are reported in the sample.
pub async fn measure<W: Worker>(workers: Vec<W>, window: Window) -> Outcome<Sample> {
    let histogram = Histogram::new_with_bounds(1, LATENCY_US_MAX, 3);
    let tally = Rc::new(RefCell::new(Tally {
        latency: histogram.map_err(|error| error.to_string())?,
        failures: 0,
        first_failure: None,
    }));

    let workers = run_for(workers, window.warm_up, &tally).await?;
    tally.borrow_mut().latency.reset();

    let started = Instant::now();
    let cpu_before = thread_cpu_time();
    run_for(workers, window.measured, &tally).await?;
    let elapsed = started.elapsed();

    let tally = tally.borrow();
    let quantile = |q: f64| tally.latency.value_at_quantile(q) as f64 / 1_000.0;
    Ok(Sample {
        rate: tally.latency.len() as f64 / elapsed.as_secs_f64(),
        p50_ms: quantile(0.5),
        p99_ms: quantile(0.99),
        successes: tally.latency.len(),
        failures: tally.failures,
        first_failure: tally.first_failure.clone(),
        generator_cpu: (thread_cpu_time() - cpu_before).div_duration_f64(elapsed),
        cluster_cpu_us: None,
        requests: None,
    })
}

/// Starts operations for `duration`, and returns the workers when all operations have finished.
async fn run_for<W: Worker>(
    workers: Vec<W>,
    duration: Duration,
    tally: &Rc<RefCell<Tally>>,
) -> Outcome<Vec<W>> {
    let deadline = Instant::now() + duration;
    let mut tasks = JoinSet::new();
    for mut worker in workers {
        let tally = Rc::clone(tally);
        tasks.spawn_local(async move {
            while Instant::now() < deadline {
                let started = Instant::now();
                match worker.step().await {
                    Ok(()) => tally.borrow_mut().record_success(started.elapsed()),
                    Err(reason) => {
                        tally.borrow_mut().record_failure(reason);
                        sleep(FAILURE_BACKOFF).await;
                    }
                }
            }
            worker
        });
    }

    let mut workers = Vec::new();
    while let Some(joined) = tasks.join_next().await {
        workers.push(joined.map_err(|error| format!("a client task failed: {error}"))?);
    }
    Ok(workers)
}
