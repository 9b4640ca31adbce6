//! `SealService` calls. They apply to one node, so they go only to the first address. Use
//! [`Client::at`] to select another node.

use std::fmt;

use tenure_proto::v1;
use zeroize::Zeroizing;

use crate::retry::Idempotency;
use crate::{
    call::{Client, Scope},
    error::Error,
    secret::Secret,
};

/// The keys of a new cluster, which the server returns only once.
pub struct InitKeys {
    /// The unseal key shares.
    pub shares: Vec<Zeroizing<Vec<u8>>>,
    /// The initial root token.
    pub root_token: Secret,
    /// With auto-unseal, the recovery key shares.
    pub recovery_shares: Vec<Zeroizing<Vec<u8>>>,
}

impl fmt::Debug for InitKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shares = self.shares.len();
        let recovery = self.recovery_shares.len();
        write!(
            f,
            "InitKeys({shares} shares, {recovery} recovery shares, [redacted])"
        )
    }
}

fn require_status(status: Option<v1::SealStatus>) -> Result<v1::SealStatus, Error> {
    status.ok_or_else(|| Error::protocol("the server's response has no seal status"))
}

impl Client {
    /// Initializes a new cluster on the node. Save the returned keys, because they cannot be
    /// retrieved again.
    pub async fn init(&self, shares: u32, threshold: u32) -> Result<InitKeys, Error> {
        self.init_with(v1::InitRequest {
            secret_shares: shares,
            secret_threshold: threshold,
            ..v1::InitRequest::default()
        })
        .await
    }

    /// Like [`Client::init`], with all options, such as recovery shares for auto-unseal.
    pub async fn init_with(&self, request: v1::InitRequest) -> Result<InitKeys, Error> {
        let response = self.invoke_first_node(request).await?;
        Ok(InitKeys {
            shares: response.shares.into_iter().map(Zeroizing::new).collect(),
            root_token: Secret::new(response.root_token),
            recovery_shares: response
                .recovery_shares
                .into_iter()
                .map(Zeroizing::new)
                .collect(),
        })
    }

    /// Returns the node's seal status.
    pub async fn seal_status(&self) -> Result<v1::SealStatus, Error> {
        let request = v1::GetSealStatusRequest {};
        let response = self.invoke_first_node(request).await?;
        require_status(response.status)
    }

    /// Submits one unseal key share.
    pub async fn unseal(&self, share: &[u8]) -> Result<v1::SealStatus, Error> {
        self.send_unseal(v1::UnsealRequest {
            share: share.to_vec(),
            reset: false,
            migrate: false,
            recover: false,
        })
        .await
    }

    /// Submits one unseal or recovery key share to authorize the node's pending seal migration.
    pub async fn unseal_for_migration(&self, share: &[u8]) -> Result<v1::SealStatus, Error> {
        self.send_unseal(v1::UnsealRequest {
            share: share.to_vec(),
            reset: false,
            migrate: true,
            recover: false,
        })
        .await
    }

    /// Submits one recovery key share, to migrate a cluster whose seal key is lost to the seal in the
    /// node's configuration. Recovery unseal must have been enabled beforehand.
    pub async fn unseal_for_recovery(&self, share: &[u8]) -> Result<v1::SealStatus, Error> {
        self.send_unseal(v1::UnsealRequest {
            share: share.to_vec(),
            reset: false,
            migrate: false,
            recover: true,
        })
        .await
    }

    /// Discards the key shares submitted so far.
    pub async fn reset_unseal(&self) -> Result<v1::SealStatus, Error> {
        self.send_unseal(v1::UnsealRequest {
            share: Vec::new(),
            reset: true,
            migrate: false,
            recover: false,
        })
        .await
    }

    async fn send_unseal(&self, request: v1::UnsealRequest) -> Result<v1::SealStatus, Error> {
        // Not repeatable: the last share of a wrong set resets the progress, and resending it would
        // start a new attempt.
        let response = self.invoke_first_node(request).await?;
        require_status(response.status)
    }

    /// Seals the node.
    pub async fn seal(&self) -> Result<(), Error> {
        let request = v1::SealRequest {};
        self.invoke_in(Scope::Seal, Idempotency::Once, request)
            .await?;
        Ok(())
    }
}
