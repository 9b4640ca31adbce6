//! A service that holds a short-lived token and a lease. It renews its token through any node, renews
//! its lease over `KeepAlive`, and watches its own leases on every node. A stream that closes with `INVALID_TOKEN`
//! counts as a final statement about the token.

use std::ops::RangeInclusive;

use futures_util::StreamExt as _;
use prost::Message as _;
use tenure_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::{
    Load,
    calls::{Lease, Token, duration, record_renewal},
};
use crate::{
    client::{DEADLINE, Failure, encode},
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

/// Runs until the token is invalid.
async fn run_session(load: &'static Load) -> Option<()> {
    let ttl_ms = random().pick(&[1_000, 1_000, 2_000]);
    let token = load.create_token(None, Some(ttl_ms)).await?;
    let lease = load.grant_lease(&token, Some(LEASE_TTL_MS)).await?;
    for node in 0..world().plan.nodes {
        load.spawn(keep_watching(load, node, token.clone()));
    }
    let continues = |wait_ms| continues(load, &token, wait_ms);
    let renew = async {
        while continues(ttl_ms / 10..=ttl_ms / 3).await {
            let token = token.clone();
            load.spawn(async move { load.renew_token(&token).await });
        }
    };
    let keep_alive = async {
        while continues(0..=300).await && !model().lifetimes.is_known_invalid(lease.subject) {
            let start = world().now();
            if let Err(failure) = keep_alive(load, &lease).await {
                record_close(load, &token, start, &failure).await;
            }
        }
    };
    tokio::join!(renew, keep_alive);
    Some(())
}

/// Sleeps, and returns whether the session is still running.
async fn continues(load: &Load, token: &Token, wait_ms: RangeInclusive<u64>) -> bool {
    load.wait(wait_ms).await && !model().lifetimes.is_known_invalid(token.subject)
}

async fn keep_watching(load: &Load, node: usize, token: Token) {
    while continues(load, &token, 0..=300).await {
        let start = world().now();
        let watch = watch(load, node, &token);
        if let Some(failure) = load.stop.run_until_cancelled(watch).await {
            record_close(load, &token, start, &failure).await;
        }
    }
}

async fn record_close(load: &Load, token: &Token, opened: Moment, failure: &Failure) {
    if failure.reason == "INVALID_TOKEN" {
        (model().lifetimes).saw(token.subject, Span::new(opened, world().now()), false);
        load.look_up_everywhere(token).await;
    }
}

/// Keeps a watch open until it fails.
async fn watch(load: &Load, node: usize, token: &Token) -> Failure {
    let request = encode([v1::WatchRequest::default()]);
    let opened = load
        .client
        .open::<v1::WatchRequest>(node, &token.id, request);
    match opened.await {
        Ok(mut messages) => loop {
            if let Err(failure) = messages.next(DEADLINE * 3).await {
                return failure;
            }
        },
        Err(failure) => failure,
    }
}

/// Renews a lease over one stream, until that fails or the lease is invalid.
async fn keep_alive(load: &Load, lease: &Lease) -> Result<(), Failure> {
    let (sender, requests) = mpsc::unbounded_channel();
    let (node, requests) = (world().any_node(), UnboundedReceiverStream::new(requests));
    let opened =
        (load.client).open::<v1::KeepAliveRequest>(node, &lease.owner.id, requests.boxed());
    let mut messages = opened.await?;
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
            Some("") => record_renewal(lease, span, Effect::Applied),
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
