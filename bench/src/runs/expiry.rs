//! Benchmarks mass expiry on three nodes: of tokens, of tokens with one child each, and of leases.
//! It checks that every node rejects them on time, and measures the cleanup delay and concurrent
//! lookup latency.
//!
//! Token TTLs are whole seconds, so the tokens expire within one second. The leases belong to one
//! batch token and expire with it, in the same millisecond.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use tenure_tests::server_cluster::{Outcome, until};
use tokio::time::{sleep, sleep_until};

use super::{folder, milliseconds};
use crate::{
    foreground::{Foreground, Latency},
    limits::{CALM, FILL_CLIENTS, HOUR},
    maker::{Made, Maker, Tokens, fill, sample},
    openbao::OpenBao,
    system::System,
    tenure::{Leases, Tenure},
};

/// Options of the expiry benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Numbers of tokens, and then of leases, that expire at once
    #[arg(long, value_delimiter = ',', default_value = "10000,50000")]
    count: Vec<usize>,
    /// Concurrent token lookups per second
    #[arg(long, default_value_t = 1_000)]
    lookups: u32,
    /// Minimum expected creation rate, per second; a higher value shortens the run
    #[arg(long, default_value_t = 1_000)]
    made: u32,
    /// Path to the `bao` executable; if omitted, OpenBao is skipped
    #[arg(long)]
    openbao: Option<PathBuf>,
    /// Number of tokens for OpenBao
    #[arg(long, default_value_t = 10_000)]
    openbao_count: usize,
    /// Minimum expected creation rate for OpenBao, per second
    #[arg(long, default_value_t = 250)]
    openbao_made: u32,
    /// Fail if cleanup lags by more than this many seconds per 10,000 records
    #[arg(long, default_value_t = 5)]
    limit_seconds: u64,
}

/// Number of records to check on every node.
const SAMPLED: usize = 200;
/// How far cluster time may lag this process's clock, which delays expiry by as much. Cluster time
/// follows the median of the nodes' reported clocks.
const CLOCKS_DIFFER: Duration = Duration::from_millis(100);
/// Gap between the end of the baseline measurement and the first expiry.
const BEFORE: Duration = Duration::from_millis(500);

/// Runs the benchmark and prints one row for each scenario and count.
///
/// # Errors
/// Fails if a node accepts an expired record, or cleanup takes too long.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    println!(
        "Three nodes, with {} lookups per second across them. Lookup latency is p50 / p99 \
         in ms from each lookup's scheduled time.\n\n| scenario | records | expire within | \
         accepted after expiry | cleanup delay, p50 | p99 | max | lookups, baseline | \
         lookups, during cleanup |\n|---|---|---|---|---|---|---|---|---|",
        arguments.lookups
    );
    let folder = folder(dir)?;
    let mut tenure = Tenure::start(&folder.path().join("tenure"), 3, false).await?;
    tenure.write_maker().await?;
    for count in arguments.count.iter().copied() {
        let bound = Duration::from_secs(arguments.limit_seconds * (1 + count as u64 / 10_000));
        let (made, lookups) = (arguments.made, arguments.lookups);
        tokens(&mut tenure, count, made, lookups)
            .await?
            .judge(bound)?;
        trees(&mut tenure, count, made, lookups)
            .await?
            .judge(bound)?;
        leases(&mut tenure, count, made, lookups)
            .await?
            .judge(bound)?;
    }
    drop(tenure);
    if let Some(program) = &arguments.openbao {
        let mut openbao = OpenBao::start(program, &folder.path().join("openbao"), 3).await?;
        openbao.write_maker().await?;
        let (count, made) = (arguments.openbao_count, arguments.openbao_made);
        tokens(&mut openbao, count, made, arguments.lookups).await?;
    }
    Ok(())
}

/// The results of one scenario.
struct Row {
    what: String,
    count: usize,
    within: Duration,
    asked: Asked,
    late: Vec<Duration>,
    calm: Latency,
    during: Latency,
}

impl Row {
    /// Returns the cleanup delay at the given quantile.
    fn late(&self, part: f64) -> Duration {
        let index = (self.late.len() as f64 * part) as usize;
        let last = self.late.len().saturating_sub(1);
        self.late.get(index.min(last)).copied().unwrap_or_default()
    }

    fn print(&self) {
        println!(
            "| {} | {} | {} | {} ({} checks) | {} | {} | {} | {} | {} |",
            self.what,
            self.count,
            milliseconds(self.within),
            milliseconds(self.asked.accepted),
            self.asked.count,
            milliseconds(self.late(0.5)),
            milliseconds(self.late(0.99)),
            milliseconds(self.late(1.0)),
            self.calm,
            self.during,
        );
    }

    fn judge(&self, bound: Duration) -> Outcome<()> {
        if self.asked.count == 0 || self.asked.accepted > CLOCKS_DIFFER {
            return Err(format!(
                "expiry check failed: records were accepted up to {} after expiry, in {} checks",
                milliseconds(self.asked.accepted),
                self.asked.count
            ));
        }
        match self.late(1.0) <= bound {
            true => Ok(()),
            false => Err(format!("the cleanup delay exceeded {bound:?}")),
        }
    }
}

/// Returns an expiry time that leaves enough time to create `count` records at the given rate and
/// measure the baseline.
fn instant(count: usize, made: u32) -> Instant {
    let fill = Duration::from_secs(1) * u32::try_from(count).unwrap_or(u32::MAX) / made.max(1);
    Instant::now() + fill + CALM + BEFORE + Duration::from_secs(2)
}

/// Returns a TTL in whole seconds that expires just after `instant`.
fn seconds_to(instant: Instant) -> Duration {
    let left = instant.saturating_duration_since(Instant::now());
    Duration::from_secs(left.as_secs() + 1)
}

async fn tokens<S: System>(system: &mut S, count: usize, made: u32, lookups: u32) -> Outcome<Row> {
    let active = system.active().await?;
    let end = instant(count, made);
    let makers = Tokens::of(system.connect(active, FILL_CLIENTS).await?, Vec::new());
    let all = fill(makers, count, move || seconds_to(end)).await?;
    let mut checkers = Vec::new();
    for node in 0..system.nodes() {
        checkers.extend(Tokens::of(system.connect(node, 1).await?, Vec::new()));
    }
    let what = format!("{}: tokens", S::NAME);
    measure(system, what, all, checkers, lookups).await
}

/// Creates `count / 2` expiring tokens with one child each, which terminates with its parent.
async fn trees(tenure: &mut Tenure, count: usize, made: u32, lookups: u32) -> Outcome<Row> {
    let (active, half) = (tenure.active().await?, count / 2);
    let end = instant(count, made);
    let makers = Tokens::of(tenure.connect(active, FILL_CLIENTS).await?, Vec::new());
    let all = fill(makers, half, move || seconds_to(end)).await?;
    let parents = all.iter().map(|made| made.thing.clone()).collect();
    let makers = Tokens::of(tenure.connect(active, FILL_CLIENTS).await?, parents);
    fill(makers, half, || HOUR).await?;
    let mut checkers = Vec::new();
    for node in 0..tenure.nodes() {
        checkers.extend(Tokens::of(tenure.connect(node, 1).await?, Vec::new()));
    }
    let what = "Tenure: tokens with a child each".to_owned();
    measure(tenure, what, all, checkers, lookups).await
}

async fn leases(tenure: &mut Tenure, count: usize, made: u32, lookups: u32) -> Outcome<Row> {
    let active = tenure.active().await?;
    let ttl = seconds_to(instant(count, made));
    let mut clients = tenure.connect(active, 1).await?;
    let maker = clients.pop().ok_or("no client")?;
    let owner = maker.batch(ttl).await?;
    let path = "bench/expiry";
    let makers = Leases::of(
        tenure.connect(active, FILL_CLIENTS).await?,
        Some(&owner.thing),
        path,
    );
    let mut all = fill(makers, count, move || ttl * 2).await?;
    for lease in &mut all {
        (lease.due_from, lease.due_by) = (owner.due_from, owner.due_by);
    }
    let mut checkers = Vec::new();
    for node in 0..tenure.nodes() {
        checkers.extend(Leases::of(tenure.connect(node, 1).await?, None, path));
    }
    let what = "Tenure: leases".to_owned();
    measure(tenure, what, all, checkers, lookups).await
}

async fn measure<S: System, M: Maker>(
    system: &mut S,
    what: String,
    mut all: Vec<Made<M::Thing>>,
    mut checkers: Vec<M>,
    lookups: u32,
) -> Outcome<Row> {
    all.sort_by_key(|made| made.due_from);
    let (Some(first), Some(last)) = (all.first(), all.last()) else {
        return Err("no records were created".to_owned());
    };
    let (first, last) = (first.due_from, last.due_from);
    let sampled = sample(&all, SAMPLED);
    for checker in &mut checkers {
        for made in sampled.iter().take(5) {
            if checker.refuses(&made.thing).await? {
                return Err("a node rejected a record that has not expired".to_owned());
            }
        }
    }
    let foreground = Foreground::start(system, lookups).await?;
    let calm_until = first
        .checked_sub(BEFORE)
        .filter(|until| *until > Instant::now() + CALM)
        .ok_or("creating the records took too long; use a lower --made")?;
    sleep_until((calm_until - CALM).into()).await;
    foreground.take()?;
    sleep_until(calm_until.into()).await;
    let calm = foreground.take()?;
    let before = system.cleared().await?;
    sleep_until(first.into()).await;
    foreground.take()?;
    let questions = tokio::task::spawn_local(ask(checkers, sampled, last));
    // Observations of how many records had been deleted at what time.
    let mut gone = Vec::new();
    let bound = Duration::from_secs(600);
    let wanted = i64::try_from(all.len()).unwrap_or(i64::MAX);
    until("all expired records are deleted", bound, async || {
        let mut count = system.cleared().await? - before;
        if count >= wanted && !system.is_clean().await? {
            // The children of the last tokens are still being cleaned up.
            count = wanted - 1;
        }
        gone.push((Instant::now(), count));
        match count >= wanted {
            true => Ok(()),
            false => {
                sleep(S::LOOK_EVERY).await;
                Err(format!("{count} of {wanted}"))
            }
        }
    })
    .await?;
    let during = foreground.take()?;
    let asked = questions.await.map_err(|error| error.to_string())??;
    let row = Row {
        what,
        count: all.len(),
        within: last - first,
        asked,
        late: lateness(&all, &gone),
        calm,
        during,
    };
    row.print();
    Ok(row)
}

/// The results of checking expired records on all nodes.
#[derive(Default)]
struct Asked {
    count: usize,
    /// The longest time after its expiry at which a record was accepted.
    accepted: Duration,
}

/// Checks expired records on all nodes, until one second after the last expiry.
async fn ask<M: Maker>(
    mut checkers: Vec<M>,
    sampled: Vec<Made<M::Thing>>,
    last: Instant,
) -> Outcome<Asked> {
    let mut asked = Asked::default();
    let end = last + Duration::from_secs(1);
    for made in sampled.iter().cycle() {
        let now = Instant::now();
        if now >= end {
            break;
        }
        if now < made.due_by {
            sleep(Duration::from_millis(1)).await;
            continue;
        }
        for checker in &mut checkers {
            let after = made.due_by.elapsed();
            asked.count += 1;
            if !checker.refuses(&made.thing).await? {
                asked.accepted = asked.accepted.max(after);
            }
        }
        sleep(Duration::from_millis(2)).await;
    }
    Ok(asked)
}

/// Returns each record's cleanup delay, sorted. Records are deleted in order of expiry.
fn lateness<T>(all: &[Made<T>], gone: &[(Instant, i64)]) -> Vec<Duration> {
    let mut looks = gone.iter();
    let mut look = looks.next();
    let mut late = Vec::with_capacity(all.len());
    for (number, made) in (1..).zip(all) {
        while look.is_some_and(|(_, count)| *count < number) {
            look = looks.next();
        }
        if let Some((at, _)) = look {
            late.push(at.saturating_duration_since(made.due_from));
        }
    }
    late.sort();
    late
}
