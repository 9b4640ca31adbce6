//! The gauges of tokens, leases and quotas.

use std::time::Duration;

use tenure_client::proto::{CreateTokenRequest, GrantLeaseRequest};
use tenure_core::state::{Leases, TAG, Table, Tokens};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use super::{Http, metric, wait_for_metric};
use crate::operations::backup::{restore, save, snapshot_records};
use crate::{TestResult, create_token, run, seconds, single_node, token_request};

const KEYS_READ: &str = "tenure_record_count_keys_read_total";

/// Waits until a node's gauges match the records in a snapshot of the cluster.
pub async fn wait_for_exact_counts(cluster: &ServerCluster, index: usize) -> TestResult {
    let node = cluster.node(index)?;
    wait_until("the gauges match a snapshot", WAIT_TIMEOUT, async || {
        let stored = snapshot_records(&save(&cluster.client()?).await?)?;
        for (series, table) in [("tenure_tokens", Tokens::ID), ("tenure_leases", Leases::ID)] {
            let keys = stored.keys().filter(|key| key.starts_with(&[TAG, table]));
            let (expected, found) = (keys.count() as u64, metric(node, series).await?);
            if found != Some(expected) {
                // A snapshot is too costly to take on every poll.
                tokio::time::sleep(Duration::from_millis(250)).await;
                bail!("{series} is {found:?}, expected {expected}");
            }
        }
        Ok(())
    })
    .await?;
    Ok(())
}

pub(super) fn lease(path: &str, ttl: i64) -> GrantLeaseRequest {
    GrantLeaseRequest { path: path.to_owned(), ttl: seconds(ttl), ..GrantLeaseRequest::default() }
}

async fn wait_for_counts(cluster: &ServerCluster, tokens: u64, leases: u64) -> TestResult {
    wait_for_metric(cluster.node(0)?, "tenure_tokens", Some(tokens)).await?;
    wait_for_metric(cluster.node(0)?, "tenure_leases", Some(leases)).await
}

/// Fails if a renewal counts as a creation, an update scans all records, or a count outlives the
/// state that it was taken from.
#[test]
#[ignore = "system: real time"]
fn counts_follow_writes_restarts_and_restores() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        let (parent, _) = create_token(&root, token_request("parent")).await?;
        let as_parent = root.with_token(parent.clone())?;
        create_token(&as_parent, token_request("child")).await?;
        let short_lived = CreateTokenRequest { ttl: seconds(1), ..token_request("short-lived") };
        create_token(&root, short_lived).await?;
        root.grant_lease(lease("short", 1)).await?;
        for _ in 0..30 {
            root.grant_lease(lease("long", 3600)).await?;
        }
        root.renew_token(&parent, None).await?;
        wait_for_exact_counts(&cluster, 0).await?;
        wait_for_counts(&cluster, 3, 30).await?;
        let snapshot = save(&root).await?;

        scenario.log("one more lease costs one lookup");
        let before = metric(cluster.node(0)?, KEYS_READ).await?.unwrap();
        root.grant_lease(lease("long", 3600)).await?;
        wait_for_counts(&cluster, 3, 31).await?;
        let read = metric(cluster.node(0)?, KEYS_READ).await?.unwrap() - before;
        ensure!(read < 30, "{read} keys were read");

        scenario.log("a restarted node counts while it is sealed");
        cluster.restart(0).await?;
        wait_for_counts(&cluster, 3, 31).await?;
        cluster.unseal(0).await?;
        cluster.wait_active().await?;

        let root = cluster.client()?;
        root.revoke_token(&parent).await?;
        root.revoke_prefix("long").await?;
        wait_for_counts(&cluster, 1, 0).await?;
        restore(&root, &snapshot, false).await?;
        wait_for_counts(&cluster, 3, 30).await
    });
}

#[test]
#[ignore = "system: real time"]
fn quota_gauges_follow_their_quotas() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let (root, node) = (cluster.client()?, cluster.node(0)?);
        root.grant_lease(lease("jobs", 3600)).await?;
        for (name, path) in [("jobs", "jobs"), ("a\",b", "other")] {
            root.write_lease_count(name, path, 5).await?;
        }
        let used = "tenure_quota_lease_count_used{name=\"jobs\"}";
        let max = "tenure_quota_lease_count_max{name=\"a%22%2Cb\"}";
        wait_for_metric(node, used, Some(1)).await?;
        wait_for_metric(node, max, Some(5)).await?;
        root.grant_lease(lease("jobs", 3600)).await?;
        wait_for_metric(node, used, Some(2)).await?;
        root.delete_lease_count("jobs").await?;
        wait_for_metric(node, used, None).await?;
        root.seal().await?;
        wait_for_metric(node, max, None).await
    });
}

#[test]
#[ignore = "system: real time"]
fn a_parsed_key_is_counted_as_a_miss_and_dropped_when_it_is_unused() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut http = Http::connect(&cluster, 0, "").await?;
        let headers = format!("x-vault-token: {}\r\n", cluster.root().expose());
        for (path, body, status) in [
            ("/v1/sys/mounts/transit", r#"{"type":"transit"}"#, 204),
            ("/v1/transit/keys/a", r#"{"type":"ecdsa-p256"}"#, 200),
            ("/v1/transit/sign/a", r#"{"batch_input":[{"input":"YQ=="},{"input":"Yg=="}]}"#, 200),
        ] {
            http.send("POST", path, &headers, body).await?.must_be(status)?;
        }

        let node = cluster.node(0)?;
        wait_for_metric(node, r#"tenure_cache_misses_total{cache="private_keys"}"#, Some(1))
            .await?;
        wait_for_metric(node, r#"tenure_cache_bytes{cache="private_keys"}"#, Some(0)).await
    });
}
