//! Operator mistakes: restoring a node from an old copy, cloning a data directory, and removing a
//! member that the quorum needs. Each fails with an error that names the cause, and the cluster
//! keeps serving.

use std::path::Path;

use tenure_client::{Applied, Health, Peer};
use tenure_tests::process::copy_dir;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use crate::{
    TestResult, create_token, other_nodes_of, run, stable_cluster, three_nodes, token_request,
};

/// Waits until a node's process fails with `message` in its log.
async fn wait_for_exit_with_message(
    cluster: &mut ServerCluster,
    index: usize,
    message: &str,
) -> TestResult {
    let process = cluster.node_mut(index)?.process()?;
    let status = wait_until("the node stops", WAIT_TIMEOUT, async || {
        process.exited().ok_or("still running")
    })
    .await?;
    let log = std::fs::read_to_string(process.stderr())?;
    ensure!(!status.success() && log.contains(message), "{status}: {}", process.log_tail(10));
    Ok(())
}

/// Waits until the leader reports a member with lost data, or no longer does.
async fn wait_for_lost_data_report(
    cluster: &ServerCluster,
    leader: usize,
    expected: bool,
) -> TestResult {
    wait_until("the leader's problems", WAIT_TIMEOUT, async || {
        let problems = cluster.node(leader)?.status().await?.problems;
        let found = problems.iter().any(|problem| problem.kind == "member_lost_data");
        ensure!(found == expected, "{problems:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

fn replace_dir(from: &Path, to: &Path) -> TestResult {
    Ok(std::fs::remove_dir_all(to).and_then(|()| copy_dir(from, to))?)
}

#[test]
#[ignore = "system: real time"]
fn a_follower_from_an_older_copy_stops_and_the_leader_reports_it() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let (leader, follower) = (cluster.wait_active().await?, cluster.standby().await?);
        let (data, copy) = (cluster.node(follower)?.data.clone(), scenario.dir().join("copy"));
        cluster.node_mut(follower)?.kill();
        copy_dir(&data, &copy)?;
        cluster.restart(follower).await?;
        let (token, _) =
            create_token(&cluster.root_at(leader)?, token_request("after the copy")).await?;
        cluster.unseal(follower).await?;
        cluster.wait_converged().await?;

        cluster.node_mut(follower)?.kill();
        replace_dir(&copy, &data)?;
        cluster.launch(follower)?;
        wait_for_exit_with_message(&mut cluster, follower, "is an older copy").await?;
        wait_for_lost_data_report(&cluster, leader, true).await?;
        create_token(&cluster.root_at(leader)?, token_request("still serving")).await?;
        // After another restart, the node still detects that it has lost data.
        cluster.launch(follower)?;
        wait_for_exit_with_message(&mut cluster, follower, "the Raft log is shorter").await?;

        std::fs::remove_dir_all(&data)?;
        cluster.restart(follower).await?;
        cluster.unseal(follower).await?;
        cluster.node(follower)?.ensure_accepts(&token).await?;
        wait_for_lost_data_report(&cluster, leader, false).await
    });
}

#[test]
#[ignore = "system: real time"]
fn removing_a_member_that_the_quorum_needs_is_rejected() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let leader = cluster.wait_active().await?;
        let [dead, healthy] = other_nodes_of(leader);
        let (dead_member, healthy_member) =
            (cluster.member(dead).await?, cluster.member(healthy).await?);
        cluster.node_mut(dead)?.kill();
        let client = cluster.root_at(leader)?;
        let error = client.remove_peer(Peer::Id(healthy_member.node_id)).await.err();
        let error = error.ok_or("the healthy follower was removed")?;
        let names_cause = error.to_string().contains(&dead_member.name);
        ensure!(names_cause && error.applied() == Applied::No, "{error}");
        create_token(&client, token_request("still serving")).await?;
        Ok(client.remove_peer(Peer::Id(dead_member.node_id)).await?)
    });
}

#[test]
#[ignore = "system: elections"]
fn a_cloned_data_directory_stops_but_a_renamed_one_runs() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let original = cluster.standby().await?;
        let clone = cluster.add_node().await?;
        cluster.node_mut(clone)?.kill();
        let (data, copy) =
            (cluster.node(original)?.data.clone(), cluster.node(clone)?.data.clone());
        cluster.node_mut(original)?.kill();
        replace_dir(&data, &copy)?;
        cluster.restart(original).await?;
        cluster.unseal(original).await?;

        cluster.launch(clone)?;
        wait_for_exit_with_message(&mut cluster, clone, "is already running at").await?;
        let (token, _) =
            create_token(&cluster.root_at(original)?, token_request("after the clone")).await?;
        cluster.node(original)?.ensure_accepts(&token).await?;

        // With the original gone, its directory runs under another name and address.
        cluster.node_mut(original)?.kill();
        replace_dir(&data, &copy)?;
        cluster.restart(clone).await?;
        cluster.unseal(clone).await?;
        cluster.node(clone)?.wait_health("tenure.ready", Health::Serving).await?;
        cluster.node(clone)?.ensure_accepts(&token).await?;

        // Now the first directory is the outdated copy.
        cluster.launch(original)?;
        wait_for_exit_with_message(&mut cluster, original, "is already running at").await?;
        cluster.node(clone)?.ensure_accepts(&token).await?;
        Ok(())
    });
}
