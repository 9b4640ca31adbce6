//! No second cluster is founded, whatever is lost or started at the same time.

use std::io::Write;

use tenure_client::proto::InitRequest;

use super::*;
use crate::seal::auto_unseal::init_auto_unsealed;
use crate::{ALL_NODES, run};

/// Runs `operator init`, and returns the root token or the error's reason and message.
async fn init_manually(cluster: &ServerCluster, index: usize) -> Result<String, String> {
    let request = InitRequest { recovery_shares: 1, recovery_threshold: 1, ..Default::default() };
    match cluster.node(index)?.client().init_with(request).await {
        Ok(keys) => Ok(keys.root_token.expose().to_owned()),
        Err(error) => Err(format!("{}: {error}", error.reason().unwrap_or_default())),
    }
}

async fn ensure_init_blocked(cluster: &ServerCluster, index: usize, text: &str) -> TestResult {
    let error = init_manually(cluster, index).await.err().ok_or("a cluster was initialized")?;
    ensure!(error.starts_with("INIT_BLOCKED") && error.contains(text), "{error}");
    Ok(())
}

fn allow_manual_init(site: &Site) -> TestResult {
    let mut claim = fs::OpenOptions::new().append(true).open(site.root.join("claim"))?;
    Ok(writeln!(claim, "allow-manual-init")?)
}

#[test]
#[ignore = "system: elections"]
fn lost_volumes_wait_for_a_join_or_a_restore() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        site.offer_claim()?;
        let mut cluster = site.spawn(site.options(3, WAIVED, ADMIN_STANZA)?).await?;
        let first = wait_ready(&cluster, &ALL_NODES).await?;
        let mut admin = log_in(&cluster, 0).await?;
        wait_for_three_voters(&mut admin).await?;
        let snapshot = admin.download("/v1/sys/storage/raft/snapshot").await?;

        // The founder loses its volume while its peers are stopped.
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        lose_volume(&mut cluster, 0)?;
        cluster.restart(0).await?;
        wait_until_blocked(&cluster, CONSUMED).await?;
        allow_manual_init(&site)?;
        ensure_init_blocked(&cluster, 0, "did not confirm").await?;
        // Even an available claim does not suffice.
        site.offer_claim()?;
        wait_until_blocked(&cluster, "did not confirm that it is uninitialized").await?;
        for index in [1, 2] {
            cluster.restart(index).await?;
        }
        ensure!(wait_ready(&cluster, &ALL_NODES).await? == first, "a second cluster exists");
        let claim = site.wait_for_claim_state("recorded").await?;
        ensure!(claim["cluster_id"] == *first, "{claim}");

        // All volumes are lost.
        ALL_NODES.iter().try_for_each(|&index| lose_volume(&mut cluster, index))?;
        for index in ALL_NODES {
            cluster.restart(index).await?;
        }
        wait_until_blocked(&cluster, CONSUMED).await?;
        ensure_init_blocked(&cluster, 1, "append the line allow-manual-init").await?;
        allow_manual_init(&site)?;
        let root = init_manually(&cluster, 1).await?;
        wait_ready(&cluster, &ALL_NODES).await?;
        let consent = fs::read_to_string(site.root.join("claim"))?;
        ensure!(!consent.trim_end().ends_with("allow-manual-init"), "{consent}");
        let mut operator = Http::connect(&cluster, 1, &root).await?;
        let methods = operator.request("GET", "sys/auth", "").await?.must_be(200)?;
        ensure!(!methods.body.contains("userpass"), "a manual initialization was configured");
        let restored = operator.upload("POST", "/v1/sys/storage/raft/snapshot-force", &snapshot);
        restored.await?.must_be(204)?;
        let logged_in =
            wait_until("admin logs in", WAIT_TIMEOUT, async || log_in(&cluster, 0).await);
        logged_in.await?;
        wait_ready(&cluster, &ALL_NODES).await.map(drop)
    });
}

#[test]
#[ignore = "system: elections"]
fn only_a_member_with_a_quorum_withdraws_the_consent_to_a_manual_init() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        site.offer_claim()?;
        let voter_options = site.options(1, WAIVED, "")?;
        let mut cluster = site.spawn(voter_options.clone()).await?;
        wait_ready(&cluster, &[0]).await?;

        // A member reads the claim when it starts.
        allow_manual_init(&site)?;
        cluster.options.storage = "retry_join_as_non_voter = true\n".to_owned();
        let replica = cluster.add_node().await?;
        wait_ready(&cluster, &[0, replica]).await?;
        site.wait_for_claim_state("initialized").await?;

        lose_volume(&mut cluster, 0)?;
        cluster.node_mut(replica)?.kill();
        allow_manual_init(&site)?;
        restart_and_wait_for_claim_read(&site, &mut cluster, replica).await?;

        // A replica in `retry_join` is an obstacle, which the error names.
        cluster.options = voter_options.clone();
        cluster.restart(0).await?;
        let obstacle = format!("(peer {} belongs to a cluster)", cluster.node(replica)?.peer);
        wait_until("the error names the replica", WAIT_TIMEOUT, async || {
            ensure_init_blocked(&cluster, 0, &obstacle).await
        })
        .await?;

        let voter = cluster.node_mut(0)?;
        voter.kill();
        voter.configure(&[], &voter_options)?;
        voter.spawn(&voter_options, &site.logs)?;
        voter.wait_up().await?;

        init_manually(&cluster, 0).await?;
        wait_ready(&cluster, &[0]).await.map(drop)
    });
}

/// Starts a member with the claim hidden. Once the claim is back, the end of the resulting problem
/// shows that the member has processed it.
async fn restart_and_wait_for_claim_read(
    site: &Site,
    cluster: &mut ServerCluster,
    index: usize,
) -> TestResult {
    const FAILING: &str = "failed to record this cluster";

    fs::rename(site.root.join("claim"), site.root.join("hidden"))?;
    cluster.restart(index).await?;
    wait_for_problem(cluster, index, FAILING).await?;

    fs::rename(site.root.join("hidden"), site.root.join("claim"))?;
    Ok(wait_until("the member has read the claim", WAIT_TIMEOUT, async || {
        let problems = cluster.node(index)?.status().await?.problems;
        ensure!(!problems.iter().any(|problem| problem.text.contains(FAILING)), "{problems:?}");
        Ok(())
    })
    .await?)
}

#[test]
#[ignore = "system: elections"]
fn a_founder_that_lost_its_volume_never_continues() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        let mut cluster = site.spawn(site.options(1, WAIVED, "")?).await?;
        wait_until_blocked(&cluster, "it does not exist").await?;
        cluster.node_mut(0)?.kill();
        site.offer_claim()?;
        crash_founder_at(&mut cluster, "self_init::after_claim", 0)?;
        lose_volume(&mut cluster, 0)?;
        cluster.restart(0).await?;
        wait_until_blocked(&cluster, "has started to initialize").await?;
        ensure_init_blocked(&cluster, 0, CONSUMED).await?;

        site.offer_claim()?;
        wait_ready(&cluster, &[0]).await?;
        lose_volume(&mut cluster, 0)?;
        cluster.restart(0).await?;
        wait_until_blocked(&cluster, "a cluster has been founded before").await
    });
}

#[test]
#[ignore = "system: elections"]
fn every_peer_must_prove_that_it_is_uninitialized() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        let options = site.options(3, WAIVED, "")?;
        let mut cluster = site.spawn(options.clone()).await?;
        cluster.node_mut(2)?.kill();
        site.offer_claim()?;
        let address = cluster.node(2)?.peer;
        wait_until_blocked(&cluster, &format!("peer {address} did not confirm")).await?;

        fs::write(site.root.join("other.key"), [8; 32])?;
        let config = &options.extra_config;
        for (config, reason) in [
            (config.replace("unseal.key", "other.key"), "failed to decrypt the challenge"),
            (config.replace("node-1", "node-2"), "names another founder"),
            (String::new(), "it has no seal stanza"),
        ] {
            cluster.options.extra_config = config;
            cluster.restart(2).await?;
            wait_until_blocked(&cluster, reason).await?;
        }

        // The peer founds a cluster that the others cannot join, because it has no seal provider.
        cluster.node_mut(0)?.kill();
        let keys = cluster.node(2)?.client().init(1, 1).await?;
        cluster.node(2)?.unseal(&[keys.shares[0].to_vec()]).await?;
        cluster.node(1)?.wait_for_log("remove this node's seal stanza").await?;
        for (peer, reason) in [(1, "is joining a cluster"), (2, "belongs to a cluster")] {
            let keys = format!("{WAIVED}\npeers = [\"{}\"]", cluster.node(peer)?.peer);
            let options = site.options(3, &keys, "")?;
            let founder = cluster.node_mut(0)?;
            founder.kill();
            founder.configure(&[], &options)?;
            founder.spawn(&options, &site.logs)?;
            wait_until_blocked(&cluster, reason).await?;
        }
        wait_for_problem(&cluster, 1, "only node \"node-1\" may found the cluster").await?;
        ensure!(site.claim()?.is_null(), "the claim is consumed");
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn a_manual_init_cannot_race_with_the_founder() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        let mut cluster = site.spawn(site.options(2, WAIVED, ADMIN_STANZA)?).await?;
        cluster.node_mut(0)?.kill();
        site.offer_claim()?;
        // The founder has consumed the claim, but has no cluster yet.
        crash_founder_at(&mut cluster, "self_init::after_claim", 0)?;
        ensure_init_blocked(&cluster, 1, "node \"node-1\" has started to initialize").await?;
        cluster.restart(0).await?;
        wait_ready(&cluster, &[0, 1]).await?;

        // Both have asked their peers, and the operator consumes the claim first.
        [0, 1].iter().try_for_each(|&index| lose_volume(&mut cluster, index))?;
        site.offer_claim()?;
        cluster.restart(1).await?;
        let pause = "self_init::before_claim=1*sleep(4000)".to_owned();
        cluster.node_mut(0)?.environment.push(("FAILPOINTS".to_owned(), pause));
        cluster.restart(0).await?;
        // The founder creates its key after it has read the claim.
        let key = cluster.node(0)?.data.join("founder.key");
        wait_until("the founder has read the claim", WAIT_TIMEOUT, async || fs::metadata(&key))
            .await?;
        let manual = init_manually(&cluster, 1).await;
        let cluster_id = wait_ready(&cluster, &[0, 1]).await?;
        // On a slow machine, the founder may still win.
        let (state, founder) = match manual {
            Ok(_) => ("recorded", "node-2"),
            Err(_) => ("initialized", "node-1"),
        };
        let claim = site.wait_for_claim_state(state).await?;
        ensure!(claim["founder"] == founder && claim["cluster_id"] == *cluster_id, "{claim}");
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn an_existing_cluster_records_the_claim() {
    run(async |scenario| {
        let site = Site::new(scenario)?;
        let mut cluster = site.spawn(static_seal_options(&site.root, 1)?).await?;
        init_auto_unsealed(&mut cluster).await?;
        cluster.options = site.options(1, WAIVED, ADMIN_STANZA)?;
        cluster.restart(0).await?;
        wait_for_problem(&cluster, 0, "failed to record this cluster").await?;
        wait_ready(&cluster, &[0]).await?;
        site.offer_claim()?;
        site.wait_for_claim_state("recorded").await?;
        ensure!(log_in(&cluster, 0).await.is_err(), "the existing cluster was configured");

        lose_volume(&mut cluster, 0)?;
        cluster.restart(0).await?;
        wait_until_blocked(&cluster, CONSUMED).await
    });
}
