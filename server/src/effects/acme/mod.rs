//! The external calls of the ACME server: nonces, and the validation of challenges.

mod dns;
mod http;
mod nonces;
#[cfg(test)]
mod tests;

use std::time::Duration;

use futures_util::future::BoxFuture;
use tenure_backends::acme::{ChallengeCall, ChallengeError, ChallengeKind};
use tokio::time::Instant;

use self::dns::Resolver;
pub(super) use self::nonces::Nonces;
use crate::limits::ACME_CHALLENGE_MS_MAX;

/// Looks for a challenge's proof. The box keeps the resolver's types out of every request's future.
pub(super) fn validate(call: &ChallengeCall) -> BoxFuture<'_, Result<(), ChallengeError>> {
    Box::pin(async move {
        let deadline = Instant::now() + Duration::from_millis(ACME_CHALLENGE_MS_MAX);
        let resolver = Resolver::new(call.resolver, deadline).await?;

        match call.kind {
            ChallengeKind::Dns => resolver.find_proof(&call.domain, &call.expected).await,
            ChallengeKind::Http => http::find_proof(call, &resolver, http::PORTS, deadline).await,
        }
    })
}
