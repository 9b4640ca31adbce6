//! Recovery after the permanent loss of a quorum.

use std::process::Output;

use tenure_client::Health;
use tenure_client::proto::WatchRequest;
use tenure_tests::server_cluster::ServerCluster;

use crate::streams::grant_lease;
use crate::{TestResult, create_token, run, three_nodes, token_request};

/// Runs `tenure operator raft recover` non-interactively on a node's data directory.
fn recover(cluster: &ServerCluster, index: usize, flags: &[&str]) -> TestResult<Output> {
    let mut command = tenure_tests::command(&cluster.options.binary);
    command.args(["operator", "raft", "recover"]).args(flags);
    command.arg(&cluster.node(index)?.data);
    Ok(command.stdin(std::process::Stdio::null()).output()?)
}

fn ensure_fails_with(output: &Output, expected: &str) -> TestResult {
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        !output.status.success() && stderr.contains(expected),
        "{expected:?} isn't in {stderr:?}, {}",
        output.status
    );
    Ok(())
}

/// Two of three nodes are lost permanently, and the third is recovered as the only member. It has
/// every write that it replicated, accepts new ones, and lets the others join as new nodes.
#[test]
#[ignore = "system: elections"]
fn survivor_recovers_as_the_only_member() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let (token, _) = create_token(&cluster.client()?, token_request("kept")).await?;
        cluster.wait_converged().await?;
        let survivor = cluster.standby().await?;
        let lost: Vec<usize> = (0..3).filter(|index| *index != survivor).collect();
        let ids: Vec<u64> = {
            let members = cluster.members().await?.members;
            members.iter().map(|member| member.node_id).collect()
        };
        // Write while the survivor is down, so that recovery loses the write. A watch that later
        // resumes from this revision must fail instead of silently continuing.
        cluster.node_mut(survivor)?.kill();
        let majority = cluster.client_for_nodes(&lost)?;
        grant_lease(&majority, "lost", 3600).await?;
        let watched_revision = majority.list_leases("", 0, "").await?.revision;
        for index in &lost {
            cluster.node_mut(*index)?.kill();
            std::fs::remove_dir_all(&cluster.node(*index)?.data)?;
        }
        cluster.restart(survivor).await?;
        ensure_fails_with(&recover(&cluster, survivor, &["-yes"])?, "stop it first")?;
        ensure_fails_with(&recover(&cluster, lost[0], &["-yes"])?, "contains no node data")?;
        cluster.node_mut(survivor)?.kill();
        ensure_fails_with(&recover(&cluster, survivor, &[])?, "Nothing was changed")?;
        let output = recover(&cluster, survivor, &["-yes"])?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success(), "{output:?}");
        for fact in ["LOST", "aside", "Last write", &cluster.node(lost[0])?.name] {
            ensure!(stdout.contains(fact), "{fact:?} isn't in {stdout}");
        }
        ensure_fails_with(&recover(&cluster, survivor, &["-yes"])?, "only member")?;

        cluster.restart(survivor).await?;
        cluster.unseal(survivor).await?;
        let node = cluster.node(survivor)?;
        node.wait_health("tenure.active", Health::Serving).await?;
        node.ensure_accepts(&token).await?;
        ensure!(node.status().await?.ha.is_some_and(|ha| !ha.expiration_held), "expiry is held");
        let (after, _) = create_token(&cluster.root_at(survivor)?, token_request("after")).await?;
        let mut resumed = cluster.root_at(survivor)?.watch(WatchRequest {
            start_revision: Some(watched_revision + 1),
            ..WatchRequest::default()
        });
        let outcome = resumed.next().await;
        ensure!(
            outcome.as_ref().is_err_and(|error| error.is_compacted()),
            "the watch skipped the lost writes silently: {outcome:?}"
        );
        scenario.log("the survivor serves as the only member");
        for index in &lost {
            cluster.restart(*index).await?;
            cluster.unseal(*index).await?;
        }
        cluster.wait_converged().await?;
        for node in &cluster.nodes {
            node.ensure_accepts(&token).await?;
            node.ensure_accepts(&after).await?;
        }
        // Node IDs are never reused, so that old votes cannot count.
        let members = cluster.members().await?.members;
        let reused = members.iter().filter(|member| ids.contains(&member.node_id));
        ensure!(members.len() == 3 && reused.count() == 1, "{ids:?} before, {members:?} now");
        Ok(())
    });
}
