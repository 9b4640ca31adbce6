//! Access to a secret that a policy or a group membership grants, and then withdraws. Each round has
//! its own names, so that a delayed request cannot affect a later one.

use std::time::Duration;

use futures_util::future::join_all;
use tenure_proto::{Rpc, v1};
use tokio::{sync::Semaphore, time::sleep};

use super::{Load, Workload, kv, own_access, policy_request};
use crate::{
    model::{Effect, Span, Subject},
    world::{model, random, world},
};

/// The name of the secret, of the policy that the groups have, and of the token role.
const GATE: &str = "gate";
const GATE_PATH: &str = "secret/data/gate";

pub async fn start(load: &'static Load) {
    let role = v1::WriteTokenRoleRequest {
        name: GATE.to_owned(),
        allowed_entity_aliases: Some(v1::Texts {
            values: vec!["*".to_owned()],
        }),
        ..Default::default()
    };
    let (secret, policy) = (kv::put_request(GATE, "1"), read_policy(GATE, GATE_PATH));
    let client = load.client;
    tokio::join!(
        client.insist(&role),
        client.insist(&secret),
        client.insist(&policy)
    );
    load.every(Workload::Access, 300..=1_500, grant_and_withdraw);

    if world().plan.liveness.is_none() {
        load.every(
            Workload::Access,
            300..=1_500,
            own_access::withdraw_concurrently,
        );
    }
}

/// Returns how many policies may change at once. Each change can need its own commit,
/// which takes a second on slow disks, and a liveness run allows a call five seconds.
pub fn concurrent_changes_max() -> usize {
    if world().plan.liveness.is_some() {
        3
    } else {
        Semaphore::MAX_PERMITS
    }
}

fn read_policy(name: &str, path: &str) -> v1::WritePolicyRequest {
    policy_request(name, path, r#""read""#)
}

fn write_group(name: &str, members: &str) -> v1::WriteRequest {
    let data = format!(r#"{{"policies": ["{GATE}"], "member_entity_ids": [{members}]}}"#);
    v1::WriteRequest {
        path: format!("identity/group/name/{name}"),
        data: data.into_bytes(),
        ..Default::default()
    }
}

async fn as_root(load: &Load, request: &impl Rpc) -> (Span, Effect) {
    let reply = load.client.send(&load.client.root(), request).await;
    (reply.span, reply.effect())
}

async fn change_policy(load: &Load, request: &impl Rpc) -> (Span, Effect) {
    let _permit = load.policy_changes.acquire().await;
    as_root(load, request).await
}

/// Creates a token with a new entity, and with a policy that does not exist yet.
pub(super) async fn create_token(load: &Load, name: &str) -> Option<v1::Auth> {
    let create = v1::CreateTokenRequest {
        policies: vec![name.to_owned()],
        role: GATE.to_owned(),
        entity_alias: name.to_owned(),
        ..Default::default()
    };

    let (auth, _) = load.send_creation(None, create).await?;
    Some(auth)
}

async fn grant_and_withdraw(load: &Load) -> Option<()> {
    let (name, by_group) = (format!("a{}", world().unique()), random().chance(50));
    let auth = create_token(load, &name).await?;
    let (span, effect) = if by_group {
        as_root(load, &write_group(&name, &format!("{:?}", auth.entity_id))).await
    } else {
        change_policy(load, &read_policy(&name, GATE_PATH)).await
    };
    if effect == Effect::NotApplied {
        load.stop.cancelled().await;
        expect_no_access(load, &name, &auth.client_token).await;
    }
    // A grant of unknown outcome could be applied after the withdrawal.
    (effect == Effect::Applied).then_some(())?;
    let subject = (model().lifetimes).created(format!("access {name}"), None, None, span);
    let read = |node| read_gate(load, node, &auth.client_token, subject);
    let read_everywhere = || join_all((0..world().plan.nodes).map(read));
    read_everywhere().await;
    let withdraw = async {
        let (span, effect) = match (by_group, random().chance(50)) {
            (true, true) => as_root(load, &write_group(&name, "")).await,
            (true, false) => {
                let path = write_group(&name, "").path;
                let request_id = String::new();
                as_root(load, &v1::DeleteRequest { path, request_id }).await
            }
            (false, true) => change_policy(load, &read_policy(&name, "elsewhere")).await,
            (false, false) => {
                change_policy(load, &v1::DeletePolicyRequest { name: name.clone() }).await
            }
        };
        model().lifetimes.revoked(subject, span, effect);
        read_everywhere().await;
        effect
    };
    let (effect, ()) = tokio::join!(withdraw, read(world().any_node()));
    (effect == Effect::Applied).then_some(())
}

async fn expect_no_access(load: &Load, name: &str, token: &str) {
    loop {
        match load
            .client
            .send(token, &kv::get_request(GATE))
            .await
            .reason()
        {
            "PERMISSION_DENIED" => return,
            "" => world().fail(format_args!("access {name} was reported as not applied")),
            _ => sleep(Duration::from_millis(100)).await,
        }
    }
}

pub(super) async fn read_gate(load: &Load, node: usize, token: &str, subject: Subject) {
    let reply = load
        .client
        .send_to(node, token, &kv::get_request(GATE))
        .await;
    match reply.reason() {
        "" => model().lifetimes.saw(subject, reply.span, true),
        "PERMISSION_DENIED" | "INVALID_TOKEN" => model().lifetimes.saw(subject, reply.span, false),
        _ => {}
    }
}
