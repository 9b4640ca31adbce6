//! Executes a `KeepAlive` message as unary calls. This slower fallback is used when a node is at
//! its stream limit, so that other clients' streams cannot cause a lease to expire, and when no
//! token can open a stream.

use std::time::Duration;

use futures_util::future::{join, join_all, try_join_all};
use tenure_proto::v1;

use super::api::to_std_duration;
use crate::{
    call::Client,
    error::{Error, INVALID_TOKEN},
    secret::Secret,
};

/// Returns the response that a stream would, within `timeout`. The calls run concurrently and
/// without retries, so that a lease whose database is down does not delay the others.
///
/// # Errors
/// Fails if the message has leases of the client's own token and that token is invalid.
pub(super) async fn exchange(
    client: &Client,
    message: &v1::KeepAliveRequest,
    timeout: Duration,
) -> Result<v1::KeepAliveResponse, Error> {
    let client = &client
        .with_deadline(timeout)
        .with_retry_window(Duration::ZERO);
    let own_leases = message
        .renewals
        .iter()
        .map(|renewal| renew_lease(client, renewal));
    let tokens = message.tokens.iter().map(|entry| async move {
        renew_named_token(client, entry)
            .await
            .unwrap_or_else(|_| invalid_token_result(entry))
    });
    let (results, tokens) = join(try_join_all(own_leases), join_all(tokens)).await;
    Ok(v1::KeepAliveResponse {
        results: results?,
        tokens,
    })
}

/// Returns the result for an invalid token.
fn invalid_token_result(entry: &v1::TokenRenewal) -> v1::TokenRenewed {
    v1::TokenRenewed {
        reason: INVALID_TOKEN.to_owned(),
        results: vec![v1::LeaseRenewed::default(); entry.renewals.len()],
        ..v1::TokenRenewed::default()
    }
}

/// Renews another token and its leases. Fails only if the token is invalid.
async fn renew_named_token(
    client: &Client,
    entry: &v1::TokenRenewal,
) -> Result<v1::TokenRenewed, Error> {
    let client = &client.with_token(Secret::new(entry.token.as_str()))?;
    let leases = entry
        .renewals
        .iter()
        .map(|renewal| renew_lease(client, renewal));
    let (response, results) = join(renew_token(client, entry), try_join_all(leases)).await;
    Ok(v1::TokenRenewed {
        results: results?,
        ..response?
    })
}

async fn renew_token(client: &Client, entry: &v1::TokenRenewal) -> Result<v1::TokenRenewed, Error> {
    let mut response = v1::TokenRenewed::default();
    if !entry.leases_only {
        match client
            .renew_self(entry.increment.map(to_std_duration))
            .await
        {
            Ok(auth) => {
                (response.lease_duration, response.warnings) = (auth.lease_duration, auth.warnings)
            }
            Err(error) => (response.reason, response.message) = reason_and_message(error)?,
        }
    }
    Ok(response)
}

async fn renew_lease(
    client: &Client,
    renewal: &v1::LeaseRenewal,
) -> Result<v1::LeaseRenewed, Error> {
    let mut result = v1::LeaseRenewed {
        lease_id: renewal.lease_id.clone(),
        ..v1::LeaseRenewed::default()
    };
    match client
        .renew_lease(&renewal.lease_id, renewal.increment.map(to_std_duration))
        .await
    {
        Ok(lease) => {
            (result.lease_duration, result.warnings) = (lease.lease_duration, lease.warnings)
        }
        Err(error) => (result.reason, result.message) = reason_and_message(error)?,
    }
    Ok(result)
}

/// Returns the reason and message of an error that concerns one renewal. An invalid token concerns
/// all of them, and stays an error.
fn reason_and_message(error: Error) -> Result<(String, String), Error> {
    match error.reason().unwrap_or("UNAVAILABLE") {
        INVALID_TOKEN => Err(error),
        reason => Ok((reason.to_owned(), error.message().to_owned())),
    }
}
