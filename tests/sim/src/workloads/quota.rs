//! Leases that compete for a small lease count quota.

use std::{cell::Cell, time::Duration};

use tenure_proto::v1;
use tokio::time::sleep;

use super::{
    Load, Workload,
    calls::{duration, lease_path, parse_number},
};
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
    load.every(Workload::Quota, 0..=500, hold_lease);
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
    let may_be_granted = Cell::new(false);
    let record = |reply: &Reply<_>| {
        may_be_granted.update(|may| may || reply.effect() == Effect::Unknown);
        model().quota.requested(number, reply.span, reply.effect());
        if reply.reason() == "QUOTA_EXCEEDED" {
            model().quota.rejected(number, reply.span);
        }
    };
    // An abandoned grant of unknown outcome would excuse a rejection for the rest of the run.
    let lease = loop {
        match load.send_with_retries(&root, &grant, true, record).await {
            Some((lease, _)) => break lease,
            None => (may_be_granted.get() && load.wait(50..=300).await).then_some(())?,
        }
    };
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
            Effect::Applied => return Some(()),
            Effect::Unknown => may_be_revoked = true,
            Effect::NotApplied => {}
        }
    }
    None
}

/// Checks the list of leases, and waits until the quota's counter equals their number. A call of
/// unknown outcome may change them between the two reads.
pub async fn finish(load: &Load) {
    if !world().plan.workloads.contains(&Workload::Quota) {
        return;
    }
    let list = v1::ListLeasesRequest {
        prefix: QUOTA.to_owned(),
        ..Default::default()
    };
    let prefix = format!("{QUOTA}/");
    loop {
        let leases = load.client.insist(&list).await.leases;
        let paths = leases.iter().map(|lease| lease_path(&lease.lease_id));
        let numbers: Vec<_> = paths.map(|path| parse_number(path, &prefix)).collect();
        let checked = model().quota.check_list(&numbers);
        checked.unwrap_or_else(|problem| world().fail(problem));
        if read_quota(load).await.count == numbers.len() as u64 {
            return;
        }
        world().trace(format_args!("the quota's counter differs from the list"));
        sleep(Duration::from_secs(1)).await;
    }
}
