//! Seal migration in each direction, on one node and node by node, with crashes in between.

pub mod cluster;
mod crashes;
mod single_node;

use tenure_client::proto::SealStatus;
use tenure_client::{Error, Health};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use crate::TestResult;

/// Returns a seal stanza with `disabled = true` added.
pub fn disabled(stanza: &str) -> String {
    stanza.replacen("{\n", "{\n  disabled = true\n", 1)
}

/// Kills a node and starts it with these seal stanzas.
pub async fn restart_with(cluster: &mut ServerCluster, index: usize, seals: &str) -> TestResult {
    cluster.options.extra_config = seals.to_owned();
    cluster.restart(index).await?;
    Ok(())
}

/// Submits a quorum of shares with `migrate`, and returns the last status.
pub async fn submit_shares(cluster: &ServerCluster, index: usize) -> Result<SealStatus, Error> {
    let (client, mut status) = (cluster.nodes[index].client(), SealStatus::default());
    for share in cluster.keys().unwrap().quorum() {
        status = client.unseal_for_migration(share).await?;
    }
    Ok(status)
}

/// Unseals a node with `migrate`, unless an election has already let another node migrate.
pub async fn approve(cluster: &ServerCluster, index: usize) -> TestResult {
    wait_until("the node is unsealed", WAIT_TIMEOUT, async || {
        let status = submit_shares(cluster, index).await?;
        ensure!(!status.sealed, "{status:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Waits until a node reports this seal type with no migration pending, and serves requests.
pub async fn expect_seal(cluster: &ServerCluster, index: usize, kind: &str) -> TestResult {
    let node = cluster.node(index)?;
    wait_until(&format!("the seal is {kind}"), WAIT_TIMEOUT, async || {
        let status = node.status().await?;
        let has_seal = status.r#type == kind && status.recovery_seal == (kind != "shamir");
        ensure!(has_seal && !status.migration, "{status:?}");
        Ok(())
    })
    .await?;
    node.wait_health("tenure.ready", Health::Serving).await?;
    node.ensure_accepts(&cluster.root()).await?;
    Ok(())
}

/// Checks that a node unseals with only this stanza.
pub async fn expect_unseals_with(
    cluster: &mut ServerCluster,
    index: usize,
    stanza: &str,
) -> TestResult {
    restart_with(cluster, index, stanza).await?;
    if stanza.is_empty() {
        cluster.unseal(index).await?;
    }
    expect_seal(cluster, index, seal_type(stanza)).await
}

pub fn seal_type(stanza: &str) -> &str {
    stanza.split('"').nth(1).unwrap_or("shamir")
}

/// Migrates a single node between two stanzas. An empty stanza means key shares.
pub async fn migrate(cluster: &mut ServerCluster, old: &str, new: &str) -> TestResult {
    restart_with(cluster, 0, &(disabled(old) + new)).await?;
    approve(cluster, 0).await?;
    expect_seal(cluster, 0, seal_type(new)).await?;
    expect_unseals_with(cluster, 0, new).await
}

pub fn expect_reason<T>(result: Result<T, Error>, reason: &str) -> TestResult<String> {
    let error = result.err().ok_or(format!("expected {reason}"))?;
    ensure!(error.reason() == Some(reason), "{error}");
    Ok(error.to_string())
}
