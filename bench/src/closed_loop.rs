//! A closed-loop load generator: each client sends its next request when it receives the previous
//! response. It runs on one thread, to leave the rest of the machine to the system under test, and
//! reports that thread's CPU usage.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::{Duration, Instant},
};

use hdrhistogram::Histogram;
use rustix::time::{ClockId, clock_gettime};
use tokio::{task::JoinSet, time::sleep_until};

use crate::limits::{GENERATOR_CPU_FRACTION_MAX, LATENCY_US_MAX};

/// Delay after a failed request, so that a broken server does not cause a busy loop.
const FAILURE_BACKOFF: Duration = Duration::from_millis(5);

/// The result of one iteration of a worker.
pub enum StepResult {
    /// The request succeeded.
    Served,
    /// The worker has run out of input, which ends the measurement.
    Exhausted,
}

/// A closed-loop client.
pub trait Worker: 'static {
    /// Sends one request.
    ///
    /// # Errors
    /// Returns a description of the failure.
    fn step(&mut self) -> impl Future<Output = Result<StepResult, String>>;
}

/// A worker that calls a function for each request.
pub struct Repeat<F>(pub F);

impl<F: AsyncFnMut() -> Result<(), String> + 'static> Worker for Repeat<F> {
    async fn step(&mut self) -> Result<StepResult, String> {
        self.0().await.map(|()| StepResult::Served)
    }
}

/// The durations of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// Warm-up time, during which requests are not counted.
    pub warm_up: Duration,
    /// Measurement time.
    pub measured: Duration,
}

/// The result of a measurement.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Successful requests per second.
    pub rate: f64,
    /// Median latency in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile latency in milliseconds.
    pub p99_ms: f64,
    /// Number of failed requests, including those outside the window.
    pub failures: u64,
    /// The error of the first failed request.
    pub first_failure: Option<String>,
    /// The generator's CPU usage during the window, where 1 is a full core.
    pub generator_cpu: f64,
    /// The seconds actually measured, if the input ran out in the first half of the window.
    pub truncated_to_secs: Option<f64>,
}

impl Sample {
    /// Returns whether the generator, rather than the system under test, limited the rate.
    pub fn is_generator_bound(&self) -> bool {
        self.generator_cpu > GENERATOR_CPU_FRACTION_MAX
    }

    /// Converts the rate of requests to a rate of items, with `items` in each request.
    pub fn times(self, items: usize) -> Self {
        let rate = self.rate * items as f64;
        Self { rate, ..self }
    }

    /// Returns the sample with the median rate.
    pub fn median(mut samples: Vec<Sample>) -> Option<Sample> {
        samples.sort_by(|a, b| a.rate.total_cmp(&b.rate));
        let middle = samples.len() / 2;
        samples.into_iter().nth(middle)
    }
}

struct Tally {
    latency: Histogram<u64>,
    failures: u64,
    first_failure: Option<String>,
}

impl Tally {
    fn record_failure(&mut self, reason: String) {
        self.failures += 1;
        self.first_failure.get_or_insert(reason);
    }
}

/// A point in time, and this thread's CPU time at that point.
#[derive(Clone, Copy)]
struct CpuSample {
    at: Instant,
    cpu_time: Duration,
}

impl CpuSample {
    fn now() -> Self {
        let cpu_time = clock_gettime(ClockId::ThreadCPUTime);
        let seconds = u64::try_from(cpu_time.tv_sec).unwrap_or_default();
        let nanos = u32::try_from(cpu_time.tv_nsec).unwrap_or_default();
        Self {
            at: Instant::now(),
            cpu_time: Duration::new(seconds, nanos),
        }
    }

    /// Returns the fraction of a core used since `earlier`.
    fn cpu_fraction_since(self, earlier: Self) -> f64 {
        let cpu_time = self.cpu_time.saturating_sub(earlier.cpu_time);
        let wall = self.at.saturating_duration_since(earlier.at);
        cpu_time.as_secs_f64() / wall.as_secs_f64().max(f64::MIN_POSITIVE)
    }
}

/// Runs the workers for the window and returns the result. Must run in a `LocalSet`.
///
/// # Errors
/// Fails if a worker panics or no request completes in the window.
pub async fn measure<W: Worker>(workers: Vec<W>, window: Window) -> Result<Sample, String> {
    let histogram = Histogram::new_with_bounds(1, LATENCY_US_MAX, 3);
    let tally = Rc::new(RefCell::new(Tally {
        latency: histogram.map_err(|error| error.to_string())?,
        failures: 0,
        first_failure: None,
    }));
    let stop = Rc::new(Cell::new(false));
    let last_success_at = Rc::new(Cell::new(Instant::now()));
    let window_start = Instant::now() + window.warm_up;
    let window_end = window_start + window.measured;
    let mut clients = JoinSet::new();
    // The first worker to finish ends the CPU measurement, because the thread then only waits for
    // the last responses.
    let final_cpu_sample = Rc::new(Cell::new(None));
    let start_sample = tokio::task::spawn_local(async move {
        sleep_until(window_start.into()).await;
        CpuSample::now()
    });
    for mut worker in workers {
        let (tally, stop, last_success_at) = (
            Rc::clone(&tally),
            Rc::clone(&stop),
            Rc::clone(&last_success_at),
        );
        let final_sample = Rc::clone(&final_cpu_sample);
        clients.spawn_local(async move {
            while !stop.get() {
                let began = Instant::now();
                if began >= window_end {
                    break;
                }
                let result = worker.step().await;
                let finished = Instant::now();
                match result {
                    Ok(StepResult::Served) if finished >= window_start && finished < window_end => {
                        let latency_us =
                            u64::try_from((finished - began).as_micros()).unwrap_or(u64::MAX);
                        tally
                            .borrow_mut()
                            .latency
                            .saturating_record(latency_us.max(1));
                        last_success_at.set(finished);
                    }
                    Ok(StepResult::Served) => {}
                    Ok(StepResult::Exhausted) => stop.set(true),
                    Err(reason) => {
                        tally.borrow_mut().record_failure(reason);
                        tokio::time::sleep(FAILURE_BACKOFF).await;
                    }
                }
            }
            final_sample.set(final_sample.get().or_else(|| Some(CpuSample::now())));
        });
    }
    while let Some(joined) = clients.join_next().await {
        joined.map_err(|error| format!("a client task failed: {error}"))?;
    }
    let start_sample = start_sample.await.map_err(|error| error.to_string())?;
    let generator_cpu = final_cpu_sample
        .get()
        .map_or(0.0, |end| end.cpu_fraction_since(start_sample));
    let end = if stop.get() {
        last_success_at.get()
    } else {
        window_end
    };
    let seconds = end.saturating_duration_since(window_start).as_secs_f64();
    let tally = tally.borrow();
    if tally.latency.is_empty() || seconds <= 0.0 {
        let why = tally.first_failure.clone();
        return Err(why.unwrap_or_else(|| "no request completed during the measurement".to_owned()));
    }
    let quantile = |q: f64| tally.latency.value_at_quantile(q) as f64 / 1_000.0;
    Ok(Sample {
        rate: tally.latency.len() as f64 / seconds,
        p50_ms: quantile(0.5),
        p99_ms: quantile(0.99),
        failures: tally.failures,
        first_failure: tally.first_failure.clone(),
        generator_cpu,
        truncated_to_secs: (seconds < window.measured.as_secs_f64() / 2.0).then_some(seconds),
    })
}
