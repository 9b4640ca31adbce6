//! A service that holds a short-lived token and a lease. It renews its token through any node, renews
//! its lease over `KeepAlive`, and watches leases on every node. Some of the tokens are revoked.
//!
//! The streams make statements about the token: it was valid when one opened or delivered a grant, and
//! is invalid for good once one closes with `INVALID_TOKEN`.

use std::{ops::RangeInclusive, pin::pin};

use futures_util::StreamExt as _;
use prost::Message as _;
use tenure_proto::v1::{self, lease_event::Subject};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::{
    Load, Workload,
    calls::{LEASE_PREFIX, Lease, Token, duration, lease_path, record_renewal},
    follow::WATCH_DELAY_MAX,
};
use crate::{
    client::{DEADLINE, abbreviate, encode},
    failure::Failure,
    model::{Effect, Moment, Span},
    world::{model, random, world},
};

const LEASE_TTL_MS: u64 = 3_000;

pub fn start(load: &'static Load) {
    load.spawn(async move {
        while load.wait(0..=300).await {
            run_session(load).await;
        }
    });
}

/// Renews a long-lived lease over two streams, which are still open when a leader fails.
pub async fn renew_throughout(load: &Load) {
    let lease = loop {
        if let Some(token) = load.create_token(None, None).await
            && let Some(lease) = load.grant_lease(&token, None).await
        {
            break lease;
        }
        if !load.wait(300..=1_000).await {
            return;
        }
    };

    tokio::join!(keep_renewing(load, &lease), keep_renewing(load, &lease));
}

/// Reopens a keep-alive stream until the lease or its token is invalid.
async fn keep_renewing(load: &Load, lease: &Lease) {
    while continues(load, &lease.owner, 0..=300).await
        && !model().lifetimes.is_known_invalid(lease.subject)
    {
        let start = world().now();
        if let Err(failure) = keep_alive(load, lease).await {
            record_close(load, &lease.owner, start, &failure).await;
        }
    }
}

/// Runs until the token or the lease is invalid.
async fn run_session(load: &'static Load) -> Option<()> {
    let ttl_ms = random().pick(&[1_000, 1_000, 2_000]);
    let token = load.create_token(None, Some(ttl_ms)).await?;
    let lease = load.grant_lease(&token, Some(LEASE_TTL_MS)).await?;
    for node in 0..world().plan.nodes {
        load.spawn(keep_watching(load, node, token.clone()));
    }
    if random().chance(50) {
        let token = token.clone();
        load.spawn(async move {
            if continues(load, &token, 500..=4_000).await {
                load.revoke_token(&token).await;
            }
        });
    }
    let continues = |wait_ms| continues(load, &token, wait_ms);
    let has_lease = || !model().lifetimes.is_known_invalid(lease.subject);
    let renew = async {
        while continues(ttl_ms / 10..=ttl_ms / 3).await && has_lease() {
            let token = token.clone();
            load.spawn(async move {
                load.renew_token(&token).await;
            });
        }
    };
    tokio::join!(renew, keep_renewing(load, &lease));
    Some(())
}

/// Sleeps, and returns whether the session is still running.
async fn continues(load: &Load, token: &Token, wait_ms: RangeInclusive<u64>) -> bool {
    load.wait(wait_ms).await && !model().lifetimes.is_known_invalid(token.subject)
}

async fn keep_watching(load: &Load, node: usize, token: Token) {
    while continues(load, &token, 0..=300).await {
        let start = world().now();
        let mut watch = pin!(watch(load, node, &token));
        let failure = match load.stop.run_until_cancelled(&mut watch).await {
            Some(failure) => failure,
            None if !model().lifetimes.is_known_invalid(token.subject) => return,
            None => timeout(WATCH_DELAY_MAX, watch).await.unwrap_or_else(|_| {
                let token = abbreviate(&token.id);
                world().fail(format_args!("a watch on n{node} outlived token {token}"))
            }),
        };
        record_close(load, &token, start, &failure).await;
    }
}

fn record_valid(token: &Token, since: Moment) {
    (model().lifetimes).saw(token.subject, Span::new(since, world().now()), true);
}

async fn record_close(load: &Load, token: &Token, opened: Moment, failure: &Failure) {
    if failure.reason == "INVALID_TOKEN" {
        (model().lifetimes).saw(token.subject, Span::new(opened, world().now()), false);
        load.look_up_everywhere(token).await;
    }
}

/// Keeps a watch of the token's own leases, or of all, open until it fails.
async fn watch(load: &Load, node: usize, token: &Token) -> Failure {
    let request = encode([v1::WatchRequest {
        prefix: random().pick(&["", LEASE_PREFIX]).to_owned(),
        ..Default::default()
    }]);
    let start = world().now();
    let opened = (load.client).open::<v1::WatchRequest>(node, &token.id, request);
    let mut messages = match opened.await {
        Ok(messages) => messages,
        Err(failure) => return failure,
    };
    record_valid(token, start);
    loop {
        let events = match messages.next(DEADLINE * 3).await {
            Ok(message) => message.events,
            Err(failure) => return failure,
        };
        // An event is authorized against a state that contains it.
        for event in events {
            let (v1::LeaseEventKind::Granted, Some(Subject::LeaseId(id))) =
                (event.kind(), &event.subject)
            else {
                continue;
            };
            let requested = model().events.requested_at(lease_path(id));
            requested.inspect(|requested| record_valid(token, *requested));
        }
    }
}

/// Renews a lease over one stream, until that fails or the lease is invalid.
async fn keep_alive(load: &Load, lease: &Lease) -> Result<(), Failure> {
    let opening = world().now();
    let (sender, requests) = mpsc::unbounded_channel();
    let (node, requests) = (world().any_node(), UnboundedReceiverStream::new(requests));
    let opened =
        (load.client).open::<v1::KeepAliveRequest>(node, &lease.owner.id, requests.boxed());
    let mut messages = opened.await?;
    record_valid(&lease.owner, opening);
    let request = v1::KeepAliveRequest {
        renewals: vec![v1::LeaseRenewal {
            lease_id: lease.id.clone(),
            increment: duration(lease.ttl_ms),
        }],
        ..Default::default()
    };
    while load.wait(300..=1_200).await {
        let start = world().now();
        let _ = sender.send(request.encode_to_vec().into());
        let response = messages
            .next(random().pick(&[DEADLINE / 8, DEADLINE]))
            .await;
        let span = Span::new(start, world().now());
        // A message without a response may have been applied, whatever closed the stream.
        let response = response.inspect_err(|_| record_renewal(lease, span, Effect::Unknown))?;
        match response
            .results
            .first()
            .map(|result| result.reason.as_str())
        {
            Some("") => {
                record_renewal(lease, span, Effect::Applied);
                if lease.ttl_ms.is_some() {
                    Workload::Sessions.count_round();
                }
            }
            Some("LEASE_NOT_FOUND") => {
                model().lifetimes.saw(lease.subject, span, false);
                break;
            }
            other => world().fail(format_args!(
                "KeepAlive returned {other:?} for {}",
                lease.path
            )),
        }
    }
    Ok(())
}
