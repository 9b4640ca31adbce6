//! Compares `tenure agent` and `bao agent` against the same node. It measures the latency of cached
//! and proxied responses, the number of upstream requests, memory usage, how long a revoked lease
//! is still served, and how long a changed secret takes to reach a rendered file.

use std::{
    path::Path,
    rc::Rc,
    time::{Duration, Instant},
};

use ::http::Method;
use bytes::Bytes;
use serde_json::json;
use tenure_tests::server_cluster::{Outcome, WAIT_TIMEOUT};
use tokio::{task::JoinSet, time::sleep};

use super::Arguments;
use crate::{
    agent::{
        Agent, AgentKind, RENDERED_SECRET, TOKEN_PATH, UNCACHED_PATH, Upstream, token_request_body,
    },
    closed_loop::{Worker, measure},
    http_client::HttpClient,
    limits::FILL_CLIENTS,
    report::{Report, format_count},
    runs::{format_millis, median},
    sample::Sample,
};

/// Maximum time to wait for a revoked lease to be evicted.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of secret changes in each round whose time to reach a rendered file is measured.
const CHANGES_PER_ROUND: u64 = 5;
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
    /// How long a revoked token was still served.
    revoked_token_served_for: Option<Duration>,
    /// The median time from the start of a write until the rendered file has the value.
    write_to_file: Duration,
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
    async fn step(&mut self) -> Outcome<()> {
        let call = self
            .http
            .call(self.method.clone(), self.path, "", self.body.clone());
        match call.await? {
            (200, _) => Ok(()),
            (status, _) => Err(format!("{}: status {status}", self.path)),
        }
    }
}

/// Adds the table to the report.
///
/// # Errors
/// Fails if a request fails, or a cached request reaches the cluster.
pub async fn run(arguments: &Arguments, dir: &Path, report: &mut Report) -> Outcome<()> {
    let Some(openbao) = &arguments.openbao else {
        println!("\nagent: NOT MEASURED, because the table needs OpenBao.");
        return Ok(());
    };

    let upstream = Upstream::start(dir, openbao).await?;
    let mut tenure = AgentResults::default();
    let mut bao = AgentResults::default();

    let agents = (
        upstream.start_agent(AgentKind::Tenure).await?,
        upstream.start_agent(AgentKind::OpenBao).await?,
    );
    for round in 0..arguments.rounds.get() {
        let mut turns = [(&agents.0, &mut tenure), (&agents.1, &mut bao)];
        if round % 2 == 1 {
            turns.reverse();
        }
        for (agent, results) in turns {
            measure_throughput(&upstream, agent, results, arguments).await?;
        }
    }

    for (agent, results) in [(&agents.0, &mut tenure), (&agents.1, &mut bao)] {
        results.upstream_requests_for_duplicates =
            count_upstream_requests_for_duplicates(&upstream, agent).await?;
        results.revoked_token_served_for = measure_staleness(&upstream, agent).await?;
    }
    drop(agents);

    let changes = CHANGES_PER_ROUND * arguments.rounds.get() as u64;
    for (kind, results) in [
        (AgentKind::Tenure, &mut tenure),
        (AgentKind::OpenBao, &mut bao),
    ] {
        results.write_to_file = measure_write_to_file(&upstream, kind, changes).await?;
        measure_memory(&upstream, kind, results, &arguments.agent_leases).await?;
    }

    add_table(arguments, [&tenure, &bao], report);
    Ok(())
}

async fn measure_throughput(
    upstream: &Upstream,
    agent: &Agent,
    results: &mut AgentResults,
    arguments: &Arguments,
) -> Outcome<()> {
    agent
        .request_token(&mut agent.connect().await?, TOKEN_PATH)
        .await?;

    let before = upstream.request_count(true).await?;
    for (clients, is_hit, samples) in [
        (1, true, &mut results.single_client_hits),
        (arguments.clients.get(), true, &mut results.hits),
        (arguments.clients.get(), false, &mut results.proxied),
    ] {
        let (method, path, body) = if is_hit {
            (Method::POST, TOKEN_PATH, token_request_body())
        } else {
            (Method::GET, UNCACHED_PATH, Bytes::new())
        };

        let mut workers = Vec::new();
        for _ in 0..clients {
            workers.push(RequestWorker {
                http: agent.connect().await?,
                method: method.clone(),
                path,
                body: body.clone(),
            });
        }

        let sample = measure(workers, arguments.window()).await?;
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

/// Sends identical concurrent requests for an uncached token, and returns how many reach the
/// cluster.
async fn count_upstream_requests_for_duplicates(
    upstream: &Upstream,
    agent: &Agent,
) -> Outcome<u64> {
    let before = upstream.request_count(true).await?;
    request_tokens(agent, IDENTICAL_REQUESTS, |_| {
        format!("{TOKEN_PATH}?n=equal")
    })
    .await?;
    Ok(upstream.request_count(true).await? - before)
}

/// Requests `count` tokens through the agent.
async fn request_tokens(
    agent: &Agent,
    count: usize,
    path: impl Fn(usize) -> String + 'static,
) -> Outcome<()> {
    let path = Rc::new(path);
    let mut clients = JoinSet::new();
    for first in 0..FILL_CLIENTS {
        let mut http = agent.connect().await?;
        let path = Rc::clone(&path);
        clients.spawn_local(async move {
            for number in (first..count).step_by(FILL_CLIENTS) {
                let path = path(number);
                let (status, _) = http
                    .call(Method::POST, &path, "", token_request_body())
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

/// Returns how long the agent still serves a token that was revoked at the cluster, or `None` on
/// timeout.
async fn measure_staleness(upstream: &Upstream, agent: &Agent) -> Outcome<Option<Duration>> {
    let mut http = agent.connect().await?;
    let accessor = agent.request_token(&mut http, TOKEN_PATH).await?;
    let body = json!({ "accessor": accessor });
    upstream
        .root_request(Method::POST, "auth/token/revoke-accessor", &body)
        .await?;
    let revoked = Instant::now();
    while revoked.elapsed() < EVICTION_TIMEOUT {
        if agent.request_token(&mut http, TOKEN_PATH).await? != accessor {
            return Ok(Some(revoked.elapsed()));
        }
        sleep(Duration::from_millis(1)).await;
    }
    Ok(None)
}

/// Returns the median time from the start of a write until the rendered file has the new value.
async fn measure_write_to_file(
    upstream: &Upstream,
    kind: AgentKind,
    changes: u64,
) -> Outcome<Duration> {
    let (_agent, file) = upstream.start_rendering_agent(kind).await?;
    let mut times = Vec::new();
    for change in 0..=changes {
        // Spread the writes over the poll interval.
        sleep(Duration::from_millis(100 + change * 379 % 900)).await;

        let value = format!("{kind:?}-{change}");
        let started = Instant::now();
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

    Ok(median(&mut times))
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
        request_tokens(&agent, count.saturating_sub(cached), move |number| {
            format!("{TOKEN_PATH}?n={}", cached + number)
        })
        .await?;
        cached = cached.max(*count);
        sleep(MEMORY_SETTLE_TIME).await;
        results.memory_mib.push(agent.resident_mib()?);
    }
    results.upstream_requests_to_fill = upstream.request_count(false).await? - before;
    Ok(())
}

fn add_table(arguments: &Arguments, agents: [&AgentResults; 2], report: &mut Report) {
    report.start_table("agent", &["Measurement", "`tenure agent`", "`bao agent`"]);
    let mut row = |label: &str, cell: &dyn Fn(&AgentResults) -> String| {
        report.add_row(&[label, &cell(agents[0]), &cell(agents[1])]);
    };

    row(
        "Cache hit latency, one client (p50 / p99 in ms)",
        &|agent| {
            let sample = Sample::median(&agent.single_client_hits);
            format!("{:.2} / {:.2}", sample.p50_ms, sample.p99_ms)
        },
    );

    let unit = format!("per second, {} clients (p99 in ms)", arguments.clients);
    row(&format!("Cache hits {unit}"), &|agent| {
        Sample::median(&agent.hits).to_string()
    });
    row(&format!("Proxied kv reads {unit}"), &|agent| {
        Sample::median(&agent.proxied).to_string()
    });

    let identical = format_count(IDENTICAL_REQUESTS as f64);
    row(
        &format!("Upstream requests for {identical} identical concurrent requests"),
        &|agent| format_count(agent.upstream_requests_for_duplicates as f64),
    );

    let leases = arguments.agent_leases.iter().max().unwrap_or(&0);
    let leases = format_count(*leases as f64);
    row(
        &format!("Upstream requests for {leases} leases"),
        &|agent| format_count(agent.upstream_requests_to_fill as f64),
    );

    for (index, leases) in [0].iter().chain(&arguments.agent_leases).enumerate() {
        let label = format!("Memory with {} leases", format_count(*leases as f64));
        row(&label, &|agent| format!("{} MiB", agent.memory_mib[index]));
    }

    row(
        "Median time from a kv write to the rendered file",
        &|agent| format_millis(agent.write_to_file),
    );
    row(
        "Time for which a revoked lease is still served",
        &|agent| match agent.revoked_token_served_for {
            Some(time) => format_millis(time),
            None => format!("Longer than {} s", EVICTION_TIMEOUT.as_secs()),
        },
    );
}
