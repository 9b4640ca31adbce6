//! The time that a denial takes to reach every watcher. Each watcher is a client of the Rust SDK,
//! with its own token and connections.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tenure_client::{Client, KvWatch, Secret, proto::KvServiceWatchRequest};
use tenure_tests::server_cluster::{Outcome, raise_file_limit};
use tokio::time::timeout;

use super::{Arguments, DOMAIN};
use crate::{
    bulk::send_all,
    http_cluster::Node,
    production::Deployment,
    report::{Report, format_count},
    request::{Connection, Request, string_at},
    runs::{format_millis, median},
};

const TRUST_PATH: &str = "spiffe/trust/current";
/// The longest delay of a denial that passes.
const DELAY_MAX: Duration = Duration::from_secs(2);
/// How long a watcher may take to load the list or to see a denial, before the run is aborted.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Adds the table to the report.
pub async fn measure(
    arguments: &Arguments,
    deployment: &Deployment,
    ca_pem: &[u8],
    report: &mut Report,
) -> Outcome<()> {
    raise_file_limit()?;
    let cluster = &deployment.cluster;
    let api = &cluster.active().await?.api;
    let post = |path: &str, body: Value| Request::post(path, &cluster.root, &body);
    let deny = |name: &str| post(&format!("spiffe/denied/{name}"), json!({}));

    let existing = (0..arguments.denials).map(|number| deny(&format!("retired{number}")));
    send_all(api, existing).await?;
    let entity = send_all(api, [post("identity/entity", json!({ "name": "stolen" }))]).await?;
    let entity = string_at(&entity[0], "/data/id")?;

    let services = deployment.services().take(arguments.watchers.get());
    let mut watchers = services
        .zip(cluster.nodes.iter().cycle())
        .map(|((_, token), node)| Watcher::new(node, ca_pem, token))
        .collect::<Outcome<Vec<_>>>()?;

    report.start_table("denials", &["Event", "Median", "Maximum"]);
    let started = Instant::now();
    let load = async |watcher: &mut Watcher| watcher.load(arguments.denials).await;
    let mut delays = time_each(&mut watchers, started, load).await?;
    let label = format!(
        "{} watchers connect and load {} denials",
        format_count(watchers.len() as f64),
        format_count(arguments.denials as f64)
    );
    add_row(report, &label, &mut delays);

    let names = (0..arguments.rounds.get()).map(|number| {
        let name = format!("stolen{number}");
        (deny(&name), format!("spiffe://{DOMAIN}/{name}"))
    });
    let path = format!("identity/entity/id/{entity}");
    let disable = (post(&path, json!({ "disabled": true })), entity);

    let mut connection = Connection::open(api).await?;
    for (label, denials) in [
        ("a name is denied", names.collect()),
        ("an entity is disabled", vec![disable]),
    ] {
        let mut delays = Vec::new();
        for (request, id) in denials {
            cluster.truncate_audit_logs()?;
            let started = Instant::now();
            let wait = async |watcher: &mut Watcher| watcher.wait_for(&id).await;
            let (_, round) = tokio::try_join!(
                connection.send(&request),
                time_each(&mut watchers, started, wait)
            )?;
            deployment.check_audited(round.len() as u64)?;
            delays.extend(round);
        }

        let target = format!("every watcher within {DELAY_MAX:?}");
        let is_met = delays.iter().all(|delay| *delay <= DELAY_MAX);
        report.check_target(label, &target, is_met);
        add_row(report, label, &mut delays);
    }
    Ok(())
}

/// Runs `work` on all watchers concurrently, and returns how long after `started` each finished.
async fn time_each(
    watchers: &mut [Watcher],
    started: Instant,
    work: impl AsyncFn(&mut Watcher) -> Outcome<()>,
) -> Outcome<Vec<Duration>> {
    let timed = watchers.iter_mut().map(async |watcher| {
        let result = work(watcher).await;
        result.map(|()| started.elapsed())
    });
    timeout(TIMEOUT, try_join_all(timed))
        .await
        .map_err(|_| format!("a watcher did not get the denials within {TIMEOUT:?}"))?
}

fn add_row(report: &mut Report, label: &str, delays: &mut [Duration]) {
    let maximum = delays.iter().max().copied().unwrap_or_default();
    let [median, maximum] = [median(delays), maximum].map(format_millis);
    report.add_row(&[label, &median, &maximum]);
}

/// A service that follows the list of denials on one node.
struct Watcher {
    client: Client,
    watch: KvWatch,
    /// The sequence up to which the list has been read.
    sequence: u64,
}

impl Watcher {
    /// Creates a watcher, which connects when it loads the list.
    fn new(node: &Node, ca_pem: &[u8], token: &str) -> Outcome<Self> {
        let client = Client::builder()
            .address(format!("https://{}", node.api.address))
            .ca_pem(ca_pem)
            .token(Secret::new(token.to_owned()))
            .deadline(TIMEOUT)
            .build()
            .map_err(|error| format!("failed to create a client: {error}"))?;

        let watch = client.kv_watch(KvServiceWatchRequest {
            path: TRUST_PATH.to_owned(),
            omit_data: true,
            ..KvServiceWatchRequest::default()
        });
        Ok(Self {
            client,
            watch,
            sequence: 0,
        })
    }

    /// Opens the watch, and reads the full list, which must have `expected` entries.
    async fn load(&mut self, expected: usize) -> Outcome<()> {
        match self.next_denials().await?.len() {
            count if count == expected => Ok(()),
            count => Err(format!("a watcher loaded {count} of {expected} denials")),
        }
    }

    /// Follows the changes until it has read the denial of `id`.
    async fn wait_for(&mut self, id: &str) -> Outcome<()> {
        while !(self.next_denials().await?.iter()).any(|denial| denial["id"] == id) {}
        Ok(())
    }

    /// Waits for the watch's next event, and returns the denials that are new to this watcher.
    async fn next_denials(&mut self) -> Outcome<Vec<Value>> {
        let failed = |error: tenure_client::Error| format!("{TRUST_PATH}: {error}");
        while self.watch.next().await.map_err(failed)?.events.is_empty() {}

        let mut denials = Vec::new();
        loop {
            let since = json!({ "since": self.sequence }).to_string();
            let response = self.client.read(TRUST_PATH, since.as_bytes()).await;
            let mut page: Value = serde_json::from_slice(&response.map_err(failed)?.data)
                .map_err(|error| format!("{TRUST_PATH}: {error}"))?;

            let malformed = || format!("{TRUST_PATH}: the response lacks the sequence or denials");
            self.sequence = page["sequence"].as_u64().ok_or_else(malformed)?;
            denials.append(page["denials"].as_array_mut().ok_or_else(malformed)?);
            if page["has_more"] != true {
                return Ok(denials);
            }
        }
    }
}
