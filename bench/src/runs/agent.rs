//! Compares `tenure agent` and `bao agent` against the same node. It measures the latency of cached
//! and proxied responses, the number of upstream requests, memory usage, and how long a revoked
//! lease is still served.

use std::{
    path::{Path, PathBuf},
    rc::Rc,
    time::{Duration, Instant},
};

use ::http::Method;
use bytes::Bytes;
use serde_json::json;
use tenure_tests::server_cluster::Outcome;
use tokio::{task::JoinSet, time::sleep};

use super::{folder, milliseconds};
use crate::{
    agent::{Agent, LEASED, Maker, PLAIN, Upstream, wish},
    closed_loop::{Sample, Turn, Window, Worker, measure},
    http_client::Http,
    limits::FILL_CLIENTS,
};

/// Options of the agent benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Path to the `bao` executable (`.ci/bao` prints one)
    #[arg(long)]
    openbao: PathBuf,
    /// Number of concurrent clients for the throughput measurements
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Number of rounds; the median is reported
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Numbers of cached leases at which to measure memory
    #[arg(long, value_delimiter = ',', default_value = "1000,10000")]
    kept: Vec<usize>,
    /// Maximum time to wait for a revoked lease to be evicted, in seconds
    #[arg(long, default_value_t = 5)]
    patience: u64,
}

/// Number of identical concurrent requests in the deduplication test.
const EQUAL: usize = 1_000;
/// Delay between the last request and a memory measurement.
const SETTLE: Duration = Duration::from_secs(3);

/// The results for one agent.
#[derive(Default)]
struct Seen {
    /// Cache hits with one client.
    one: Vec<Sample>,
    /// Cache hits with many clients.
    hits: Vec<Sample>,
    /// Proxied requests with many clients.
    plain: Vec<Sample>,
    /// Upstream requests caused by the identical concurrent requests.
    equal: u64,
    /// How long a revoked lease was still served.
    stale: Option<Duration>,
    /// Memory in MiB with an empty cache, and then at each cache size.
    mib: Vec<u64>,
    /// Upstream requests needed to fill the cache to its final size.
    filling: u64,
}

struct Asking {
    http: Http,
    method: Method,
    path: &'static str,
    body: Bytes,
}

impl Worker for Asking {
    async fn turn(&mut self) -> Result<Turn, String> {
        let call = self
            .http
            .call(self.method.clone(), self.path, "", self.body.clone());
        match call.await? {
            (200, _) => Ok(Turn::Served),
            (status, _) => Err(format!("{}: status {status}", self.path)),
        }
    }
}

/// Runs the benchmark and prints a table.
///
/// # Errors
/// Fails if a request fails, or a cached request reaches the cluster.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let folder = folder(dir)?;
    let upstream = Upstream::start(folder.path(), &arguments.openbao).await?;
    let (mut ours, mut bao) = (Seen::default(), Seen::default());
    let agents = (
        upstream.agent(Maker::Tenure).await?,
        upstream.agent(Maker::OpenBao).await?,
    );
    for round in 0..arguments.rounds.max(1) {
        let mut turns = [(&agents.0, &mut ours), (&agents.1, &mut bao)];
        if round % 2 == 1 {
            turns.reverse();
        }
        for (agent, seen) in turns {
            rates(&upstream, agent, seen, &arguments).await?;
        }
    }
    for (agent, seen) in [(&agents.0, &mut ours), (&agents.1, &mut bao)] {
        seen.equal = equal(&upstream, agent).await?;
        seen.stale = stale(&upstream, agent, arguments.patience).await?;
    }
    drop(agents);
    for (maker, seen) in [(Maker::Tenure, &mut ours), (Maker::OpenBao, &mut bao)] {
        memory(&upstream, maker, seen, &arguments.kept).await?;
    }
    print(&arguments, &ours, &bao);
    Ok(())
}

async fn rates(
    upstream: &Upstream,
    agent: &Agent,
    seen: &mut Seen,
    arguments: &Arguments,
) -> Outcome<()> {
    agent.lease(&mut agent.connect().await?, LEASED).await?;
    let before = upstream.calls(true).await?;
    let window = Window {
        warm: Duration::from_millis(500),
        measured: Duration::from_secs(arguments.seconds.max(1)),
    };
    for (clients, is_hit, samples) in [
        (1, true, &mut seen.one),
        (arguments.clients, true, &mut seen.hits),
        (arguments.clients, false, &mut seen.plain),
    ] {
        let (method, path, body) = match is_hit {
            true => (Method::POST, LEASED, wish()),
            false => (Method::GET, PLAIN, Bytes::new()),
        };
        let mut workers = Vec::new();
        for _ in 0..clients.max(1) {
            workers.push(Asking {
                http: agent.connect().await?,
                method: method.clone(),
                path,
                body: body.clone(),
            });
        }
        let sample = measure(workers, window).await?;
        if let Some(reason) = &sample.first_failure {
            return Err(format!("{} requests failed: {reason}", sample.failures));
        }
        samples.push(sample);
    }
    match upstream.calls(true).await? - before {
        0 => Ok(()),
        calls => Err(format!(
            "{calls} requests that should have been cache hits reached the cluster"
        )),
    }
}

/// Sends identical concurrent requests for an uncached lease, and returns how many reach the
/// cluster.
async fn equal(upstream: &Upstream, agent: &Agent) -> Outcome<u64> {
    let before = upstream.calls(true).await?;
    ask_all(agent, EQUAL, |_| format!("{LEASED}/equal")).await?;
    Ok(upstream.calls(true).await? - before)
}

/// Requests `count` leases through the agent.
async fn ask_all(
    agent: &Agent,
    count: usize,
    path: impl Fn(usize) -> String + 'static,
) -> Outcome<()> {
    let (path, mut clients) = (Rc::new(path), JoinSet::new());
    for first in 0..FILL_CLIENTS {
        let (mut http, path) = (agent.connect().await?, Rc::clone(&path));
        clients.spawn_local(async move {
            for number in (first..count).step_by(FILL_CLIENTS) {
                let path = path(number);
                let (status, _) = http.call(Method::POST, &path, "", wish()).await?;
                if status != 200 {
                    return Err(format!("{path}: status {status}"));
                }
            }
            Ok(())
        });
    }
    while let Some(ended) = clients.join_next().await {
        ended.map_err(|error| format!("a client task failed: {error}"))??;
    }
    Ok(())
}

/// Returns how long the agent still serves a lease that was revoked at the cluster, or `None` on
/// timeout.
async fn stale(upstream: &Upstream, agent: &Agent, patience: u64) -> Outcome<Option<Duration>> {
    let mut http = agent.connect().await?;
    let lease = agent.lease(&mut http, LEASED).await?;
    let body = json!({ "lease_id": lease });
    upstream
        .ask(Method::POST, "sys/leases/revoke", &body)
        .await?;
    let revoked = Instant::now();
    while revoked.elapsed() < Duration::from_secs(patience) {
        if agent.lease(&mut http, LEASED).await? != lease {
            return Ok(Some(revoked.elapsed()));
        }
        sleep(Duration::from_millis(1)).await;
    }
    Ok(None)
}

/// Measures the memory of a new agent as its cache grows.
async fn memory(upstream: &Upstream, maker: Maker, seen: &mut Seen, kept: &[usize]) -> Outcome<()> {
    let agent = upstream.agent(maker).await?;
    sleep(SETTLE).await;
    seen.mib.push(agent.resident_mib()?);
    let before = upstream.calls(false).await?;
    let mut held = 0;
    for count in kept {
        ask_all(&agent, count.saturating_sub(held), move |number| {
            format!("{LEASED}/{}", held + number)
        })
        .await?;
        held = held.max(*count);
        sleep(SETTLE).await;
        seen.mib.push(agent.resident_mib()?);
    }
    seen.filling = upstream.calls(false).await? - before;
    Ok(())
}

fn print(arguments: &Arguments, ours: &Seen, bao: &Seen) {
    let Arguments { clients, kept, .. } = arguments;
    println!("| | `tenure agent` | `bao agent` | ratio |\n|---|---|---|---|");
    let row = |what: &str, ours: f64, bao: f64, digits: usize, ratio: f64| {
        println!("| {what} | {ours:.digits$} | {bao:.digits$} | {ratio:.1}× |");
    };
    let fewer = |what: &str, ours: f64, bao: f64, digits: usize| {
        row(what, ours, bao, digits, bao / ours);
    };
    if let (Some(ours), Some(bao)) = (
        Sample::median(ours.one.clone()),
        Sample::median(bao.one.clone()),
    ) {
        fewer("cache hit, one client: p50, ms", ours.p50_ms, bao.p50_ms, 3);
        fewer("… p99, ms", ours.p99_ms, bao.p99_ms, 3);
    }
    for (what, ours, bao) in [
        ("cache hits", &ours.hits, &bao.hits),
        ("proxied `kv` reads", &ours.plain, &bao.plain),
    ] {
        let (Some(ours), Some(bao)) = (Sample::median(ours.clone()), Sample::median(bao.clone()))
        else {
            continue;
        };
        let bound = match ours.is_generator_bound() {
            true => " (lower bound: the load generator was saturated)",
            false => "",
        };
        let what = format!("{what} per second, {clients} clients{bound}");
        row(&what, ours.rate, bao.rate, 0, ours.rate / bao.rate);
        fewer("… p99, ms", ours.p99_ms, bao.p99_ms, 2);
    }
    let calls = format!("upstream requests for {EQUAL} identical concurrent requests");
    fewer(&calls, ours.equal as f64, bao.equal as f64, 0);
    if let Some(most) = kept.last() {
        let calls = format!("upstream requests for {most} leases");
        fewer(&calls, ours.filling as f64, bao.filling as f64, 0);
    }
    let held = std::iter::once(&0).chain(kept);
    for (held, (ours, bao)) in held.zip(ours.mib.iter().zip(&bao.mib)) {
        let what = format!("memory with {held} leases, MiB");
        fewer(&what, *ours as f64, *bao as f64, 0);
    }
    let stale = |stale: Option<Duration>| match stale {
        Some(time) => milliseconds(time),
        None => format!("longer than {} s", arguments.patience),
    };
    let (ours, bao) = (stale(ours.stale), stale(bao.stale));
    println!("| time for which a revoked lease is still served | {ours} | {bao} | |");
}
