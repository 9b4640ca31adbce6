//! Token trees that grow while some token in them is revoked.

use futures_util::future::join_all;

use super::Load;
use crate::{
    model::Effect,
    world::{random, world},
};

pub fn start(load: &'static Load) {
    load.every(100..=1_000, move || async move {
        grow_and_revoke(load).await;
    });
}

async fn grow_and_revoke(load: &Load) -> Option<()> {
    let mut tree = vec![load.create_token(None, None).await?];
    for _ in 0..random().between(1..=2) {
        tree.extend(load.create_token(Some(&random().pick(&tree)), None).await);
    }
    let victim = random().pick(&tree[..tree.len().div_ceil(2)]);
    let revoke = async {
        load.wait(0..=30).await;
        if load.revoke_token(&victim).await == Effect::Applied {
            let tokens = [&victim].into_iter().chain(tree.last());
            join_all(tokens.map(|token| load.look_up_everywhere(token))).await;
        }
    };
    let grow = async {
        load.wait(0..=30).await;
        load.create_token(Some(&random().pick(&tree)), None).await
    };
    let ((), late_child) = tokio::join!(revoke, grow);
    load.look_up_token(world().any_node(), &late_child?).await;
    Some(())
}
