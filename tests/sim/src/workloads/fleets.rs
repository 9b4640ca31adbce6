//! Fleets of clients whose tokens are revoked by their source path, and which log in again while the
//! cleanup deletes the old tokens.

use futures_util::future::join_all;
use tenure_proto::v1;

use super::{Load, Workload, calls::Token};
use crate::{
    model::Effect,
    world::{model, random, world},
};

pub fn start(load: &'static Load) {
    load.every(Workload::Fleets, 800..=2_500, revoke_and_log_in_again);
}

/// Issues a token under the role's path.
async fn log_in(load: &Load, role: &str) -> Option<Token> {
    let request = v1::CreateTokenRequest {
        role: role.to_owned(),
        ..Default::default()
    };
    load.create_token_with(None, None, request).await
}

async fn revoke_and_log_in_again(load: &Load) -> Option<()> {
    let (root, role) = (load.client.root(), format!("fleet-{}", world().unique()));
    let write_role = v1::WriteTokenRoleRequest {
        name: role.clone(),
        ..Default::default()
    };
    (load.client.send(&root, &write_role).await.effect() == Effect::Applied).then_some(())?;

    let logins = (0..random().between(4..=10)).map(|_| log_in(load, &role));
    let fleet: Vec<_> = join_all(logins).await.into_iter().flatten().collect();

    let revoke = v1::RevokePrefixRequest {
        prefix: format!("auth/token/create/{role}"),
        ..Default::default()
    };
    let reply = load.client.send(&root, &revoke).await;
    for token in &fleet {
        (model().lifetimes).revoked(token.subject, reply.span, reply.effect());
    }

    // A revocation of unknown outcome could still cover a later token.
    (reply.effect() == Effect::Applied).then_some(())?;

    let spread_ms = random().pick(&[0, 30, 300]);
    let clients = fleet.iter().map(async |old| {
        load.wait(0..=spread_ms).await;
        let new = log_in(load, &role).await?;

        // The end of the run looks both up again.
        load.wait(0..=500).await;
        load.look_up_token(world().any_node(), old).await;
        load.look_up_token(world().any_node(), &new).await;
        Some(())
    });
    join_all(clients).await.into_iter().flatten().next()
}
