//! Seal migrations in a cluster of several nodes, of which some are down or still have the old
//! configuration.

use tenure_client::proto::{RekeyTarget, StartRekeyRequest};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use super::{approve, disabled, expect_reason, expect_seal, expect_unseals_with, restart_with};
use crate::operations::backup::seals::static_seal;
use crate::seal::auto_unseal::init_auto_unsealed;
use crate::seal::transit::TransitServer;
use crate::{TestResult, other_nodes_of, run, three_nodes};

/// Replaces the cluster's shares.
pub async fn rekey(cluster: &mut ServerCluster, target: RekeyTarget) -> TestResult {
    let client = cluster.client()?;
    let plan = StartRekeyRequest {
        target: target.into(),
        shares: 3,
        threshold: 2,
        ..StartRekeyRequest::default()
    };
    let nonce = client.start_rekey(plan).await?.nonce;
    let mut keys = cluster.keys()?.clone();
    for share in cluster.keys()?.quorum() {
        let updated = client.update_rekey(target, &nonce, share).await;
        keys.shares = updated?.shares;
    }
    keys.threshold = 2;
    cluster.keys = Some(keys);
    Ok(())
}

/// Steps down other nodes until this one is active.
async fn make_active(cluster: &mut ServerCluster, index: usize) -> TestResult {
    wait_until("the node is active", WAIT_TIMEOUT, async || {
        if cluster.wait_active().await? == index {
            return Ok(());
        }
        cluster.client()?.step_down().await?;
        Err(failure!("another node was active"))
    })
    .await?;
    Ok(())
}

/// Keeps a node active until it has committed the migration.
async fn commit_on(cluster: &mut ServerCluster, index: usize) -> TestResult {
    wait_until("the migration is committed", WAIT_TIMEOUT, async || {
        make_active(cluster, index).await?;
        let status = cluster.node(index)?.status().await?;
        ensure!(!status.migration, "{status:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn expect_mismatch_problem(cluster: &ServerCluster, index: usize) -> TestResult {
    wait_until("the problem is reported", WAIT_TIMEOUT, async || {
        let problems = cluster.node(index)?.status().await?.problems;
        let is_reported = problems.iter().any(|found| found.kind == "seal_mismatch");
        ensure!(is_reported, "{problems:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

#[test]
#[ignore = "system: elections"]
fn a_standby_that_was_down_unseals_after_each_migration() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let stanza = static_seal(1, None);
        let old = cluster.wait_active().await?;
        let [first, down] = other_nodes_of(old);
        cluster.node_mut(down)?.kill();
        restart_with(&mut cluster, first, &stanza).await?;
        approve(&cluster, first).await?;
        commit_on(&mut cluster, first).await?;
        // The node with the old configuration follows the migration and keeps serving.
        for index in [first, old] {
            expect_seal(&cluster, index, "static").await?;
        }
        expect_mismatch_problem(&cluster, old).await?;

        scenario.log("the standby returns alone, with its state from before the migration");
        for index in [first, old] {
            cluster.node_mut(index)?.kill();
        }
        restart_with(&mut cluster, down, &stanza).await?;
        approve(&cluster, down).await?;
        for index in [first, old] {
            restart_with(&mut cluster, index, &stanza).await?;
        }
        for index in [first, old, down] {
            expect_seal(&cluster, index, "static").await?;
        }

        scenario.log("back to key shares; the standby returns with the final configuration");
        cluster.node_mut(down)?.kill();
        for index in [first, old] {
            restart_with(&mut cluster, index, &disabled(&stanza)).await?;
            approve(&cluster, index).await?;
        }
        for index in [first, old] {
            expect_seal(&cluster, index, "shamir").await?;
        }
        expect_unseals_with(&mut cluster, down, "").await?;

        scenario.log("a new node joins with the shares");
        let joined = cluster.add_node().await?;
        cluster.unseal(joined).await?;
        expect_seal(&cluster, joined, "shamir").await
    });
}

/// Both seals have the same type, and the old key has the higher version, so a node with the old
/// configuration could mistake the migrated root key for one wrapped by an outdated key version,
/// and rewrap it with the old seal.
#[test]
#[ignore = "system: elections"]
fn a_node_with_the_old_configuration_cannot_undo_a_migration() {
    run(async |scenario| {
        let server = TransitServer::start(scenario).await?;
        server.issue_token(true).await?;
        server.rotate().await?;
        let (old_seal, new_seal) = (server.stanza("unseal")?, server.stanza("unseal-new")?);
        let options = ServerOptions {
            extra_config: old_seal.clone(),
            ..ServerOptions::new(2)?.with_elections()
        };
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        init_auto_unsealed(&mut cluster).await?;
        let (old, migrated) = (0, 1);
        restart_with(&mut cluster, migrated, &(disabled(&old_seal) + &new_seal)).await?;
        approve(&cluster, migrated).await?;
        commit_on(&mut cluster, migrated).await?;
        expect_seal(&cluster, migrated, "transit").await?;
        expect_mismatch_problem(&cluster, old).await?;

        scenario.log("the old node is active, and must neither rewrap nor rekey");
        restart_with(&mut cluster, migrated, &new_seal).await?;
        expect_seal(&cluster, migrated, "transit").await?;
        wait_until("the old node rejects a rekey", WAIT_TIMEOUT, async || {
            make_active(&mut cluster, old).await?;
            let client = cluster.root_at(old)?;
            client.cancel_rekey(RekeyTarget::Root, "").await?;
            let started = client.start_rekey(StartRekeyRequest::default()).await;
            let (nonce, mut last) = (started?.nonce, Ok(()));
            for share in cluster.keys()?.quorum() {
                let updated = client.update_rekey(RekeyTarget::Root, &nonce, share).await;
                last = updated.map(drop);
            }
            expect_reason(last, "OTHER_SEAL")
        })
        .await?;
        for index in [migrated, old] {
            expect_unseals_with(&mut cluster, index, &new_seal).await?;
        }

        scenario.log("a new node joins with the new seal");
        let joined = cluster.add_node().await?;
        expect_seal(&cluster, joined, "transit").await
    });
}
