//! Requests that conflict on one row. They are planned on each other's uncommitted writes and share
//! a commit, which must change nothing that a client can observe.

mod access_changes;
mod failover;

use std::time::Duration;

use serde_json::{Value, json};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};
use tokio::task::JoinSet;

use crate::http_client::{Http, HttpResponse};
use crate::{TestResult, run, start};

const CLIENTS: u64 = 32;
/// The number of requests that a use limit or a quota admits.
const LIMIT: u64 = 27;
/// With this delay, all clients send their requests within a few commits.
const SYNC_DELAY: Duration = Duration::from_millis(50);

/// Sends a request that must succeed, and returns the response's body.
async fn call(http: &mut Http, method: &str, path: &str, body: Value) -> TestResult<Value> {
    let body = match body {
        Value::Null => String::new(),
        body => body.to_string(),
    };
    let response = http.request(method, path, &body).await?;
    ensure!(response.status < 300, "{path}: {response:?}");
    Ok(response.json())
}

async fn mount_kv(root: &mut Http, name: &str) -> TestResult {
    let mount = json!({"type": "kv", "options": {"version": "2"}});
    call(root, "POST", &format!("sys/mounts/{name}"), mount).await.map(drop)
}

/// Enables AppRole at `mount` with one role, and returns the body of a login.
async fn enable_approle(root: &mut Http, mount: &str, uses: u64) -> TestResult<Value> {
    let method = json!({"type": "approle"});
    call(root, "POST", &format!("sys/auth/{mount}"), method).await?;
    let role = format!("auth/{mount}/role/app");
    let settings = json!({"token_ttl": "1h", "secret_id_num_uses": uses});
    call(root, "POST", &role, settings).await?;
    let role_id = call(root, "GET", &format!("{role}/role-id"), Value::Null).await?;
    let secret_id = call(root, "POST", &format!("{role}/secret-id"), json!({})).await?;
    Ok(json!({"role_id": role_id["data"]["role_id"], "secret_id": secret_id["data"]["secret_id"]}))
}

async fn create_token(root: &mut Http, uses: u64) -> TestResult<String> {
    let request = json!({"policies": ["default"], "ttl": "1h", "num_uses": uses});
    let created = call(root, "POST", "auth/token/create", request).await?;
    let token = created["auth"]["client_token"].as_str();
    Ok(token.ok_or("no token")?.to_owned())
}

/// Starts `clients` identical POST requests at once, each on its own connection.
async fn start_requests(
    cluster: &ServerCluster,
    clients: u64,
    (token, path, body): (&str, &str, &Value),
) -> TestResult<JoinSet<TestResult<HttpResponse>>> {
    let mut connections = Vec::new();
    for _ in 0..clients {
        connections.push(Http::connect(cluster, 0, token).await?);
    }
    let mut requests = JoinSet::new();
    for mut http in connections {
        let (path, body) = (path.to_owned(), body.to_string());
        requests.spawn(async move { http.request("POST", &path, &body).await });
    }
    Ok(requests)
}

/// Returns the bodies of the successful responses. All others must have the status `rejected`.
async fn successes(
    requests: JoinSet<TestResult<HttpResponse>>,
    rejected: u16,
) -> TestResult<Vec<Value>> {
    let mut bodies = Vec::new();
    for response in requests.join_all().await {
        match response? {
            response if response.status == 200 => bodies.push(response.json()),
            response => drop(response.must_be(rejected)?),
        }
    }
    Ok(bodies)
}

fn sorted_numbers(bodies: &[Value], pointer: &str) -> Vec<u64> {
    let numbers = bodies.iter().map(|body| body.pointer(pointer)?.as_u64());
    let mut numbers: Vec<u64> = numbers.flatten().collect();
    numbers.sort_unstable();
    numbers
}

/// Sends one request from every client. Exactly `expected` must succeed, in fewer log entries.
async fn race(
    cluster: &ServerCluster,
    request: (&str, &str, &Value),
    (expected, rejected): (u64, u16),
) -> TestResult<Vec<Value>> {
    let before = cluster.members().await?.committed_index;
    let requests = start_requests(cluster, CLIENTS, request).await?;
    let bodies = successes(requests, rejected).await?;
    let entries = cluster.members().await?.committed_index - before;
    let (path, count) = (request.1, bodies.len() as u64);
    ensure!(count == expected, "{path}: {count} succeeded");
    ensure!(entries < expected, "{path}: {count} requests took {entries} entries");
    Ok(bodies)
}

/// Fails if conflicting requests get an entry each, if one overwrites another, or if a response is
/// sent before the writes that it is based on have committed.
#[test]
#[ignore = "system: heavy load"]
fn conflicting_requests_share_commits_and_stay_exact() {
    run(async |scenario| {
        let mut options = ServerOptions::new(1)?.with_stable_leader();
        options.slow_hardware = true;
        let cluster = start(scenario, options).await?;
        let root_token = cluster.root().expose().to_owned();
        let root = &mut Http::connect(&cluster, 0, &root_token).await?;
        mount_kv(root, "hot").await?;
        let counted = enable_approle(root, "counted", LIMIT).await?;
        let limited = enable_approle(root, "limited", 0).await?;
        let quota = json!({"path": "auth/limited/", "max_leases": LIMIT});
        call(root, "POST", "sys/quotas/lease-count/logins", quota).await?;
        let (renewed, spent) = (create_token(root, 0).await?, create_token(root, LIMIT).await?);
        cluster.hardware(0)?.set_sync_delay(SYNC_DELAY);

        let (secret, empty) = (json!({"data": {"a": "b"}}), json!({}));
        let write = (root_token.as_str(), "hot/data/key", &secret);
        let written = race(&cluster, write, (CLIENTS, 200)).await?;
        let versions = sorted_numbers(&written, "/data/version");
        ensure!(versions.iter().copied().eq(1..=CLIENTS), "versions {versions:?}");
        let renew = (renewed.as_str(), "auth/token/renew-self", &empty);
        race(&cluster, renew, (CLIENTS, 200)).await?;
        race(&cluster, ("", "auth/counted/login", &counted), (LIMIT, 400)).await?;
        race(&cluster, ("", "auth/limited/login", &limited), (LIMIT, 429)).await?;
        let paths = json!({"paths": ["hot/data/key"]});
        let read = (spent.as_str(), "sys/capabilities-self", &paths);
        race(&cluster, read, (LIMIT, 403)).await?;

        nothing_is_answered_before_the_commit(&cluster, &root_token).await
    });
}

/// While the disk is held, neither the winner of a check-and-set nor its losers get a response.
/// Writers that disconnect meanwhile do not affect those that were planned on their writes.
async fn nothing_is_answered_before_the_commit(cluster: &ServerCluster, root: &str) -> TestResult {
    let (secret, path) = (json!({"data": {"a": "b"}}), "hot/data/held");
    let create = json!({"data": {"a": "b"}, "options": {"cas": 0}});
    cluster.hardware(0)?.set_sync_delay(Duration::from_secs(600));
    let mut creators = start_requests(cluster, 4, (root, "hot/data/new", &create)).await?;
    let mut cancelled = start_requests(cluster, 4, (root, path, &secret)).await?;
    let patient = start_requests(cluster, 4, (root, path, &secret)).await?;
    let early = tokio::time::timeout(Duration::from_millis(300), creators.join_next()).await;
    cancelled.shutdown().await;
    cluster.hardware(0)?.set_sync_delay(Duration::ZERO);
    ensure!(early.is_err(), "an early response: {early:?}");

    let created = successes(creators, 400).await?.len();
    ensure!(created == 1, "{created} clients created the key");
    let mut versions = sorted_numbers(&successes(patient, 200).await?, "/data/version");
    versions.dedup();
    ensure!(versions.len() == 4, "versions {versions:?}");
    // At most eight versions were written, and the last ten are retained.
    let mut http = Http::connect(cluster, 0, root).await?;
    for version in 1..=*versions.last().ok_or("no version")? {
        let path = format!("{path}?version={version}");
        call(&mut http, "GET", &path, Value::Null).await?;
    }
    Ok(())
}
