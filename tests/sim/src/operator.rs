//! What an operator does: set up the cluster, unseal nodes and replace them.

use std::time::Duration;

use tenure_proto::v1;
use tokio::{task::spawn_local, time::sleep};

use crate::{
    client::{Client, DEADLINE},
    faults::{self, Fault},
    machine,
    simulation::Action,
    world::{random, world},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Initializes the first node and lets the others join.
pub async fn start_cluster(client: &'static Client) {
    initialize(client).await;

    let last = world().plan.nodes - 1;
    (1..last).for_each(|node| world().request(Action::Start(node)));

    if world().plan.liveness.is_none() && random().chance(30) {
        for node in 1..last {
            wait_until_serving(client, node).await;
        }
        spawn_local(faults::lose_join_response(last));
    }

    world().request(Action::Start(last));
    wait_for_all_members(client).await;
}

/// Initializes the first node. From then on, sealed nodes are unsealed.
pub async fn initialize(client: &'static Client) {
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
}

async fn keep_unsealed(client: &Client, node: usize) {
    let (machine, shares) = (&world().machines[node], &world().shares);
    // The last process that may have received a share.
    let mut reached_start = 0;
    loop {
        sleep(random().millis(20..=400)).await;
        if world().is_operator_away.get() {
            continue;
        }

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

/// Returns the members, as some node reports them.
pub async fn members(client: &Client) -> Vec<v1::Member> {
    let request = v1::GetClusterStatusRequest::default();
    let members = client.insist(&request).await.members;
    let is_voter = |member: &v1::Member| member.role() == v1::MemberRole::Voter;
    if let Some(leader) = members.iter().find(|one| one.leader && !is_voter(one)) {
        world().fail(format_args!("{} leads, but is not a voter", leader.name));
    }
    members
}

/// Waits until every node serves, and is the only member with its name, in its configured role.
pub async fn wait_for_all_members(client: &Client) {
    let plan = &world().plan;
    for node in 0..plan.nodes {
        wait_until_serving(client, node).await;
    }
    let has_role = |members: &[v1::Member], node| {
        let role = if plan.non_voter_nodes().contains(&node) {
            v1::MemberRole::NonVoter
        } else {
            v1::MemberRole::Voter
        };
        // A delayed request can undo the return to the configured role.
        let may_differ = plan.faults.contains(&Fault::ChangeRole);
        let mut named = members.iter().filter(|one| one.name == machine::name(node));
        named.any(|member| member.role() == role || may_differ && world().is_repairing.get())
    };
    loop {
        let members = members(client).await;
        if members.len() == plan.nodes && (0..plan.nodes).all(|node| has_role(&members, node)) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn member(client: &Client, node: usize) -> v1::Member {
    let name = machine::name(node);
    let member = members(client)
        .await
        .into_iter()
        .find(|one| one.name == name);
    member.unwrap_or_else(|| {
        world().fail(format_args!(
            "{name} is not a member, but was never removed"
        ))
    })
}

/// Demotes or promotes a node. It must remain a member, however the change is interrupted.
pub async fn set_role(client: &Client, node: usize, is_non_voter: bool) {
    let (root, name) = (client.root(), machine::name(node));
    let demote = v1::DemotePeerRequest {
        peer: Some(v1::demote_peer_request::Peer::Name(name.clone())),
    };
    let promote = v1::PromotePeerRequest {
        peer: Some(v1::promote_peer_request::Peer::Name(name)),
    };
    loop {
        let reason = if is_non_voter {
            client.send(&root, &demote).await.reason().to_owned()
        } else {
            client.send(&root, &promote).await.reason().to_owned()
        };
        member(client, node).await;
        match reason.as_str() {
            "" => return,
            "LEADER" => drop(client.send(&root, &v1::StepDownRequest {}).await),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Removes a node from the cluster. It is named by its ID, so that a delayed request cannot remove
/// its successor.
pub async fn remove(client: &Client, node: usize) {
    let member = member(client, node).await;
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
