//! Compares `tenure agent` and `bao agent` against the same node. It measures the latency of cached
//! and proxied responses, the number of upstream requests, memory usage, how long a revoked lease
//! is still served, and how long a changed secret takes to reach a rendered file.

use std::{
    path::{Path, PathBuf},
    rc::Rc,
    time::{Duration, Instant},
};

use ::http::Method;
use bytes::Bytes;
use serde_json::json;
use tenure_tests::server_cluster::{Outcome, WAIT_TIMEOUT};
use tokio::{task::JoinSet, time::sleep};

use super::{format_millis, temp_dir};
use crate::{
    agent::{
        Agent, AgentKind, LEASED_PATH, RENDERED_SECRET, UNCACHED_PATH, Upstream, lease_request_body,
    },
    closed_loop::{Sample, StepResult, Window, Worker, measure},
    http_client::HttpClient,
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
    #[arg(long = "kept", value_delimiter = ',', default_value = "1000,10000")]
    cache_sizes: Vec<usize>,
    /// Maximum time to wait for a revoked lease to be evicted, in seconds
    #[arg(long, default_value_t = 5)]
    patience: u64,
    /// Number of secret changes whose time to reach a rendered file is measured
    #[arg(long, default_value_t = 30)]
    changes: u64,
}

/// Number of identical concurrent requests in the deduplication test.
const IDENTICAL_REQUESTS: usize = 1_000;
/// Delay between the last request and a memory measurement.
const MEMORY_SETTLE_TIME: Duration = Duration::from_secs(3);

/// The results for one agent.
#[derive(Default)]
struct AgentResults {
    /// Cache hits with one client.
    single_client_hits: Vec<Sample>,
    /// Cache hits with many clients.
    hits: Vec<Sample>,
    /// Proxied requests with many clients.
    proxied: Vec<Sample>,
    /// Upstream requests caused by the identical concurrent requests.
    upstream_requests_for_duplicates: u64,
    /// How long a revoked lease was still served.
    revoked_lease_served_for: Option<Duration>,
    /// The times from the start of a write until the rendered file has the value, sorted.
    write_to_file: Vec<Duration>,
    /// Memory in MiB with an empty cache, and then at each cache size.
    memory_mib: Vec<u64>,
    /// Upstream requests needed to fill the cache to its final size.
    upstream_requests_to_fill: u64,
}

struct RequestWorker {
    http: HttpClient,
    method: Method,
    path: &'static str,
    body: Bytes,
}

impl Worker for RequestWorker {
    async fn step(&mut self) -> Result<StepResult, String> {
        let call = self
            .http
            .call(self.method.clone(), self.path, "", self.body.clone());
        match call.await? {
            (200, _) => Ok(StepResult::Served),
            (status, _) => Err(format!("{}: status {status}", self.path)),
        }
    }
}

/// Runs the benchmark and prints a table.
///
/// # Errors
/// Fails if a request fails, or a cached request reaches the cluster.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let upstream = Upstream::start(temp.path(), &arguments.openbao).await?;
    let (mut tenure, mut bao) = (AgentResults::default(), AgentResults::default());
    let agents = (
        upstream.start_agent(AgentKind::Tenure).await?,
        upstream.start_agent(AgentKind::OpenBao).await?,
    );
    for round in 0..arguments.rounds.max(1) {
        let mut turns = [(&agents.0, &mut tenure), (&agents.1, &mut bao)];
        if round % 2 == 1 {
            turns.reverse();
        }
        for (agent, results) in turns {
            measure_throughput(&upstream, agent, results, &arguments).await?;
        }
    }
    for (agent, results) in [(&agents.0, &mut tenure), (&agents.1, &mut bao)] {
        results.upstream_requests_for_duplicates =
            count_upstream_requests_for_duplicates(&upstream, agent).await?;
        results.revoked_lease_served_for =
            measure_staleness(&upstream, agent, arguments.patience).await?;
    }
    drop(agents);
    for (kind, results) in [
        (AgentKind::Tenure, &mut tenure),
        (AgentKind::OpenBao, &mut bao),
    ] {
        results.write_to_file = measure_write_to_file(&upstream, kind, arguments.changes).await?;
        measure_memory(&upstream, kind, results, &arguments.cache_sizes).await?;
    }
    print_table(&arguments, &tenure, &bao);
    Ok(())
}

async fn measure_throughput(
    upstream: &Upstream,
    agent: &Agent,
    results: &mut AgentResults,
    arguments: &Arguments,
) -> Outcome<()> {
    agent
        .request_lease(&mut agent.connect().await?, LEASED_PATH)
        .await?;
    let before = upstream.request_count(true).await?;
    let window = Window {
        warm_up: Duration::from_millis(500),
        measured: Duration::from_secs(arguments.seconds.max(1)),
    };
    for (clients, is_hit, samples) in [
        (1, true, &mut results.single_client_hits),
        (arguments.clients, true, &mut results.hits),
        (arguments.clients, false, &mut results.proxied),
    ] {
        let (method, path, body) = match is_hit {
            true => (Method::POST, LEASED_PATH, lease_request_body()),
            false => (Method::GET, UNCACHED_PATH, Bytes::new()),
        };
        let mut workers = Vec::new();
        for _ in 0..clients.max(1) {
            workers.push(RequestWorker {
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
    match upstream.request_count(true).await? - before {
        0 => Ok(()),
        calls => Err(format!(
            "{calls} requests that should have been cache hits reached the cluster"
        )),
    }
}

/// Sends identical concurrent requests for an uncached lease, and returns how many reach the
/// cluster.
async fn count_upstream_requests_for_duplicates(
    upstream: &Upstream,
    agent: &Agent,
) -> Outcome<u64> {
    let before = upstream.request_count(true).await?;
    request_leases(agent, IDENTICAL_REQUESTS, |_| {
        format!("{LEASED_PATH}/equal")
    })
    .await?;
    Ok(upstream.request_count(true).await? - before)
}

/// Requests `count` leases through the agent.
async fn request_leases(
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
                let (status, _) = http
                    .call(Method::POST, &path, "", lease_request_body())
                    .await?;
                if status != 200 {
                    return Err(format!("{path}: status {status}"));
                }
            }
            Ok(())
        });
    }
    while let Some(result) = clients.join_next().await {
        result.map_err(|error| format!("a client task failed: {error}"))??;
    }
    Ok(())
}

/// Returns how long the agent still serves a lease that was revoked at the cluster, or `None` on
/// timeout.
async fn measure_staleness(
    upstream: &Upstream,
    agent: &Agent,
    timeout_secs: u64,
) -> Outcome<Option<Duration>> {
    let mut http = agent.connect().await?;
    let lease = agent.request_lease(&mut http, LEASED_PATH).await?;
    let body = json!({ "lease_id": lease });
    upstream
        .root_request(Method::POST, "sys/leases/revoke", &body)
        .await?;
    let revoked = Instant::now();
    while revoked.elapsed() < Duration::from_secs(timeout_secs) {
        if agent.request_lease(&mut http, LEASED_PATH).await? != lease {
            return Ok(Some(revoked.elapsed()));
        }
        sleep(Duration::from_millis(1)).await;
    }
    Ok(None)
}

/// Returns the sorted times from the start of a write until the rendered file has the new value.
async fn measure_write_to_file(
    upstream: &Upstream,
    kind: AgentKind,
    changes: u64,
) -> Outcome<Vec<Duration>> {
    let (_agent, file) = upstream.start_rendering_agent(kind).await?;
    let mut times = Vec::new();
    for change in 0..=changes {
        // Spread the writes over the poll interval.
        sleep(Duration::from_millis(100 + change * 379 % 900)).await;
        let (value, started) = (format!("{kind:?}-{change}"), Instant::now());
        let body = json!({ "data": { "value": value } });
        upstream
            .root_request(Method::POST, RENDERED_SECRET, &body)
            .await?;
        while std::fs::read_to_string(&file).unwrap_or_default() != value {
            if started.elapsed() > WAIT_TIMEOUT {
                return Err(format!("{} was not updated", file.display()));
            }
            sleep(Duration::from_millis(1)).await;
        }
        // The first write only waits for the agent's first rendering.
        times.extend((change > 0).then(|| started.elapsed()));
    }
    times.sort();
    Ok(times)
}

/// Measures the memory of a new agent as its cache grows.
async fn measure_memory(
    upstream: &Upstream,
    kind: AgentKind,
    results: &mut AgentResults,
    cache_sizes: &[usize],
) -> Outcome<()> {
    let agent = upstream.start_agent(kind).await?;
    sleep(MEMORY_SETTLE_TIME).await;
    results.memory_mib.push(agent.resident_mib()?);
    let before = upstream.request_count(false).await?;
    let mut cached = 0;
    for count in cache_sizes {
        request_leases(&agent, count.saturating_sub(cached), move |number| {
            format!("{LEASED_PATH}/{}", cached + number)
        })
        .await?;
        cached = cached.max(*count);
        sleep(MEMORY_SETTLE_TIME).await;
        results.memory_mib.push(agent.resident_mib()?);
    }
    results.upstream_requests_to_fill = upstream.request_count(false).await? - before;
    Ok(())
}

fn print_table(arguments: &Arguments, tenure: &AgentResults, bao: &AgentResults) {
    let Arguments {
        clients,
        cache_sizes,
        ..
    } = arguments;
    println!("| | `tenure agent` | `bao agent` | ratio |\n|---|---|---|---|");
    let row = |label: &str, tenure: f64, bao: f64, digits: usize, ratio: f64| {
        println!("| {label} | {tenure:.digits$} | {bao:.digits$} | {ratio:.1}× |");
    };
    let lower_is_better = |label: &str, tenure: f64, bao: f64, digits: usize| {
        row(label, tenure, bao, digits, bao / tenure);
    };
    if let (Some(tenure), Some(bao)) = (
        Sample::median(tenure.single_client_hits.clone()),
        Sample::median(bao.single_client_hits.clone()),
    ) {
        lower_is_better(
            "cache hit, one client: p50, ms",
            tenure.p50_ms,
            bao.p50_ms,
            3,
        );
        lower_is_better("… p99, ms", tenure.p99_ms, bao.p99_ms, 3);
    }
    for (label, tenure, bao) in [
        ("cache hits", &tenure.hits, &bao.hits),
        ("proxied `kv` reads", &tenure.proxied, &bao.proxied),
    ] {
        let (Some(tenure), Some(bao)) =
            (Sample::median(tenure.clone()), Sample::median(bao.clone()))
        else {
            continue;
        };
        let bound = match tenure.is_generator_bound() {
            true => " (lower bound: the load generator was saturated)",
            false => "",
        };
        let label = format!("{label} per second, {clients} clients{bound}");
        row(&label, tenure.rate, bao.rate, 0, tenure.rate / bao.rate);
        lower_is_better("… p99, ms", tenure.p99_ms, bao.p99_ms, 2);
    }
    let calls = format!("upstream requests for {IDENTICAL_REQUESTS} identical concurrent requests");
    lower_is_better(
        &calls,
        tenure.upstream_requests_for_duplicates as f64,
        bao.upstream_requests_for_duplicates as f64,
        0,
    );
    if let Some(most) = cache_sizes.last() {
        let calls = format!("upstream requests for {most} leases");
        lower_is_better(
            &calls,
            tenure.upstream_requests_to_fill as f64,
            bao.upstream_requests_to_fill as f64,
            0,
        );
    }
    let cached = std::iter::once(&0).chain(cache_sizes);
    for (cached, (tenure, bao)) in cached.zip(tenure.memory_mib.iter().zip(&bao.memory_mib)) {
        let label = format!("memory with {cached} leases, MiB");
        lower_is_better(&label, *tenure as f64, *bao as f64, 0);
    }
    for (label, percent) in [("write to rendered file: p50, ms", 50), ("… p99, ms", 99)] {
        let millis = |times: &[Duration]| {
            times
                .get(times.len() * percent / 100)
                .map(|time| time.as_secs_f64() * 1_000.0)
        };
        if let Some((tenure, bao)) = millis(&tenure.write_to_file).zip(millis(&bao.write_to_file)) {
            lower_is_better(label, tenure, bao, 0);
        }
    }
    let stale = |stale: Option<Duration>| match stale {
        Some(time) => format_millis(time),
        None => format!("longer than {} s", arguments.patience),
    };
    let (tenure, bao) = (
        stale(tenure.revoked_lease_served_for),
        stale(bao.revoked_lease_served_for),
    );
    println!("| time for which a revoked lease is still served | {tenure} | {bao} | |");
}
