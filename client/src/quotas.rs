//! `QuotaService` calls.

use tenure_proto::v1;

use crate::{call::Client, error::Error};

impl Client {
    /// Creates or replaces a rate limit.
    pub async fn write_rate_limit(&self, limit: v1::RateLimit) -> Result<(), Error> {
        let request = v1::WriteRateLimitRequest { limit: Some(limit) };
        // Not repeatable: a retry could overwrite another client's write.
        self.invoke(request).await?;
        Ok(())
    }

    /// Returns a rate limit.
    pub async fn read_rate_limit(&self, name: &str) -> Result<v1::RateLimit, Error> {
        let request = v1::ReadRateLimitRequest {
            name: name.to_owned(),
        };
        let response = self.invoke(request).await?;
        response
            .limit
            .ok_or_else(|| Error::protocol("the server's response has no rate limit"))
    }

    /// Lists all rate limits, sorted by name.
    pub async fn list_rate_limits(&self) -> Result<Vec<v1::RateLimit>, Error> {
        let mut limits = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListRateLimitsRequest {
                page_size: 0,
                page_token,
            };
            let page = self.invoke(request).await?;
            limits.extend(page.limits);
            if page.next_page_token.is_empty() {
                return Ok(limits);
            }
            page_token = page.next_page_token;
        }
    }

    /// Deletes a rate limit. Succeeds even if it does not exist.
    pub async fn delete_rate_limit(&self, name: &str) -> Result<(), Error> {
        let request = v1::DeleteRateLimitRequest {
            name: name.to_owned(),
        };
        self.invoke(request).await?;
        Ok(())
    }

    /// Updates the settings shared by all rate limits. `None` keeps the current value.
    pub async fn write_quota_config(
        &self,
        exempt_paths: Option<Vec<String>>,
        headers: Option<bool>,
    ) -> Result<(), Error> {
        let request = v1::WriteQuotaConfigRequest {
            rate_limit_exempt_paths: exempt_paths.map(|paths| v1::QuotaPaths { paths }),
            enable_rate_limit_response_headers: headers,
        };
        self.invoke(request).await?;
        Ok(())
    }

    /// Returns the settings shared by all rate limits.
    pub async fn read_quota_config(&self) -> Result<v1::ReadQuotaConfigResponse, Error> {
        let request = v1::ReadQuotaConfigRequest {};
        self.invoke(request).await
    }

    /// Creates or replaces a lease count quota. Returns whether existing leases still have to be
    /// counted.
    pub async fn write_lease_count(
        &self,
        name: &str,
        path: &str,
        max_leases: u64,
    ) -> Result<bool, Error> {
        self.write_lease_count_quota(v1::LeaseCountQuota {
            name: name.to_owned(),
            path: path.to_owned(),
            max_leases,
            ..v1::LeaseCountQuota::default()
        })
        .await
    }

    /// Like [`Client::write_lease_count`], with all options, such as `inheritable`.
    pub async fn write_lease_count_quota(&self, quota: v1::LeaseCountQuota) -> Result<bool, Error> {
        let request = v1::WriteLeaseCountRequest { quota: Some(quota) };
        Ok(self.invoke(request).await?.counting)
    }

    /// Returns a lease count quota, with its current count.
    pub async fn read_lease_count(&self, name: &str) -> Result<v1::LeaseCountQuota, Error> {
        let request = v1::ReadLeaseCountRequest {
            name: name.to_owned(),
        };
        let response = self.invoke(request).await?;
        response
            .quota
            .ok_or_else(|| Error::protocol("the server's response has no quota"))
    }

    /// Lists all lease count quotas, sorted by name.
    pub async fn list_lease_counts(&self) -> Result<Vec<v1::LeaseCountQuota>, Error> {
        let mut quotas = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListLeaseCountsRequest {
                page_size: 0,
                page_token,
            };
            let page = self.invoke(request).await?;
            quotas.extend(page.quotas);
            if page.next_page_token.is_empty() {
                return Ok(quotas);
            }
            page_token = page.next_page_token;
        }
    }

    /// Deletes a lease count quota. Succeeds even if it does not exist.
    pub async fn delete_lease_count(&self, name: &str) -> Result<(), Error> {
        let request = v1::DeleteLeaseCountRequest {
            name: name.to_owned(),
        };
        self.invoke(request).await?;
        Ok(())
    }
}
