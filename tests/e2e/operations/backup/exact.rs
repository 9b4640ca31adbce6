//! An exact restore reproduces the saved state byte for byte on every node, and keeps the cluster's
//! own membership and time.

use tenure_client::proto::{GrantLeaseRequest, RestoreMode};
use tenure_client::{Code, Error, Secret};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use super::{
    get_cubbyhole, put_cubbyhole, read_state, restore, restore_exact, save, snapshot_records,
    wait_for_draft,
};
use crate::seal::keys;
use crate::{TestResult, create_token, run, seconds, start, streams, three_nodes, token_request};

/// Key prefixes of the tables with pending revocation cleanup: the tombstones (records of revoked
/// token trees) and the cleanup queue.
const PENDING_CLEANUP_PREFIXES: [[u8; 2]; 2] = [[2, 19], [2, 53]];

struct TestData {
    live: Vec<Secret>,
    revoked: Secret,
    lease: String,
}

/// Creates tokens, a lease, a policy and a secret.
async fn write_test_data(cluster: &ServerCluster) -> TestResult<TestData> {
    let root = cluster.client()?;
    let mut live = Vec::new();
    for n in 0..12 {
        let (token, _) = create_token(&root, token_request(&format!("ledger-{n}"))).await?;
        live.push(token);
    }
    let (revoked, _) = create_token(&root, token_request("revoked")).await?;
    let (child, _) =
        create_token(&cluster.node(0)?.client_with_token(&revoked), token_request("child")).await?;
    cluster.node(0)?.ensure_accepts(&child).await?;
    root.revoke_token(&revoked).await?;
    // Pending cleanup would continue after the restore, and change the state before it is compared.
    wait_until("the revoked tree is cleaned up", WAIT_TIMEOUT, async || {
        let current_state = read_state(&root).await?;
        let is_pending = current_state
            .keys()
            .any(|key| PENDING_CLEANUP_PREFIXES.iter().any(|table| key.starts_with(table)));
        ensure!(!is_pending, "revocation cleanup is still pending");
        Ok(())
    })
    .await?;
    let request = GrantLeaseRequest {
        path: "ledger/one".to_owned(),
        payload: b"payload".to_vec(),
        ttl: seconds(3600),
        ..GrantLeaseRequest::default()
    };
    let granted = root.grant_lease(request).await?;
    let policy = r#"path "ledger/*" { capabilities = ["read"] }"#;
    root.write_policy("ledger", policy).await?;
    put_cubbyhole(&root, "ledger", "before").await?;
    Ok(TestData { live, revoked, lease: granted.lease_id })
}

/// A standby saves a snapshot. After more changes, one node is killed and another restores the
/// snapshot. Every node then has the saved state, including the one that was down. Members, node
/// IDs and cluster time are unaffected.
#[test]
#[ignore = "system: elections"]
fn a_restore_is_exact_on_every_node() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let test_data = write_test_data(&cluster).await?;
        let standby = cluster.standby().await?;
        let file = save(&cluster.root_at(standby)?).await?;
        let saved = snapshot_records(&file)?;

        let root = cluster.client()?;
        let (post_snapshot_token, _) = create_token(&root, token_request("later")).await?;
        put_cubbyhole(&root, "ledger", "after").await?;
        root.delete_policy("ledger").await?;
        root.revoke_lease(&test_data.lease).await?;
        root.revoke_token(&test_data.live[0]).await?;
        let members = cluster.members().await?;

        let active = cluster.wait_active().await?;
        let restoring_node = (active + 1) % 3;
        let killed = (active + 2) % 3;
        cluster.node_mut(killed)?.kill();
        let restored = restore_exact(&cluster.root_at(restoring_node)?, &file, false).await?;
        ensure!(restored.revision > restored.snapshot_revision, "{restored:?}");
        scenario.log(format!("{restored:?}"));
        cluster.wait_active_except(&[killed]).await?;
        check_restored_state(&cluster, &[active, restoring_node], &test_data, &post_snapshot_token)
            .await?;
        cluster.restart(killed).await?;
        cluster.unseal(killed).await?;
        cluster.wait_converged().await?;
        check_restored_state(&cluster, &[0, 1, 2], &test_data, &post_snapshot_token).await?;
        for index in 0..3 {
            let current_state = read_state(&cluster.root_at(index)?).await?;
            ensure!(current_state == saved, "node {index} has a different state");
        }

        let after = cluster.members().await?;
        let ids = |status: &tenure_client::proto::GetClusterStatusResponse| {
            let members = status.members.iter();
            members.map(|m| (m.node_id, m.name.clone())).collect::<Vec<_>>()
        };
        ensure!(ids(&members) == ids(&after), "{after:?}");
        ensure!(members.cluster_id == after.cluster_id, "the cluster ID changed");
        let time = |status: &tenure_client::proto::GetClusterStatusResponse| {
            status.cluster_time.map_or(0, |time| time.seconds)
        };
        ensure!(time(&members) <= time(&after), "time ran backwards");
        ensure!(
            after.expiration_held_since.is_some(),
            "expiration is not paused after the restore"
        );
        // The cluster keeps working: a new write reaches all nodes and survives a leader
        // change.
        let (new, _) = create_token(&cluster.client()?, token_request("new")).await?;
        cluster.client()?.step_down().await?;
        cluster.wait_active().await?;
        for node in &cluster.nodes {
            node.ensure_accepts(&new).await?;
        }
        Ok(())
    });
}

async fn check_restored_state(
    cluster: &ServerCluster,
    indexes: &[usize],
    test_data: &TestData,
    post_snapshot_token: &Secret,
) -> TestResult {
    for &index in indexes {
        let (node, root) = (cluster.node(index)?, cluster.root_at(index)?);
        for token in &test_data.live {
            node.ensure_accepts(token).await?;
        }
        node.ensure_rejects(post_snapshot_token).await?;
        node.ensure_rejects(&test_data.revoked).await?;
        let value = get_cubbyhole(&root, "ledger").await?;
        ensure!(value.contains("before"), "node {index}: {value}");
        root.read_policy("ledger").await?;
        root.lookup_lease(&test_data.lease).await?;
    }
    Ok(())
}

/// Another cluster's snapshot is rejected. Forcing the restore seals the nodes, which then unseal
/// with the source cluster's shares, also after a restart.
#[test]
#[ignore = "system: elections"]
fn foreign_snapshot_requires_force_and_seals() {
    run(async |scenario| {
        let (dir, logs) = (scenario.dir().join("other"), scenario.logs().join("other"));
        let source = ServerCluster::start(&dir, &logs, ServerOptions::new(1)?).await?;
        // Raise the source's revisions far above those of the target cluster.
        for n in 0..200 {
            put_cubbyhole(&source.client()?, &format!("many/{n}"), "x").await?;
        }
        let (source_token, _) = create_token(&source.client()?, Default::default()).await?;
        let file = save(&source.client()?).await?;
        // The source advances past the snapshot, to a revision that a watcher could have seen.
        streams::grant_lease(&source.client()?, "there", 3600).await?;
        let source_list = (source.client()?.list_leases("there", 0, "").await)?;

        let mut cluster = start(scenario, ServerOptions::new(3)?.with_elections()).await?;
        let (target_token, _) = create_token(&cluster.client()?, token_request("ours")).await?;
        let before = read_state(&cluster.client()?).await?;
        let rejected = restore(&cluster.client()?, &file, false).await;
        let rejected = rejected.err().ok_or("the snapshot was restored without force")?;
        ensure!(rejected.reason() == Some("KEYRING_MISMATCH"), "{rejected}");
        ensure!(rejected.code() == Code::FailedPrecondition, "{rejected}");
        ensure!(read_state(&cluster.client()?).await? == before, "the state changed");

        let restored = restore(&cluster.client()?, &file, true).await?;
        ensure!(restored.mode() == RestoreMode::OtherCluster, "{restored:?}");
        for node in &cluster.nodes {
            wait_until("the node is sealed", WAIT_TIMEOUT, async || {
                let status = node.status().await?;
                ensure!(status.sealed, "still unsealed");
                Ok(())
            })
            .await?;
        }
        cluster.node_mut(2)?.kill();
        cluster.restart(2).await?;
        let shares = source.keys()?.quorum().to_vec();
        for node in &cluster.nodes {
            node.unseal(&shares).await?;
        }
        cluster.wait_active().await?;
        for node in &cluster.nodes {
            node.ensure_accepts(&source_token).await?;
            node.ensure_rejects(&target_token).await?;
        }
        let root = cluster.node(1)?.client_with_token(&source.root());
        let current_state = read_state(&root).await?;
        ensure!(current_state == snapshot_records(&file)?, "the state differs from the snapshot");
        // No watch can resume from an earlier revision of either cluster.
        for start in [1, source_list.revision + 1, restored.revision, u64::MAX] {
            let error = streams::watch(&root, "", Some(start)).next().await.err();
            ensure!(error.as_ref().is_some_and(Error::is_compacted), "{start}: {error:?}");
        }
        let mut after = streams::watch(&root, "after", Some(restored.revision + 1));
        let first = streams::grant_lease(&root, "after", 3600).await?;
        let seen = streams::summaries(&streams::read_events(&mut after, 1).await?);
        ensure!(seen == [format!("granted {first}")], "{seen:?}");
        let (new, _) = create_token(&root, Default::default()).await?;
        cluster.node(2)?.ensure_accepts(&new).await?;
        let status = root.cluster_status().await?;
        ensure!(status.members.len() == 3, "{status:?}");
        ensure!(restored.revision > restored.snapshot_revision, "{restored:?}");
        Ok(())
    });
}

/// A watch that has seen events which a restore rolls back fails with `COMPACTED`, even if it was
/// fully caught up. A snapshot from before a rekey would restore the old shares, so it requires
/// force, although it comes from the same cluster and its keyring is related to the current one.
#[test]
fn rollback_by_a_restore_is_never_silent() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.client()?;
        streams::grant_lease(&root, "told/kept", 3600).await?;
        let file = save(&root).await?;
        let mut watch = streams::open_watch(streams::watch(&root, "told", None)).await?;
        streams::grant_lease(&root, "told/taken-back", 3600).await?;
        streams::read_events(&mut watch, 1).await?;
        restore(&root, &file, false).await?;
        let error = streams::wait_for_close(&mut watch, WAIT_TIMEOUT).await?;
        ensure!(error.is_compacted(), "{error}");

        cluster.wait_active().await?;
        let old = cluster.keys()?.clone();
        keys::rekey(&root, &old, 4, 2).await?;
        let rejection = restore(&root, &file, false).await.err();
        let rejection = rejection.ok_or("the old shares were restored without force")?;
        ensure!(rejection.reason() == Some("KEYRING_MISMATCH"), "{rejection}");
        restore(&root, &file, true).await?;
        cluster.restart(0).await?;
        Ok(cluster.unseal(0).await?)
    });
}

#[test]
#[ignore = "system: real time"]
fn a_restore_does_not_undo_a_rekey_that_overtakes_it() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        super::restart_with_failpoint(&mut cluster, "swap::tables=sleep(10000)").await?;
        let root = cluster.client()?;
        let file = save(&root).await?;

        let rekey = async {
            wait_for_draft(&cluster).await?;
            keys::rekey(&root, cluster.keys()?, 4, 2).await
        };
        let (restored, rekeyed) = tokio::join!(restore_exact(&root, &file, false), rekey);
        rekeyed?;

        let rejection = restored.err().ok_or("the old shares were restored without force")?;
        ensure!(rejection.reason() == Some("KEYRING_MISMATCH"), "{rejection}");
        Ok(())
    });
}
