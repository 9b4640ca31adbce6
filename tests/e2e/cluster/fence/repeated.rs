//! Fencing after several recoveries, between two survivors, and from a removed member.

use super::*;

async fn recovery_ids(cluster: &ServerCluster, index: usize) -> TestResult<Vec<u64>> {
    let status = cluster.root_at(index)?.fence_status().await?;
    Ok(status.recoveries.iter().map(|recovery| recovery.id).collect())
}

async fn wait_for_states(cluster: &ServerCluster, index: usize, expected: &[&str]) -> TestResult {
    Ok(wait_until("the fences have progressed", WAIT_TIMEOUT, async || {
        let status = cluster.root_at(index)?.fence_status().await?;
        let states: Vec<_> = status.recoveries.iter().map(|one| one.fence.as_str()).collect();

        ensure!(states == expected, "{states:?}");
        Ok(())
    })
    .await?)
}

#[test]
#[ignore = "system: elections"]
fn an_earlier_recovery_counts_until_it_is_fenced_or_dismissed() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let first = cluster.wait_active().await?;
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        recover(&mut cluster, first, "Success").await?;

        let second = add_member(&mut cluster, true).await?;
        wait_for_recovery_point(&cluster, second).await?;
        recover(&mut cluster, second, "Success").await?;
        let ids = recovery_ids(&cluster, second).await?;

        // The old cluster has a recovery too, but not this one.
        operator(
            &cluster,
            first,
            &format!("raft fence {}", ids[1]),
            "has no recovery with the ID",
        )?;
        wait_for_states(&cluster, first, &["not_requested"]).await?;

        operator(&cluster, second, &format!("raft fence {}", ids[1]), "NOT confirmed")?;
        wait_for_states(&cluster, second, &["not_requested", "confirmed"]).await?;
        operator(&cluster, second, "raft fence -status", &format!("raft fence {}", ids[0]))?;

        cluster.root_at(second)?.fence().await?;
        wait_for_states(&cluster, second, &["requested", "confirmed"]).await?;

        operator(&cluster, second, &format!("raft fence -dismiss {}", ids[0]), "dismissed")?;
        operator(&cluster, second, "raft fence", "is confirmed")?;
        operator(&cluster, second, &format!("raft fence -status {}", ids[0]), "NOT confirmed")?;

        cluster.root_at(second)?.fence_recovery(ids[0]).await?;
        for index in (0..3).filter(|index| *index != first) {
            cluster.restart(index).await?;

            // The unseal fails if the notice arrives first.
            for share in cluster.keys()?.quorum() {
                let _ = cluster.node(index)?.client().unseal(share).await;
            }
        }
        wait_for_states(&cluster, second, &["confirmed", "confirmed"]).await
    });
}

/// The first survivor never learned of the second one, and requests no fence.
#[test]
#[ignore = "system: real time"]
fn two_survivors_report_each_other_and_neither_stops() {
    run(async |scenario| {
        let mut cluster = voter_and_replica(scenario).await?;
        cluster.node_mut(REPLICA)?.kill();
        let second = add_member(&mut cluster, true).await?;
        wait_for_recovery_point(&cluster, second).await?;

        recover(&mut cluster, REPLICA, "Success").await?;
        recover(&mut cluster, second, "Success").await?;
        cluster.root_at(second)?.fence().await?;

        wait_for_states(&cluster, second, &["contested"]).await?;
        for index in [REPLICA, second] {
            wait_for_problem(&cluster, index, "other_survivor", true).await?;
            operator(&cluster, index, "raft fence -status", "NOT confirmed: another cluster")?;
            write(&cluster, index).await?;
        }

        cluster.node_mut(REPLICA)?.kill();
        wait_for_problem(&cluster, second, "other_survivor", false).await?;
        wait_for_fence(&cluster, second, "is confirmed").await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_removed_member_remembers_that_and_cannot_fence() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let removed = cluster.standby().await?;
        let member = (removed + 1) % 3;

        let name = cluster.node(removed)?.name.clone();
        cluster.root_at(member)?.remove_peer(Peer::Name(name)).await?;
        wait_for_problem(&cluster, removed, "removed_from_cluster", true).await?;

        // No leader can tell it again.
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        cluster.restart(removed).await?;
        wait_for_problem(&cluster, removed, "removed_from_cluster", true).await?;

        recover(&mut cluster, removed, "REMOVED").await?;
        write(&cluster, removed).await?;
        wait_for_problem(&cluster, removed, "expiration_held", true).await?;
        operator(&cluster, removed, "raft fence", "cannot fence")?;

        // A later recovery does not lift that.
        let next = add_member(&mut cluster, true).await?;
        wait_for_recovery_point(&cluster, next).await?;
        recover(&mut cluster, next, "Success").await?;
        cluster.root_at(next)?.fence().await?;
        wait_for_states(&cluster, next, &["disabled", "confirmed"]).await
    });
}

#[test]
#[ignore = "system: real time"]
fn a_member_that_a_recovery_dropped_can_be_the_next_survivor() {
    run(async |scenario| {
        let mut cluster = voter_and_replica(scenario).await?;

        recover(&mut cluster, VOTER, "Success").await?;
        wait_for_problem(&cluster, REPLICA, "removed_from_cluster", true).await?;

        cluster.node_mut(VOTER)?.kill();
        recover(&mut cluster, REPLICA, "tenure operator raft fence").await
    });
}

#[test]
#[ignore = "system: real time"]
fn a_replica_that_stops_right_after_its_removal_remembers_it() {
    run(async |scenario| {
        let mut cluster = voter_and_replica(scenario).await?;
        let name = cluster.node(REPLICA)?.name.clone();

        cluster.root_at(VOTER)?.remove_peer(Peer::Name(name)).await?;
        let process = cluster.node_mut(REPLICA)?.process()?;
        process.terminate();
        process.wait_exit(WAIT_TIMEOUT)?;

        operator(&cluster, REPLICA, "raft recover -yes DATA", "REMOVED")
    });
}

/// A voter that rejoins as a replica leaves its old entry in the membership.
#[test]
#[ignore = "system: elections"]
fn the_old_directory_of_a_rejoined_member_cannot_fence() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let rejoined = cluster.standby().await?;
        let drill = cluster.add_node().await?;
        cluster.node_mut(drill)?.kill();
        cluster.node_mut(rejoined)?.kill();
        copy_directory(&cluster.node(rejoined)?.data, &cluster.node(drill)?.data)?;

        std::fs::remove_dir_all(&cluster.node(rejoined)?.data)?;
        cluster.options.storage = "retry_join_as_non_voter = true\n".to_owned();
        cluster.restart(rejoined).await?;
        cluster.unseal(rejoined).await?;

        recover(&mut cluster, drill, "Success").await?;
        let mut http = Http::connect(&cluster, drill, cluster.root().expose()).await?;
        http.request("POST", "sys/storage/raft/fence?dismiss=true", "").await?.must_be(400)?;
        http.request("POST", "sys/storage/raft/fence", "").await?.must_be(200)?;

        wait_for_states(&cluster, drill, &["rejected"]).await?;
        write(&cluster, VOTER).await
    });
}

/// The only old peer that responds is a follower.
#[test]
#[ignore = "system: elections"]
fn a_member_that_was_removed_while_down_learns_that_from_its_peers() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        let [removed, follower] = crate::other_nodes_of(active);

        cluster.node_mut(removed)?.kill();
        let name = cluster.node(removed)?.name.clone();
        cluster.root_at(active)?.remove_peer(Peer::Name(name)).await?;
        cluster.node(follower)?.ensure_accepts(&cluster.root()).await?;
        cluster.node_mut(active)?.process()?.pause();

        recover(&mut cluster, removed, "REMOVED").await?;

        operator(&cluster, removed, "raft fence", "cannot fence")
    });
}
