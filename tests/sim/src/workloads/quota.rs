//! Leases that compete for a small lease count quota.

use std::time::Duration;

use tenure_proto::v1;
use tokio::time::sleep;

use super::{Load, Workload, calls::duration};
use crate::{
    client::Reply,
    model::Effect,
    world::{model, random, world},
};

/// The name and the path of the quota.
const QUOTA: &str = "limited";

pub async fn start(load: &'static Load) {
    let limit = random().between(2..=4);
    model().quota.limit = limit as usize;
    let quota = Some(v1::LeaseCountQuota {
        name: QUOTA.to_owned(),
        path: QUOTA.to_owned(),
        max_leases: limit,
        ..Default::default()
    });
    load.client
        .insist(&v1::WriteLeaseCountRequest { quota })
        .await;
    // The quota is exact once it has counted the existing leases.
    while read_quota(load).await.counting {
        sleep(Duration::from_millis(100)).await;
    }
    load.every(0..=500, move || async move {
        hold_lease(load).await;
    });
}

async fn read_quota(load: &Load) -> v1::LeaseCountQuota {
    let name = QUOTA.to_owned();
    let response = load
        .client
        .insist(&v1::ReadLeaseCountRequest { name })
        .await;
    response.quota.unwrap_or_default()
}

async fn hold_lease(load: &Load) -> Option<()> {
    let (number, root) = (world().unique(), load.client.root());
    let grant = v1::GrantLeaseRequest {
        path: format!("{QUOTA}/{number}"),
        ttl: duration(None),
        request_id: number.to_string(),
        ..Default::default()
    };
    let record = |reply: &Reply<_>| {
        model().quota.requested(number, reply.span, reply.effect());
        if reply.reason() == "QUOTA_EXCEEDED" {
            model().quota.rejected(reply.span);
        }
    };
    let (lease, _) = load.send_with_retries(&root, &grant, record).await?;
    let revoke = v1::RevokeLeaseRequest {
        lease_id: lease.lease_id,
        ..Default::default()
    };
    let mut may_be_revoked = false;
    while load.wait(0..=1_200).await {
        let reply = load.client.send(&root, &revoke).await;
        let effect = match reply.reason() {
            "LEASE_NOT_FOUND" if may_be_revoked => Effect::Applied,
            "LEASE_NOT_FOUND" => world().fail(format_args!("the lease {} is lost", grant.path)),
            _ => reply.effect(),
        };
        model().quota.released(number, reply.span, effect);
        match effect {
            Effect::Applied => break,
            Effect::Unknown => may_be_revoked = true,
            Effect::NotApplied => {}
        }
    }
    Some(())
}

/// Waits until the quota's counter equals the number of leases. A call of unknown outcome may change
/// them between the two reads.
pub async fn finish(load: &Load) {
    let list = v1::ListLeasesRequest {
        prefix: QUOTA.to_owned(),
        ..Default::default()
    };
    while world().plan.workloads.contains(&Workload::Quota)
        && read_quota(load).await.count != load.client.insist(&list).await.leases.len() as u64
    {
        world().trace(format_args!("the quota's counter differs from the list"));
        sleep(Duration::from_secs(1)).await;
    }
}
