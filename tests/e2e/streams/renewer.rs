//! The SDK's `Renewer` keeps a token and its leases alive across a failover without the
//! application's help, and reports their status.

use std::time::Duration;

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{Renewable, RenewalEvent, Renewer};
use tenure_tests::server_cluster::{Outcome, SOON, in_parallel, until};
use tokio::time::{sleep, timeout};

use super::granted;
use crate::{ensure, make, run, seconds, text, three, wish};

const LEASES: u64 = 200;
/// Short enough that they would expire several times during the test.
const TTL: i64 = 8;

/// Returns a request for a token with the same TTL as the leases.
fn brief(name: &str) -> CreateTokenRequest {
    CreateTokenRequest {
        ttl: seconds(TTL),
        ..wish(name)
    }
}

/// Returns the result of `matcher` for the first event that it accepts.
async fn news<T>(
    renewer: &Renewer,
    what: &str,
    mut look: impl FnMut(&Renewable, &RenewalEvent) -> Option<T>,
) -> Outcome<T> {
    let reading = async {
        loop {
            let (kept, news) = renewer.next().await;
            if let Some(found) = look(&kept, &news) {
                return found;
            }
        }
    };
    let found = timeout(SOON, reading).await;
    found.map_err(|_| format!("no event: {what}"))
}

/// A token and 200 leases with an 8 s TTL stay valid for 30 s, while the active node is killed. All
/// expire after the renewer is dropped.
///
/// The renewal schedule and retries are tested in client/src/renewer/tests.rs.
#[test]
fn alive_over_a_failover_and_no_longer_than_the_renewer() {
    run(
        "streams::renewer::renews_across_failover_until_dropped",
        async |scenario| {
            let mut cluster = three(scenario).await?;
            let root = cluster.client()?;
            let (token, accessor) = make(&root, brief("renewer")).await?;
            let client = cluster.client()?.with_token(token).map_err(text)?;
            let renewer = std::sync::Arc::new(client.renewer().and_token(None));
            in_parallel((0..LEASES).collect(), 8, |number| {
                let (client, renewer) = (client.clone(), std::sync::Arc::clone(&renewer));
                async move {
                    let id = granted(&client, &format!("renewer/{number}"), TTL).await?;
                    renewer.keep(id, None).map_err(text)
                }
            })
            .await?;
            let alive = async |when: &str| {
                let count = root.count_leases("renewer").await.map_err(text)?;
                ensure(count == LEASES, || format!("{when}: {count} leases remain"))
            };
            for round in 0..6 {
                if round == 2 {
                    let active = cluster.wait_active().await?;
                    cluster.node_mut(active)?.kill();
                    scenario.say("the active node is killed");
                }
                sleep(Duration::from_secs(5)).await;
                alive(&format!("round {round}")).await?;
            }
            root.lookup_accessor(&accessor).await.map_err(text)?;
            // The events were not read, so the latest one for each item is waiting. None may be
            // terminal.
            for _ in 0..=LEASES {
                let (kept, news) = timeout(SOON, renewer.next()).await.map_err(text)?;
                let good = matches!(
                    news,
                    RenewalEvent::Renewed { .. } | RenewalEvent::Failing { .. }
                );
                ensure(good, || format!("{kept:?}: {news:?}"))?;
            }
            let renewer = std::sync::Arc::into_inner(renewer).ok_or("the renewer is still shared")?;
            drop(renewer);
            until("all leases expire", SOON, async || {
                match root.count_leases("renewer").await {
                    Ok(0) => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            })
            .await?;
            until("the token expires", SOON, async || {
                match root.lookup_accessor(&accessor).await {
                    Err(error) if error.reason() == Some("TOKEN_NOT_FOUND") => Ok(()),
                    other => Err(format!("{:?}", other.map(|token| token.ttl))),
                }
            })
            .await
        },
    );
}

/// The renewer reports a non-renewable token, a revoked lease, all items after their token is
/// revoked, and the max TTL while there is still time.
#[test]
fn what_the_application_is_told() {
    run(
        "streams::renewer::renewer_reports_status_changes",
        async |scenario| {
            let cluster = three(scenario).await?;
            let root = cluster.client()?;
            let at_root = root.renewer().and_token(None);
            news(&at_root, "a root token", |kept, news| {
                let found = (
                    kept,
                    matches!(news, RenewalEvent::NotRenewable { ends_at: None }),
                );
                (found == (&Renewable::Token, true)).then_some(())
            })
            .await?;

            let (token, _) = make(&root, brief("told")).await?;
            let client = cluster.node(1)?.client_of(&token);
            let renewer = client.renewer().and_token(None);
            let (kept, revoked) = (
                granted(&client, "told/kept", TTL).await?,
                granted(&client, "told/revoked", TTL).await?,
            );
            for id in [&kept, &revoked] {
                renewer.keep(id, None).map_err(text)?;
                news(&renewer, "it is renewed", |kept, news| {
                    let renewed = matches!(news, RenewalEvent::Renewed { .. });
                    (renewed && *kept == Renewable::Lease(id.clone())).then_some(())
                })
                .await?;
            }
            root.revoke_lease(&revoked).await.map_err(text)?;
            let gone = |kept: &Renewable, news: &RenewalEvent| match news {
                RenewalEvent::Gone { reason } => Some((kept.clone(), reason.clone())),
                _ => None,
            };
            let (what, reason) = news(&renewer, "a revoked lease is gone", gone).await?;
            ensure(
                what == Renewable::Lease(revoked) && reason == "LEASE_NOT_FOUND",
                || format!("{what:?}: {reason}"),
            )?;
            root.revoke_token(&token).await.map_err(text)?;
            let mut all = Vec::new();
            for _ in 0..2 {
                all.push(news(&renewer, "all go with the token", gone).await?);
            }
            all.sort();
            let reason = "INVALID_TOKEN".to_owned();
            let wanted = [
                (Renewable::Token, reason.clone()),
                (Renewable::Lease(kept), reason),
            ];
            ensure(all == wanted, || format!("{all:?}"))?;

            let capped = CreateTokenRequest {
                explicit_max_ttl: seconds(20),
                ..brief("capped")
            };
            let (token, _) = make(&root, capped).await?;
            let renewer = cluster.node(2)?.client_of(&token).renewer().and_token(None);
            let left = news(&renewer, "the maximum", |_, news| match news {
                RenewalEvent::ReachedMax { ends_at } => {
                    Some(ends_at.saturating_duration_since(std::time::Instant::now()))
                }
                _ => None,
            })
            .await?;
            ensure(left > Duration::from_secs(2), || {
                format!("reported only {left:?} before expiry")
            })?;
            news(&renewer, "the token's expiry", gone).await.map(drop)
        },
    );
}
