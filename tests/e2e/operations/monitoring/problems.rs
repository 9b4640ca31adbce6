//! Problems that a node reports while it keeps serving.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use serde_json::json;
use tenure_tests::server_cluster::{
    ServerCluster, ServerNode, ServerOptions, WAIT_TIMEOUT, wait_until,
};

use super::counts::lease;
use super::{
    metric, wait_for_exact_counts, wait_for_metric, wait_for_problem, wait_ready_with_problem,
    wait_until_resolved,
};
use crate::http_client::Http;
use crate::seal::auto_unseal::{init_auto_unsealed, static_seal_options};
use crate::{TestResult, other_nodes_of, run, single_node, start, three_nodes};

/// The expired certificate is appended to the chain. The node's own certificate stays valid, so
/// that the test can still connect.
#[test]
#[ignore = "system: real time"]
fn expiring_certificate_is_reported_after_a_reload() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let node = cluster.node_mut(0)?;
        let series =
            format!("tenure_tls_certificate_expiry_timestamp_seconds{{address=\"{}\"}}", node.api);
        let default_expiry = CertificateParams::default().not_after.unix_timestamp();
        wait_for_metric(node, &series, default_expiry.try_into().ok()).await?;

        let mut params = CertificateParams::default();
        params.not_after = date_time_ymd(2001, 1, 1);
        let expired = params.self_signed(&KeyPair::generate()?);
        let chain = fs::read_to_string(node.dir.join("server.crt"))?;
        reload_chain(node, &(chain.clone() + &expired?.pem()))?;
        wait_ready_with_problem(node, "certificate_expiring", "has expired").await?;
        wait_for_metric(node, &series, Some(978_307_200)).await?;

        reload_chain(node, &chain)?;
        wait_until_resolved(node, "certificate_expiring").await?;
        wait_for_metric(node, &series, default_expiry.try_into().ok()).await
    });
}

fn reload_chain(node: &mut ServerNode, chain: &str) -> TestResult {
    fs::write(node.dir.join("server.crt"), chain)?;
    node.process()?.hang_up();
    Ok(())
}

/// Also covers the record counts across a failover, and on a node that catches up.
#[test]
#[ignore = "system: elections"]
fn dead_voter_is_reported_until_it_returns() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let dead = cluster.wait_active().await?;
        let tolerance = "tenure_raft_failure_tolerance";
        wait_for_metric(cluster.node(dead)?, tolerance, Some(1)).await?;
        cluster.node_mut(dead)?.kill();
        cluster.wait_active_except(&[dead]).await?;
        let root = cluster.client_for_nodes(&other_nodes_of(dead))?;
        wait_until("a lease is granted", WAIT_TIMEOUT, async || {
            root.grant_lease(lease("jobs", 3600)).await
        })
        .await?;
        for index in other_nodes_of(dead) {
            let node = cluster.node(index)?;
            wait_ready_with_problem(node, "dead_voter", &cluster.node(dead)?.name).await?;
            wait_for_metric(node, "tenure_raft_dead_voters", Some(1)).await?;
            wait_for_metric(node, tolerance, Some(0)).await?;
        }
        // The node stays sealed, which is enough to vote.
        cluster.restart(dead).await?;
        for index in other_nodes_of(dead) {
            wait_until_resolved(cluster.node(index)?, "dead_voter").await?;
            wait_for_metric(cluster.node(index)?, tolerance, Some(1)).await?;
            wait_for_exact_counts(&cluster, index).await?;
        }
        wait_for_exact_counts(&cluster, dead).await
    });
}

#[test]
#[ignore = "system: elections"]
fn voter_with_a_hung_disk_is_unhealthy_until_it_recovers() {
    run(async |scenario| {
        let options = ServerOptions { slow_hardware: true, ..ServerOptions::new(3)? };
        let mut cluster = start(scenario, options.with_elections()).await?;
        let active = cluster.wait_active().await?;
        let stuck = cluster.standby().await?;
        wait_for_reported_health(&cluster, stuck, true).await?;

        cluster.hardware(stuck)?.set_sync_delay(Duration::MAX);
        cluster.root_at(active)?.grant_lease(lease("jobs", 3600)).await?;
        wait_for_reported_health(&cluster, stuck, false).await?;
        let name = &cluster.node(stuck)?.name;
        wait_ready_with_problem(cluster.node(active)?, "member_behind", name).await?;

        cluster.hardware(stuck)?.set_sync_delay(Duration::ZERO);
        wait_for_reported_health(&cluster, stuck, true).await?;
        wait_until_resolved(cluster.node(active)?, "member_behind").await
    });
}

/// Waits until autopilot and the gauges of the other two voters report this health for `member`.
async fn wait_for_reported_health(
    cluster: &ServerCluster,
    member: usize,
    is_healthy: bool,
) -> TestResult {
    let name = &cluster.node(member)?.name;
    let root = cluster.root();

    for index in other_nodes_of(member) {
        wait_until("autopilot reports the member's health", WAIT_TIMEOUT, async || {
            let mut http = Http::connect(cluster, index, root.expose()).await?;
            let response = http.request("GET", "sys/storage/raft/autopilot/state", "").await?;
            let state = &response.must_be(200)?.json()["data"];
            ensure!(
                state["healthy"] == is_healthy
                    && state["servers"][name]["healthy"] == is_healthy
                    && state["servers"][name]["node_status"] == "alive"
                    && state["servers"][name]["node_type"] == "voter"
                    && state["failure_tolerance"] == u64::from(is_healthy),
                "{state}"
            );
            Ok(())
        })
        .await?;

        let node = cluster.node(index)?;
        wait_for_metric(node, "tenure_raft_failure_tolerance", Some(is_healthy.into())).await?;
        wait_for_metric(node, "tenure_raft_unhealthy_members", Some((!is_healthy).into())).await?;
    }

    Ok(())
}

#[test]
#[ignore = "system: elections"]
fn failing_auto_unseal_is_reported() {
    run(async |scenario| {
        let options = static_seal_options(scenario.dir(), 1)?;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        init_auto_unsealed(&mut cluster).await?;
        let series = "tenure_seal_provider_failures_total{operation=\"unseal\"}";
        wait_for_metric(cluster.node(0)?, series, Some(0)).await?;
        let file = scenario.dir().join("unseal.key");
        let key = fs::read(&file)?;
        fs::write(&file, [9; 32])?;
        cluster.restart(0).await?;
        let node = cluster.node(0)?;
        wait_for_problem(node, "seal_provider_failing", "(unseal)").await?;
        let failures = metric(node, series).await?;
        ensure!(failures >= Some(3), "{series} is {failures:?}");
        fs::write(&file, key)?;
        wait_until_resolved(node, "seal_provider_failing").await
    });
}

#[test]
#[ignore = "system: real time"]
fn damaged_state_is_reported() {
    const SECRETS: usize = 32;
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let mounted = http.request("POST", "sys/mounts/kv", r#"{"type":"kv"}"#);
        mounted.await?.must_be(204)?;
        let secret = json!({"value": "x".repeat(32 << 10)}).to_string();
        for number in 0..SECRETS {
            let path = format!("kv/{number}");
            http.request("POST", &path, &secret).await?.must_be(204)?;
        }
        drop(http);
        let node = cluster.node_mut(0)?;
        wait_for_metric(node, "tenure_storage_read_errors_total", Some(0)).await?;
        // A graceful shutdown flushes the state to a table file, which the secrets fill.
        node.process()?.terminate();
        node.process()?.wait_exit(WAIT_TIMEOUT)?;
        let table = largest_table(&node.data.join("state/gen-1"))?;
        let mut bytes = fs::read(&table)?;
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(&table, bytes)?;

        cluster.restart(0).await?;
        cluster.unseal(0).await?;
        cluster.wait_active().await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let mut failed = 0;
        for number in 0..SECRETS {
            let response = http.request("GET", &format!("kv/{number}"), "").await?;
            failed += u64::from(response.status != 200);
        }
        let node = cluster.node(0)?;
        let counted = metric(node, "tenure_storage_read_errors_total").await?;
        ensure!(
            failed > 0 && counted >= Some(failed),
            "{failed} reads failed, and {counted:?} were counted"
        );
        wait_ready_with_problem(node, "storage_read_error", "is damaged").await
    });
}

fn largest_table(state: &Path) -> TestResult<PathBuf> {
    let files = fs::read_dir(state)?.flatten();
    let tables = files.filter(|file| file.path().extension().is_some_and(|end| end == "sst"));
    let largest = tables.max_by_key(|file| file.metadata().map_or(0, |meta| meta.len()));
    Ok(largest.ok_or("the state has no table file")?.path())
}
