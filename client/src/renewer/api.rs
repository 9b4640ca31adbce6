//! The calls that a renewer makes. They are behind a trait, so that tests can replace the cluster.

use std::{future::Future, time::Duration};

use tenure_proto::v1;
use tokio::{sync::watch, time::Instant};

use super::unary;
use crate::{
    call::Client,
    error::{Error, INVALID_TOKEN},
    keep_alive::{KeepAlive, TOO_MANY_STREAMS},
    limits::DURATION_SECONDS_MAX,
    namespace::has_namespace_suffix,
    secret::Secret,
};

/// The result of renewing the token.
#[derive(Debug)]
pub(super) struct TokenGrant {
    /// The granted TTL, or `None` if the token does not expire.
    pub(super) ttl: Option<Duration>,
    /// The server's warnings.
    pub(super) warnings: Vec<String>,
}

/// The calls that a renewer makes. Each one fails once `timeout` has elapsed.
pub(super) trait RenewalApi: Send + 'static {
    /// Renews the entries of a message, and returns one result for each, in order.
    fn exchange(
        &mut self,
        message: &v1::KeepAliveRequest,
        timeout: Duration,
    ) -> impl Future<Output = Result<v1::KeepAliveResponse, Error>> + Send;

    /// Renews the client's token.
    fn renew_token(
        &mut self,
        increment: Option<Duration>,
        timeout: Duration,
    ) -> impl Future<Output = Result<TokenGrant, Error>> + Send;

    /// Returns the token's remaining TTL, or `None` if it does not expire.
    fn token_ttl(
        &mut self,
        timeout: Duration,
    ) -> impl Future<Output = Result<Option<Duration>, Error>> + Send;
}

/// The [`RenewalApi`] of a real cluster.
pub(super) struct ClusterApi {
    /// The client whose token opens the streams. It may be replaced.
    current_client: watch::Receiver<Client>,
    keep_alive: KeepAlive,
}

impl ClusterApi {
    pub(super) fn new(mut current_client: watch::Receiver<Client>) -> Self {
        let keep_alive = current_client
            .borrow_and_update()
            .keep_alive()
            .fail_fast_when_full();
        Self {
            current_client,
            keep_alive,
        }
    }

    fn client(&self) -> Client {
        self.current_client.borrow().clone()
    }

    async fn exchange_over_stream(
        &mut self,
        message: &v1::KeepAliveRequest,
        timeout: Duration,
    ) -> Result<v1::KeepAliveResponse, Error> {
        if self.current_client.has_changed().unwrap_or(false) {
            self.keep_alive = self
                .current_client
                .borrow_and_update()
                .keep_alive()
                .fail_fast_when_full();
        }

        let deadline = Instant::now() + timeout;
        let response = self.keep_alive.exchange(message, timeout).await;
        let is_invalid_token = |response: &Result<_, Error>| {
            response
                .as_ref()
                .err()
                .is_some_and(|error| error.reason() == Some(INVALID_TOKEN))
        };
        if !message.renewals.is_empty() || !is_invalid_token(&response) {
            return response;
        }

        // The client has no valid token, so try to open the stream with one of the message's
        // tokens.
        for entry in &message.tokens {
            let Ok(client) = self.client().with_token(Secret::new(entry.token.as_str())) else {
                continue;
            };
            let mut keep_alive = client.keep_alive().fail_fast_when_full();
            let remaining = deadline.saturating_duration_since(Instant::now());
            let response = keep_alive.exchange(message, remaining).await;
            if !is_invalid_token(&response) {
                self.keep_alive = keep_alive;
                return response;
            }
        }

        response
    }
}

impl RenewalApi for ClusterApi {
    async fn exchange(
        &mut self,
        message: &v1::KeepAliveRequest,
        timeout: Duration,
    ) -> Result<v1::KeepAliveResponse, Error> {
        let deadline = Instant::now() + timeout;
        match self.exchange_over_stream(message, timeout).await {
            Err(error) if error.reason() == Some(TOO_MANY_STREAMS) => {
                let client = self.client();
                let remaining = deadline.saturating_duration_since(Instant::now());
                let response = unary::exchange(&client, message, remaining).await?;
                // Move to the next node only if this one renewed nothing, because the next node may
                // be unresponsive.
                if !has_served(&response) {
                    client.prefer_next();
                }
                Ok(response)
            }
            // A token of a descendant cannot open a stream in the client's namespace, but a unary
            // renewal selects the right one.
            Err(error)
                if error.reason() == Some(INVALID_TOKEN) && may_be_in_descendant(message) =>
            {
                let remaining = deadline.saturating_duration_since(Instant::now());
                unary::exchange(&self.client(), message, remaining).await
            }
            response => response,
        }
    }

    async fn renew_token(
        &mut self,
        increment: Option<Duration>,
        timeout: Duration,
    ) -> Result<TokenGrant, Error> {
        let client = self.client();
        let response = client
            .with_deadline(timeout)
            .renew_self(increment)
            .await
            .inspect_err(|error| client.fail_over_after(error))?;
        Ok(TokenGrant {
            ttl: response.lease_duration.map(to_std_duration),
            warnings: response.warnings,
        })
    }

    async fn token_ttl(&mut self, timeout: Duration) -> Result<Option<Duration>, Error> {
        let response = self.client().with_deadline(timeout).lookup_self().await?;
        Ok(response.ttl.map(to_std_duration))
    }
}

/// Returns false if a lease shows that the client's token belongs to the root namespace.
fn may_be_in_descendant(message: &v1::KeepAliveRequest) -> bool {
    let mut own_leases = message.renewals.iter();
    own_leases.all(|renewal| has_namespace_suffix(&renewal.lease_id))
}

/// Returns whether the node renewed anything or returned a lease-specific error.
fn has_served(response: &v1::KeepAliveResponse) -> bool {
    let token_leases = response.tokens.iter().flat_map(|token| &token.results);
    let mut leases = response.results.iter().chain(token_leases);
    let mut tokens = response.tokens.iter();
    leases.any(|lease| lease.lease_duration.is_some() || lease.reason.starts_with("LEASE_"))
        || tokens.any(|token| token.lease_duration.is_some())
}

/// Converts a protobuf duration, capped at protobuf's maximum. A negative one becomes zero.
pub(crate) fn to_std_duration(duration: prost_types::Duration) -> Duration {
    let max = Duration::from_secs(DURATION_SECONDS_MAX);
    Duration::try_from(duration).unwrap_or_default().min(max)
}
