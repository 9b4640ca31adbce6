//! Services that hold a short-lived token and a lease. Each renews its token through any node, renews
//! its lease over `KeepAlive`, and watches its own leases. A stream that closes with `INVALID_TOKEN`
//! counts as a final statement about the token.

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

const TOKEN_TTL_MS: u64 = 2_000;
const LEASE_TTL_MS: u64 = 3_000;

pub fn start(load: &'static Load) {
    for _ in 0..2 {
        load.spawn(async move {
            while load.wait(0..=300).await {
                run_session(load).await;
            }
        });
    }
}

/// Runs until the token is invalid.
async fn run_session(load: &'static Load) -> Option<()> {
    let token = load.create_token(None, Some(TOKEN_TTL_MS)).await?;
    let lease = load.grant_lease(&token, Some(LEASE_TTL_MS)).await?;
    let continues = async |wait_ms| {
        load.wait(wait_ms).await && !model().lifetimes.is_known_invalid(token.subject)
    };
    let renew = async {
        while continues(200..=600).await {
            let token = token.clone();
            load.spawn(async move { load.renew_token(&token).await });
        }
    };
    let watch = async {
        while continues(0..=300).await {
            let start = world().now();
            if let Some(failure) = load.stop.run_until_cancelled(watch(load, &token)).await {
                record_close(load, &token, start, &failure).await;
            }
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
    tokio::join!(renew, watch, keep_alive);
    Some(())
}

async fn record_close(load: &Load, token: &Token, opened: Moment, failure: &Failure) {
    if failure.reason == "INVALID_TOKEN" {
        (model().lifetimes).saw(token.subject, Span::new(opened, world().now()), false);
        load.look_up_everywhere(token).await;
    }
}

/// Keeps a watch open until it fails.
async fn watch(load: &Load, token: &Token) -> Failure {
    let (node, request) = (world().any_node(), encode([v1::WatchRequest::default()]));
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
