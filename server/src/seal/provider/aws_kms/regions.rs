//! Selects the region of each KMS request.
//!
//! A region in the stanza or the environment is the only one used. Otherwise it is the stored key's,
//! the configured ARN's, the instance's, or `us-east-1`, whichever is known first. A node may have
//! access only to `us-east-1`, through a replica or a custom endpoint, so that is also the last
//! fallback.
//!
//! **Invariant:** a failure never moves the root key to another KMS key. An alias can name different
//! keys in different regions, so encryption with one has no fallback.

use std::sync::{MutexGuard, PoisonError};

use tenure_core::state::StoredRootKey;
use tenure_outbound::aws::{is_region, keys::DEFAULT_REGION};

use super::{AwsKms, ProviderError, provider_error};

/// The regions in which a request is tried, in order.
pub(super) struct Regions {
    pub first: String,
    pub fallbacks: Vec<String>,
}

impl Regions {
    fn only(region: String) -> Self {
        Self {
            first: region,
            fallbacks: Vec::new(),
        }
    }
}

/// Returns the region in a key's ARN, `arn:PARTITION:kms:REGION:ACCOUNT:key/ID`. It is validated,
/// because it becomes part of a host name, and a stored key can come from a peer or a snapshot.
pub(super) fn key_region(arn: &str) -> Option<&str> {
    let region = arn.strip_prefix("arn:")?.split(':').nth(2)?;
    is_region(region).then_some(region)
}

fn is_multi_region(arn: &str) -> bool {
    arn.contains(":key/mrk-")
}

/// Returns the ARN of a key's replica in `region`. Only a multi-Region key has replicas, so any
/// other ARN is returned unchanged.
pub(super) fn replica_arn(arn: &str, region: &str) -> String {
    match key_region(arn) {
        Some(own) if is_multi_region(arn) => {
            arn.replacen(&format!(":kms:{own}:"), &format!(":kms:{region}:"), 1)
        }
        _ => arn.to_owned(),
    }
}

impl AwsKms {
    pub(super) async fn regions_for_decryption(&self, stored: &StoredRootKey) -> Regions {
        match self.configured_region().await {
            Some(region) => Regions::only(region),
            None => self.regions_for_key(&stored.key_id).await,
        }
    }

    /// Returns the regions in which to use the configured key. With `stored`, they are for a
    /// comparison with that key.
    pub(super) async fn regions_for_encryption(&self, stored: Option<&StoredRootKey>) -> Regions {
        if let Some(region) = self.configured_region().await {
            return Regions::only(region);
        }

        // KMS accepts an ARN only in its own region.
        if key_region(&self.config.key_id).is_some() {
            return self.regions_for_key(&self.config.key_id).await;
        }
        if let Some(stored) = stored {
            return self.regions_for_key(&stored.key_id).await;
        }

        let home = self.home_region().clone();
        Regions::only(match home {
            Some(region) => region,
            None => self.instance_region().await,
        })
    }

    /// Fails if a rewrap in `region` would move the root key out of its region, although no region is
    /// configured. The other nodes may have no access there.
    pub(super) async fn check_rewrap_region(
        &self,
        stored: &StoredRootKey,
        region: &str,
    ) -> Result<(), ProviderError> {
        let is_implied = region != DEFAULT_REGION && self.configured_region().await.is_none();

        match key_region(&stored.key_id) {
            Some(own) if is_implied && own != region => Err(provider_error(format!(
                "kms_key_id names a key in {region}, but the root key is encrypted in {own}; \
                 migrate the seal to change the region"
            ))),
            _ => Ok(()),
        }
    }

    /// Calls `request` in each region until it succeeds. If it never does, returns the first error.
    pub(super) async fn try_regions<T, F>(
        &self,
        regions: Regions,
        request: impl Fn(String) -> F,
    ) -> Result<T, ProviderError>
    where
        F: Future<Output = Result<T, ProviderError>>,
    {
        let mut region = regions.first;
        let mut result = request(region.clone()).await;

        for fallback in regions.fallbacks {
            if result.is_err()
                && let Ok(response) = request(fallback.clone()).await
            {
                (region, result) = (fallback, Ok(response));
            }
        }

        if result.is_ok() {
            self.home_region().get_or_insert(region);
        }
        result
    }

    pub(super) fn home_region(&self) -> MutexGuard<'_, Option<String>> {
        self.home_region
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn configured_region(&self) -> Option<String> {
        match &self.config.region {
            Some(region) => Some(region.clone()),
            None => self.credential_chain.region().await,
        }
    }

    async fn instance_region(&self) -> String {
        let region = self.credential_chain.instance_region().await.ok();
        let region = region.filter(|region| is_region(region));
        region.unwrap_or_else(|| DEFAULT_REGION.to_owned())
    }

    async fn regions_for_key(&self, arn: &str) -> Regions {
        let own = key_region(arn);
        let configured = key_region(&self.config.key_id);
        let mut regions = Regions::only(match own.or(configured) {
            Some(region) => region.to_owned(),
            None => self.instance_region().await,
        });

        let url = self.endpoint(&regions.first).await.url;
        let has_custom_endpoint = url == self.endpoint(DEFAULT_REGION).await.url;
        if own.is_none() || is_multi_region(arn) || has_custom_endpoint {
            let others = configured.into_iter().chain([DEFAULT_REGION]);
            let others = others.filter(|region| *region != regions.first);
            regions.fallbacks = others.map(str::to_owned).collect();
            regions.fallbacks.dedup();
        }
        regions
    }
}
