//! The interface of a cloud provider's driver. A driver owns the provider's protocol, its retries
//! and the node's own credentials. Leases and the revocation queue rely on the contracts stated
//! here.

use tenure_core::lease::credential::ChangeOutcome;
use tokio::time::Instant;

use super::driver::{CreationResult, IsInTime};

/// Executes calls to one cloud provider, on the active node only. A transient failure is retried,
/// and then reported as the provider being unreachable, never as a rejection. No error message may
/// contain a secret.
#[tonic::async_trait]
pub trait CloudDriver: Send + Sync {
    /// A call that a backend makes while it plans a request.
    type Call;
    /// The result of a call.
    type Outcome;
    /// The description of a credential to create.
    type Creation;
    /// The description of a credential to revoke.
    type Revocation;

    /// Executes a call.
    async fn call(&self, call: &Self::Call, deadline: Instant) -> Self::Outcome;

    /// Creates a credential. Stops early once `is_in_time` returns false. Also returns whether any
    /// part of the credential may now exist.
    async fn create(
        &self,
        spec: &Self::Creation,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (CreationResult, ChangeOutcome);

    /// Revokes credentials. Returns one entry per credential: `None` if it was revoked, or else the
    /// error. Trailing credentials that were not processed get no entry.
    ///
    /// # Errors
    /// The provider is unreachable, throttles requests, or rejects Tenure's own credentials.
    async fn revoke(&self, credentials: &[Self::Revocation])
    -> Result<Vec<Option<String>>, String>;
}
