//! Opens the data directories and snapshots that earlier releases wrote.

use futures_util::future::join_all;
use tenure_core::cluster_version::ClusterVersion;
use tenure_tests::server_cluster::ServerCluster;

use super::fixture::Fixture;
use crate::operations::monitoring::wait_for_exact_counts;
use crate::{TestResult, run};

#[test]
fn data_directories_of_every_release_open() {
    run(async |scenario| {
        for_each_fixture(async |fixture| {
            let cluster = fixture.open_data_directory(scenario).await?;
            // Starting a new binary must not raise the version.
            let version = fixture.manifest["cluster_version"].as_u64();
            check(fixture, &cluster, version.unwrap()).await
        })
        .await
    });
}

#[test]
fn snapshots_of_every_release_restore() {
    run(async |scenario| {
        for_each_fixture(async |fixture| {
            let cluster = fixture.restore_snapshot(scenario).await?;
            check(fixture, &cluster, ClusterVersion::CURRENT.get().into()).await
        })
        .await
    });
}

async fn for_each_fixture(test: impl AsyncFn(&Fixture) -> TestResult) -> TestResult {
    let fixtures = Fixture::all();
    let results = join_all(fixtures.iter().map(|fixture| test(fixture))).await;
    let failures: Vec<String> = (fixtures.iter().zip(results))
        .filter_map(|(fixture, result)| Some(format!("{}: {}", fixture.name, result.err()?)))
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

async fn check(fixture: &Fixture, cluster: &ServerCluster, version: u64) -> TestResult {
    fixture.run_checks(cluster).await?;
    wait_for_exact_counts(cluster, 0).await?;
    let found = cluster.members().await?.cluster_version;
    ensure!(u64::from(found) == version, "the cluster version is {found}, expected {version}");
    if let Some(recovery_key) = fixture.key("recovery_key") {
        let client = cluster.client()?;
        let started = client.start_generate_root("").await?;
        let nonce = started.status.unwrap_or_default().nonce;
        let generated = client.update_generate_root(&nonce, &recovery_key).await;
        ensure!(!generated?.encoded_token.is_empty(), "the recovery key generated no root token");
    }
    Ok(cluster.client()?.rotate().await?)
}
