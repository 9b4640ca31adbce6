//! Concurrent calls with use-limited tokens. Each spent use advances the token's sequence.

use futures_util::future::join_all;
use tenure_proto::v1;

use super::{Load, POLICY, Workload};
use crate::{
    client::abbreviate,
    model::{Effect, Write},
    world::{model, random, world},
};

struct LimitedToken {
    id: String,
    name: String,
    uses: u32,
}

pub fn start(load: &'static Load) {
    load.every(Workload::Uses, 200..=1_200, use_up_token);
}

async fn use_up_token(load: &Load) -> Option<()> {
    let uses = random().between(1..=4) as u32;
    let request = v1::CreateTokenRequest {
        policies: vec![POLICY.to_owned()],
        num_uses: Some(uses),
        ..Default::default()
    };
    let id = load.send_creation(None, request).await?.0.client_token;
    let name = format!("the uses of token {}", abbreviate(&id));
    let token = LimitedToken { id, name, uses };
    let spread_ms = random().pick(&[10, 100, 1_000]);
    let spend = async |_| {
        load.wait(0..=spread_ms).await;
        token.spend(load).await
    };
    let spent = join_all((0..=uses).map(spend)).await;
    token.look_up(load).await;
    spent.contains(&Effect::Applied).then_some(())
}

impl LimitedToken {
    fn spent(&self, token: Option<v1::TokenInfo>) -> u64 {
        let left = token.and_then(|token| token.num_uses);
        let spent = left.and_then(|left| self.uses.checked_sub(left));
        let spent =
            spent.unwrap_or_else(|| world().fail(format_args!("{}: {left:?} left", self.name)));
        spent.into()
    }

    async fn spend(&self, load: &Load) -> Effect {
        let reply = load.client.send(&self.id, &v1::LookupSelfRequest {}).await;
        let (value, follows) = (world().unique(), None);
        let (sequences, name, span) = (&mut model().sequences, &self.name, reply.span);
        let effect = reply.effect();
        sequences.attempted(name, Write { value, follows }, span, effect);
        match reply.result {
            Ok(response) => sequences.saw(name, span, self.spent(response.token), Some(value)),
            Err(failure) if failure.reason == "INVALID_TOKEN" => {
                sequences.saw(name, span, self.uses.into(), None);
            }
            Err(_) => {}
        }
        effect
    }

    /// Looks the token up as root, which spends no use.
    async fn look_up(&self, load: &Load) {
        let request = v1::LookupTokenRequest {
            token: self.id.clone(),
        };
        let reply = load.client.send(&load.client.root(), &request).await;
        let spent = match reply.result {
            Ok(response) => self.spent(response.token),
            Err(failure) if failure.reason == "TOKEN_NOT_FOUND" => self.uses.into(),
            Err(_) => return,
        };
        model().sequences.saw(&self.name, reply.span, spent, None);
    }
}
