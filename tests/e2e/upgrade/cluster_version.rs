//! Raises the cluster version, which gates new features and storage formats, of a cluster that an
//! earlier release created.

use std::io::Cursor;

use prost::Message;
use tenure_client::{Client, Error};
use tenure_core::cluster_version::{ClusterVersion, RAISE_COMMAND};
use tenure_proto::internal::Identity;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use super::fixture::Fixture;
use crate::cli::generic_commands::Shell;
use crate::http_client::Http;
use crate::operations::backup::seals::static_seal;
use crate::seal::cloud::MockCloud;
use crate::seal::migration::{disabled, migrate, restart_with, submit_shares};
use crate::{TestResult, create_token, run, token_request};

const CURRENT: u32 = ClusterVersion::CURRENT.get();

#[test]
#[ignore = "system: elections"]
fn a_raise_needs_every_member_and_reaches_sealed_ones() {
    run(async |scenario| {
        let fixture = Fixture::load("e46b3b3-shamir");
        let mut cluster = fixture.open_data_directory(scenario).await?;
        for index in [1, 2] {
            cluster.add_node().await?;
            fixture.set_clock(&cluster, index)?;
            cluster.unseal(index).await?;
        }
        cluster.wait_converged().await?;
        expect_version(&cluster, 1, CURRENT).await?;

        let active = cluster.wait_active().await?;
        let [standby, sealed] = crate::other_nodes_of(active);
        let client = cluster.root_at(standby)?;
        cluster.node_mut(sealed)?.kill();
        let error = expect_error(client.raise_cluster_version().await, "MEMBERS_NOT_READY")?;
        let unreachable = format!("{} is unreachable", cluster.node(sealed)?.name);
        ensure!(error.contains(&unreachable), "{error}");
        cluster.restart(sealed).await?;
        expect_version(&cluster, 1, CURRENT).await?;

        let raised = client.raise_cluster_version().await?;
        let versions = (raised.previous_version, raised.cluster_version);
        ensure!(versions == (1, CURRENT), "{raised:?}");
        expect_version(&cluster, CURRENT, 0).await
    });
}

#[test]
fn a_newer_snapshot_needs_the_raise_and_an_older_one_does_not_undo_it() {
    run(async |scenario| {
        let fixture = Fixture::load("e46b3b3-static");
        let mut cluster = fixture.open_data_directory(scenario).await?;
        let (client, root) = (cluster.client()?, cluster.root());
        let policy = r#"path "sys/cluster-version/raise" { capabilities = ["update"] }"#;
        client.write_policy("service", policy).await?;
        let (token, _) = create_token(&client, token_request("no sudo")).await?;
        let denied = cluster.node(0)?.client_with_token(&token);
        expect_error(denied.raise_cluster_version().await, "SUDO_REQUIRED")?;

        let mut http = Http::plain(cluster.node(0)?.api, root.expose()).await?;
        for previous in [1, CURRENT] {
            let raised = http.request("POST", "sys/cluster-version/raise", "").await?;
            let data = &raised.json()["data"];
            let is_raised = data["cluster_version"] == CURRENT;
            ensure!(is_raised && data["previous_version"] == previous, "{raised:?}");
        }
        let status = http.request("GET", "sys/cluster-version", "").await?;
        let supported = &status.json()["data"]["supported_versions"];
        ensure!(supported["node-1"] == CURRENT, "{status:?}");
        let mut newer = Vec::new();
        let mut stream = client.save_snapshot().await?;
        while let Some(chunk) = stream.next_chunk().await? {
            newer.extend_from_slice(chunk.as_ref());
        }
        restore(&client, fixture.snapshot()).await?;
        expect_version(&cluster, CURRENT, 0).await?;
        cluster.node_mut(0)?.kill();

        let fixture = Fixture::load("b3874eb5-static");
        let cluster = fixture.open_data_directory(scenario).await?;
        let restored = restore(&cluster.client()?, newer).await;
        let error = expect_error(restored, "CLUSTER_VERSION_TOO_LOW")?;
        ensure!(error.contains(RAISE_COMMAND), "{error}");
        expect_version(&cluster, 4, CURRENT).await
    });
}

#[test]
fn creating_a_namespace_needs_the_raise() {
    run(async |scenario| {
        let cluster = Fixture::load("251fe6f3-static").open_data_directory(scenario).await?;
        let mut http = Http::plain(cluster.node(0)?.api, cluster.root().expose()).await?;

        let rejected = http.request("POST", "sys/namespaces/shop", "").await?.must_be(400)?;
        ensure!(rejected.body.contains(RAISE_COMMAND), "{rejected:?}");
        http.in_namespace("shop").request("GET", "kv/app", "").await?.must_be(403)?;

        cluster.client()?.raise_cluster_version().await?;
        http.in_namespace("").request("POST", "sys/namespaces/shop", "").await?.must_be(200)?;
        http.in_namespace("shop").request("GET", "kv/app", "").await?.must_be(404)?;
        Ok(())
    });
}

#[test]
fn applying_a_quotas_inheritance_needs_the_raise() {
    run(async |scenario| {
        let cluster = Fixture::load("251fe6f3-static").open_data_directory(scenario).await?;
        let client = cluster.client()?;
        let root = Shell::new(&cluster, 0, scenario.dir())?;

        let policy = r#"path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }
            path "sys/cluster-version" { capabilities = ["deny"] }"#;
        client.write_policy("service", policy).await?;
        let mut limited = Shell::new(&cluster, 0, scenario.dir())?;
        limited.token = root.run_ok(&["token", "create", "-policy=service", "-field=token"])?;

        let file = scenario.dir().join("quota.hcl").display().to_string();
        let declare = |fields: &str| {
            let block = format!(r#"resource "sys/quotas/rate-limit/a" {{ rate = 9999 {fields} }}"#);
            std::fs::write(&file, block)
        };

        for fields in ["inheritable = false", r#"path = "shop/" inheritable = true"#] {
            declare(fields)?;

            for (shell, command) in [(&root, "plan"), (&limited, "apply")] {
                let output = shell.run(&[command, &file], "")?;
                let error = String::from_utf8_lossy(&output.stderr);
                ensure!(!output.status.success() && error.contains(RAISE_COMMAND), "{output:?}");
            }
        }

        declare("inheritable = true")?;
        root.run_ok(&["apply", &file])?;

        client.raise_cluster_version().await?;
        declare("inheritable = false")?;
        root.run_ok(&["apply", &file]).map(drop)
    });
}

#[test]
fn a_seal_migration_needs_the_raise() {
    run(async |scenario| {
        let fixture = Fixture::load("e46b3b3-shamir");
        let mut cluster = fixture.open_data_directory(scenario).await?;
        let stanza = static_seal(1, None);
        restart_with(&mut cluster, 0, &stanza).await?;
        expect_error(submit_shares(&cluster, 0).await, "CLUSTER_VERSION_TOO_LOW")?;
        restart_with(&mut cluster, 0, "").await?;
        cluster.unseal(0).await?;
        cluster.client()?.raise_cluster_version().await?;
        migrate(&mut cluster, "", &stanza).await
    });
}

#[test]
#[ignore = "system: other programs"]
fn the_cloud_seals_and_recovery_unseal_need_the_raise() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;
        let mut cluster = Fixture::load("b3874eb5-static").open_data_directory(scenario).await?;
        let old = cluster.options.extra_config.clone();
        let started = cluster.client()?.start_recovery_unseal_setup().await;
        expect_error(started, "CLUSTER_VERSION_TOO_LOW")?;
        for new in [mock.gcp(&[]), mock.azure(&[])] {
            restart_with(&mut cluster, 0, &(disabled(&old) + &new)).await?;
            expect_error(submit_shares(&cluster, 0).await, "CLUSTER_VERSION_TOO_LOW")?;
        }
        restart_with(&mut cluster, 0, &old).await?;
        cluster.wait_active().await?;
        cluster.client()?.raise_cluster_version().await?;
        cluster.client()?.start_recovery_unseal_setup().await?;
        migrate(&mut cluster, &old, &mock.gcp(&[])).await
    });
}

async fn restore(client: &Client, snapshot: Vec<u8>) -> Result<(), Error> {
    let open = move || Ok(Cursor::new(snapshot.clone()));
    client.restore_snapshot(true, open).await.map(drop)
}

/// Returns the message of an error with this reason.
fn expect_error<T>(result: Result<T, Error>, reason: &str) -> TestResult<String> {
    match result {
        Err(error) if error.reason() == Some(reason) => Ok(error.to_string()),
        Err(error) => Err(failure!("expected {reason}: {error}")),
        Ok(_) => Err(failure!("expected {reason}, but the call succeeded")),
    }
}

/// Waits until each node's status and identity file show this version and pending version.
async fn expect_version(cluster: &ServerCluster, version: u32, pending: u32) -> TestResult {
    for node in &cluster.nodes {
        wait_until(&node.name, WAIT_TIMEOUT, async || {
            let ha = node.status().await?.ha.unwrap_or_default();
            let file = std::fs::read(node.data.join("node"))?;
            let format = Identity::decode(file.as_slice())?.format;
            let found = (ha.cluster_version, ha.pending_cluster_version, format);
            ensure!(found == (version, pending, version), "{found:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
