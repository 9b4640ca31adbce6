//! Recovery unseal: a quorum of recovery keys migrates a cluster or a snapshot whose seal key is lost.

use std::io::Cursor;
use std::time::Duration;

use serde_json::json;
use tenure_client::proto::{RekeyTarget, RestoreOptions, SealStatus};
use tenure_client::{Error, Health};
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, WAIT_TIMEOUT, tenure_binary, wait_until,
};

use super::cloud::{MockCloud, replace_root_key, start_with_seal};
use super::migration::cluster::rekey;
use super::migration::{
    disabled, expect_reason, expect_seal, expect_unseals_with, migrate, restart_with, submit_shares,
};
use crate::http_client::Http;
use crate::operations::backup::seals::static_seal;
use crate::operations::backup::{restore, save};
use crate::{TestResult, create_token, run, run_with_input, start, token_request};

const DISABLED: &str = "RECOVERY_UNSEAL_DISABLED";

async fn enable(cluster: &ServerCluster) -> TestResult {
    let client = cluster.client()?;
    let mut status = client.start_recovery_unseal_setup().await?;
    for share in cluster.keys()?.quorum() {
        ensure!(!status.enabled, "enabled without a quorum");
        status = client.update_recovery_unseal_setup(&status.nonce, share).await?;
    }
    ensure!(status.enabled && !status.started, "{status:?}");
    Ok(())
}

/// Submits a quorum of shares with `recover`, and returns the last status.
pub async fn recover(cluster: &ServerCluster, index: usize) -> Result<SealStatus, Error> {
    let client = cluster.nodes[index].client().with_deadline(WAIT_TIMEOUT);
    let mut status = SealStatus::default();
    for share in cluster.keys().unwrap().quorum() {
        status = client.unseal_for_recovery(share).await?;
        if !status.sealed {
            break;
        }
    }
    Ok(status)
}

async fn restore_for_recovery(cluster: &ServerCluster, file: &[u8]) -> Result<(), Error> {
    let (file, options) =
        (file.to_vec(), RestoreOptions { force: true, recover: true, exact: true });
    let client = cluster.client().unwrap();
    client.restore_snapshot_with(options, move || Ok(Cursor::new(file.clone()))).await.map(drop)
}

/// Runs `tenure operator` on the first node, and returns its output.
fn operator(cluster: &ServerCluster, arguments: &[&str], input: &str) -> TestResult<String> {
    let mut command = tenure_tests::command(tenure_binary()?);
    command.env("TENURE_ADDR", cluster.node(0)?.url());
    command.env("TENURE_TOKEN", cluster.root().expose()).arg("operator").args(arguments);
    let output = run_with_input(&mut command, input)?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
#[ignore = "system: elections"]
fn a_backup_is_recovered_after_its_seal_key_was_destroyed() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;
        let mut source = start_with_seal(scenario, "source", 1, &mock.gcp(&[])).await?;
        let shares: Vec<_> = source.keys()?.quorum().iter().map(hex::encode).collect();
        operator(&source, &["recovery-unseal", "enable"], "")?;
        for share in &shares {
            operator(&source, &["recovery-unseal", "approve", "-"], share)?;
        }
        let status = operator(&source, &["recovery-unseal", "status", "-field=enabled"], "")?;
        ensure!(status.trim() == "true", "{status}");
        let secret = r#"{"password":"one"}"#;
        let mut http = Http::plain(source.node(0)?.api, source.root().expose()).await?;
        http.request("PUT", "sys/mounts/kv", r#"{"type":"kv"}"#).await?.must_be(204)?;
        http.request("PUT", "kv/app", secret).await?.must_be(204)?;
        let (snapshot, file) = (save(&source.client()?).await?, scenario.dir().join("backup"));
        std::fs::write(&file, &snapshot)?;
        source.node_mut(0)?.kill();
        mock.set(json!({"destroyed": ["gcp/unseal/1"]})).await?;

        scenario.log("into a cluster with an Azure seal, with the CLI");
        let azure = mock.azure(&[]);
        let mut target = start_with_seal(scenario, "azure", 1, &azure).await?;
        let error = expect_reason(restore(&target.client()?, &snapshot, true).await, "OTHER_SEAL")?;
        ensure!(error.contains("-recover"), "{error}");
        let file = file.display().to_string();
        operator(&target, &["raft", "snapshot", "restore", "-force", "-recover", &file], "")?;
        let own_share = &target.keys()?.shares[0];
        let client = target.node(0)?.client();
        expect_reason(client.unseal_for_recovery(own_share).await, "INVALID_SHARE")?;
        for share in &shares {
            let table = operator(&target, &["unseal", "-recover", "-"], share)?;
            ensure!(table.contains("Recovery Unseal Enabled"), "{table}");
        }
        target.keys = source.keys.clone();
        expect_seal(&target, 0, "azurekeyvault").await?;
        expect_unseals_with(&mut target, 0, &azure).await?;
        expect_secret(&target).await?;

        scenario.log("into a cluster with key shares, over HTTP, with a restart in between");
        let mut target =
            start(scenario, ServerOptions { tls: false, ..ServerOptions::new(1)? }).await?;
        let mut http = Http::plain(target.node(0)?.api, target.root().expose()).await?;
        let path = "/v1/sys/storage/raft/snapshot-recover";
        http.upload("POST", path, &snapshot).await?.must_be(204)?;
        target.restart(0).await?;
        let mut http = Http::plain(target.node(0)?.api, "").await?;
        let status = http.request("GET", "sys/seal-status", "").await?.json();
        ensure!(status["recovery_unseal"] == true && status["sealed"] == true, "{status}");
        for share in &shares {
            for (recover, code) in [(false, 400), (true, 200)] {
                let body = json!({"key": share, "recover": recover}).to_string();
                http.request("PUT", "sys/unseal", &body).await?.must_be(code)?;
            }
        }
        target.keys = source.keys.clone();
        expect_seal(&target, 0, "shamir").await?;
        expect_unseals_with(&mut target, 0, "").await?;
        ensure!(!target.node(0)?.status().await?.recovery_unseal, "it is still enabled");
        expect_secret(&target).await
    });
}

async fn expect_secret(cluster: &ServerCluster) -> TestResult {
    let mut http = Http::plain(cluster.node(0)?.api, cluster.root().expose()).await?;
    let password = http.request("GET", "kv/app", "").await?.text("/data/password")?;
    ensure!(password == "one", "{password}");
    Ok(())
}

/// Waits until every node is unsealed and reports this setting.
async fn expect_on_every_node(cluster: &ServerCluster, is_enabled: bool) -> TestResult {
    for node in &cluster.nodes {
        wait_until("the setting is applied", WAIT_TIMEOUT, async || {
            let status = node.status().await?;
            ensure!(!status.sealed && status.recovery_unseal == is_enabled, "{status:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[test]
#[ignore = "system: elections"]
fn three_sealed_nodes_migrate_and_serve_nothing_until_then() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;
        let (gcp, azure) = (mock.gcp(&[]), mock.azure(&[]));
        let mut cluster = start_with_seal(scenario, "cluster", 3, &gcp).await?;
        enable(&cluster).await?;
        expect_on_every_node(&cluster, true).await?;
        mock.set(json!({"destroyed": ["gcp/unseal/1"]})).await?;
        // A killed node applies the end of its log again only once there is a leader.
        let both = disabled(&gcp) + &azure;
        restart_with(&mut cluster, 0, &both).await?;
        wait_until("the node has caught up", WAIT_TIMEOUT, async || {
            let status = cluster.node(0)?.status().await?;
            ensure!(status.sealed && status.recovery_unseal, "{status:?}");
            Ok(())
        })
        .await?;

        scenario.log("without a quorum, the node has all shares but stays sealed");
        cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
        let client = cluster.node(0)?.client().with_deadline(WAIT_TIMEOUT);
        let shares = cluster.keys()?.quorum().to_vec();
        client.unseal_for_recovery(&shares[0]).await?;
        let last = tokio::spawn(async move { client.unseal_for_recovery(&shares[1]).await });
        wait_until("the new seal is used", WAIT_TIMEOUT, async || {
            ensure!(mock.count("azure-metadata").await? > 0, "not yet");
            Ok(())
        })
        .await?;
        let root = cluster.root_at(0)?.with_retry_window(Duration::ZERO);
        expect_reason(root.lookup_self().await, "SEALED")?;
        ensure!(cluster.node(0)?.health("tenure.ready").await? != Health::Serving, "it is ready");

        scenario.log("the others return, sealed, and one of them without the old stanza");
        restart_with(&mut cluster, 1, &both).await?;
        restart_with(&mut cluster, 2, &azure).await?;
        if last.await?.is_err() {
            // The election took too long on a slow machine.
            recover(&cluster, 0).await?;
        }
        for index in 0..3 {
            expect_seal(&cluster, index, "azurekeyvault").await?;
        }
        cluster.wait_writable(WAIT_TIMEOUT).await?;

        scenario.log("disabling keeps the active node unsealed, and standbys unseal again");
        let active = cluster.wait_active().await?;
        cluster.root_at(active)?.disable_recovery_unseal().await?;
        expect_on_every_node(&cluster, false).await?;
        for index in 0..3 {
            expect_seal(&cluster, index, "azurekeyvault").await?;
        }
        let log = std::fs::read_to_string(cluster.node_mut(active)?.process()?.stderr())?;
        ensure!(!log.contains("cannot decrypt the new state"), "{log}");
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn it_is_refused_unless_sudo_and_a_quorum_enabled_it() {
    run(async |scenario| {
        let (old, new) = (static_seal(1, None), static_seal(2, None));
        let mut cluster = start_with_seal(scenario, "cluster", 1, &old).await?;
        let root = cluster.client()?;
        let policy = r#"path "sys/recovery-unseal*" { capabilities = ["update", "delete"] }"#;
        root.write_policy("service", policy).await?;
        let (token, _) = create_token(&root, token_request("no-sudo")).await?;
        let client = cluster.node(0)?.client_with_token(&token);
        expect_reason(client.start_recovery_unseal_setup().await, "SUDO_REQUIRED")?;
        expect_reason(client.update_recovery_unseal_setup("n", &[1; 33]).await, "SUDO_REQUIRED")?;
        expect_reason(client.disable_recovery_unseal().await, "SUDO_REQUIRED")?;

        let mut http = Http::plain(cluster.node(0)?.api, cluster.root().expose()).await?;
        let started = http.request("PUT", "sys/recovery-unseal/attempt", "").await?;
        let (nonce, share) = (started.text("/data/nonce")?, cluster.keys()?.shares[0].clone());
        for (key, code) in [(&share, 200), (&share, 200), (&vec![1; 33], 400)] {
            let body = json!({"nonce": nonce, "key": hex::encode(key)}).to_string();
            http.request("PUT", "sys/recovery-unseal/update", &body).await?.must_be(code)?;
        }
        let status = http.request("GET", "sys/recovery-unseal", "").await?.json();
        ensure!(status["data"]["progress"] == 1 && status["data"]["enabled"] == false, "{status}");
        http.request("DELETE", "sys/recovery-unseal/attempt", "").await?.must_be(204)?;
        expect_reason(root.update_recovery_unseal_setup(&nonce, &share).await, "NO_ATTEMPT")?;

        let snapshot = save(&root).await?;
        restart_with(&mut cluster, 0, &new).await?;
        expect_reason(recover(&cluster, 0).await, DISABLED)?;
        expect_unseals_with(&mut cluster, 0, &old).await?;
        expect_reason(restore_for_recovery(&cluster, &snapshot).await, DISABLED)?;

        scenario.log("a restore does not change the setting without force");
        enable(&cluster).await?;
        expect_reason(restore(&cluster.client()?, &snapshot, false).await, "KEYRING_MISMATCH")?;
        expect_reason(recover(&cluster, 0).await, "NO_SEAL_MIGRATION")?;

        scenario.log("after a forced restore has removed it, disabling still replaces the keys");
        let root = cluster.client()?;
        restore(&root, &snapshot, true).await?;
        root.disable_recovery_unseal().await?;
        let error = expect_reason(restore(&root, &snapshot, false).await, "KEYRING_MISMATCH")?;
        ensure!(error.contains("different unseal keys"), "{error}");
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn it_follows_key_changes_and_ends_when_disabled() {
    run(async |scenario| {
        let [first, second, third, other] = [1, 2, 3, 4].map(|key| static_seal(key, None));
        let mut cluster = start_with_seal(scenario, "cluster", 1, &first).await?;
        enable(&cluster).await?;
        migrate(&mut cluster, &first, &second).await?;
        replace_root_key(&cluster).await?;
        let old_share = cluster.keys()?.shares[0].clone();
        rekey(&mut cluster, RekeyTarget::Recovery).await?;
        cluster.client()?.rotate().await?;

        scenario.log("the key is lost: only the new recovery keys migrate");
        let lost = second.replace(&hex::encode([2; 32]), &hex::encode([9; 32]));
        restart_with(&mut cluster, 0, &(disabled(&lost) + &third)).await?;
        let client = cluster.node(0)?.client();
        // The node may still be applying the rekey again after its restart.
        wait_until("the old share is rejected", WAIT_TIMEOUT, async || {
            expect_reason(client.unseal_for_recovery(&old_share).await, "INVALID_SHARE")
        })
        .await?;
        let error = expect_reason(submit_shares(&cluster, 0).await, "SEAL_PROVIDER")?;
        ensure!(error.contains("use -recover"), "{error}");
        ensure!(!recover(&cluster, 0).await?.sealed, "the node is sealed");
        expect_unseals_with(&mut cluster, 0, &third).await?;

        scenario.log("after disabling, the keys open an earlier snapshot but no later one");
        let client = cluster.client()?;
        let (earlier, term) = (save(&client).await?, client.key_status().await?.term);
        operator(&cluster, &["recovery-unseal", "disable"], "")?;
        ensure!(client.key_status().await?.term == term + 1, "expected one rotation");
        let later = save(&client).await?;
        expect_unseals_with(&mut cluster, 0, &third).await?;
        let mut holder = start_with_seal(scenario, "holder", 1, &other).await?;
        expect_reason(restore_for_recovery(&holder, &later).await, DISABLED)?;
        restore_for_recovery(&holder, &earlier).await?;
        holder.keys = cluster.keys.clone();
        recover(&holder, 0).await?;
        expect_seal(&holder, 0, "static").await?;
        // This cluster now has the earlier snapshot's keyring, and would use it if it could.
        expect_reason(restore(&holder.client()?, &later, true).await, "OTHER_SEAL").map(drop)
    });
}

#[test]
#[ignore = "system: elections"]
fn a_crash_leaves_the_old_seal_or_the_new_one() {
    run(async |scenario| {
        let (old, new) = (static_seal(1, None), static_seal(2, None));
        let mut cluster = start_with_seal(scenario, "cluster", 1, &old).await?;
        enable(&cluster).await?;
        // Each attempt also shows that the recovery can be repeated after the last crash.
        for (failpoint, seal) in
            [("elected", &old), ("before_commit", &old), ("after_commit", &new)]
        {
            let action = format!("seal_recovery::{failpoint}=return");
            cluster.node_mut(0)?.environment.push(("FAILPOINTS".to_owned(), action));
            restart_with(&mut cluster, 0, &new).await?;
            cluster.node_mut(0)?.environment.pop();
            let client = cluster.node(0)?.client().with_retry_window(Duration::ZERO);
            let shares = cluster.keys()?.quorum();
            client.unseal_for_recovery(&shares[0]).await?;
            let last = client.unseal_for_recovery(&shares[1]).await;
            let exit = cluster.node_mut(0)?.process()?.wait_exit(WAIT_TIMEOUT);
            let exit = exit.map_err(|error| format!("{failpoint}: {error}: {last:?}"))?;
            ensure!(exit.code().is_none(), "{failpoint}: {exit}");
            expect_unseals_with(&mut cluster, 0, seal).await?;
            ensure!(cluster.node(0)?.status().await?.recovery_unseal, "it is no longer enabled");
        }
        Ok(())
    });
}
