//! A queue in which clients take turns at a fixed number of workers.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{sync::oneshot, time::Instant};

use crate::ClientNetwork;

/// The expected duration of a kind of job that has not run yet.
const FIRST_ESTIMATE: Duration = Duration::from_millis(1);

/// The limits of a [`WorkQueue`].
#[derive(Clone, Copy, Debug)]
pub struct WorkLimits {
    /// The number of jobs that run at once.
    pub workers: usize,
    /// The memory of all waiting jobs. One client may use half of it.
    pub bytes_max: usize,
    /// The memory that each job counts for at least.
    pub job_bytes_min: usize,
}

/// A request for a worker.
#[derive(Clone, Copy, Debug)]
pub struct Job {
    /// The client that sent it.
    pub client: ClientNetwork,
    /// Whether the client is authorized. Such clients get every second turn, however many others
    /// are waiting.
    pub is_authorized: bool,
    /// Whether this is a later part of work that has started. It precedes its client's other jobs and
    /// is always queued, so that the earlier parts are not wasted.
    pub is_continuation: bool,
    /// A name for jobs of similar duration.
    pub kind: &'static str,
    /// The memory that the job holds while it waits.
    pub bytes: usize,
    /// The time by which the job must be finished.
    pub deadline: Instant,
}

/// The reason why a job did not get a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkRejection {
    /// The jobs ahead of it are expected to take until after its deadline.
    TooLate,
    /// Its client already has its share of the queue.
    ClientLimit,
    /// The queue is full.
    Full,
}

/// Shares workers between clients in round-robin order. Each client's jobs start in order of
/// arrival. A full queue evicts the newest jobs of the client that uses most of it.
pub struct WorkQueue(Arc<Mutex<State>>);

struct State {
    limits: WorkLimits,
    running: usize,
    next_id: u64,
    /// The clients that have waiting jobs, in the order of their turns.
    clients: VecDeque<Client>,
    was_last_turn_authorized: bool,
    /// A moving average for each kind of job.
    durations: HashMap<&'static str, Duration>,
}

struct Client {
    network: ClientNetwork,
    is_authorized: bool,
    bytes: usize,
    /// Never empty.
    jobs: VecDeque<WaitingJob>,
}

struct WaitingJob {
    id: u64,
    bytes: usize,
    duration: Duration,
    /// Used only under the queue's lock. It is dropped if the job is evicted.
    start: oneshot::Sender<()>,
}

/// The right to run one job. Dropping it starts the next.
pub struct Worker {
    state: Arc<Mutex<State>>,
    kind: &'static str,
    started: Instant,
}

/// Removes a job whose caller stops waiting.
struct WaitGuard<'a> {
    state: &'a Mutex<State>,
    id: u64,
    started: oneshot::Receiver<()>,
}

impl WorkQueue {
    /// Creates a queue whose workers are idle.
    pub fn new(limits: WorkLimits) -> Self {
        Self(Arc::new(Mutex::new(State {
            limits,
            running: 0,
            next_id: 0,
            clients: VecDeque::new(),
            was_last_turn_authorized: false,
            durations: HashMap::new(),
        })))
    }

    /// Waits for a worker. The caller enforces the deadline, by dropping the future.
    ///
    /// # Errors
    /// See [`WorkRejection`]. A job is never rejected while a worker is idle.
    pub async fn acquire(&self, job: Job) -> Result<Worker, WorkRejection> {
        let (start, started) = oneshot::channel();
        let id = lock(&self.0).add(&job, start)?;

        let mut guard = WaitGuard {
            state: &self.0,
            id,
            started,
        };
        (&mut guard.started)
            .await
            .map_err(|_| WorkRejection::Full)?;

        Ok(Worker {
            state: Arc::clone(&self.0),
            kind: job.kind,
            started: Instant::now(),
        })
    }
}

impl State {
    /// Starts or queues a job, and returns its ID.
    fn add(&mut self, job: &Job, start: oneshot::Sender<()>) -> Result<u64, WorkRejection> {
        self.next_id += 1;
        let id = self.next_id;

        if self.running < self.limits.workers {
            self.running += 1;
            let _ = start.send(());
            return Ok(id);
        }

        let waiting = WaitingJob {
            id,
            bytes: job.bytes.max(self.limits.job_bytes_min).min(self.share()),
            duration: self
                .durations
                .get(job.kind)
                .copied()
                .unwrap_or(FIRST_ESTIMATE),
            start,
        };
        if !job.is_continuation {
            self.admit(job, &waiting)?;
        }

        self.push(job, waiting);
        Ok(id)
    }

    /// Checks that a job may wait, and evicts others if it needs their memory.
    fn admit(&mut self, job: &Job, waiting: &WaitingJob) -> Result<(), WorkRejection> {
        let own = self.clients.iter().find(|client| client.has_sent(job));
        let own_bytes = own.map_or(0, |client| client.bytes) + waiting.bytes;
        if own_bytes > self.share() {
            return Err(WorkRejection::ClientLimit);
        }

        let turns = own.map_or(0, |client| client.jobs.len()) + 1;
        if Instant::now() + self.shortest_wait(job, turns) + waiting.duration > job.deadline {
            return Err(WorkRejection::TooLate);
        }

        while self.waiting_bytes(|_| true) + waiting.bytes > self.limits.bytes_max {
            self.evict_for(job, own_bytes)?;
        }
        Ok(())
    }

    fn share(&self) -> usize {
        self.limits.bytes_max / 2
    }

    fn waiting_bytes(&self, includes: impl Fn(&&Client) -> bool) -> usize {
        self.clients
            .iter()
            .filter(includes)
            .map(|client| client.bytes)
            .sum()
    }

    /// Returns the time for the jobs that certainly precede one that starts in its client's turn
    /// number `turns`.
    fn shortest_wait(&self, job: &Job, turns: usize) -> Duration {
        let total: Duration = self
            .clients
            .iter()
            .filter(|client| client.is_authorized == job.is_authorized)
            .flat_map(|client| client.jobs.iter().take(turns))
            .map(|waiting| waiting.duration)
            .sum();

        total / u32::try_from(self.limits.workers).unwrap_or(u32::MAX)
    }

    /// Evicts the newest job of the largest client that has more than its part. Authorized clients
    /// and others can each keep half of the memory. Within the job's own half, only a client with more
    /// than `own_bytes` loses a job.
    fn evict_for(&mut self, job: &Job, own_bytes: usize) -> Result<(), WorkRejection> {
        let is_other_kind = |client: &&Client| client.is_authorized != job.is_authorized;
        let other_kind_exceeds_share = self.waiting_bytes(is_other_kind) > self.share();
        let may_evict = |client: &&Client| {
            if other_kind_exceeds_share {
                is_other_kind(client)
            } else {
                !is_other_kind(client) && client.bytes > own_bytes
            }
        };

        let newest = self
            .clients
            .iter()
            .filter(may_evict)
            .max_by_key(|client| client.bytes)
            .and_then(|client| client.jobs.back());

        self.remove(newest.ok_or(WorkRejection::Full)?.id);
        Ok(())
    }

    fn push(&mut self, job: &Job, waiting: WaitingJob) {
        match self.clients.iter_mut().find(|client| client.has_sent(job)) {
            Some(client) => {
                client.bytes += waiting.bytes;
                if job.is_continuation {
                    client.jobs.push_front(waiting);
                } else {
                    client.jobs.push_back(waiting);
                }
            }
            None => self.clients.push_back(Client {
                network: job.client,
                is_authorized: job.is_authorized,
                bytes: waiting.bytes,
                jobs: VecDeque::from([waiting]),
            }),
        }
    }

    fn remove(&mut self, id: u64) {
        self.clients.retain_mut(|client| {
            if let Some(index) = client.jobs.iter().position(|waiting| waiting.id == id) {
                client.take(index);
            }
            !client.jobs.is_empty()
        });
    }

    /// Passes a worker to the client whose turn it is, or else leaves it idle.
    fn release(&mut self) {
        let alternates = |client: &Client| client.is_authorized != self.was_last_turn_authorized;
        let index = self.clients.iter().position(alternates).unwrap_or(0);
        let Some(mut client) = self.clients.remove(index) else {
            self.running -= 1;
            return;
        };

        self.was_last_turn_authorized = client.is_authorized;
        if let Some(next) = client.take(0) {
            // The receiver exists for as long as its job is queued.
            let _ = next.start.send(());
        }

        if !client.jobs.is_empty() {
            self.clients.push_back(client);
        }
    }
}

impl Client {
    fn has_sent(&self, job: &Job) -> bool {
        self.network == job.client && self.is_authorized == job.is_authorized
    }

    fn take(&mut self, index: usize) -> Option<WaitingJob> {
        let job = self.jobs.remove(index)?;
        self.bytes -= job.bytes;
        Some(job)
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        if self.started.is_terminated() {
            return;
        }

        let mut state = lock(self.state);
        if self.started.try_recv().is_ok() {
            state.release();
        } else {
            state.remove(self.id);
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let mut state = lock(&self.state);

        // One outlier, such as a very large key, must not make the queue reject the next jobs.
        let average = state.durations.entry(self.kind).or_insert(FIRST_ESTIMATE);
        let sample = self.started.elapsed().min(*average * 4 + FIRST_ESTIMATE);
        *average = (*average * 3 + sample) / 4;

        state.release();
    }
}

/// Ignores poisoning: no code under this lock can panic partway through an update.
fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
