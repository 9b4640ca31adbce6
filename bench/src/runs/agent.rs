//! Our agent and `bao agent` beside the same node, in turns: what an answer takes that is kept and one that is passed
//! on, how often the cluster is asked, what memory it costs, and how long a lease is handed out that was revoked.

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

/// How much is asked.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// A program `bao` (`.ci/bao` prints one)
    #[arg(long)]
    openbao: PathBuf,
    /// Clients at once, for the rates
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Rounds, of which the medians count
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Seconds that are measured, each time
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Answers that are kept when memory is looked at
    #[arg(long, value_delimiter = ',', default_value = "1000,10000")]
    kept: Vec<usize>,
    /// Seconds after which a revoked lease is waited for no longer
    #[arg(long, default_value_t = 5)]
    patience: u64,
}

/// Equal requests that come at once.
const EQUAL: usize = 1_000;
/// Memory is looked at so long after the last request.
const SETTLE: Duration = Duration::from_secs(3);

/// What was seen of one agent.
#[derive(Default)]
struct Seen {
    /// Hits, one client.
    one: Vec<Sample>,
    /// Hits, many clients.
    hits: Vec<Sample>,
    /// What is passed on, many clients.
    plain: Vec<Sample>,
    /// Calls to the cluster for equal requests at once.
    equal: u64,
    /// How long a lease was handed out that was revoked.
    stale: Option<Duration>,
    /// MiB with nothing kept, and then with more and more.
    mib: Vec<u64>,
    /// Calls to the cluster for what is kept at last.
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

/// Prints a table.
///
/// # Errors
/// Something was refused, or the cache wasn't used.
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
            return Err(format!("{} calls failed: {reason}", sample.failures));
        }
        samples.push(sample);
    }
    match upstream.calls(true).await? - before {
        0 => Ok(()),
        calls => Err(format!("{calls} of the hits went to the cluster")),
    }
}

/// Equal requests for something new, all at once: how many go to the cluster.
async fn equal(upstream: &Upstream, agent: &Agent) -> Outcome<u64> {
    let before = upstream.calls(true).await?;
    ask_all(agent, EQUAL, |_| format!("{LEASED}/equal")).await?;
    Ok(upstream.calls(true).await? - before)
}

/// Asks for so many leases.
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
        ended.map_err(|error| format!("a client broke: {error}"))??;
    }
    Ok(())
}

/// How long an agent hands out a lease that root has revoked at the cluster. `None`: longer than is waited.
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

/// A new agent is given more and more to keep.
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
        fewer("a hit, one client: p50, ms", ours.p50_ms, bao.p50_ms, 3);
        fewer("… p99, ms", ours.p99_ms, bao.p99_ms, 3);
    }
    for (what, ours, bao) in [
        ("hits", &ours.hits, &bao.hits),
        ("reads of `kv`, passed on", &ours.plain, &bao.plain),
    ] {
        let (Some(ours), Some(bao)) = (Sample::median(ours.clone()), Sample::median(bao.clone()))
        else {
            continue;
        };
        let bound = match ours.is_generator_bound() {
            true => " (at least: the generator was busy)",
            false => "",
        };
        let what = format!("{what} a second, {clients} clients{bound}");
        row(&what, ours.rate, bao.rate, 0, ours.rate / bao.rate);
        fewer("… p99, ms", ours.p99_ms, bao.p99_ms, 2);
    }
    let calls = format!("calls to the cluster for {EQUAL} equal requests at once");
    fewer(&calls, ours.equal as f64, bao.equal as f64, 0);
    if let Some(most) = kept.last() {
        let calls = format!("calls to the cluster for {most} leases");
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
    println!("| a lease that was revoked at the cluster is handed out for | {ours} | {bao} | |");
}
