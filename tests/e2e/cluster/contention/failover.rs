//! The active node fails while it holds requests that were planned on uncommitted writes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::{Value, json};
use tenure_tests::linear::{Action, Operation, linearizable};
use tenure_tests::scale;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};
use tenure_tests::verdict::note_violation;

use super::{call, enable_approle, mount_kv};
use crate::http_client::Http;
use crate::{TestResult, other_nodes_of, run, three_nodes};

const WRITERS: usize = 8;
const LOGIN_CLIENTS: usize = 4;
const SECRET_ID_USES: u64 = 1_000_000;
/// The number of writes to wait for before and after each fault.
const WRITES_PER_PHASE: usize = 30;
/// The delay after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// What the clients have observed.
#[derive(Default)]
struct History {
    operations: Vec<Operation>,
    /// The value of each version of the secret.
    versions: BTreeMap<u64, u64>,
    violations: Vec<String>,
    writes: usize,
    logins: u64,
    unknown_logins: u64,
}

struct Workload {
    history: Mutex<History>,
    began: Instant,
    is_stopped: AtomicBool,
}

/// A client's connections to all nodes. It moves to the next one after a failure.
struct Connections {
    nodes: Vec<Http>,
    current: usize,
}

impl Connections {
    /// Three of four clients start at the active node, so that they reach it during a fault.
    async fn new(cluster: &ServerCluster, active: usize, number: usize) -> TestResult<Self> {
        let mut nodes = Vec::new();
        for index in 0..3 {
            nodes.push(Http::connect(cluster, index, cluster.root().expose()).await?);
        }
        let current = (active + usize::from(number % 4 == 3)) % 3;
        Ok(Self { nodes, current })
    }

    /// Returns the status and body of a definite response, or `None` if the outcome is unknown.
    async fn request(&mut self, method: &str, path: &str, body: &str) -> Option<(u16, Value)> {
        match self.nodes[self.current].request(method, path, body).await {
            Ok(response) if response.status < 500 => Some((response.status, response.json())),
            _ => loop {
                tokio::time::sleep(RETRY_DELAY).await;
                self.current = (self.current + 1) % 3;
                if self.nodes[self.current].reconnect().await.is_ok() {
                    return None;
                }
            },
        }
    }
}

impl Workload {
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap()
    }

    fn now(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }

    /// Records an operation, and the version that it read or wrote if its outcome is known.
    fn record(&self, action: Action, called: u64, version: Option<(u64, u64)>) {
        let returned = version.map(|_| self.now());
        let mut history = self.history();
        history.operations.push(Operation { action, called, returned });
        let Some((version, value)) = version else {
            return;
        };
        history.writes += usize::from(!matches!(action, Action::Read(_)));
        if *history.versions.entry(version).or_insert(value) != value {
            let violation = format!("version {version} has two values");
            history.violations.push(violation);
        }
    }

    /// Reads, checks-and-sets and overwrites one secret in turn.
    async fn write(&self, mut client: Connections, number: usize, path: &str) {
        let mut seen = (0, None);
        for step in number as u64.. {
            if self.is_stopped.load(Ordering::Relaxed) {
                return;
            }
            let (called, new) = (self.now(), ((number as u64) << 32) | step);
            if step.is_multiple_of(4) {
                if let Some((200, body)) = client.request("GET", path, "").await {
                    let value = body["data"]["data"]["value"].as_u64();
                    let version = body["data"]["metadata"]["version"].as_u64();
                    self.record(Action::Read(value), called, version.zip(value));
                    seen = (version.unwrap_or(0), value);
                }
                continue;
            }
            let (action, options) = match step % 4 {
                1 => (Action::Swap(seen.1, new), json!({"cas": seen.0})),
                _ => (Action::Write(new), json!({})),
            };
            let body = json!({"data": {"value": new}, "options": options}).to_string();
            match client.request("POST", path, &body).await {
                Some((200, body)) => {
                    let version = body["data"]["version"].as_u64();
                    self.record(action, called, version.zip(Some(new)));
                }
                Some((400, _)) if step % 4 == 1 => {}
                Some(other) => self.history().violations.push(format!("{other:?}")),
                None => self.record(action, called, None),
            }
        }
    }

    async fn log_in(&self, mut client: Connections, path: &str, body: &str) {
        while !self.is_stopped.load(Ordering::Relaxed) {
            let response = client.request("POST", path, body).await;
            let mut history = self.history();
            match response {
                Some((200, _)) => history.logins += 1,
                Some(other) => history.violations.push(format!("{other:?}")),
                None => history.unknown_logins += 1,
            }
        }
    }

    async fn wait_for_writes(&self) -> TestResult {
        let goal = self.history().writes + WRITES_PER_PHASE;
        wait_until("more writes succeed", 2 * WAIT_TIMEOUT, async || {
            let writes = self.history().writes;
            ensure!(writes >= goal, "{writes} of {goal}");
            Ok(())
        })
        .await?;
        Ok(())
    }
}

/// Pauses the followers, so that the active node's next entry cannot commit and later requests are
/// planned on it. Then kills that node, and returns its index.
async fn kill_during_a_batch(
    cluster: &mut ServerCluster,
    workload: &Workload,
) -> TestResult<usize> {
    workload.wait_for_writes().await?;
    let active = cluster.wait_active().await?;
    for follower in other_nodes_of(active) {
        cluster.node_mut(follower)?.process()?.pause();
    }
    tokio::time::sleep(Duration::from_millis(200)).await;
    cluster.node_mut(active)?.kill();
    for follower in other_nodes_of(active) {
        cluster.node_mut(follower)?.process()?.resume();
    }
    workload.wait_for_writes().await?;
    Ok(active)
}

/// Clients write one secret, and log in with one use-counted secret ID under a quota. The secret's
/// history must be linearizable, and each token must have cost one use and one slot of the quota.
#[test]
#[ignore = "system: elections"]
fn contended_writes_are_linearizable_when_the_leader_dies() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let mut attempts = 0;
        for round in 0..scale() {
            // An election can interrupt the setup, so each attempt uses new mounts.
            let (mount, login) = wait_until("the mounts exist", WAIT_TIMEOUT, async || {
                attempts += 1;
                set_up(&cluster, format!("mount{attempts}")).await
            })
            .await?;
            let active = cluster.wait_active().await?;
            let mut clients = Vec::new();
            for number in 0..WRITERS + LOGIN_CLIENTS {
                clients.push(Connections::new(&cluster, active, number).await?);
            }
            let workload = Workload {
                history: Mutex::default(),
                began: Instant::now(),
                is_stopped: AtomicBool::new(false),
            };
            let (secret_path, login_path) =
                (format!("{mount}/data/key"), format!("auth/{mount}/login"));
            let login_body = login.to_string();
            let clients = clients.into_iter().enumerate();
            let clients = join_all(clients.map(async |(number, client)| match number {
                0..WRITERS => workload.write(client, number, &secret_path).await,
                _ => workload.log_in(client, &login_path, &login_body).await,
            }));
            let fault = async {
                let killed = kill_during_a_batch(&mut cluster, &workload).await;
                workload.is_stopped.store(true, Ordering::Relaxed);
                killed
            };
            let killed = tokio::join!(clients, fault).1;

            let history = std::mem::take(&mut *workload.history());
            let unknown = history.operations.iter().filter(|op| op.returned.is_none());
            scenario.log(format!(
                "{} writes and {} logins succeeded; {} and {} have an unknown outcome",
                history.writes,
                history.logins,
                unknown.count(),
                history.unknown_logins
            ));
            ensure!(history.violations.is_empty(), "{}", history.violations.join("\n"));
            ensure!(
                linearizable(&history.operations),
                "not linearizable: {:#?}",
                history.operations
            );
            // A violation in the history takes precedence over a timeout.
            let killed = killed?;
            wait_until("the login counts agree", WAIT_TIMEOUT, async || {
                let index = other_nodes_of(killed)[0];
                let root = Http::connect(&cluster, index, cluster.root().expose()).await?;
                check_logins(root, &mount, &login, &history).await
            })
            .await?;
            if round + 1 < scale() {
                cluster.restart(killed).await?;
                cluster.unseal(killed).await?;
                cluster.wait_converged().await?;
            }
        }
        Ok(())
    });
}

/// Enables kv and AppRole under one name, with a quota. Returns the name and the body of a login.
async fn set_up(cluster: &ServerCluster, mount: String) -> TestResult<(String, Value)> {
    let root = &mut Http::connect(cluster, 0, cluster.root().expose()).await?;
    mount_kv(root, &mount).await?;
    let login = enable_approle(root, &mount, SECRET_ID_USES).await?;
    let quota = json!({"path": format!("auth/{mount}/"), "max_leases": SECRET_ID_USES});
    let quota_path = format!("sys/quotas/lease-count/{mount}");
    call(root, "POST", &quota_path, quota).await?;
    Ok((mount, login))
}

async fn check_logins(mut root: Http, mount: &str, login: &Value, history: &History) -> TestResult {
    let lookup = format!("auth/{mount}/role/app/secret-id/lookup");
    let secret_id = json!({"secret_id": login["secret_id"]});
    let secret_id = call(&mut root, "POST", &lookup, secret_id).await?;
    let uses_left = secret_id["data"]["secret_id_num_uses"].as_u64();
    let used = SECRET_ID_USES - uses_left.ok_or("no use count")?;
    let quota = format!("sys/quotas/lease-count/{mount}");
    let quota = call(&mut root, "GET", &quota, Value::Null).await?;
    let leases = format!("sys/leases/lookup/auth/{mount}/login/");
    let leases = call(&mut root, "LIST", &leases, Value::Null).await?;
    let tokens = leases["data"]["keys"].as_array().map_or(0, Vec::len) as u64;
    let possible = history.logins..=history.logins + history.unknown_logins;
    let counted = &quota["data"]["counter"];
    let counts_agree = possible.contains(&used) && tokens == used && *counted == used;
    if !counts_agree {
        note_violation();
    }
    ensure!(
        counts_agree,
        "{possible:?} logins spent {used} uses, for {tokens} tokens counted as {counted}"
    );
    Ok(())
}
