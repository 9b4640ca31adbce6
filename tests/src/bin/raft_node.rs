//! A bare Raft node for the fault tests: the replicated store without the server.
//!
//! It reads one command per line from a loopback port and writes one response line. It logs
//! `leading term=<t> id=<n>` to standard error for the invariant checks. All of the tests' uses of
//! the `raft` crate's node API are in this file.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use rustix::process::{Signal, getpid, kill_process};
use serde_json::json;
use tenure_raft::batch::SubmitError;
use tenure_raft::clock::WallClock;
use tenure_raft::node::{JoinCredential, JoinError, Node, NodeConfig, TokensOnly};
use tenure_raft::options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES, Timing};
use tenure_raft::reads::{Consistency, ReadError};
use tenure_raft::state::NoObserver;
use tenure_raft::tls::PeerTlsOptions;
use tenure_raft::txn::{Op, Txn};
use tenure_raft::view::View;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;
use tokio_stream::StreamExt;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The key tag of application records.
const TAG: u8 = 2;
/// The key tag of staged restore chunks.
const STAGED_TAG: u8 = 3;
const SCAN_ROWS: usize = 1_000;
const FILL_TXN_BYTES: usize = 512 << 10;

/// The system clock plus an offset in milliseconds.
struct ShiftedClock(AtomicI64);

impl WallClock for ShiftedClock {
    fn wall_ms(&self) -> u64 {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let now = now.map_or(0, |since| since.as_millis() as u64);
        now.saturating_add_signed(self.0.load(Ordering::Relaxed))
    }
}

struct Arguments {
    data: PathBuf,
    name: String,
    peer: SocketAddr,
    control: SocketAddr,
    sealed: bool,
    seeds: Vec<String>,
    snapshot_log_bytes: u64,
    trailing_entries: u64,
    timing: Timing,
}

impl Arguments {
    fn parse() -> Option<Self> {
        let mut arguments = std::env::args().skip(1);
        let (mut data, mut name, mut peer, mut control) = (None, None, None, None);
        let (mut sealed, mut seeds) = (false, Vec::new());
        let (mut snapshot_log_bytes, mut trailing_entries) = (SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES);
        // Timing must tolerate three nodes, their load and the checks sharing two cores.
        let mut timing = Timing {
            heartbeat_ms: 80,
            election_min_ms: 400,
            election_max_ms: 800,
            ..Timing::default()
        };
        while let Some(flag) = arguments.next() {
            if flag == "--sealed" {
                sealed = true;
                continue;
            }
            let value = arguments.next()?;
            match flag.as_str() {
                "--data" => data = Some(PathBuf::from(value)),
                "--name" => name = Some(value),
                "--peer" => peer = value.parse().ok(),
                "--seed" => seeds.push(value),
                "--control" => control = value.parse().ok(),
                "--snapshot-log-bytes" => snapshot_log_bytes = value.parse().ok()?,
                "--entries-kept" => trailing_entries = value.parse().ok()?,
                "--heartbeat-ms" => timing.heartbeat_ms = value.parse().ok()?,
                "--election-min-ms" => timing.election_min_ms = value.parse().ok()?,
                "--election-max-ms" => timing.election_max_ms = value.parse().ok()?,
                _ => return None,
            }
        }
        Some(Self {
            data: data?,
            name: name?,
            peer: peer?,
            control: control?,
            sealed,
            seeds,
            snapshot_log_bytes,
            trailing_entries,
            timing,
        })
    }
}

fn main() -> ExitCode {
    let Some(arguments) = Arguments::parse() else {
        eprintln!("usage: raft_node --data DIR --name NAME --peer ADDR --control ADDR [--sealed]");
        return ExitCode::from(2);
    };
    let filter = tracing_subscriber::EnvFilter::try_from_default_env()
        .unwrap_or_else(|_| "info,openraft=warn,rocksdb=error".into());
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .init();
    die_at_failpoints();
    let failpoints = fail::FailScenario::setup();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("failed to start the Tokio runtime");
    let code = runtime.block_on(run(arguments));
    failpoints.teardown();
    code
}

/// Makes a failpoint kill the process with SIGKILL, so that no unwinding, destructors or exit
/// handlers run. Any other panic is a bug: it is printed and aborts the process.
fn die_at_failpoints() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let text = panic.payload_as_str().unwrap_or_default();
        if text.starts_with("failpoint ") {
            crash();
        }
        default_hook(panic);
        std::process::abort();
    }));
}

fn crash() -> ! {
    let _ = kill_process(getpid(), Signal::KILL);
    std::process::abort()
}

struct Service {
    node: Node,
    clock: Arc<ShiftedClock>,
    unsealed: AtomicBool,
}

async fn run(arguments: Arguments) -> ExitCode {
    let offset = std::env::var("TENURE_TEST_CLOCK_OFFSET_MS").ok();
    let offset = offset.and_then(|text| text.parse().ok()).unwrap_or(0);
    let clock = Arc::new(ShiftedClock(AtomicI64::new(offset)));
    let config = NodeConfig {
        data_dir: arguments.data,
        name: arguments.name,
        peer_listen: Some(arguments.peer),
        peer_address: arguments.peer.to_string(),
        api_address: format!("http://{}", arguments.control),
        seeds: arguments.seeds,
        timing: arguments.timing,
        snapshot_log_bytes: arguments.snapshot_log_bytes,
        trailing_entries: arguments.trailing_entries,
        cache_bytes: tenure_raft::rocks::STATE_CACHE_BYTES,
        clock: Arc::clone(&clock) as Arc<dyn WallClock>,
        tls: PeerTlsOptions::default(),
    };
    let started = Node::start(
        config,
        Arc::new(NoObserver),
        Arc::new(TokensOnly),
        tonic::service::Routes::default(),
    );
    let node = match started.await {
        Ok(node) => node,
        Err(error) => {
            eprintln!("start refused: {error}");
            return ExitCode::from(3);
        }
    };
    let listener = TcpListener::bind(arguments.control)
        .await
        .expect("failed to bind the control port");
    let service = Arc::new(Service {
        node,
        clock,
        unsealed: AtomicBool::new(!arguments.sealed),
    });
    service.node.set_unsealed(!arguments.sealed).await;
    tokio::spawn(activate_when_leader(Arc::clone(&service)));
    let mut terminate =
        signal(SignalKind::terminate()).expect("failed to install the SIGTERM handler");
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                if let Ok((stream, _)) = accepted {
                    tokio::spawn(serve(Arc::clone(&service), stream));
                }
            }
            _ = terminate.recv() => {
                let transfer_result = service.node.transfer_leadership(None).await;
                tracing::info!(?transfer_result, "SIGTERM");
                service.node.shutdown().await;
                return ExitCode::SUCCESS;
            }
            () = service.node.stopped() => {
                eprintln!("the node stopped by itself");
                return ExitCode::from(4);
            }
        }
    }
}

/// Activates the node whenever it is the leader and unsealed.
async fn activate_when_leader(service: Arc<Service>) {
    let node = &service.node;
    let mut leadership = node.leadership();
    let mut last_logged_term = 0;
    loop {
        let current = *leadership.borrow_and_update();
        if current.is_leader && current.term != last_logged_term {
            last_logged_term = current.term;
            eprintln!(
                "leading term={} id={}",
                current.term,
                node.id().unwrap_or(0)
            );
        }
        if current.is_leader
            && service.unsealed.load(Ordering::Acquire)
            && !node.is_active()
            && let Err(error) = activate(node).await
        {
            tracing::info!(%error, "not activated");
        }
        let _ = tokio::time::timeout(Duration::from_millis(50), leadership.changed()).await;
    }
}

async fn activate(node: &Node) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    node.activate().await?;
    if node.is_below_minimum_version() {
        let deadline = Instant::now() + CALL_TIMEOUT;
        node.raise_to_minimum(Default::default(), deadline).await?;
    }
    Ok(())
}

async fn serve(service: Arc<Service>, stream: TcpStream) {
    let _ = stream.set_nodelay(true);
    let (reader, mut writer) = stream.into_split();
    let mut lines = BufReader::new(reader).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        let response = match service.execute(&line).await {
            Ok(text) if text.is_empty() => "ok\n".to_owned(),
            Ok(text) => format!("ok {text}\n"),
            Err(text) => format!("err {}\n", text.replace('\n', " ")),
        };
        if writer.write_all(response.as_bytes()).await.is_err() {
            return;
        }
    }
}

fn storage_key(name: &str) -> Bytes {
    let mut key = vec![TAG];
    key.extend_from_slice(name.as_bytes());
    key.into()
}

fn parse_number(text: &str) -> Result<u64, String> {
    text.parse()
        .map_err(|_| format!("refused not a number: {text}"))
}

fn deadline() -> Instant {
    Instant::now() + CALL_TIMEOUT
}

fn rejected(error: impl std::fmt::Display) -> String {
    format!("refused {error}")
}

/// Reports a read error as `not-applied`, because reads are always safe to retry.
fn read_error(error: ReadError) -> String {
    format!("not-applied {error}")
}

impl Service {
    async fn execute(&self, line: &str) -> Result<String, String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            ["put", key, value] => self.put(key, value).await,
            ["get", key] => self.get(key, Consistency::Lease).await,
            ["getri", key] => self.get(key, Consistency::Quorum).await,
            ["dump"] => self.dump().await,
            ["status"] => Ok(self.status()),
            ["time"] => {
                let read = self.node.read(Consistency::Quorum, deadline()).await;
                Ok(read.map_err(read_error)?.1.to_string())
            }
            ["cluster-id"] => {
                let id = self.node.cluster_id().ok_or("refused no cluster yet")?;
                Ok(id.iter().map(|byte| format!("{byte:02x}")).collect())
            }
            ["bootstrap"] => {
                self.node.bootstrap().await.map_err(rejected)?;
                self.apply_seal_state().await
            }
            ["raise"] => {
                let raised = self.node.raise_cluster_version(deadline()).await;
                Ok(raised.map_err(rejected)?.current.to_string())
            }
            ["mint", ttl_ms] => {
                let ttl = Duration::from_millis(parse_number(ttl_ms)?);
                let token = self.node.mint_join_token(ttl, deadline()).await;
                token
                    .map(|token| token.to_string())
                    .map_err(|error| self.submit_error(error))
            }
            ["join", address, token] => self.join(address, token).await,
            ["transfer"] => self.transfer(None).await,
            ["transfer", id] => self.transfer(Some(parse_number(id)?)).await,
            ["remove", id] => {
                self.node
                    .remove(parse_number(id)?)
                    .await
                    .map_err(rejected)?;
                Ok(String::new())
            }
            ["snapshot"] => {
                self.node.snapshot().await;
                Ok(String::new())
            }
            ["fill", count, bytes] => self.fill(parse_number(count)?, parse_number(bytes)?).await,
            ["entries", count] => self.write_entries(parse_number(count)?).await,
            ["seal"] => {
                self.unsealed.store(false, Ordering::Release);
                self.node.set_unsealed(false).await;
                Ok(String::new())
            }
            ["unseal"] => {
                self.unsealed.store(true, Ordering::Release);
                self.apply_seal_state().await
            }
            ["clock", offset_ms] => {
                let offset = offset_ms.parse().map_err(rejected)?;
                self.clock.0.store(offset, Ordering::Relaxed);
                Ok(String::new())
            }
            ["arm", failpoint, actions] => {
                fail::cfg(*failpoint, actions).map_err(rejected)?;
                Ok(String::new())
            }
            ["save", path] => self.save(path).await,
            ["restore", path] => self.restore(path).await,
            ["staged"] => {
                let view = self.node.view().map_err(read_error)?;
                let staged = view.scan(&[STAGED_TAG], &[STAGED_TAG + 1], SCAN_ROWS);
                Ok(staged.map_err(rejected)?.len().to_string())
            }
            ["memory"] => memory_kib().map(|kib| kib.to_string()),
            ["crash"] => crash(),
            _ => Err("refused unknown command".to_owned()),
        }
    }

    async fn apply_seal_state(&self) -> Result<String, String> {
        self.node
            .set_unsealed(self.unsealed.load(Ordering::Acquire))
            .await;
        Ok(String::new())
    }

    fn submit_error(&self, error: SubmitError) -> String {
        match error {
            SubmitError::Conflict => "conflict".to_owned(),
            SubmitError::NotActive => {
                let leader = self.node.leadership().borrow().leader;
                format!(
                    "not-active {}",
                    leader.map(|id| id.to_string()).unwrap_or_default()
                )
            }
            SubmitError::MaybeApplied => format!("maybe-applied {error}"),
            SubmitError::Overloaded => "refused overloaded".to_owned(),
            SubmitError::Expired | SubmitError::TooLarge { .. } => format!("not-applied {error}"),
        }
    }

    async fn submit(&self, txn: Txn) -> Result<u64, String> {
        let submitted = self.node.submit(txn, deadline()).await;
        submitted.map_err(|error| self.submit_error(error))
    }

    /// Returns the write's revision, and the index of its entry or of a later committed one.
    async fn put(&self, key: &str, value: &str) -> Result<String, String> {
        let op = Op::Put {
            key: storage_key(key),
            value: Bytes::copy_from_slice(value.as_bytes()),
            create_revision: None,
        };
        let txn = Txn {
            ops: vec![op],
            ..Txn::default()
        };
        let revision = self.submit(txn).await?;

        let index = self.node.view().map_or(0, |view| view.applied_index());
        Ok(format!("{revision} {index}"))
    }

    async fn get(&self, key: &str, consistency: Consistency) -> Result<String, String> {
        let (view, _) = self
            .node
            .read(consistency, deadline())
            .await
            .map_err(read_error)?;
        format_record(&view, key)
    }

    /// Returns all records under `k/`, read through ReadIndex.
    async fn dump(&self) -> Result<String, String> {
        let (view, _) = self
            .node
            .read(Consistency::Quorum, deadline())
            .await
            .map_err(read_error)?;
        let dumped = tokio::task::spawn_blocking(move || {
            let (mut start, end) = (storage_key("k/"), storage_key("k0"));
            let mut rows = Vec::new();
            loop {
                let page = view.scan(&start, &end, SCAN_ROWS).map_err(rejected)?;
                let Some((last, _)) = page.last() else { break };
                start = [last.as_ref(), &[0]].concat().into();
                rows.extend(page.iter().map(|(key, record)| {
                    json!([
                        String::from_utf8_lossy(&key[1..]),
                        String::from_utf8_lossy(&record.value),
                        record.mod_revision
                    ])
                }));
            }
            Ok(json!({ "revision": view.revision(), "records": rows }).to_string())
        });
        dumped.await.map_err(rejected)?
    }

    fn status(&self) -> String {
        let Some(status) = self.node.status() else {
            return json!({ "id": 0 }).to_string();
        };
        let member_ids = |voter: bool| -> Vec<u64> {
            let members = status.members.iter().filter(|member| member.voter == voter);
            members.map(|member| member.id).collect()
        };
        json!({
            "id": status.id,
            "term": status.term,
            "role": if status.leader == Some(status.id) { "leader" } else { "follower" },
            "active": status.active,
            "leader": status.leader,
            "applied": status.applied_index,
            "last_log": status.last_log_index,
            "snapshot": status.snapshot_index,
            "purged": status.purged_index,
            "revision": status.revision,
            "time_ms": status.cluster_time_ms,
            "skew_ms": status.clock_skew_ms,
            "generation": self.node.generation(),
            "voters": member_ids(true),
            "learners": member_ids(false),
        })
        .to_string()
    }

    async fn join(&self, address: &str, token: &str) -> Result<String, String> {
        let credential = JoinCredential::Token(Arc::new(token.to_owned().into()));
        let joined = self
            .node
            .join(&[address.to_owned()], &credential, Default::default())
            .await;
        joined.map_err(|error: JoinError| rejected(error))?;
        self.apply_seal_state().await?;
        Ok(self.node.id().unwrap_or(0).to_string())
    }

    async fn transfer(&self, target: Option<u64>) -> Result<String, String> {
        let target = self
            .node
            .transfer_leadership(target)
            .await
            .map_err(rejected)?;
        Ok(target.to_string())
    }

    /// Writes `count` records of `bytes` random bytes each, in a few large entries.
    async fn fill(&self, count: u64, bytes: u64) -> Result<String, String> {
        let mut random = tenure_tests::Random::new(u64::from(std::process::id()));
        let mut ops = Vec::new();
        let mut size = 0;
        for n in 0..count {
            let value = random.text(bytes as usize);
            size += value.len();
            let key = storage_key(&format!("f/{:016x}", random.next_u64()));
            ops.push(Op::Put {
                key,
                value: value.into(),
                create_revision: None,
            });
            if size >= FILL_TXN_BYTES || n + 1 == count {
                let txn = Txn {
                    ops: std::mem::take(&mut ops),
                    ..Txn::default()
                };
                self.submit(txn).await?;
                size = 0;
            }
        }
        Ok(count.to_string())
    }

    /// Writes a backup to a file.
    async fn save(&self, path: &str) -> Result<String, String> {
        let read = self.node.read(Consistency::Quorum, deadline()).await;
        let (view, _) = read.map_err(read_error)?;
        let cluster = self.node.cluster_id().ok_or("refused no cluster yet")?;
        let mut frames = tenure_raft::backup::save(view, cluster, ());
        let mut file = Vec::new();
        while let Some(frame) = frames.next().await {
            file.extend_from_slice(&frame.map_err(rejected)?);
        }
        std::fs::write(path, &file).map_err(rejected)?;
        Ok(file.len().to_string())
    }

    /// Restores a backup from a file.
    async fn restore(&self, path: &str) -> Result<String, String> {
        let file = std::fs::read(path).map_err(rejected)?;
        let mut restore = self.node.begin_restore().await.map_err(rejected)?;
        restore.push(&file).await.map_err(rejected)?;
        let verified = restore.verify(|_| {}).await.map_err(rejected)?;
        restore.prepare().await.map_err(rejected)?;
        let marker_write = Op::Put {
            key: storage_key("held"),
            value: Bytes::from_static(b"x"),
            create_revision: None,
        };
        let extra_writes = Txn {
            ops: vec![marker_write],
            ..Txn::default()
        };
        let activated = restore.activate(&verified, extra_writes, deadline()).await;
        Ok(activated.map_err(rejected)?.to_string())
    }

    /// Writes `count` small entries, one transaction each.
    async fn write_entries(&self, count: u64) -> Result<String, String> {
        for n in 0..count {
            let key = storage_key(&format!("e/{}", n % 100));
            let op = Op::Put {
                key,
                value: Bytes::from_static(b"x"),
                create_revision: None,
            };
            self.submit(Txn {
                ops: vec![op],
                ..Txn::default()
            })
            .await?;
        }
        Ok(count.to_string())
    }
}

fn format_record(view: &View, key: &str) -> Result<String, String> {
    let found = view.get(&storage_key(key)).map_err(rejected)?;
    Ok(found.map_or(String::new(), |record| {
        format!(
            "{} {}",
            record.mod_revision,
            String::from_utf8_lossy(&record.value)
        )
    }))
}

fn memory_kib() -> Result<u64, String> {
    let text = std::fs::read_to_string("/proc/self/status").map_err(rejected)?;
    let line = text.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let word = line
        .and_then(|rest| rest.split_whitespace().next())
        .unwrap_or_default();
    parse_number(word)
}
