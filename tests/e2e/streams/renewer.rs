//! The SDK's `Renewer` keeps a token and its leases alive across a failover without the
//! application's help, and reports their status.

use std::time::Duration;

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{Renewable, RenewalEvent, Renewer};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, in_parallel, wait_until};
use tokio::time::{sleep, timeout};

use super::grant_lease;
use crate::{TestResult, create_token, run, seconds, single_node, three_nodes, token_request};

const LEASES: u64 = 200;
/// Short enough that the token and its leases would expire several times during the test.
const TTL: i64 = 8;

/// Returns a request for a token with the same TTL as the leases.
fn short_token_request(name: &str) -> CreateTokenRequest {
    CreateTokenRequest { ttl: seconds(TTL), ..token_request(name) }
}

/// Returns the result of `matcher` for the first event that it accepts.
async fn wait_for_event<T>(
    renewer: &Renewer,
    label: &str,
    mut matcher: impl FnMut(&Renewable, &RenewalEvent) -> Option<T>,
) -> TestResult<T> {
    let reading = async {
        loop {
            let (item, event) = renewer.next().await;
            if let Some(found) = matcher(&item, &event) {
                return found;
            }
        }
    };
    let found = timeout(WAIT_TIMEOUT, reading).await;
    found.map_err(|_| failure!("no event: {label}"))
}

/// A token and 200 leases with an 8 s TTL stay valid for 12 s after the active node is killed. All
/// expire after the renewer is dropped.
///
/// The renewal schedule and retries are tested in client/src/renewer/tests.rs.
#[test]
#[ignore = "system: elections"]
fn renews_across_failover_until_dropped() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.client()?;
        let (token, accessor) = create_token(&root, short_token_request("renewer")).await?;
        let client = cluster.client()?.with_token(token)?;
        let renewer = std::sync::Arc::new(client.renewer().and_token(None));
        in_parallel((0..LEASES).collect(), 8, |number| {
            let (client, renewer) = (client.clone(), std::sync::Arc::clone(&renewer));
            async move {
                let id = grant_lease(&client, &format!("renewer/{number}"), TTL).await?;
                TestResult::Ok(renewer.add_lease(id, None)?)
            }
        })
        .await?;
        let check_all_alive = async |when: &str| {
            let count = root.count_leases("renewer").await?;
            ensure!(count == LEASES, "{when}: {count} leases remain");
            Ok(())
        };
        for round in 0..4 {
            if round == 1 {
                let active = cluster.wait_active().await?;
                cluster.node_mut(active)?.kill();
                scenario.log("the active node is killed");
            }
            sleep(Duration::from_secs(4)).await;
            check_all_alive(&format!("round {round}")).await?;
        }
        root.lookup_accessor(&accessor).await?;
        // The events were not read, so the latest one for each item is waiting. None may be
        // terminal.
        for _ in 0..=LEASES {
            let (item, event) = timeout(WAIT_TIMEOUT, renewer.next()).await?;
            let is_not_terminal =
                matches!(event, RenewalEvent::Renewed { .. } | RenewalEvent::Failing { .. });
            ensure!(is_not_terminal, "{item:?}: {event:?}");
        }
        let renewer = std::sync::Arc::into_inner(renewer).ok_or("the renewer is still shared")?;
        drop(renewer);
        wait_until("all leases expire", WAIT_TIMEOUT, async || {
            match root.count_leases("renewer").await {
                Ok(0) => Ok(()),
                other => Err(failure!("{other:?}")),
            }
        })
        .await?;
        Ok(wait_until("the token expires", WAIT_TIMEOUT, async || {
            match root.lookup_accessor(&accessor).await {
                Err(error) if error.reason() == Some("TOKEN_NOT_FOUND") => Ok(()),
                other => Err(failure!("{:?}", other.map(|token| token.ttl))),
            }
        })
        .await?)
    });
}

/// The renewer reports a non-renewable token and a revoked lease. When a token is revoked, it
/// reports the token and its leases as gone. It reports reaching the max TTL some time before the
/// token expires.
#[test]
#[ignore = "system: real time"]
fn renewer_reports_status_changes() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        let root_renewer = root.renewer().and_token(None);
        wait_for_event(&root_renewer, "a root token", |valid, event| {
            let found = (valid, matches!(event, RenewalEvent::NotRenewable { ends_at: None }));
            (found == (&Renewable::Token, true)).then_some(())
        })
        .await?;

        let (token, _) = create_token(&root, short_token_request("told")).await?;
        let client = cluster.node(0)?.client_with_token(&token);
        let renewer = client.renewer().and_token(None);
        let (valid, revoked) = (
            grant_lease(&client, "told/kept", TTL).await?,
            grant_lease(&client, "told/revoked", TTL).await?,
        );
        for id in [&valid, &revoked] {
            renewer.add_lease(id, None)?;
            wait_for_event(&renewer, "the lease is renewed", |valid, event| {
                let renewed = matches!(event, RenewalEvent::Renewed { .. });
                (renewed && *valid == Renewable::Lease(id.clone())).then_some(())
            })
            .await?;
        }
        root.revoke_lease(&revoked).await?;
        let match_gone = |valid: &Renewable, event: &RenewalEvent| match event {
            RenewalEvent::Gone { reason } => Some((valid.clone(), reason.clone())),
            _ => None,
        };
        let (label, reason) =
            wait_for_event(&renewer, "a revoked lease is gone", match_gone).await?;
        ensure!(
            label == Renewable::Lease(revoked) && reason == "LEASE_NOT_FOUND",
            "{label:?}: {reason}"
        );
        root.revoke_token(&token).await?;
        let mut all = Vec::new();
        for _ in 0..2 {
            all.push(
                wait_for_event(&renewer, "the token and its lease are gone", match_gone).await?,
            );
        }
        all.sort();
        let reason = "INVALID_TOKEN".to_owned();
        let expected = [(Renewable::Token, reason.clone()), (Renewable::Lease(valid), reason)];
        ensure!(all == expected, "{all:?}");

        let capped =
            CreateTokenRequest { explicit_max_ttl: seconds(20), ..short_token_request("capped") };
        let (token, _) = create_token(&root, capped).await?;
        let renewer = cluster.node(0)?.client_with_token(&token).renewer().and_token(None);
        let time_left =
            wait_for_event(&renewer, "the max TTL is reached", |_, event| match event {
                RenewalEvent::ReachedMax { ends_at } => {
                    Some(ends_at.saturating_duration_since(std::time::Instant::now()))
                }
                _ => None,
            })
            .await?;
        ensure!(time_left > Duration::from_secs(2), "reported only {time_left:?} before expiry");
        wait_for_event(&renewer, "the token's expiry", match_gone).await.map(drop)
    });
}
