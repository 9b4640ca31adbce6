//! A token that withdraws its own access in several ways at once. Its entity is in a team, whose
//! parent group has the policy. Each withdrawal needs the access that the others end, so at most one
//! can succeed. Two succeed if a cached policy, group or entity is missing from a read set.

use futures_util::future::join_all;
use serde_json::{Value, json};
use tenure_proto::v1;

use super::{
    Load,
    access::{create_token, read_gate},
    policy_request,
};
use crate::{
    model::{Effect, Span},
    world::{model, random, world},
};

#[derive(Clone, Copy, Debug)]
enum Withdrawal {
    DisableEntity,
    LeaveTeam,
    DetachTeam,
    ClearPolicies,
    RewritePolicy,
}

const WITHDRAWALS: [Withdrawal; 5] = [
    Withdrawal::DisableEntity,
    Withdrawal::LeaveTeam,
    Withdrawal::DetachTeam,
    Withdrawal::ClearPolicies,
    Withdrawal::RewritePolicy,
];

/// The names of one round.
struct Round {
    token: String,
    entity: String,
    team: String,
    /// The name of the parent group and of its policy.
    parent: String,
}

pub async fn withdraw_concurrently(load: &Load) -> Option<()> {
    let name = format!("a{}", world().unique());
    let auth = create_token(load, &name).await?;
    let round = Round {
        token: auth.client_token,
        entity: auth.entity_id,
        team: format!("{name}-team"),
        parent: format!("{name}-parent"),
    };

    let granted = round.grant(load).await?;
    let subject = (model().lifetimes).created(format!("access {name}"), None, None, granted);
    let read = |node| read_gate(load, node, &round.token, subject);
    let read_everywhere = || join_all((0..world().plan.nodes).map(read));

    // This also fills each node's caches.
    read_everywhere().await;

    let attempts = (0..3).map(async |_| {
        let withdrawal = random().pick(&WITHDRAWALS);
        load.wait(0..=5).await;

        let (span, effect) = round.withdraw(load, withdrawal).await;
        model().lifetimes.revoked(subject, span, effect);
        (effect == Effect::Applied).then_some(())?;

        read_everywhere().await;
        Some(withdrawal)
    });
    let applied: Vec<_> = join_all(attempts).await.into_iter().flatten().collect();

    if applied.len() > 1 {
        world().fail(format_args!(
            "access {name} was used after its withdrawal: {applied:?}"
        ));
    }
    applied.first().map(drop)
}

impl Round {
    /// Returns the span of the last step, unless the outcome of one is unknown.
    async fn grant(&self, load: &Load) -> Option<Span> {
        let root = load.client.root();
        let policy = policy_request(&self.parent, "*", r#""create", "read", "update", "sudo""#);
        let team = write_group(&self.team, &json!({ "member_entity_ids": [self.entity] }));

        let (policy, team) = tokio::join!(
            load.client.send(&root, &policy),
            load.client.send(&root, &team)
        );
        policy.result.ok()?;
        let team: Value = serde_json::from_slice(&team.result.ok()?.data).ok()?;

        let fields = json!({ "member_group_ids": [team["id"]], "policies": [self.parent] });
        let parent = load
            .client
            .send(&root, &write_group(&self.parent, &fields))
            .await;
        parent.result.is_ok().then_some(parent.span)
    }

    async fn withdraw(&self, load: &Load, withdrawal: Withdrawal) -> (Span, Effect) {
        let request = match withdrawal {
            Withdrawal::DisableEntity => write(
                format!("identity/entity/id/{}", self.entity),
                &json!({ "disabled": true }),
            ),
            Withdrawal::LeaveTeam => write_group(&self.team, &json!({ "member_entity_ids": [] })),
            Withdrawal::DetachTeam => write_group(&self.parent, &json!({ "member_group_ids": [] })),
            Withdrawal::ClearPolicies => write_group(&self.parent, &json!({ "policies": [] })),
            Withdrawal::RewritePolicy => {
                let request = policy_request(&self.parent, "elsewhere", r#""read""#);
                let reply = load.client.send(&self.token, &request).await;
                return (reply.span, reply.effect());
            }
        };

        let reply = load.client.send(&self.token, &request).await;
        (reply.span, reply.effect())
    }
}

fn write_group(name: &str, fields: &Value) -> v1::WriteRequest {
    write(format!("identity/group/name/{name}"), fields)
}

fn write(path: String, fields: &Value) -> v1::WriteRequest {
    v1::WriteRequest {
        path,
        data: fields.to_string().into_bytes(),
        ..Default::default()
    }
}
