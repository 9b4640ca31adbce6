//! Leases that are granted, renewed and revoked, and the watchers that follow all leases.

use futures_util::future::join_all;
use tenure_proto::v1::{self, LeaseEventKind, lease_event::Subject};
use tokio::task::spawn_local;

use super::{
    Load, Workload,
    calls::{LEASE_PREFIX, Lease, lease_path},
    follow::expect_from_watch,
};
use crate::{
    model::{Effect, Event, EventKind, Span},
    world::{model, random, world},
};

const WATCHERS: usize = 2;

pub fn start(load: &'static Load) {
    load.every(Workload::Leases, 300..=1_500, use_leases);
}

async fn use_leases(load: &Load) -> Option<()> {
    let owner = load.create_token(None, None).await?;
    let use_lease = async |_| {
        let lease = load.grant_lease(&owner, None).await?;
        load.wait(0..=300).await;
        let revoke = async {
            let effect = match random().between(1..=4) {
                1 => load.revoke_token(&owner).await,
                _ => load.revoke_lease(&lease).await,
            };
            load.probe_everywhere(async |node| load.look_up_lease(node, &lease).await)
                .await;
            effect
        };
        Some(tokio::join!(load.renew_lease(&lease), revoke).1)
    };
    let revocations = join_all((0..2).map(use_lease)).await;
    revocations.contains(&Some(Effect::Applied)).then_some(())
}

pub async fn start_watchers(load: &'static Load) {
    let revision = load.revision().await;
    let request = |start| v1::WatchRequest {
        prefix: LEASE_PREFIX.to_owned(),
        start_revision: Some(start),
        ..Default::default()
    };
    for watcher in 0..WATCHERS {
        record_message(load, watcher, revision, &[]);
        let follow = load.follow(revision, request, move |message| {
            record_message(load, watcher, message.revision, &message.events);
            message.revision
        });
        spawn_local(async move {
            if follow.await {
                model().events.compacted(watcher);
            }
        });
    }
}

fn record_message(load: &Load, watcher: usize, revision: u64, events: &[v1::LeaseEvent]) {
    let to_model = |event: &v1::LeaseEvent| {
        let Some(Subject::LeaseId(id)) = &event.subject else {
            return None;
        };
        let kind = match event.kind() {
            LeaseEventKind::Granted => EventKind::Granted,
            LeaseEventKind::Renewed => EventKind::Renewed,
            _ => EventKind::Removed,
        };
        let leases = load.leases.borrow();
        if let (EventKind::Removed, Some(lease)) = (kind, leases.iter().find(|one| one.id == *id)) {
            (model().lifetimes).saw(lease.subject, Span::until(world().now()), false);
        }
        Some(Event {
            revision: event.revision,
            path: lease_path(id).to_owned(),
            kind,
        })
    };
    let events = events.iter().filter_map(to_model).collect();
    let received = model().events.received(watcher, revision, events);
    received.unwrap_or_else(|problem| world().fail(problem));
}

/// Waits until the watchers have received all acknowledged changes, and the removal of every lease
/// that is known to be invalid.
pub async fn wait_for_watchers(load: &Load, leases: &[Lease]) {
    let path = format!("{LEASE_PREFIX}/last");
    let last = v1::GrantLeaseRequest {
        path: path.clone(),
        request_id: path.clone(),
        ..Default::default()
    };
    load.client.insist(&last).await;
    wait_for_event(&path, EventKind::Granted).await;
    for lease in leases {
        if model().lifetimes.is_known_invalid(lease.subject) {
            wait_for_event(&lease.path, EventKind::Removed).await;
        }
    }
}

async fn wait_for_event(path: &str, kind: EventKind) {
    let has_arrived = || model().events.is_delivered(path, kind);
    expect_from_watch(format_args!("{kind:?} for the lease {path}"), has_arrived).await;
}
