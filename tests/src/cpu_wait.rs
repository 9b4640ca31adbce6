//! Measures how long a test's processes wait for a CPU, to tell a timeout that the machine caused
//! from one that the server caused. Without the kernel's statistics, no process counts as starved.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsString;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of samples kept for each process, which covers the longest wait of any test.
const SAMPLES_MAX: usize = 600;

/// The name and the samples of each watched process, by process ID.
type Processes = BTreeMap<u32, (String, VecDeque<Sample>)>;

fn processes() -> MutexGuard<'static, Processes> {
    static PROCESSES: Mutex<Processes> = Mutex::new(BTreeMap::new());
    PROCESSES.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone, Copy, Default)]
struct ThreadTimes {
    running: Duration,
    /// The time for which the thread was runnable, but had no CPU.
    waiting: Duration,
}

impl ThreadTimes {
    /// Reads a thread's directory in `/proc`.
    fn read(task: &Path) -> Option<Self> {
        let line = fs::read_to_string(task.join("schedstat")).ok()?;
        let mut nanoseconds = line.split(' ').map_while(|field| field.parse().ok());

        Some(Self {
            running: Duration::from_nanos(nanoseconds.next()?),
            waiting: Duration::from_nanos(nanoseconds.next()?),
        })
    }
}

/// The scheduler's totals for the threads of one process.
struct Sample {
    taken: Instant,
    threads: BTreeMap<OsString, ThreadTimes>,
}

impl Sample {
    fn take(pid: u32) -> Self {
        let tasks = fs::read_dir(format!("/proc/{pid}/task"));
        let threads = tasks.into_iter().flatten().flatten().filter_map(|task| {
            let times = ThreadTimes::read(&task.path())?;
            Some((task.file_name(), times))
        });

        Self {
            taken: Instant::now(),
            threads: threads.collect(),
        }
    }

    /// Returns the longest wait of a thread since `earlier`, if the process was starved: the wait
    /// took half of `period`, and the process had less than the quarter of a core that a node needs.
    fn starvation_since(&self, earlier: &Self, period: Duration) -> Option<Duration> {
        let (mut running, mut waiting) = (Duration::ZERO, Duration::ZERO);
        for (id, times) in &self.threads {
            let before = earlier.threads.get(id).copied().unwrap_or_default();
            running += times.running.saturating_sub(before.running);
            waiting = waiting.max(times.waiting.saturating_sub(before.waiting));
        }
        (waiting > period / 2 && running < (self.taken - earlier.taken) / 4).then_some(waiting)
    }
}

/// Includes a process in the measurements.
pub(crate) fn watch(pid: u32, name: &str) {
    processes().insert(pid, (name.to_owned(), VecDeque::new()));
}

/// Removes a process from the measurements.
pub(crate) fn forget(pid: u32) {
    processes().remove(&pid);
}

/// Starts the thread that samples the watched processes.
pub(crate) fn start_sampling() {
    thread::spawn(|| {
        loop {
            for (pid, (_, samples)) in processes().iter_mut() {
                samples.truncate(SAMPLES_MAX - 1);
                samples.push_front(Sample::take(*pid));
            }
            thread::sleep(SAMPLE_INTERVAL);
        }
    });
}

/// A process that was short of CPU time.
pub(crate) struct Starvation {
    name: String,
    /// The longest time for which one of its threads waited.
    pub waited: Duration,
}

impl fmt::Display for Starvation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} waited {:.1?} for a CPU",
            self.name, self.waited
        )
    }
}

/// Returns a process that was starved during the last `period`, if there is one.
pub(crate) fn starved_process(period: Duration) -> Option<Starvation> {
    processes().iter().find_map(|(pid, (name, samples))| {
        let oldest = samples
            .iter()
            .rfind(|sample| sample.taken.elapsed() <= period)?;
        let waited = Sample::take(*pid).starvation_since(oldest, period)?;
        Some(Starvation {
            name: name.clone(),
            waited,
        })
    })
}

#[test]
fn a_process_that_is_idle_or_gets_enough_cpu_is_not_starved() {
    let (start, seconds) = (Instant::now(), Duration::from_secs);
    let sample = |at, running, waiting| {
        let times = ThreadTimes {
            running: seconds(running),
            waiting: seconds(waiting),
        };
        Sample {
            taken: start + seconds(at),
            threads: [("1".into(), times), ("2".into(), times)].into(),
        }
    };
    let starvation = |running: u64, waiting: u64| {
        sample(30, 100 + running, 100 + waiting).starvation_since(&sample(0, 100, 100), seconds(30))
    };
    assert_eq!(starvation(2, 20), Some(seconds(20)));
    assert_eq!(starvation(0, 10), None);
    assert_eq!(starvation(6, 24), None);
}
