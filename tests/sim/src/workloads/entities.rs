//! Entities that are revoked while their tokens create children for other entities.

use tenure_proto::v1::{self, TokenType};

use super::{Load, Workload, calls::Token};
use crate::{
    model::Effect,
    world::{model, random, world},
};

const ROLE: &str = "people";

pub async fn start(load: &'static Load) {
    let role = v1::WriteTokenRoleRequest {
        name: ROLE.to_owned(),
        allowed_entity_aliases: Some(v1::Texts {
            values: vec!["*".to_owned()],
        }),
        ..Default::default()
    };
    load.client.insist(&role).await;

    load.every(Workload::Entities, 200..=1_200, revoke_entity);
}

/// Creates a token for the entity with this alias.
async fn create(
    load: &Load,
    parent: Option<&Token>,
    alias: &str,
    kind: TokenType,
) -> Option<Token> {
    let request = v1::CreateTokenRequest {
        role: ROLE.to_owned(),
        entity_alias: alias.to_owned(),
        r#type: kind.into(),
        ..Default::default()
    };
    load.create_token_with(parent, None, request).await
}

async fn revoke_entity(load: &Load) -> Option<()> {
    let alias = format!("person-{}", world().unique());
    let any_type = || random().pick(&[TokenType::Service, TokenType::Batch]);
    let first = create(load, None, &alias, TokenType::Service).await?;
    let second = create(load, None, &alias, any_type()).await?;

    let revoke = async {
        load.wait(0..=60).await;
        let request = v1::RevokeEntityRequest {
            entity: alias.clone(),
            ..Default::default()
        };
        let reply = load.client.send(&load.client.root(), &request).await;

        for token in [&first, &second] {
            model()
                .lifetimes
                .revoked(token.subject, reply.span, reply.effect());
        }
        tokio::join!(
            load.probe_everywhere(async |node| load.look_up_token(node, &first).await),
            load.look_up_everywhere(&second),
        );
        reply.effect()
    };
    let (effect, child) = tokio::join!(revoke, create(load, Some(&first), "service", any_type()));
    if let Some(child) = child {
        load.look_up_everywhere(&child).await;
    }

    // A revocation of unknown outcome could still cover a later token.
    (effect == Effect::Applied).then_some(())?;
    let later = create(load, None, &alias, any_type()).await?;
    load.look_up_everywhere(&later).await;
    Some(())
}
