//! What an operator does: set up the cluster, unseal nodes and replace them.

use std::time::Duration;

use tenure_proto::v1;
use tokio::{task::spawn_local, time::sleep};

use crate::{
    client::{Client, DEADLINE},
    machine,
    simulation::Action,
    world::{random, world},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Initializes the first node and lets the others join. From then on, sealed nodes are unsealed.
pub async fn start_cluster(client: &'static Client) {
    world().request(Action::Start(0));
    let init = v1::InitRequest {
        secret_shares: 1,
        secret_threshold: 1,
        ..Default::default()
    };
    let keys = loop {
        sleep(POLL_INTERVAL).await;
        let reply = client.call(0, "", &init, Duration::from_secs(30), true);
        if let Ok(keys) = reply.await.result {
            break keys;
        }
    };
    world().root_token.replace(keys.root_token);
    world().shares.set_initial(keys.shares.concat());
    for node in 0..world().plan.nodes {
        spawn_local(keep_unsealed(client, node));
    }
    wait_until_serving(client, 0).await;
    (1..world().plan.nodes).for_each(|node| world().request(Action::Start(node)));
    wait_for_all_voters(client).await;
}

async fn keep_unsealed(client: &Client, node: usize) {
    let (machine, shares) = (&world().machines[node], &world().shares);
    // The last process that may have received a share.
    let mut reached_start = 0;
    loop {
        sleep(random().millis(20..=400)).await;
        if machine.is_up.get() && machine.may_be_sealed.take() {
            if machine.starts.get() > reached_start {
                shares.submit_replaced(client, node).await;
            }
            if !shares.unseal(client, node).await {
                machine.may_be_sealed.set(true);
            }
            reached_start = machine.starts.get();
        }
    }
}

/// Waits until a node serves a read.
pub async fn wait_until_serving(client: &Client, node: usize) {
    let (root, read) = (client.root(), v1::LookupSelfRequest {});
    while (client.call(node, &root, &read, DEADLINE, true).await.result).is_err() {
        sleep(POLL_INTERVAL).await;
    }
}

async fn members(client: &Client) -> Vec<v1::Member> {
    let request = v1::GetClusterStatusRequest::default();
    client.insist(&request).await.members
}

/// Waits until every node serves and is a voter.
pub async fn wait_for_all_voters(client: &Client) {
    for node in 0..world().plan.nodes {
        wait_until_serving(client, node).await;
    }
    let is_voter = |member: &&v1::Member| member.role() == v1::MemberRole::Voter;
    while members(client).await.iter().filter(is_voter).count() != world().plan.nodes {
        sleep(POLL_INTERVAL).await;
    }
}

/// Removes a node from the cluster. It is named by its ID, so that a delayed request cannot remove
/// its successor.
pub async fn remove(client: &Client, node: usize) {
    let name = machine::name(node);
    let Some(member) = members(client)
        .await
        .into_iter()
        .find(|one| one.name == name)
    else {
        world().fail(format_args!(
            "{name} is not a member, but was never removed"
        ));
    };
    let request = v1::RemovePeerRequest {
        peer: Some(v1::remove_peer_request::Peer::NodeId(member.node_id)),
    };
    loop {
        match client.send(&client.root(), &request).await.reason() {
            "" | "NO_SUCH_MEMBER" => return,
            "LEADER" => drop(client.send(&client.root(), &v1::StepDownRequest {}).await),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}
