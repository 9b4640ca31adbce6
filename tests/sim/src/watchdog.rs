//! Detects a run that is stuck. It goes by CPU time, because a healthy run can take any amount of
//! real time on a busy machine.

use std::{
    fs,
    sync::mpsc::{Receiver, RecvTimeoutError},
    time::Duration,
};

/// A process that gets less than this share of a core is blocked. Its timers still use a little.
const CPU_SHARE_MIN: f64 = 0.001;

/// Returns the run's output. Fails once the run has used `limit` of CPU time, or has been blocked
/// for that long.
pub fn wait(
    output: &Receiver<String>,
    limit: Duration,
    mut cpu_time: impl FnMut() -> Option<Duration>,
) -> Result<String, String> {
    let mut used_before = Duration::ZERO;

    loop {
        match output.recv_timeout(limit) {
            Err(RecvTimeoutError::Timeout) => {}
            text => return text.map_err(|error| error.to_string()),
        }

        let used = cpu_time().ok_or("failed to read the run's CPU time")?;
        if used >= limit {
            return Err(format!("the run did not finish in {limit:?} of CPU time"));
        }
        if used.saturating_sub(used_before) < limit.mul_f64(CPU_SHARE_MIN) {
            return Err(format!("the run was blocked for {limit:?}"));
        }

        used_before = used;
    }
}

/// Returns the user and system time of all threads of a process.
pub fn cpu_time(process: u32) -> Option<Duration> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;

    let times = after_name.split_whitespace().skip(11).take(2);
    let ticks: Option<u64> = times.map(|ticks| ticks.parse::<u64>().ok()).sum();

    let millis = ticks? * 1_000 / rustix::param::clock_ticks_per_second();
    Some(Duration::from_millis(millis))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Watches a run that has used these CPU times at each check, and then finishes.
    fn watch(micros: &[u64]) -> Result<String, String> {
        let (sender, output) = mpsc::channel();
        let mut times = micros.iter();

        wait(&output, Duration::from_millis(1), || {
            if times.len() == 1 {
                sender.send("done".to_owned()).unwrap();
            }
            times.next().copied().map(Duration::from_micros)
        })
    }

    #[test]
    fn only_a_looping_or_blocked_run_is_stopped() {
        assert_eq!(watch(&[30, 60, 90]).unwrap(), "done");
        assert!(watch(&[900, 1_800]).unwrap_err().contains("CPU time"));
        assert!(watch(&[30, 30]).unwrap_err().contains("blocked"));
    }

    #[test]
    fn cpu_time_grows_while_the_process_computes() {
        let used = || cpu_time(std::process::id()).unwrap();
        let before = used();

        assert!((0..1_000_000).any(|_| used() > before));
    }
}
