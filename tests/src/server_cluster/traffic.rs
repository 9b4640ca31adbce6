//! Background load for a cluster. Clients create, renew and revoke tokens through all nodes and
//! record the outcomes. Afterwards, every node must agree with that record.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{Applied, Client, Error, Secret};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::node::is_invalid_token;
use super::{Outcome, ServerCluster, WAIT_TIMEOUT, in_parallel, wait_until};
use crate::pace::{Pace, WRITE_INTERVAL};
use crate::verdict::note_violation;

/// The delay after a failed call.
const PAUSE: Duration = Duration::from_millis(5);
const HOUR: Duration = Duration::from_secs(3600);
/// Number of concurrent lookups during verification.
const CHECKERS: usize = 16;

/// The outcomes that clients observed.
#[derive(Default)]
pub struct TokenLedger {
    /// Tokens whose creation was acknowledged and that were not revoked.
    pub live: Vec<Secret>,
    /// Tokens whose revocation was acknowledged.
    pub revoked: Vec<Secret>,
    /// Number of calls with an unknown outcome.
    pub unknown: u64,
    /// Consistency violations that clients observed.
    pub violations: Vec<String>,
}

impl TokenLedger {
    fn merge(&mut self, other: TokenLedger) {
        self.live.extend(other.live);
        self.revoked.extend(other.revoked);
        self.unknown += other.unknown;
        self.violations.extend(other.violations);
    }

    /// Checks every recorded token on each of `nodes`.
    pub async fn verify(&self, cluster: &ServerCluster, nodes: &[usize]) -> Outcome<()> {
        if let Some(first) = self.violations.first() {
            return Err(format!(
                "{} violations, such as: {first}",
                self.violations.len()
            ));
        }
        for index in nodes {
            let root = cluster.root_at(*index)?;
            let name = cluster.node(*index)?.name.clone();
            let live = self.live.iter().map(|token| (token.clone(), true));
            let revoked = self.revoked.iter().map(|token| (token.clone(), false));
            in_parallel(live.chain(revoked).collect(), CHECKERS, |(token, valid)| {
                let (root, name) = (root.clone(), name.clone());
                async move {
                    check_token(&root, &token, valid)
                        .await
                        .map_err(|reason| format!("{name}: {reason}"))
                }
            })
            .await?;
        }
        Ok(())
    }
}

// Checks that a node accepts or rejects `token`, as `valid` requires. This cannot use `wait_until`,
// because the future of a borrowing `async` closure is not known to be `Send`.
async fn check_token(root: &Client, token: &Secret, valid: bool) -> Outcome<()> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        match (root.lookup_token(token).await, valid) {
            (Ok(_), true) => return Ok(()),
            (Ok(_), false) => {
                return Err("accepts a token whose revocation was acknowledged".to_owned());
            }
            (Err(error), false) if is_invalid_token(&error) => return Ok(()),
            (Err(error), true) if is_invalid_token(&error) => {
                return Err("lost a token that was acknowledged".to_owned());
            }
            (Err(error), _) if Instant::now() >= deadline => {
                return Err(format!("token lookup keeps failing: {error}"));
            }
            (Err(_), _) => sleep(PAUSE).await,
        }
    }
}

/// A running background load.
pub struct Traffic {
    stop: Arc<AtomicBool>,
    suspended: Arc<AtomicBool>,
    acked: Arc<AtomicU64>,
    ack_times: Arc<Mutex<Vec<Instant>>>,
    pace: Arc<Pace>,
    tasks: Vec<JoinHandle<TokenLedger>>,
}

impl Traffic {
    /// Starts `writers` clients on the nodes in `indexes`. Each client starts at a different node.
    /// Together they create about 50 tokens a second, except in [`Self::wait_acked`].
    pub fn start(cluster: &ServerCluster, indexes: &[usize], writers: usize) -> Outcome<Self> {
        Self::with_interval(cluster, indexes, writers, WRITE_INTERVAL)
    }

    /// Like [`Self::start`], but always at full speed. A test that uses it belongs in one of the
    /// `busy` groups of `.config/nextest.toml`.
    pub fn saturating(cluster: &ServerCluster, indexes: &[usize], writers: usize) -> Outcome<Self> {
        Self::with_interval(cluster, indexes, writers, Duration::ZERO)
    }

    fn with_interval(
        cluster: &ServerCluster,
        indexes: &[usize],
        writers: usize,
        interval: Duration,
    ) -> Outcome<Self> {
        let pace = Arc::new(Pace::new(interval, Instant::now()));
        let stop = Arc::new(AtomicBool::new(false));
        let suspended = Arc::new(AtomicBool::new(false));
        let acked = Arc::new(AtomicU64::new(0));
        let ack_times = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = Vec::new();
        for number in 0..writers {
            let mut order = indexes.to_vec();
            order.rotate_left(number % indexes.len().max(1));
            // Disable SDK retries, so that the measured gap reflects the cluster and not the SDK's
            // backoff. The writer moves to the next node itself.
            let client = cluster
                .client_for_nodes(&order)?
                .with_retry_window(Duration::ZERO);
            let readers: Outcome<Vec<Client>> =
                order.iter().map(|index| cluster.root_at(*index)).collect();
            let writer = Writer {
                number,
                pace: Arc::clone(&pace),
                client,
                readers: readers?,
                stop: Arc::clone(&stop),
                suspended: Arc::clone(&suspended),
                acked: Arc::clone(&acked),
                ack_times: Arc::clone(&ack_times),
                ledger: TokenLedger::default(),
            };
            tasks.push(tokio::spawn(writer.run()));
        }
        Ok(Self {
            stop,
            suspended,
            acked,
            ack_times,
            pace,
            tasks,
        })
    }

    /// Suspends or resumes the writers. Requests in flight still finish.
    pub fn set_suspended(&self, suspended: bool) {
        self.suspended.store(suspended, Ordering::Relaxed);
    }

    /// Acknowledged writes so far.
    pub fn acked(&self) -> u64 {
        self.acked.load(Ordering::Relaxed)
    }

    /// Waits until `more` further writes were acknowledged. The writers run at full speed until
    /// shortly after it returns, so that a fault injected next hits writes in flight.
    pub async fn wait_acked(&self, more: u64) -> Outcome<()> {
        let goal = self.acked() + more;
        wait_until("writes are acknowledged", WAIT_TIMEOUT, async || {
            self.pace.burst(Instant::now());
            match self.acked() {
                now if now >= goal => Ok(()),
                now => Err(format!("{now} of {goal}")),
            }
        })
        .await
    }

    /// Returns the longest interval without an acknowledged write since `from`.
    pub fn longest_gap(&self, from: Instant) -> Duration {
        let mut ack_times = self
            .ack_times
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        ack_times.sort();
        let mut last = from;
        let mut longest = Duration::ZERO;
        for time in ack_times.into_iter().filter(|time| *time >= from) {
            longest = longest.max(time - last);
            last = time;
        }
        longest
    }

    /// Stops the clients and returns their combined ledger.
    pub async fn finish(mut self) -> Outcome<TokenLedger> {
        self.stop.store(true, Ordering::Relaxed);
        let mut ledger = TokenLedger::default();
        for task in std::mem::take(&mut self.tasks) {
            ledger.merge(
                task.await
                    .map_err(|error| format!("a client task failed: {error}"))?,
            );
        }
        Ok(ledger)
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for task in &self.tasks {
            task.abort();
        }
    }
}

struct Writer {
    number: usize,
    pace: Arc<Pace>,
    client: Client,
    readers: Vec<Client>,
    stop: Arc<AtomicBool>,
    suspended: Arc<AtomicBool>,
    acked: Arc<AtomicU64>,
    ack_times: Arc<Mutex<Vec<Instant>>>,
    ledger: TokenLedger,
}

impl Writer {
    async fn run(mut self) -> TokenLedger {
        let mut count = 0_usize;
        while !self.stop.load(Ordering::Relaxed) {
            if self.suspended.load(Ordering::Relaxed) || !self.pace.admit(Instant::now()) {
                sleep(WRITE_INTERVAL).await;
                continue;
            }
            count += 1;
            let request = CreateTokenRequest {
                policies: vec!["default".to_owned()],
                display_name: format!("traffic-{}-{count}", self.number),
                ttl: prost_types::Duration::try_from(HOUR).ok(),
                // Half of the calls have a request ID, which makes them safe to retry.
                request_id: match count % 2 {
                    0 => String::new(),
                    _ => format!("traffic-{}-{}-{count}", std::process::id(), self.id()),
                },
                ..CreateTokenRequest::default()
            };
            let token = match self.client.create_token(request).await {
                Ok(auth) => Secret::new(auth.client_token),
                Err(error) => {
                    self.record_failure("create", &error);
                    sleep(PAUSE).await;
                    continue;
                }
            };
            self.record_ack();
            match count % 6 {
                0 => self.revoke(token, count).await,
                3 => self.renew(token, count).await,
                _ => self.ledger.live.push(token),
            }
        }
        self.ledger
    }

    /// Returns an ID that is unique among all writers in this process.
    fn id(&self) -> String {
        format!("{:p}-{}", Arc::as_ptr(&self.stop), self.number)
    }

    fn record_ack(&self) {
        self.acked.fetch_add(1, Ordering::Relaxed);
        self.ack_times
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(Instant::now());
    }

    fn record_violation(&mut self, description: String) {
        note_violation();
        self.ledger.violations.push(description);
    }

    fn record_failure(&mut self, operation: &str, error: &Error) {
        if error.applied() == Applied::Maybe {
            self.ledger.unknown += 1;
        }
        // Both the root token and the new token are valid, so rejecting either is a violation.
        if is_invalid_token(error) {
            self.record_violation(format!("{operation} rejected a valid token: {error}"));
        }
    }

    async fn revoke(&mut self, token: Secret, count: usize) {
        match self.client.revoke_token(&token).await {
            Ok(_) => self.record_ack(),
            Err(error) => {
                self.record_failure("revoke", &error);
                if error.applied() == Applied::No {
                    self.ledger.live.push(token);
                }
                return;
            }
        }
        // Check immediately on another node, because a standby must not serve stale state.
        let reader = self.reader(count);
        if reader.lookup_token(&token).await.is_ok() {
            let address = reader.addresses().next().unwrap_or_default().to_owned();
            let text = format!("{address} returned a token whose revocation was acknowledged");
            self.record_violation(text);
        }
        self.ledger.revoked.push(token);
    }

    async fn renew(&mut self, token: Secret, count: usize) {
        let renewed = self.client.renew_token(&token, Some(2 * HOUR)).await;
        match renewed {
            Ok(_) => {
                self.record_ack();
                let reader = self.reader(count);
                if let Ok(info) = reader.lookup_token(&token).await
                    && info.ttl.is_none_or(|ttl| ttl.seconds <= 3600)
                {
                    let address = reader.addresses().next().unwrap_or_default().to_owned();
                    let text =
                        format!("{address} returned the old TTL after an acknowledged renewal");
                    self.record_violation(text);
                }
            }
            Err(error) => self.record_failure("renew", &error),
        }
        self.ledger.live.push(token);
    }

    /// Returns a single-node client with a short deadline, rotating through the nodes.
    fn reader(&self, count: usize) -> Client {
        let index = (count / 6) % self.readers.len().max(1);
        let reader = self.readers.get(index).unwrap_or(&self.client);
        reader
            .with_retry_window(Duration::ZERO)
            .with_deadline(Duration::from_secs(2))
    }
}
