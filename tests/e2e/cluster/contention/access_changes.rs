//! A revocation, a policy change or a mount change commits in the middle of conflicting writes.

use serde_json::{Value, json};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};
use tokio::task::JoinSet;

use super::{SYNC_DELAY, call, mount_kv};
use crate::http_client::Http;
use crate::{TestResult, run, start};

const WRITERS: u64 = 8;

/// Writes one secret until a request fails with the status `rejected`. Returns the number of writes.
async fn write_until_rejected(mut http: Http, path: String, rejected: u16) -> TestResult<u64> {
    let mut writes = 0;
    loop {
        match http.request("POST", &path, r#"{"data":{"a":1}}"#).await? {
            response if response.status == 200 => writes += 1,
            response => return response.must_be(rejected).map(|_| writes),
        }
    }
}

async fn current_version(root: &mut Http, mount: &str) -> TestResult<u64> {
    let secret = call(root, "GET", &format!("{mount}/data/key"), Value::Null).await?;
    let version = secret["data"]["metadata"]["version"].as_u64();
    Ok(version.ok_or("no version")?)
}

/// Creates a mount and a policy called `name`, and starts writers whose token has that policy.
/// Returns them and their token once they share commits.
async fn start_writers(
    cluster: &ServerCluster,
    root: &mut Http,
    name: &str,
    rejected: u16,
) -> TestResult<(JoinSet<TestResult<u64>>, String)> {
    mount_kv(root, name).await?;
    let rules = format!(r#"path "{name}/*" {{ capabilities = ["create", "update"] }}"#);
    let policy = format!("sys/policies/acl/{name}");
    call(root, "POST", &policy, json!({"policy": rules})).await?;
    let created = call(root, "POST", "auth/token/create", json!({"policies": [name]})).await?;
    let token = created["auth"]["client_token"].as_str().ok_or("no token")?;
    let mut writers = JoinSet::new();
    for _ in 0..WRITERS {
        let (http, path) = (Http::connect(cluster, 0, token), format!("{name}/data/key"));
        writers.spawn(write_until_rejected(http.await?, path, rejected));
    }
    wait_until("the writers contend", WAIT_TIMEOUT, async || {
        let version = current_version(root, name).await?;
        ensure!(version > 2 * WRITERS, "version {version}");
        Ok(())
    })
    .await?;
    Ok((writers, token.to_owned()))
}

/// Checks, right after a change has returned, that no further write commits to `mount`.
async fn no_write_follows(
    root: &mut Http,
    mount: &str,
    writers: JoinSet<TestResult<u64>>,
) -> TestResult {
    let at_change = current_version(root, mount).await?;
    let acknowledged: u64 = writers.join_all().await.into_iter().sum::<TestResult<_>>()?;
    let last = current_version(root, mount).await?;
    ensure!(
        last == at_change && last == acknowledged,
        "{mount}: version {at_change}, then {last}; {acknowledged} writes succeeded"
    );
    Ok(())
}

/// Fails if a write that is planned while the change is uncommitted commits after it.
#[test]
#[ignore = "system: heavy load"]
fn no_queued_write_commits_after_its_access_is_removed() {
    run(async |scenario| {
        let mut options = ServerOptions::new(1)?.with_stable_leader();
        options.slow_hardware = true;
        let cluster = start(scenario, options).await?;
        let root = &mut Http::connect(&cluster, 0, cluster.root().expose()).await?;
        cluster.hardware(0)?.set_sync_delay(SYNC_DELAY);

        let (writers, token) = start_writers(&cluster, root, "revoked", 403).await?;
        call(root, "POST", "auth/token/revoke", json!({"token": token})).await?;
        no_write_follows(root, "revoked", writers).await?;

        let (writers, _) = start_writers(&cluster, root, "denied", 403).await?;
        call(root, "DELETE", "sys/policies/acl/denied", Value::Null).await?;
        no_write_follows(root, "denied", writers).await?;

        let (writers, _) = start_writers(&cluster, root, "old", 404).await?;
        let remount = json!({"from": "old", "to": "moved"});
        call(root, "POST", "sys/remount", remount).await?;
        no_write_follows(root, "moved", writers).await
    });
}
