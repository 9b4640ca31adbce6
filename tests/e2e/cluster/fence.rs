//! Fencing on real processes. The simulator covers it under faults, and `engines::database::regions`
//! follows the guide.

use std::path::Path;

use tenure_client::Peer;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use super::non_voters::tenure;
use crate::operations::backup::{restore_exact, save};
use crate::seal::auto_unseal::{init_auto_unsealed, static_seal_options};
use crate::support::http_client::Http;
use crate::{TestResult, create_token, run, single_node, three_nodes, token_request};

mod repeated;

const VOTER: usize = 0;
const REPLICA: usize = 1;

/// Runs `tenure operator` against a node. Its output must contain `expected`.
pub(crate) fn operator(
    cluster: &ServerCluster,
    index: usize,
    command: &str,
    expected: &str,
) -> TestResult {
    let data = cluster.node(index)?.data.display().to_string();
    let words = command.split(' ').map(|word| if word == "DATA" { &data } else { word });
    let arguments: Vec<_> = ["operator"].into_iter().chain(words).collect();

    let output = tenure(cluster, index, &arguments)?;
    ensure!(output.contains(expected), "{command}: {expected:?} isn't in {output}");
    Ok(())
}

/// Stops a node, recovers it, and starts and unseals it.
pub(crate) async fn recover(
    cluster: &mut ServerCluster,
    index: usize,
    expected: &str,
) -> TestResult {
    cluster.node_mut(index)?.kill();
    operator(cluster, index, "raft recover -yes DATA", expected)?;

    cluster.restart(index).await?;
    Ok(cluster.unseal(index).await?)
}

pub(crate) async fn wait_for_fence(
    cluster: &ServerCluster,
    index: usize,
    expected: &str,
) -> TestResult {
    let check = async || operator(cluster, index, "raft fence -status", expected);
    Ok(wait_until("the fence has progressed", WAIT_TIMEOUT, check).await?)
}

pub(crate) async fn wait_for_problem(
    cluster: &ServerCluster,
    index: usize,
    kind: &str,
    is_present: bool,
) -> TestResult {
    let check = async || {
        let problems = cluster.node(index)?.status().await?.problems;
        ensure!(problems.iter().any(|one| one.kind == kind) == is_present, "{problems:?}");
        Ok(())
    };
    Ok(wait_until(kind, WAIT_TIMEOUT, check).await?)
}

/// Submits the key shares, which must fail because the node is fenced.
pub(crate) async fn ensure_stays_sealed(cluster: &ServerCluster, index: usize) -> TestResult {
    let client = cluster.node(index)?.client();

    for share in cluster.keys()?.quorum() {
        if let Err(error) = client.unseal(share).await {
            ensure!(error.reason() == Some("FENCED"), "{error}");
            return Ok(());
        }
    }

    Err(failure!("node {index} was unsealed"))
}

async fn add_member(cluster: &mut ServerCluster, is_non_voter: bool) -> TestResult<usize> {
    cluster.options.storage = format!("retry_join_as_non_voter = {is_non_voter}\n");

    let index = cluster.add_node().await?;
    cluster.unseal(index).await?;
    Ok(index)
}

async fn voter_and_replica(scenario: &Scenario) -> TestResult<ServerCluster> {
    let mut cluster = single_node(scenario).await?;
    add_member(&mut cluster, true).await?;

    wait_for_recovery_point(&cluster, REPLICA).await?;
    Ok(cluster)
}

async fn wait_for_recovery_point(cluster: &ServerCluster, index: usize) -> TestResult {
    let record = cluster.node(index)?.data.join("complete-until");

    Ok(wait_until("the replica has synced its log", WAIT_TIMEOUT, async || {
        ensure!(record.exists(), "it has no recovery point");
        Ok(())
    })
    .await?)
}

async fn write(cluster: &ServerCluster, index: usize) -> TestResult {
    create_token(&cluster.root_at(index)?, token_request("write")).await.map(drop)
}

fn copy_directory(from: &Path, to: &Path) -> TestResult {
    std::fs::remove_dir_all(to)?;

    let status = tenure_tests::command("cp").arg("-a").args([from, to]).status()?;
    ensure!(status.success(), "{status}");
    Ok(())
}

/// The old cluster no longer polls the survivor, has a new voter, and both sides have other keys.
#[test]
#[ignore = "system: real time"]
fn a_cluster_that_has_moved_on_is_fenced() {
    run(async |scenario| {
        let mut cluster = voter_and_replica(scenario).await?;
        let old = cluster.root_at(VOTER)?;
        let snapshot = save(&old).await?;
        operator(&cluster, VOTER, "raft fence", "nothing to fence")?;

        cluster.node_mut(REPLICA)?.kill();
        old.remove_peer(Peer::Name(cluster.node(REPLICA)?.name.clone())).await?;
        let added = add_member(&mut cluster, true).await?;
        operator(
            &cluster,
            VOTER,
            &format!("raft promote {}", cluster.node(added)?.name),
            "successfully",
        )?;
        old.rotate().await?;

        // If the voter responded, `recover` would learn of the removal, and disable the fence.
        cluster.node_mut(VOTER)?.process()?.pause();
        recover(&mut cluster, REPLICA, "tenure operator expiration resume").await?;
        cluster.node_mut(VOTER)?.process()?.resume();

        let new = cluster.root_at(REPLICA)?;
        restore_exact(&new, &snapshot, false).await?;
        new.rotate().await?;
        wait_for_problem(&cluster, REPLICA, "fence_unconfirmed", true).await?;
        write(&cluster, VOTER).await?;

        let (token, _) = create_token(&new, token_request("plain")).await?;
        let mut http = Http::connect(&cluster, REPLICA, token.expose()).await?;
        http.request("POST", "sys/storage/raft/fence", "").await?.must_be(403)?;

        new.fence().await?;
        wait_for_fence(&cluster, REPLICA, "is confirmed").await?;
        wait_for_problem(&cluster, REPLICA, "fence_unconfirmed", false).await?;

        for index in [VOTER, added] {
            wait_for_problem(&cluster, index, "fenced", true).await?;
            ensure!(cluster.node(index)?.status().await?.sealed, "node {index} is unsealed");
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn a_recovered_copy_cannot_fence_the_original() {
    run(async |scenario| {
        let mut cluster = voter_and_replica(scenario).await?;
        let copy = cluster.add_node().await?;

        cluster.node_mut(copy)?.kill();
        cluster.node_mut(REPLICA)?.kill();
        copy_directory(&cluster.node(REPLICA)?.data, &cluster.node(copy)?.data)?;
        recover(&mut cluster, copy, "peers, databases, AWS and").await?;

        cluster.restart(REPLICA).await?;
        cluster.unseal(REPLICA).await?;
        operator(&cluster, copy, "raft fence", "NOT confirmed")?;
        wait_for_fence(&cluster, copy, "rejected").await?;

        write(&cluster, VOTER).await
    });
}

#[test]
#[ignore = "system: real time"]
fn a_fence_outlives_a_dismissal_and_a_second_recovery_but_not_its_own() {
    run(async |scenario| {
        let mut cluster = voter_and_replica(scenario).await?;
        cluster.node_mut(VOTER)?.kill();
        recover(&mut cluster, REPLICA, "tenure operator raft fence").await?;

        operator(&cluster, REPLICA, "raft fence", "NOT confirmed")?;
        wait_for_problem(&cluster, REPLICA, "fence_unconfirmed", true).await?;
        operator(&cluster, REPLICA, "raft fence -dismiss", "dismissed")?;
        wait_for_problem(&cluster, REPLICA, "fence_unconfirmed", false).await?;

        let added = add_member(&mut cluster, true).await?;
        cluster.node_mut(added)?.kill();
        recover(&mut cluster, REPLICA, "Success").await?;
        operator(&cluster, REPLICA, "raft fence -status", "not requested")?;

        cluster.restart(VOTER).await?;
        ensure_stays_sealed(&cluster, VOTER).await?;

        recover(&mut cluster, VOTER, "FENCED").await?;
        write(&cluster, VOTER).await?;
        wait_for_problem(&cluster, VOTER, "expiration_held", true).await?;

        // It cannot fence the new cluster in return.
        cluster.root_at(VOTER)?.fence().await?;
        cluster.node(VOTER)?.wait_for_log("the fence is not valid for this node").await?;
        write(&cluster, REPLICA).await
    });
}

#[test]
#[ignore = "system: real time"]
fn a_sealed_voter_remembers_a_fence_and_confirms_it_to_the_next_survivor() {
    run(async |scenario| {
        let mut cluster = voter_and_replica(scenario).await?;
        let second = add_member(&mut cluster, true).await?;
        wait_for_recovery_point(&cluster, second).await?;
        cluster.node_mut(second)?.kill();
        cluster.node_mut(REPLICA)?.kill();
        cluster.restart(VOTER).await?;

        recover(&mut cluster, REPLICA, "Success").await?;
        cluster.root_at(REPLICA)?.fence().await?;
        cluster.node(REPLICA)?.wait_for_log("cannot verify the fence").await?;
        cluster.node_mut(REPLICA)?.kill();
        ensure_stays_sealed(&cluster, VOTER).await?;

        recover(&mut cluster, second, "Success").await?;
        cluster.root_at(second)?.fence().await?;
        wait_for_fence(&cluster, second, "is confirmed").await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_recovered_voter_holds_expiration_and_fences_on_request() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let survivor = cluster.standby().await?;

        cluster.node_mut(survivor)?.kill();
        operator(
            &cluster,
            survivor,
            "raft recover -yes -hold-expiration DATA",
            "expiration resume",
        )?;
        cluster.restart(survivor).await?;
        cluster.unseal(survivor).await?;
        wait_for_problem(&cluster, survivor, "expiration_held", true).await?;

        cluster.root_at(survivor)?.fence().await?;
        wait_for_fence(&cluster, survivor, "is confirmed").await
    });
}

/// A single voter would otherwise become active, and expire leases, as soon as it is unsealed.
#[test]
#[ignore = "system: elections"]
fn a_returning_voter_is_fenced_before_it_unseals_itself() {
    run(async |scenario| {
        let options = static_seal_options(scenario.dir(), 1)?;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        init_auto_unsealed(&mut cluster).await?;

        cluster.options.storage = "retry_join_as_non_voter = true\n".to_owned();
        cluster.add_node().await?;
        wait_for_recovery_point(&cluster, REPLICA).await?;
        cluster.nodes.iter_mut().for_each(|node| node.kill());

        operator(&cluster, REPLICA, "raft recover -yes DATA", "Success")?;
        cluster.restart(REPLICA).await?;
        cluster.wait_active_except(&[VOTER]).await?;
        cluster.root_at(REPLICA)?.fence().await?;

        cluster.restart(VOTER).await?;
        wait_for_fence(&cluster, REPLICA, "is confirmed").await?;
        cluster.node(VOTER)?.wait_for_log("this node is fenced").await?;

        let log = std::fs::read_to_string(cluster.node_mut(VOTER)?.process()?.stderr())?;
        let last_run = log.rsplit("listening for client requests").next().unwrap_or_default();
        ensure!(!last_run.contains("this node is unsealed"), "{last_run}");
        Ok(())
    });
}
