//! A restore is rejected if the cluster could not unseal the restored state.

use tenure_client::proto::{RekeyTarget, StartRekeyRequest};
use tenure_client::{Code, Health};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use super::{read_state, restore, save};
use crate::seal::auto_unseal::{first_node_log, init_auto_unsealed};
use crate::{TestResult, run};

/// Returns a static seal stanza. Each key has the ID `key-N` and consists of the byte N.
pub fn static_seal(current: u8, previous: Option<u8>) -> String {
    let key = |role: &str, n: u8| {
        format!("  {role}_key_id = \"key-{n}\"\n  {role}_key = \"{}\"\n", hex::encode([n; 32]))
    };
    let previous = previous.map(|n| key("previous", n)).unwrap_or_default();
    format!("seal \"static\" {{\n{}{previous}}}\n", key("current", current))
}

async fn start_with_key(scenario: &Scenario, key: u8) -> TestResult<ServerCluster> {
    let options = ServerOptions { extra_config: static_seal(key, None), ..ServerOptions::new(1)? };
    let name = format!("key-{key}");
    let (dir, logs) = (scenario.dir().join(&name), scenario.logs().join(&name));
    let mut cluster = ServerCluster::spawn(&dir, &logs, options).await?;
    init_auto_unsealed(&mut cluster).await?;
    Ok(cluster)
}

async fn restart_with(cluster: &mut ServerCluster, seal: String) -> TestResult {
    cluster.options.extra_config = seal;
    cluster.restart(0).await?;
    cluster.node(0)?.wait_health("tenure.active", Health::Serving).await?;
    Ok(())
}

async fn expect_rejected(cluster: &ServerCluster, file: &[u8], message: &str) -> TestResult {
    let root = cluster.client()?;
    let before = read_state(&root).await?;
    let error = restore(&root, file, true).await.err().ok_or("the snapshot was restored")?;
    let is_expected = error.code() == Code::FailedPrecondition
        && error.reason() == Some("OTHER_SEAL")
        && error.to_string().contains(message);
    ensure!(is_expected, "{error}");
    ensure!(read_state(&root).await? == before, "the state changed");
    Ok(())
}

#[test]
fn a_snapshot_of_another_seal_is_rejected() {
    run(async |scenario| {
        let options = ServerOptions::new(1)?;
        let shamir = ServerCluster::start(scenario.dir(), &scenario.logs(), options).await?;
        let source = start_with_key(scenario, 1).await?;
        let mut target = start_with_key(scenario, 2).await?;
        let (shamir_snapshot, source_snapshot) =
            (save(&shamir.client()?).await?, save(&source.client()?).await?);
        let message = r#"seal "shamir" but this cluster uses seal "static""#;
        expect_rejected(&target, &shamir_snapshot, message).await?;
        let message = r#"seal "static" but this cluster uses seal "shamir""#;
        expect_rejected(&shamir, &source_snapshot, message).await?;
        expect_rejected(&target, &source_snapshot, "cannot decrypt the root key").await?;

        scenario.log("with access to the snapshot's key, the restore succeeds");
        restart_with(&mut target, static_seal(2, Some(1))).await?;
        restore(&target.client()?, &source_snapshot, true).await?;
        let client = target.node(0)?.client_with_token(&source.root());
        wait_until("the restored state is served", WAIT_TIMEOUT, async || {
            client.lookup_self().await
        })
        .await?;
        Ok(())
    });
}

/// The root key was replaced after the snapshot, and the seal key that wrapped it is gone.
#[test]
fn own_snapshot_is_restorable_after_seal_key_rotation() {
    run(async |scenario| {
        let mut cluster = start_with_key(scenario, 1).await?;
        let file = save(&cluster.client()?).await?;
        let root = cluster.client()?;
        let rekey = root.start_rekey(StartRekeyRequest::default()).await?;
        for share in cluster.keys()?.quorum() {
            root.update_rekey(RekeyTarget::Root, &rekey.nonce, share).await?;
        }
        restart_with(&mut cluster, static_seal(2, Some(1))).await?;
        wait_until("the root key is rewrapped", WAIT_TIMEOUT, async || {
            ensure!(first_node_log(&mut cluster)?.contains("rewrapped the root key"), "not yet");
            Ok(())
        })
        .await?;
        restart_with(&mut cluster, static_seal(2, None)).await?;
        restore(&cluster.client()?, &file, true).await?;
        restart_with(&mut cluster, static_seal(2, None)).await
    });
}
