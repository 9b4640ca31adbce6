//! Entities and source paths that are revoked while their tokens create children for other entities.

use tenure_proto::v1::{self, TokenType};

use super::{Load, Workload, calls::Token};
use crate::{
    model::Effect,
    world::{model, random, world},
};

const ROLE: &str = "people";

pub async fn start(load: &'static Load) {
    load.client.insist(&role_request(ROLE)).await;

    load.every(Workload::Entities, 200..=1_200, revoke_source);
}

fn role_request(name: &str) -> v1::WriteTokenRoleRequest {
    v1::WriteTokenRoleRequest {
        name: name.to_owned(),
        allowed_entity_aliases: Some(v1::Texts {
            values: vec!["*".to_owned()],
        }),
        ..Default::default()
    }
}

/// Creates a token for the entity with this alias.
async fn create(
    load: &Load,
    parent: Option<&Token>,
    role: &str,
    alias: &str,
    kind: TokenType,
) -> Option<Token> {
    let request = v1::CreateTokenRequest {
        role: role.to_owned(),
        entity_alias: alias.to_owned(),
        r#type: kind.into(),
        ..Default::default()
    };
    load.create_token_with(parent, None, request).await
}

/// Revokes the tokens of a new entity, either as such or by the path of a role that only they use.
async fn revoke_source(load: &Load) -> Option<()> {
    let alias = format!("person-{}", world().unique());
    let is_by_path = random().chance(40);
    let role = if is_by_path { &alias } else { ROLE };
    if is_by_path {
        let request = role_request(role);
        let reply = load.client.send(&load.client.root(), &request).await;
        (reply.effect() == Effect::Applied).then_some(())?;
    }

    let any_type = || random().pick(&[TokenType::Service, TokenType::Batch]);
    let first = create(load, None, role, &alias, TokenType::Service).await?;
    let second = create(load, None, role, &alias, any_type()).await?;

    let revoke = async {
        load.wait(0..=60).await;
        let (span, effect) = if is_by_path {
            let request = v1::RevokePrefixRequest {
                prefix: format!("auth/token/create/{role}"),
                ..Default::default()
            };
            let reply = load.client.send(&load.client.root(), &request).await;
            (reply.span, reply.effect())
        } else {
            let request = v1::RevokeEntityRequest {
                entity: alias.clone(),
                ..Default::default()
            };
            let reply = load.client.send(&load.client.root(), &request).await;
            (reply.span, reply.effect())
        };

        for token in [&first, &second] {
            model().lifetimes.revoked(token.subject, span, effect);
        }
        tokio::join!(
            load.probe_everywhere(async |node| load.look_up_token(node, &first).await),
            load.look_up_everywhere(&second),
        );
        effect
    };
    let (effect, child) = tokio::join!(
        revoke,
        create(load, Some(&first), ROLE, "service", any_type())
    );
    if let Some(child) = child {
        load.look_up_everywhere(&child).await;
    }

    // A revocation of unknown outcome could still cover a later token.
    (effect == Effect::Applied).then_some(())?;
    let later = create(load, None, role, &alias, any_type()).await?;
    load.look_up_everywhere(&later).await;
    Some(())
}
