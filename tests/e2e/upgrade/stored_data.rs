//! Opens the data directories and snapshots that earlier releases wrote.

use futures_util::future::join_all;
use tenure_core::cluster_version::ClusterVersion;
use tenure_tests::server_cluster::{Outcome, ServerCluster};

use super::fixture::Fixture;
use crate::operations::monitoring::wait_for_exact_counts;
use crate::{ensure, run, text};

#[test]
fn data_directories_of_every_release_open() {
    let name = "upgrade::stored_data::data_directories_of_every_release_open";
    run(name, async |scenario| {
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
    let name = "upgrade::stored_data::snapshots_of_every_release_restore";
    run(name, async |scenario| {
        for_each_fixture(async |fixture| {
            let cluster = fixture.restore_snapshot(scenario).await?;
            check(fixture, &cluster, ClusterVersion::CURRENT.get().into()).await
        })
        .await
    });
}

async fn for_each_fixture(test: impl AsyncFn(&Fixture) -> Outcome<()>) -> Outcome<()> {
    let fixtures = Fixture::all();
    let results = join_all(fixtures.iter().map(|fixture| test(fixture))).await;
    let failures: Vec<String> = (fixtures.iter().zip(results))
        .filter_map(|(fixture, result)| Some(format!("{}: {}", fixture.name, result.err()?)))
        .collect();
    ensure(failures.is_empty(), || failures.join("\n"))
}

async fn check(fixture: &Fixture, cluster: &ServerCluster, version: u64) -> Outcome<()> {
    fixture.run_checks(cluster).await?;
    wait_for_exact_counts(cluster, 0).await?;
    let found = cluster.members().await?.cluster_version;
    ensure(u64::from(found) == version, || {
        format!("the cluster version is {found}, expected {version}")
    })?;
    if let Some(recovery_key) = fixture.key("recovery_key") {
        let client = cluster.client()?;
        let started = client.start_generate_root("").await.map_err(text)?;
        let nonce = started.status.unwrap_or_default().nonce;
        let generated = client.update_generate_root(&nonce, &recovery_key).await;
        ensure(!generated.map_err(text)?.encoded_token.is_empty(), || {
            "the recovery key generated no root token".to_owned()
        })?;
    }
    cluster.client()?.rotate().await.map_err(text)
}
