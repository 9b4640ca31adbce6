//! `LeaseService` calls.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use tenure_proto::v1::{self, lease_service_client::LeaseServiceClient};

use crate::{
    call::Client, error::Error, limits::RESPONSE_BYTES_MAX, retry::Idempotency,
    tokens::try_proto_duration, transport::Transport,
};

pub(crate) fn service(transport: Transport) -> LeaseServiceClient<Transport> {
    LeaseServiceClient::new(transport).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

impl Client {
    /// Grants a lease to the client's token. An attempt that may have been applied is retried only
    /// if the request has a `request_id`.
    pub async fn grant_lease(
        &self,
        request: v1::GrantLeaseRequest,
    ) -> Result<v1::GrantLeaseResponse, Error> {
        let idempotency = Idempotency::for_request_id(&request.request_id);
        self.invoke_as(idempotency, request).await
    }

    /// Returns a lease. The payload is included if the lease belongs to the client's token.
    pub async fn lookup_lease(&self, lease_id: &str) -> Result<v1::LeaseInfo, Error> {
        let request = v1::LookupLeaseRequest {
            lease_id: lease_id.to_owned(),
        };
        let response = self.invoke(request).await?;
        response
            .lease
            .ok_or_else(|| Error::protocol("the server's response has no lease"))
    }

    /// Returns a lease with its payload, regardless of its owner. Requires `read` on
    /// `sys/leases/payload/<lease id>`.
    pub async fn read_lease_payload(&self, lease_id: &str) -> Result<v1::LeaseInfo, Error> {
        let request = v1::ReadLeasePayloadRequest {
            lease_id: lease_id.to_owned(),
        };
        let response = self.invoke(request).await?;
        response
            .lease
            .ok_or_else(|| Error::protocol("the server's response has no lease"))
    }

    /// Renews a lease for `increment` from now, or if that is `None`, for the last increment or else its
    /// creation TTL. The server may grant less; the response has the granted TTL.
    pub async fn renew_lease(
        &self,
        lease_id: &str,
        increment: Option<Duration>,
    ) -> Result<v1::RenewLeaseResponse, Error> {
        let request = v1::RenewLeaseRequest {
            lease_id: lease_id.to_owned(),
            increment: increment.map(try_proto_duration).transpose()?,
        };
        self.invoke_as(Idempotency::Slow, request).await
    }

    /// Revokes a lease, and waits until an external system has revoked its credential.
    ///
    /// # Errors
    /// Fails with `LEASE_NOT_FOUND` if there is no such lease. After an attempt with an unknown
    /// outcome, that counts as success if the caller has `sudo`. Otherwise another token may hold
    /// the lease, and the error is [`Applied::Maybe`](crate::Applied::Maybe).
    pub async fn revoke_lease(&self, lease_id: &str) -> Result<(), Error> {
        let request = v1::RevokeLeaseRequest {
            lease_id: lease_id.to_owned(),
            no_wait: false,
        };

        match self.invoke_as(Idempotency::Slow, request).await {
            Err(error) if error.follows_unknown_outcome() && error.is_unknown_lease() => Ok(()),
            result => result.map(drop),
        }
    }

    /// Revokes the leases under a prefix, in one commit. Requires sudo on the path; see
    /// [`Client::revoke_own_leases`].
    pub async fn revoke_prefix(&self, prefix: &str) -> Result<(), Error> {
        self.revoke_prefix_with_response(prefix).await.map(drop)
    }

    /// Revokes leases like [`Client::revoke_prefix`], and returns the server's response.
    pub async fn revoke_prefix_with_response(
        &self,
        prefix: &str,
    ) -> Result<v1::RevokePrefixResponse, Error> {
        let request = v1::RevokePrefixRequest {
            prefix: prefix.to_owned(),
            ..v1::RevokePrefixRequest::default()
        };
        // A retry would also revoke leases that were granted in between.
        let response = self.invoke(request).await?;

        // During a rolling upgrade, an active node of 0.8.0 reports this as a success.
        if response.own_leases_only {
            let message = "only your own leases were revoked; those of other tokens require sudo";
            return Err(Error::from_reason("PERMISSION_DENIED", message));
        }
        Ok(response)
    }

    /// Revokes the leases of the client's own token under a prefix, which needs no sudo.
    pub async fn revoke_own_leases(&self, prefix: &str) -> Result<v1::RevokePrefixResponse, Error> {
        let request = v1::RevokePrefixRequest {
            prefix: prefix.to_owned(),
            own_leases_only: true,
            ..v1::RevokePrefixRequest::default()
        };
        let response = self.invoke(request).await?;

        // During a rolling upgrade, a node of 0.8.0 ignores the field.
        if !response.own_leases_only {
            let message =
                "the server is too old for own_leases_only, and revoked the leases of all tokens";
            return Err(Error::from_reason("NOT_OFFERED", message));
        }
        Ok(response)
    }

    /// Returns a page of the leases under a prefix, which may be empty to match all.
    ///
    /// A `page_size` of 0 selects the server's default. Pass an empty `page_token` for the first
    /// page, and then each response's `next_page_token`.
    pub async fn list_leases(
        &self,
        prefix: &str,
        page_size: u32,
        page_token: &str,
    ) -> Result<v1::ListLeasesResponse, Error> {
        let request = v1::ListLeasesRequest {
            prefix: prefix.to_owned(),
            page_size,
            page_token: page_token.to_owned(),
            ..v1::ListLeasesRequest::default()
        };
        self.invoke(request).await
    }

    /// Like [`Client::list_leases`], but lists the leases of all tokens whose payloads the client
    /// may read.
    pub async fn list_readable_leases(
        &self,
        prefix: &str,
        page_size: u32,
        page_token: &str,
    ) -> Result<v1::ListLeasesResponse, Error> {
        let request = v1::ListLeasesRequest {
            prefix: prefix.to_owned(),
            page_size,
            page_token: page_token.to_owned(),
            readable: true,
            ..v1::ListLeasesRequest::default()
        };
        self.invoke(request).await
    }

    /// Revokes the leases under a prefix, even if the external system fails to revoke their
    /// credentials. Requires `sudo`.
    pub async fn revoke_force(&self, prefix: &str) -> Result<(), Error> {
        self.revoke_force_with_response(prefix).await.map(drop)
    }

    /// Like [`Client::revoke_force`], and returns the server's warnings.
    pub async fn revoke_force_with_response(
        &self,
        prefix: &str,
    ) -> Result<v1::RevokePrefixResponse, Error> {
        let request = v1::RevokePrefixRequest {
            prefix: prefix.to_owned(),
            force: true,
            ..v1::RevokePrefixRequest::default()
        };
        self.invoke(request).await
    }

    /// Counts the leases under a prefix, which may be empty to match all. Each page is a separate
    /// call with its own deadline.
    pub async fn count_leases(&self, prefix: &str) -> Result<u64, Error> {
        let (count, _) = self
            .count_leases_by(prefix, v1::CountLeasesBy::Unspecified)
            .await?;
        Ok(count)
    }

    /// Like [`Client::count_leases`], but also returns the counts per group, largest first.
    pub async fn count_leases_by(
        &self,
        prefix: &str,
        by: v1::CountLeasesBy,
    ) -> Result<(u64, Vec<v1::LeaseGroup>), Error> {
        let total = self.count_leases_with_response(prefix, by).await?;
        Ok((total.count, total.groups))
    }

    /// Counts leases like [`Client::count_leases_by`], and also returns the server's warnings.
    pub async fn count_leases_with_response(
        &self,
        prefix: &str,
        by: v1::CountLeasesBy,
    ) -> Result<v1::CountLeasesResponse, Error> {
        self.count_leases_with_progress(prefix, by, |_| {}).await
    }

    /// Like [`Client::count_leases_with_response`], and passes each page's count to `on_page`.
    pub async fn count_leases_with_progress(
        &self,
        prefix: &str,
        by: v1::CountLeasesBy,
        mut on_page: impl FnMut(u64),
    ) -> Result<v1::CountLeasesResponse, Error> {
        let mut count = 0u64;
        let mut page_token = String::new();
        let mut groups = BTreeMap::<String, v1::LeaseGroup>::new();

        loop {
            let request = v1::CountLeasesRequest {
                prefix: prefix.to_owned(),
                page_token,
                by: by.into(),
                ..v1::CountLeasesRequest::default()
            };
            let page = self.invoke(request).await?;

            on_page(page.count);
            count = count.saturating_add(page.count);
            for group in page.groups {
                let key = group.key.clone();
                let total = groups.entry(key).or_insert_with(|| v1::LeaseGroup {
                    count: 0,
                    ..group.clone()
                });
                total.count = total.count.saturating_add(group.count);
            }

            if page.next_page_token.is_empty() {
                let mut groups: Vec<_> = groups.into_values().collect();
                groups.sort_by_key(|group| Reverse(group.count));
                return Ok(v1::CountLeasesResponse {
                    count,
                    groups,
                    next_page_token: String::new(),
                    warnings: page.warnings,
                    own_leases_only: page.own_leases_only,
                });
            }
            page_token = page.next_page_token;
        }
    }
}
