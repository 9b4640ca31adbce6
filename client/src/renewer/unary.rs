//! Renews by single calls what a KeepAlive message names. That is slower, and for when a node has no room for another
//! stream: a lease must never be lost because others are watching.

use tenure_proto::v1;
use tokio::time::Instant;

use super::api::life;
use crate::{
    call::Client,
    error::{Error, INVALID_TOKEN},
    keep_alive::NOT_TRIED,
    secret::Secret,
};

/// Answers a message as a stream would. What there is no time for before `end` isn't tried.
///
/// # Errors
/// The client's own token has ended, and the message names leases of it.
pub(super) async fn exchange(
    client: &Client,
    message: &v1::KeepAliveRequest,
    end: Instant,
) -> Result<v1::KeepAliveResponse, Error> {
    let results = leases(client, &message.renewals, end).await?;
    let mut tokens = Vec::new();
    for part in &message.tokens {
        let answer = named(client, part, end).await;
        tokens.push(answer.unwrap_or_else(|_| ended(part)));
    }
    Ok(v1::KeepAliveResponse { results, tokens })
}

/// The answer for a token that is no more.
pub(super) fn ended(part: &v1::TokenRenewal) -> v1::TokenRenewed {
    v1::TokenRenewed {
        reason: INVALID_TOKEN.to_owned(),
        results: vec![v1::LeaseRenewed::default(); part.renewals.len()],
        ..v1::TokenRenewed::default()
    }
}

/// Fails only if the token is no good.
async fn named(
    client: &Client,
    part: &v1::TokenRenewal,
    end: Instant,
) -> Result<v1::TokenRenewed, Error> {
    let client = client.with_token(Secret::new(part.token.as_str()))?;
    let mut answer = v1::TokenRenewed::default();
    if !part.leases_only {
        let renewal = async {
            until(&client, end)?
                .renew_self(part.increment.map(life))
                .await
        };
        match renewal.await {
            Ok(auth) => {
                (answer.lease_duration, answer.warnings) = (auth.lease_duration, auth.warnings)
            }
            Err(error) => (answer.reason, answer.message) = refusal(&client, error)?,
        }
    }
    answer.results = leases(&client, &part.renewals, end).await?;
    Ok(answer)
}

/// Fails only if the token is no good.
async fn leases(
    client: &Client,
    renewals: &[v1::LeaseRenewal],
    end: Instant,
) -> Result<Vec<v1::LeaseRenewed>, Error> {
    let mut results = Vec::with_capacity(renewals.len());
    for v1::LeaseRenewal {
        lease_id,
        increment,
    } in renewals
    {
        let mut result = v1::LeaseRenewed {
            lease_id: lease_id.clone(),
            ..v1::LeaseRenewed::default()
        };
        let renewal = async {
            until(client, end)?
                .renew_lease(lease_id, increment.map(life))
                .await
        };
        match renewal.await {
            Ok(lease) => {
                (result.lease_duration, result.warnings) = (lease.lease_duration, lease.warnings)
            }
            Err(error) => (result.reason, result.message) = refusal(client, error)?,
        }
        results.push(result);
    }
    Ok(results)
}

/// A client whose calls end then, if there is any time left.
fn until(client: &Client, end: Instant) -> Result<Client, Error> {
    let left = end.checked_duration_since(Instant::now());
    let left = left.ok_or_else(|| Error::of_reason(NOT_TRIED, "others have taken the time"))?;
    Ok(client.with_deadline(left))
}

/// The reason and the message of an error that concerns one renewal alone.
fn refusal(client: &Client, error: Error) -> Result<(String, String), Error> {
    let reason = match error.reason() {
        Some(INVALID_TOKEN) => return Err(error),
        Some(reason) => reason,
        None => {
            client.prefer_next();
            "UNAVAILABLE"
        }
    };
    Ok((reason.to_owned(), error.message().to_owned()))
}
