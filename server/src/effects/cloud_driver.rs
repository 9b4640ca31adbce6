//! The interface of a cloud provider's driver. A driver owns the provider's protocol, its retries
//! and the node's own credentials. Leases and the revocation queue rely on the contracts stated
//! here.

use tokio::time::Instant;

use super::driver::{ClusterId, Creation, IsInTime};

/// Creates and revokes credentials at one cloud provider, on the active node only. A transient
/// failure is reported as the provider being unreachable, never as a rejection. No error message may
/// contain a secret.
#[tonic::async_trait]
pub trait CloudDriver: Send + Sync {
    /// The description of a credential to create.
    type Creation;
    /// The description of a credential to revoke.
    type Revocation;

    /// Creates a credential. Stops early once `is_in_time` returns false. `cluster` is
    /// recorded with it, if the driver supports that.
    async fn create(
        &self,
        spec: &Self::Creation,
        cluster: Option<ClusterId>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> Creation;

    /// Revokes credentials. Returns one entry per credential: `None` if it was revoked, or else the
    /// error. Trailing credentials that were not processed get no entry.
    ///
    /// # Errors
    /// The provider is unreachable, throttles requests, or rejects Tenure's own credentials.
    async fn revoke(&self, credentials: &[Self::Revocation])
    -> Result<Vec<Option<String>>, String>;
}

/// Returns the result of [`CloudDriver::revoke`]: the entries before the first error that affects
/// all credentials, or that error if there are none.
pub(super) fn until_outage(
    results: impl IntoIterator<Item = Result<Option<String>, String>>,
) -> Result<Vec<Option<String>>, String> {
    let mut processed = Vec::new();
    for result in results {
        match result {
            Ok(result) => processed.push(result),
            Err(problem) if processed.is_empty() => return Err(problem),
            Err(_) => break,
        }
    }

    Ok(processed)
}
