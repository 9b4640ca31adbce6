//! Token trees that grow while some token in them is revoked.

use super::{Load, Workload};
use crate::{
    model::Effect,
    world::{random, world},
};

pub fn start(load: &'static Load) {
    load.every(Workload::Trees, 50..=700, grow_and_revoke);
}

async fn grow_and_revoke(load: &Load) -> Option<()> {
    let mut tree = vec![load.create_token(None, None).await?];
    for _ in 0..random().between(1..=2) {
        tree.extend(load.create_token(Some(&random().pick(&tree)), None).await);
    }
    let victim = random().pick(&tree[..tree.len().div_ceil(2)]);
    let revoke = async {
        load.wait(0..=30).await;
        (load.revoke_token(&victim).await == Effect::Applied).then_some(())?;
        tokio::join!(
            load.probe_everywhere(async |node| load.look_up_token(node, &victim).await),
            load.look_up_everywhere(tree.last()?),
        );
        Some(())
    };
    let grow = async {
        load.wait(0..=30).await;
        load.create_token(Some(&random().pick(&tree)), None).await
    };
    let (revoked, late_child) = tokio::join!(revoke, grow);
    if let Some(late_child) = late_child {
        load.look_up_token(world().any_node(), &late_child).await;
    }
    revoked
}
