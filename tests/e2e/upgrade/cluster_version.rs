//! Raises the cluster version, which gates new features and storage formats, of a cluster that an
//! earlier release created.

use std::io::Cursor;

use prost::Message;
use tenure_client::{Client, Error};
use tenure_core::cluster_version::{ClusterVersion, RAISE_COMMAND};
use tenure_proto::internal::Identity;
use tenure_tests::server_cluster::{Outcome, ServerCluster, WAIT_TIMEOUT, wait_until};

use super::fixture::Fixture;
use crate::http_client::Http;
use crate::operations::backup::seals::static_seal;
use crate::seal::migration::{migrate, restart_with, submit_shares};
use crate::{create_token, ensure, run, text, token_request};

const CURRENT: u32 = ClusterVersion::CURRENT.get();

#[test]
fn a_raise_needs_every_member_and_reaches_sealed_ones() {
    let name = "upgrade::cluster_version::a_raise_needs_every_member_and_reaches_sealed_ones";
    run(name, async |scenario| {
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
        ensure(error.contains(&unreachable), || error)?;
        cluster.restart(sealed).await?;
        expect_version(&cluster, 1, CURRENT).await?;

        let raised = client.raise_cluster_version().await.map_err(text)?;
        let versions = (raised.previous_version, raised.cluster_version);
        ensure(versions == (1, CURRENT), || format!("{raised:?}"))?;
        expect_version(&cluster, CURRENT, 0).await
    });
}

#[test]
fn a_newer_snapshot_needs_the_raise_and_an_older_one_does_not_undo_it() {
    let name = "upgrade::cluster_version::a_newer_snapshot_needs_the_raise";
    run(name, async |scenario| {
        let fixture = Fixture::load("e46b3b3-static");
        let mut cluster = fixture.open_data_directory(scenario).await?;
        let (client, root) = (cluster.client()?, cluster.root());
        let policy = r#"path "sys/cluster-version/raise" { capabilities = ["update"] }"#;
        client.write_policy("service", policy).await.map_err(text)?;
        let (token, _) = create_token(&client, token_request("no sudo")).await?;
        let denied = cluster.node(0)?.client_with_token(&token);
        expect_error(denied.raise_cluster_version().await, "SUDO_REQUIRED")?;

        let mut http = Http::plain(cluster.node(0)?.api, root.expose()).await?;
        for previous in [1, CURRENT] {
            let raised = http
                .request("POST", "sys/cluster-version/raise", "")
                .await?;
            let data = &raised.json()["data"];
            let is_raised = data["cluster_version"] == CURRENT;
            ensure(is_raised && data["previous_version"] == previous, || {
                format!("{raised:?}")
            })?;
        }
        let status = http.request("GET", "sys/cluster-version", "").await?;
        let supported = &status.json()["data"]["supported_versions"];
        ensure(supported["node-1"] == CURRENT, || format!("{status:?}"))?;
        let mut newer = Vec::new();
        let mut stream = client.save_snapshot().await.map_err(text)?;
        while let Some(chunk) = stream.next_chunk().await.map_err(text)? {
            newer.extend_from_slice(chunk.as_ref());
        }
        restore(&client, fixture.snapshot()).await.map_err(text)?;
        expect_version(&cluster, CURRENT, 0).await?;
        cluster.node_mut(0)?.kill();

        let fixture = Fixture::load("b3874eb5-static");
        let cluster = fixture.open_data_directory(scenario).await?;
        let restored = restore(&cluster.client()?, newer).await;
        let error = expect_error(restored, "CLUSTER_VERSION_TOO_LOW")?;
        ensure(error.contains(RAISE_COMMAND), || error)?;
        expect_version(&cluster, 4, CURRENT).await
    });
}

#[test]
fn a_seal_migration_needs_the_raise() {
    let name = "upgrade::cluster_version::a_seal_migration_needs_the_raise";
    run(name, async |scenario| {
        let fixture = Fixture::load("e46b3b3-shamir");
        let mut cluster = fixture.open_data_directory(scenario).await?;
        let stanza = static_seal(1, None);
        restart_with(&mut cluster, 0, &stanza).await?;
        expect_error(submit_shares(&cluster, 0).await, "CLUSTER_VERSION_TOO_LOW")?;
        restart_with(&mut cluster, 0, "").await?;
        cluster.unseal(0).await?;
        let raised = cluster.client()?.raise_cluster_version().await;
        raised.map_err(text)?;
        migrate(&mut cluster, "", &stanza).await
    });
}

async fn restore(client: &Client, snapshot: Vec<u8>) -> Result<(), Error> {
    let open = move || Ok(Cursor::new(snapshot.clone()));
    client.restore_snapshot(true, open).await.map(drop)
}

/// Returns the message of an error with this reason.
fn expect_error<T>(result: Result<T, Error>, reason: &str) -> Outcome<String> {
    match result {
        Err(error) if error.reason() == Some(reason) => Ok(error.to_string()),
        Err(error) => Err(format!("expected {reason}: {error}")),
        Ok(_) => Err(format!("expected {reason}, but the call succeeded")),
    }
}

/// Waits until each node's status and identity file show this version and pending version.
async fn expect_version(cluster: &ServerCluster, version: u32, pending: u32) -> Outcome<()> {
    for node in &cluster.nodes {
        wait_until(&node.name, WAIT_TIMEOUT, async || {
            let ha = node.status().await.map_err(text)?.ha.unwrap_or_default();
            let file = std::fs::read(node.data.join("node")).map_err(text)?;
            let format = Identity::decode(file.as_slice()).map_err(text)?.format;
            let found = (ha.cluster_version, ha.pending_cluster_version, format);
            ensure(found == (version, pending, version), || {
                format!("{found:?}")
            })
        })
        .await?;
    }
    Ok(())
}
