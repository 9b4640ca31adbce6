//! A write load for bare Raft nodes. Each client writes new keys at the load's pace, follows the
//! leader, and records the outcomes in a ledger.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::control::{CallError, Control};
use crate::ledger::Ledger;
use crate::pace::{Pace, WRITE_INTERVAL};
use crate::random::Random;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A running load.
pub struct Load {
    stop: Arc<AtomicBool>,
    acked: Arc<AtomicU64>,
    acked_index: Arc<AtomicU64>,
    last_ack: Arc<Mutex<Instant>>,
    pace: Arc<Pace>,
    threads: Vec<JoinHandle<Ledger>>,
    earlier: Ledger,
}

impl Load {
    /// Starts `clients` writers against the control ports; keys are `k/<label>/<client>/<n>`.
    pub fn start(
        controls: &[SocketAddr],
        clients: usize,
        label: &str,
        random: &mut Random,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acked = Arc::new(AtomicU64::new(0));
        let acked_index = Arc::new(AtomicU64::new(0));
        let last_ack = Arc::new(Mutex::new(Instant::now()));
        let pace = Arc::new(Pace::new(WRITE_INTERVAL, Instant::now()));
        let threads = (0..clients)
            .map(|client| {
                let writer = Writer {
                    target: client % controls.len(),
                    controls: controls.to_vec(),
                    connection: None,
                    acked_index: Arc::clone(&acked_index),
                    pace: Arc::clone(&pace),
                    prefix: format!("k/{label}/{client}"),
                    random: random.fork(),
                };
                let (stop, acked) = (Arc::clone(&stop), Arc::clone(&acked));
                let last_ack = Arc::clone(&last_ack);
                thread::spawn(move || writer.run(&stop, &acked, &last_ack))
            })
            .collect();
        Self {
            stop,
            acked,
            acked_index,
            last_ack,
            pace,
            threads,
            earlier: Ledger::default(),
        }
    }

    /// Acknowledged writes so far.
    pub fn acked(&self) -> u64 {
        self.acked.load(Ordering::Relaxed)
    }

    /// The highest log index that a node reported as committed when it acknowledged a write.
    pub fn acked_index(&self) -> u64 {
        self.acked_index.load(Ordering::Relaxed)
    }

    /// Waits until `more` further writes were acknowledged. The writers run at full speed until
    /// shortly after it returns, so that a fault injected next hits writes in flight.
    pub fn wait_acked(&self, more: u64, timeout: Duration) {
        let goal = self.acked() + more;
        crate::wait::eventually("acknowledged writes", timeout, || {
            self.pace.burst(Instant::now());
            let now = self.acked();
            if now >= goal {
                Ok(())
            } else {
                Err(format!("{now} of {goal}"))
            }
        });
    }

    /// Time since a write was last acknowledged.
    pub fn time_since_last_ack(&self) -> Duration {
        self.last_ack
            .lock()
            .expect("a writer thread panicked")
            .elapsed()
    }

    /// Includes the ledger of an earlier load on the same cluster.
    pub fn continue_from(&mut self, earlier: Ledger) {
        self.earlier.merge(earlier);
    }

    /// Stops the load and returns its ledger.
    pub fn finish(mut self) -> Ledger {
        self.stop.store(true, Ordering::Relaxed);
        let mut ledger = std::mem::take(&mut self.earlier);
        for thread in self.threads.drain(..) {
            ledger.merge(thread.join().expect("a writer thread panicked"));
        }
        ledger
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // Merging notices a revision that two writers were given.
            self.earlier.merge(thread.join().unwrap_or_default());
        }
    }
}

struct Writer {
    controls: Vec<SocketAddr>,
    target: usize,
    connection: Option<Control>,
    acked_index: Arc<AtomicU64>,
    pace: Arc<Pace>,
    prefix: String,
    random: Random,
}

impl Writer {
    fn run(mut self, stop: &AtomicBool, acked: &AtomicU64, last_ack: &Mutex<Instant>) -> Ledger {
        let mut ledger = Ledger::default();
        let mut count = 0_u64;
        while !stop.load(Ordering::Relaxed) {
            if !self.pace.admit(Instant::now()) {
                thread::sleep(WRITE_INTERVAL);
                continue;
            }
            let key = format!("{}/{count}", self.prefix);
            let len = self.random.between(8, 400) as usize;
            let value = self.random.text(len);
            let Some(outcome) = self.put(&key, &value) else {
                thread::sleep(RETRY_PAUSE);
                continue;
            };
            count += 1;
            match &outcome {
                Ok(_) => {
                    acked.fetch_add(1, Ordering::Relaxed);
                    *last_ack.lock().expect("a writer thread panicked") = Instant::now();
                }
                Err(error) => self.handle_error(error),
            }
            ledger.record(key, value, &outcome);
        }
        ledger
    }

    /// Returns `None` if the write was not sent.
    fn put(&mut self, key: &str, value: &str) -> Option<Result<u64, CallError>> {
        if self.connection.is_none() {
            self.connection = Control::connect(self.controls[self.target], CALL_TIMEOUT).ok();
        }
        match &mut self.connection {
            Some(connection) => Some(connection.put(key, value).map(|(revision, index)| {
                self.acked_index.fetch_max(index, Ordering::Relaxed);
                revision
            })),
            None => {
                self.switch_node();
                None
            }
        }
    }

    fn handle_error(&mut self, error: &CallError) {
        match error {
            CallError::Conflict(_) => {}
            CallError::Rejected(text) if text.starts_with("overloaded") => {
                thread::sleep(RETRY_PAUSE)
            }
            _ => {
                self.switch_node();
                thread::sleep(RETRY_PAUSE);
            }
        }
    }

    fn switch_node(&mut self) {
        self.connection = None;
        self.target = (self.target + 1) % self.controls.len();
    }
}
