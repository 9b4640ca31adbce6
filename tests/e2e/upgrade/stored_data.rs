//! Opens the data directories and snapshots that earlier releases wrote.

use futures_util::{StreamExt, stream};
use tenure_core::cluster_version::ClusterVersion;
use tenure_tests::server_cluster::ServerCluster;

use super::fixture::Fixture;
use crate::operations::monitoring::wait_for_exact_counts;
use crate::{TestResult, run};

/// Each fixture runs its own server.
const PARALLEL_FIXTURES: usize = 6;

#[test]
#[ignore = "system: heavy load"]
fn data_directories_of_every_release_open() {
    run(async |scenario| {
        for_each_fixture(async |fixture| {
            let cluster = fixture.open_data_directory(scenario).await?;
            // Only an operator raises the version past the minimum.
            let version = fixture.cluster_version().max(ClusterVersion::MINIMUM.get());
            check(fixture, &cluster, version).await
        })
        .await
    });
}

#[test]
#[ignore = "system: heavy load"]
fn snapshots_of_every_release_restore() {
    run(async |scenario| {
        for_each_fixture(async |fixture| {
            let cluster = fixture.restore_snapshot(scenario).await?;
            check(fixture, &cluster, ClusterVersion::CURRENT.get()).await
        })
        .await
    });
}

#[test]
fn file_storage_opens_and_upgrades_the_directory_of_a_release() {
    run(async |scenario| {
        let mut fixture = Fixture::load("afe92f1f-shamir");
        fixture.file_storage = true;

        let cluster = fixture.open_data_directory(scenario).await?;
        cluster.client()?.raise_cluster_version().await?;

        check(&fixture, &cluster, ClusterVersion::CURRENT.get()).await
    });
}

#[test]
fn file_storage_with_auto_unseal_restores_the_snapshot_of_a_release() {
    run(async |scenario| {
        let mut fixture = Fixture::load("afe92f1f-static");
        fixture.file_storage = true;

        let mut cluster = fixture.restore_snapshot(scenario).await?;
        cluster.restart(0).await?;
        cluster.wait_active().await?;

        check(&fixture, &cluster, ClusterVersion::CURRENT.get()).await
    });
}

async fn for_each_fixture(test: impl AsyncFn(&Fixture) -> TestResult) -> TestResult {
    let fixtures = Fixture::all();
    let runs = stream::iter(&fixtures).map(|fixture| test(fixture));
    let results: Vec<_> = runs.buffered(PARALLEL_FIXTURES).collect().await;

    let failures: Vec<String> = (fixtures.iter().zip(results))
        .filter_map(|(fixture, result)| Some(format!("{}: {}", fixture.name, result.err()?)))
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Checks the cluster version, the fixture's recorded responses, and that its keys work.
pub async fn check(fixture: &Fixture, cluster: &ServerCluster, version: u32) -> TestResult {
    let found = cluster.members().await?.cluster_version;
    ensure!(found == version, "the cluster version is {found}, expected {version}");

    fixture.run_checks(cluster).await?;
    wait_for_exact_counts(cluster, 0).await?;

    if let Some(recovery_key) = fixture.key("recovery_key") {
        let client = cluster.client()?;
        let started = client.start_generate_root("").await?;
        let nonce = started.status.unwrap_or_default().nonce;
        let generated = client.update_generate_root(&nonce, &recovery_key).await;
        ensure!(!generated?.encoded_token.is_empty(), "the recovery key generated no root token");
    }
    Ok(cluster.client()?.rotate().await?)
}
