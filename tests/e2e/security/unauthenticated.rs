//! Unauthenticated clients and copied configurations cannot keep a node sealed, evict a member or
//! obtain the stored root key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use prost::Message;
use tenure_client::{Client, Code, Health};
use tenure_core::{barrier::RootKey, seal::open_stored, state::StoredRootKey, types::Secret};
use tenure_proto::internal::{
    ChallengeRequest, JoinChallenge, join_service_client::JoinServiceClient,
};
use tenure_raft::identity::NodeKey;
use tenure_raft::peers::{JoinPin, Peers};
use tenure_raft::tls::PeerTlsOptions;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use crate::seal::auto_unseal::{init_auto_unsealed, static_seal_options};
use crate::{TestResult, create_token, run, stable_cluster, token_request};

/// Number of clients that continuously submit invalid shares.
const FLOOD_CLIENTS: usize = 8;
/// The delay between the share holders' submissions.
const HOLDER_INTERVAL: Duration = Duration::from_millis(300);

/// A flood of invalid shares, which stops on drop.
struct ShareFlood {
    stop: Arc<AtomicBool>,
    sent: Arc<AtomicU64>,
}

impl ShareFlood {
    fn start(client: &Client) -> Self {
        let flood = Self { stop: Arc::default(), sent: Arc::default() };
        for sender in 0..FLOOD_CLIENTS {
            let client = client.with_retry_window(Duration::ZERO);
            let (stop, sent) = (Arc::clone(&flood.stop), Arc::clone(&flood.sent));
            tokio::spawn(async move {
                let mut share = [0; 33];
                while !stop.load(Ordering::Relaxed) {
                    let number = sent.fetch_add(1, Ordering::Relaxed);
                    share[..8].copy_from_slice(&number.to_be_bytes());
                    share[32] = sender as u8 + 1;
                    let _ = client.unseal(&share).await;
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            });
        }
        flood
    }
}

impl Drop for ShareFlood {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Three holders each submit their share once, during a flood of invalid shares.
async fn unseal_during_flood(cluster: &ServerCluster, index: usize) -> TestResult {
    let client = cluster.node(index)?.client();
    let flood = ShareFlood::start(&client);
    wait_until("the flood is running", WAIT_TIMEOUT, async || {
        let sent = flood.sent.load(Ordering::Relaxed);
        ensure!(sent > 200, "{sent} sent");
        Ok(())
    })
    .await?;
    let mut progress = 0;
    for share in cluster.keys()?.quorum() {
        let status = client.unseal(share).await?;
        progress += 1;
        ensure!(
            !status.sealed || status.progress == progress,
            "after {progress} valid shares: {status:?}"
        );
        tokio::time::sleep(HOLDER_INTERVAL).await;
    }
    let status = client.seal_status().await?;
    ensure!(!status.sealed, "{status:?}");
    Ok(())
}

/// Invalid shares from the holders' own address do not disturb unsealing, on a member or on a
/// joining node. Each holder submits only once.
#[test]
#[ignore = "system: real time"]
fn invalid_shares_do_not_disturb_unsealing() {
    run(async |scenario| {
        let options = ServerOptions::new(1)?;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        cluster.init(5, 3).await?;
        let invalid_share = cluster.node(0)?.client().unseal(&[7; 33]).await;
        let code = invalid_share.err().map(|error| error.code());
        ensure!(code == Some(Code::InvalidArgument), "{code:?}");
        unseal_during_flood(&cluster, 0).await?;
        scenario.log("the first node is unsealed");
        let new = cluster.add_node().await?;
        wait_until("the new node found the cluster", WAIT_TIMEOUT, async || {
            let status = cluster.node(new)?.status().await?;
            ensure!(status.threshold == 3, "{status:?}");
            Ok(())
        })
        .await?;
        unseal_during_flood(&cluster, new).await?;
        Ok(cluster.wait_converged().await?)
    });
}

/// Right after init, a script submits each share once to each node in turn. No share is lost.
#[test]
#[ignore = "system: real time"]
fn nodes_unseal_in_sequence_without_retries() {
    run(async |scenario| {
        let options = ServerOptions::new(3)?;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        cluster.init(5, 3).await?;
        for node in &cluster.nodes {
            let client = node.client().with_retry_window(Duration::ZERO);
            let mut sealed = true;
            for share in cluster.keys()?.quorum() {
                let submitted = client.unseal(share).await;
                sealed = submitted.map_err(|error| format!("{}: {error}", node.name))?.sealed;
            }
            ensure!(!sealed, "{} is sealed", node.name);
        }
        Ok(cluster.wait_converged().await?)
    });
}

/// A new node with the name of a live member is rejected and reports why. Once that member is dead,
/// the new node replaces it.
#[test]
#[ignore = "system: real time"]
fn duplicate_name_does_not_evict_a_live_member() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let victim = cluster.standby().await?;
        let name = cluster.node(victim)?.name.clone();
        let before = cluster.member(victim).await?;
        let copy = cluster.add_node().await?;
        cluster.node_mut(copy)?.name = name.clone();
        cluster.restart(copy).await?;
        let client = cluster.node(copy)?.client();
        let mut error = None;
        for share in cluster.keys()?.quorum() {
            error = client.unseal(share).await.err();
        }
        let error = error.ok_or("the copy joined")?;
        ensure!(
            error.reason() == Some("JOIN_REFUSED") && error.to_string().contains(&name),
            "{error}"
        );
        let status = client.seal_status().await?;
        ensure!(status.join_error.contains(&name), "{status:?}");
        let members = cluster.members().await?.members;
        let is_still_member = members.iter().any(|member| member.node_id == before.node_id);
        ensure!(members.len() == 3 && is_still_member, "{before:?} isn't among {members:?}");
        let victim_node = cluster.node(victim)?;
        victim_node.wait_health("tenure.ready", Health::Serving).await?;
        create_token(&cluster.root_at(victim)?, token_request("through-the-living")).await?;
        let active = cluster.wait_active().await?;
        cluster.node(active)?.wait_for_log("uses the name of a running member").await?;
        scenario.log("the live member was kept");

        cluster.node_mut(victim)?.kill();
        cluster.unseal(copy).await?;
        Ok(wait_until("the new node replaces the dead one", WAIT_TIMEOUT, async || {
            let members = cluster.members().await?.members;
            let is_gone = members.iter().all(|member| member.node_id != before.node_id);
            ensure!(is_gone && members.len() == 3, "{members:?}");
            Ok(())
        })
        .await?)
    });
}

/// Requests a join challenge as a non-member, and decrypts it with the seal provider's key.
async fn decrypt_join_challenge(
    scenario: &Scenario,
    cluster: &ServerCluster,
    index: usize,
) -> TestResult<RootKey> {
    let dir = scenario.dir().join(format!("stranger{index}"));
    std::fs::create_dir_all(&dir)?;
    let key = Arc::new(NodeKey::load_or_create(&dir)?);
    let peers = Peers::new(key, PeerTlsOptions::default())?;
    let address = cluster.node(index)?.peer.to_string();
    let joined = peers.join_channel(&address, JoinPin::Unpinned).await;
    let (channel, _) = joined?;
    let challenge_data = JoinServiceClient::new(channel).challenge(ChallengeRequest {}).await;
    let challenge_data = challenge_data?.into_inner().challenge;
    // The first byte is the format version.
    let challenge_data = JoinChallenge::decode(challenge_data.slice(1..))?;
    let stored = StoredRootKey::from_bytes(&challenge_data.provider_key).ok_or("no sealed key")?;
    let key = Secret::new([7; 32]);
    Ok(open_stored(&key, &stored.sealed)?)
}

/// With auto-unseal, a non-member that has the seal provider's key can decrypt a join challenge,
/// but finds only a random key in it. That key differs between nodes, so it is not the root key.
/// The non-member can still join, and the cluster logs a warning, unless a join token is required.
#[test]
#[ignore = "system: elections"]
fn join_challenge_does_not_reveal_the_root_key() {
    run(async |scenario| {
        let options = static_seal_options(scenario.dir(), 2)?;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        init_auto_unsealed(&mut cluster).await?;
        cluster.wait_converged().await?;
        let challenge_data = [
            decrypt_join_challenge(scenario, &cluster, 0).await?,
            decrypt_join_challenge(scenario, &cluster, 1).await?,
        ];
        ensure!(challenge_data[0] != challenge_data[1], "both nodes returned the same key");
        let warning = "admitted a new node that has access to the seal provider";
        cluster.node(0)?.wait_for_log(warning).await?;

        cluster.options.storage = "  join_token_required = true\n".into();
        for index in 0..2 {
            cluster.restart(index).await?;
        }
        cluster.wait_converged().await?;
        let new = cluster.add_node().await?;
        wait_until("the new node is rejected", WAIT_TIMEOUT, async || {
            let status = cluster.node(new)?.status().await?;
            ensure!(status.join_error.contains("join token"), "{status:?}");
            Ok(())
        })
        .await?;
        let token = cluster.client()?.create_join_token(None).await;
        let token = token?.token;
        let peers = vec![cluster.node(0)?.peer.to_string()];
        let client = cluster.node(new)?.client();
        client.join(&peers, Some(&token)).await?;
        Ok(cluster.wait_converged().await?)
    });
}
