//! Seal migration on a single node: in each direction, through the CLI, HTTP and gRPC, and with the
//! mistakes that an operator can make.

use serde_json::json;
use tenure_client::proto::{RekeyTarget, StartRekeyRequest};
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, WAIT_TIMEOUT, tenure_binary, wait_until,
};

use super::{
    disabled, expect_reason, expect_seal, expect_unseals_with, migrate, restart_with, submit_shares,
};
use crate::http_client::Http;
use crate::operations::backup::seals::static_seal;
use crate::operations::backup::{restore, save};
use crate::seal::transit::TransitServer;
use crate::{TestResult, run, run_with_input, start};

#[test]
fn from_key_shares_through_two_providers_and_back() {
    run(async |scenario| {
        let server = TransitServer::start(scenario).await?;
        server.issue_token(true).await?;
        let (key_file, transit) = (static_seal(1, None), server.stanza("unseal")?);
        let options = ServerOptions { tls: false, ..ServerOptions::new(1)? };
        let mut cluster = start(scenario, options).await?;
        let shamir_snapshot = save(&cluster.client()?).await?;

        scenario.log("key shares to static, with the CLI");
        restart_with(&mut cluster, 0, &key_file).await?;
        migrate_with_cli(&cluster)?;
        expect_seal(&cluster, 0, "static").await?;
        expect_unseals_with(&mut cluster, 0, &key_file).await?;
        let restored = restore(&cluster.client()?, &shamir_snapshot, true).await;
        expect_reason(restored, "OTHER_SEAL")?;
        let static_snapshot = save(&cluster.client()?).await?;

        scenario.log("static to transit, over HTTP");
        restart_with(&mut cluster, 0, &(disabled(&key_file) + &transit)).await?;
        migrate_over_http(&cluster).await?;
        expect_seal(&cluster, 0, "transit").await?;
        expect_unseals_with(&mut cluster, 0, &transit).await?;

        scenario.log("a snapshot of the old provider is restored under the new one");
        restore(&cluster.client()?, &static_snapshot, true).await?;
        expect_unseals_with(&mut cluster, 0, &transit).await?;

        scenario.log("transit to key shares, with the recovery keys of a rekey");
        super::cluster::rekey(&mut cluster, RekeyTarget::Recovery).await?;
        migrate(&mut cluster, &transit, "").await?;
        let plan = StartRekeyRequest {
            target: RekeyTarget::Recovery.into(),
            shares: 1,
            threshold: 1,
            ..StartRekeyRequest::default()
        };
        expect_reason(cluster.client()?.start_rekey(plan).await, "NO_SUCH_SHARES").map(drop)
    });
}

fn migrate_with_cli(cluster: &ServerCluster) -> TestResult {
    for (number, share) in (1..).zip(cluster.keys()?.quorum()) {
        let mut command = tenure_tests::command(tenure_binary()?);
        command.env("TENURE_ADDR", cluster.node(0)?.url());
        command.args(["operator", "unseal", "-migrate", "-"]);
        let output = run_with_input(&mut command, &hex::encode(share))?;
        let table = String::from_utf8_lossy(&output.stdout);
        let shows_progress =
            table.contains("Seal Migration in Progress") && table.contains(&format!("{number}/3"));
        ensure!(output.status.success() && (shows_progress || number == 3), "{output:?}");
    }
    Ok(())
}

async fn migrate_over_http(cluster: &ServerCluster) -> TestResult {
    let mut http = Http::plain(cluster.node(0)?.api, "").await?;
    let status = http.request("GET", "sys/seal-status", "").await?.json();
    let is_pending = status["migration"] == true && status["sealed"] == true;
    ensure!(is_pending && status["type"] == "static", "{status}");
    for share in cluster.keys()?.quorum() {
        for (migrate, code) in [(false, 400), (true, 200)] {
            let body = json!({"key": hex::encode(share), "migrate": migrate}).to_string();
            http.request("PUT", "sys/unseal", &body).await?.must_be(code)?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "system: real time"]
fn mistakes_change_nothing() {
    run(async |scenario| {
        let mut cluster = crate::single_node(scenario).await?;
        let (client, share) = (cluster.node(0)?.client(), cluster.keys()?.shares[0].clone());
        let missing_file = |id: &str| {
            let path = scenario.dir().join("missing.key");
            format!(
                "seal \"static\" {{\n  current_key_id = \"{id}\"\n  current_key = \"file://{}\"\n}}\n",
                path.display()
            )
        };

        scenario.log("-migrate without a new seal");
        restart_with(&mut cluster, 0, "").await?;
        expect_reason(submit_shares(&cluster, 0).await, "NO_SEAL_MIGRATION")?;

        scenario.log("no -migrate, a foreign share, and a new seal that does not work");
        restart_with(&mut cluster, 0, &missing_file("new")).await?;
        client.seal_status().await?;
        expect_reason(client.unseal(&share).await, "SEAL_MIGRATION_PENDING")?;
        // Until the restarted node has a leader, it cannot rule out that an unknown share comes
        // from a rekey that it has not applied yet.
        wait_until("the foreign share is rejected", WAIT_TIMEOUT, async || {
            expect_reason(client.unseal_for_migration(&[7; 33]).await, "INVALID_SHARE")
        })
        .await?;
        let error = expect_reason(submit_shares(&cluster, 0).await, "SEAL_PROVIDER")?;
        ensure!(error.contains("the new seal failed"), "{error}");
        expect_unseals_with(&mut cluster, 0, "").await?;

        scenario.log("recovery keys cannot replace the old provider");
        let stanza = static_seal(1, None);
        migrate(&mut cluster, "", &stanza).await?;
        restart_with(&mut cluster, 0, &disabled(&missing_file("key-1"))).await?;
        client.seal_status().await?;
        let error = expect_reason(submit_shares(&cluster, 0).await, "SEAL_PROVIDER")?;
        ensure!(error.contains("the old seal failed"), "{error}");
        expect_unseals_with(&mut cluster, 0, &stanza).await
    });
}
