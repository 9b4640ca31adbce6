//! Nodes that restart with new addresses: all at once, one at a time, and in a single-node cluster.

use tenure_client::proto::SealStatus;
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, Traffic, WAIT_TIMEOUT, wait_until,
};

use crate::{TestResult, create_token, run, start, three_nodes, token_request};

/// Waits until the membership lists every node's current addresses.
async fn wait_for_new_addresses(cluster: &ServerCluster) -> TestResult {
    wait_until("the membership has the new addresses", WAIT_TIMEOUT, async || {
        let members = cluster.members().await?.members;
        for node in &cluster.nodes {
            let member = members.iter().find(|member| member.name == node.name);
            let member = member.ok_or_else(|| format!("{} is not a member", node.name))?;
            let matches =
                member.peer_address == node.peer.to_string() && member.api_address == node.url();
            ensure!(matches, "{member:?}");
        }
        TestResult::Ok(())
    })
    .await?;
    Ok(())
}

/// All three nodes get new addresses at once, so no quorum can commit the change. They find each
/// other through `retry_join`, keep their data and accept new writes.
#[test]
#[ignore = "system: elections"]
fn all_nodes_move_at_once() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let (token, _) = create_token(&cluster.client()?, token_request("before")).await?;
        for index in 0..3 {
            cluster.change_addresses(index)?;
        }
        for index in 0..3 {
            cluster.restart(index).await?;
        }
        cluster.unseal_all().await?;
        cluster.wait_active().await?;
        for node in &cluster.nodes {
            node.ensure_accepts(&token).await?;
        }
        create_token(&cluster.client()?, token_request("after")).await?;
        wait_for_new_addresses(&cluster).await
    });
}

/// A standby and then the leader change addresses. Each rejoins the cluster and serves requests.
#[test]
#[ignore = "system: elections"]
fn nodes_move_one_at_a_time() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        for is_leader in [false, true] {
            let traffic = Traffic::start(&cluster, &[0, 1, 2], 4)?;
            traffic.wait_acked(50).await?;
            let moving =
                if is_leader { cluster.wait_active().await? } else { cluster.standby().await? };
            // The traffic generator only knows the node's old address, so stop it before the
            // address changes.
            let ledger = traffic.finish().await?;
            cluster.change_addresses(moving)?;
            cluster.restart(moving).await?;
            cluster.unseal(moving).await?;
            cluster.wait_converged().await?;
            ledger.verify(&cluster, &[moving]).await?;
            create_token(&cluster.root_at(moving)?, token_request("through-the-moved")).await?;
            wait_for_new_addresses(&cluster).await?;
        }
        Ok(())
    });
}

/// A single node advertises its new addresses to clients and joining nodes as soon as it is ready.
#[test]
#[ignore = "system: elections"]
fn single_node_moves() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        cluster.change_addresses(0)?;
        cluster.restart(0).await?;
        cluster.unseal(0).await?;
        let node = cluster.node(0)?;
        let status: SealStatus = node.status().await?;
        let ha = status.ha.ok_or("the status has no HA information")?;
        let matches =
            ha.leader_address == node.url() && ha.leader_cluster_address == node.peer.to_string();
        ensure!(matches, "{ha:?}");
        wait_for_new_addresses(&cluster).await
    });
}
