//! The operator's raise of the cluster version, from the minimum to the current one.

use prost::Message;
use tenure_core::cluster_version::{ClusterVersion, RAISE_COMMAND};
use tenure_proto::internal::Identity;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use super::fixture::Fixture;
use crate::http_client::Http;
use crate::operations::backup::{restore, save};
use crate::seal::migration::expect_reason;
use crate::{TestResult, create_token, run, token_request};

const MINIMUM: u32 = ClusterVersion::MINIMUM.get();
const CURRENT: u32 = ClusterVersion::CURRENT.get();

#[test]
#[ignore = "system: elections"]
fn a_raise_needs_every_member_and_reaches_sealed_ones() {
    run(async |scenario| {
        // The joining nodes replicate a log that starts below the minimum version.
        let fixture = Fixture::load("e46b3b3-shamir");
        let mut cluster = fixture.open_data_directory(scenario).await?;
        for index in [1, 2] {
            cluster.add_node().await?;
            fixture.set_clock(&cluster, index)?;
            cluster.unseal(index).await?;
        }
        cluster.wait_converged().await?;
        expect_version(&cluster, MINIMUM, CURRENT).await?;

        let active = cluster.wait_active().await?;
        let [standby, sealed] = crate::other_nodes_of(active);
        let client = cluster.root_at(standby)?;
        cluster.node_mut(sealed)?.kill();
        let error = expect_reason(client.raise_cluster_version().await, "MEMBERS_NOT_READY")?;
        let unreachable = format!("{} is unreachable", cluster.node(sealed)?.name);
        ensure!(error.contains(&unreachable), "{error}");
        cluster.restart(sealed).await?;
        expect_version(&cluster, MINIMUM, CURRENT).await?;

        let raised = client.raise_cluster_version().await?;
        let versions = (raised.previous_version, raised.cluster_version);
        ensure!(versions == (MINIMUM, CURRENT), "{raised:?}");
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
        expect_reason(denied.raise_cluster_version().await, "SUDO_REQUIRED")?;

        let mut http = Http::plain(cluster.node(0)?.api, root.expose()).await?;
        for previous in [MINIMUM, CURRENT] {
            let raised = http.request("POST", "sys/cluster-version/raise", "").await?;
            let data = &raised.json()["data"];
            let is_raised = data["cluster_version"] == CURRENT;
            ensure!(is_raised && data["previous_version"] == previous, "{raised:?}");
        }
        let status = http.request("GET", "sys/cluster-version", "").await?;
        let supported = &status.json()["data"]["supported_versions"];
        ensure!(supported["node-1"] == CURRENT, "{status:?}");
        let newer = save(&client).await?;
        restore(&client, &fixture.snapshot(), true).await?;
        expect_version(&cluster, CURRENT, 0).await?;
        cluster.node_mut(0)?.kill();

        let fixture = Fixture::load("01862f73-static");
        let cluster = fixture.open_data_directory(scenario).await?;
        let restored = restore(&cluster.client()?, &newer, true).await;
        let error = expect_reason(restored, "CLUSTER_VERSION_TOO_LOW")?;
        ensure!(error.contains(RAISE_COMMAND), "{error}");
        expect_version(&cluster, MINIMUM, CURRENT).await
    });
}

#[test]
fn a_feature_of_the_current_version_needs_the_raise() {
    run(async |scenario| {
        let cluster = Fixture::load("01862f73-static").open_data_directory(scenario).await?;
        let mut http = Http::plain(cluster.node(0)?.api, cluster.root().expose()).await?;
        let barred_login = format!("identity/entity-alias/barred/{}", "0".repeat(64));

        let rejected = http.request("DELETE", &barred_login, "").await?.must_be(400)?;
        ensure!(rejected.body.contains(RAISE_COMMAND), "{rejected:?}");

        cluster.client()?.raise_cluster_version().await?;
        http.request("DELETE", &barred_login, "").await?.must_be(204).map(drop)
    });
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
