//! Detects revocation of the agent's own token. An unreachable server never counts as a revocation.

use std::future::pending;
use std::time::Duration;

use tenure_client::proto::{WatchRequest, lease_event::Subject};
use tenure_client::{Client, INVALID_TOKEN};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::limits::{TOKEN_POLL_MS, TOKEN_WATCH_RETRY_MS};
use crate::wait::jitter;

/// Resolves when the token is no longer valid, which a watch stream reports with an event or an
/// error. Falls back to polling if the token may not watch, or a proxy may buffer the stream.
pub(super) async fn wait_until_revoked(client: &Client, accessor: &str) {
    if accessor.is_empty() {
        return pending().await;
    }

    let needs_polling = Notify::new();
    let polling = async {
        needs_polling.notified().await;
        poll(client).await;
    };

    tokio::select! {
        () = watch(client, accessor, &needs_polling) => {}
        () = polling => {}
    }
}

async fn watch(client: &Client, accessor: &str, needs_polling: &Notify) {
    let mut watch = client.watch(WatchRequest {
        accessor: accessor.to_owned(),
        ..WatchRequest::default()
    });
    let is_agent_token = |subject: &Option<Subject>| matches!(subject, Some(Subject::TokenAccessor(subject_accessor)) if subject_accessor == accessor);

    loop {
        match watch.next().await {
            Ok(response)
                if response
                    .events
                    .iter()
                    .any(|event| is_agent_token(&event.subject)) =>
            {
                return;
            }
            Ok(_) => {}
            Err(error) if error.reason() == Some(INVALID_TOKEN) => return,
            // A standby cannot spend a use, so it rejects a use-limited token's watch. It first
            // validates the token, which makes each attempt a check that costs no use.
            Err(error)
                if error.is_transient()
                    || error.is_untrusted_certificate()
                    || error.reason() == Some("USE_LIMITED_TOKEN") =>
            {
                if error.is_watch_buffered() {
                    needs_polling.notify_one();
                }

                let wait = Duration::from_millis(TOKEN_WATCH_RETRY_MS);
                sleep(wait + jitter(wait)).await;
            }
            Err(error) if error.is_compacted() => {
                watch = client.watch(WatchRequest {
                    accessor: accessor.to_owned(),
                    ..WatchRequest::default()
                });
            }
            Err(error) => {
                tracing::debug!(%error, "failed to watch the token; polling it instead");
                needs_polling.notify_one();
                return pending().await;
            }
        }
    }
}

async fn poll(client: &Client) {
    let interval = Duration::from_millis(TOKEN_POLL_MS);
    loop {
        sleep(interval - jitter(interval / 4)).await;
        match client.lookup_self().await {
            // The token is use-limited, and each lookup would consume one of its uses, so stop
            // polling.
            Ok(info) if info.num_uses.is_some() => return pending().await,
            Err(error) if error.reason() == Some(INVALID_TOKEN) => return,
            Ok(_) | Err(_) => {}
        }
    }
}
