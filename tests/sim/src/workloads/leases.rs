//! Leases that are granted, renewed and revoked, and the watchers that follow all leases.

use std::cell::RefCell;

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
/// The number of leases whose events are watched again at the end of a run.
const REPLAYS: usize = 6;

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

    let step = leases.len().div_ceil(REPLAYS).max(1);
    let replayed = leases.iter().step_by(step);
    join_all(replayed.map(|lease| replay(load, &lease.path))).await;
}

/// Watches one lease from the first revision. That watch skips most rows, and must still get the
/// same events as a watch of all leases.
async fn replay(load: &Load, path: &str) {
    let expected = model().events.for_lease(path);
    let expected: Vec<u64> = expected.iter().map(|event| event.revision).collect();
    let received = RefCell::new(Vec::new());

    let follow = load.follow(
        0,
        |start| v1::WatchRequest {
            prefix: path.to_owned(),
            start_revision: Some(start),
            ..Default::default()
        },
        |message| {
            let events = message.events.iter();
            let events = events.filter(|event| matches!(event.subject, Some(Subject::LeaseId(_))));
            received
                .borrow_mut()
                .extend(events.map(|event| event.revision));
            message.revision
        },
    );
    let check = async {
        expect_from_watch(
            format_args!("the revisions {expected:?} of {path} again"),
            || received.borrow().starts_with(&expected),
        )
        .await;
    };

    tokio::select! {
        biased;
        () = check => {}
        // The events have been deleted.
        _ = follow => {}
    }
}

async fn wait_for_event(path: &str, kind: EventKind) {
    let has_arrived = || model().events.is_delivered(path, kind);
    expect_from_watch(format_args!("{kind:?} for the lease {path}"), has_arrived).await;
}
