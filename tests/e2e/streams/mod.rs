//! `Watch` and `KeepAlive` on real nodes. No event is lost or duplicated when a node dies, and no
//! stream outlives its token.

mod catch_up;
mod closing;
pub mod commands;
mod idle;
mod keep_alive;
mod ledger;
mod lifetimes;
mod named;
mod renewer;
mod scopes;
mod slow;
mod start;

use std::time::Duration;

use tenure_client::proto::lease_event::Subject;
use tenure_client::proto::{GrantLeaseRequest, LeaseEvent, LeaseEventKind, WatchRequest};
use tenure_client::{Client, Error, Watch};
use tenure_tests::server_cluster::WAIT_TIMEOUT;
use tenure_tests::time_limit;
use tokio::time::{Instant, timeout};

use crate::{TestResult, seconds};

/// A revoked token's stream closes within this time. The node checks the token within 300 ms, and
/// the machine may be busy.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn grant_lease(client: &Client, path: &str, ttl: i64) -> TestResult<String> {
    let request = GrantLeaseRequest {
        path: path.to_owned(),
        payload: b"a payload".to_vec(),
        ttl: seconds(ttl),
        ..GrantLeaseRequest::default()
    };
    let granted = client.grant_lease(request).await?;
    Ok(granted.lease_id)
}

/// Creates a watch on a prefix, starting now or at `start_revision`.
pub fn watch(client: &Client, prefix: &str, start_revision: Option<u64>) -> Watch {
    client.watch(WatchRequest {
        prefix: prefix.to_owned(),
        start_revision,
        ..WatchRequest::default()
    })
}

/// Waits for the watch's first message, after which it reports every event.
pub async fn open_watch(mut watch: Watch) -> TestResult<Watch> {
    watch.next().await?;
    Ok(watch)
}

/// Reads until at least `count` events have arrived.
pub async fn read_events(watch: &mut Watch, count: usize) -> TestResult<Vec<LeaseEvent>> {
    let mut seen = Vec::new();
    let deadline = Instant::now() + time_limit(WAIT_TIMEOUT);
    while seen.len() < count {
        let left = deadline.saturating_duration_since(Instant::now());
        match timeout(left, watch.next()).await {
            Ok(message) => seen.extend(message?.events),
            Err(_) => bail!("{} of {count} events: {seen:?}", seen.len()),
        }
    }
    Ok(seen)
}

/// Reads until the watch fails, and returns the error.
pub async fn wait_for_close(watch: &mut Watch, within: Duration) -> TestResult<Error> {
    let reading = async {
        loop {
            if let Err(error) = watch.next().await {
                return error;
            }
        }
    };
    let closed = timeout(within, reading).await;
    closed.map_err(|_| failure!("the watch is still open after {within:?}"))
}

/// Describes an event's kind and subject in a few words.
fn summarize(event: &LeaseEvent) -> String {
    let kind = match event.kind() {
        LeaseEventKind::Unspecified => "unspecified",
        LeaseEventKind::Granted => "granted",
        LeaseEventKind::Renewed => "renewed",
        LeaseEventKind::Expired => "expired",
        LeaseEventKind::Revoked => "revoked",
    };
    match &event.subject {
        Some(Subject::LeaseId(id)) => format!("{kind} {id}"),
        Some(Subject::Prefix(prefix)) => format!("{kind} prefix {prefix}"),
        Some(Subject::TokenAccessor(accessor)) => format!("{kind} token {accessor}"),
        None => format!("{kind} nothing"),
    }
}

pub fn summaries(events: &[LeaseEvent]) -> Vec<String> {
    events.iter().map(summarize).collect()
}
