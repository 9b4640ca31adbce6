//! `TokenService` calls.

use std::time::Duration;

use tenure_proto::v1;

use crate::{call::Client, error::Error, retry::Idempotency, secret::Secret};

/// Converts a duration to protobuf, and fails if it is out of range.
pub(crate) fn try_proto_duration(duration: Duration) -> Result<prost_types::Duration, Error> {
    prost_types::Duration::try_from(duration)
        .map_err(|_| Error::config("the duration is too long for a protobuf Duration"))
}

fn require_auth(auth: Option<v1::Auth>) -> Result<v1::Auth, Error> {
    auth.ok_or_else(|| Error::protocol("the server's response has no token"))
}

fn require_token(token: Option<v1::TokenInfo>) -> Result<v1::TokenInfo, Error> {
    token.ok_or_else(|| Error::protocol("the server's response has no token"))
}

impl Client {
    /// Creates a token. An attempt that may have been applied is retried only if the request has a
    /// `request_id`.
    pub async fn create_token(&self, request: v1::CreateTokenRequest) -> Result<v1::Auth, Error> {
        let idempotency = Idempotency::for_request_id(&request.request_id);
        let response = self.invoke_as(idempotency, request).await?;
        require_auth(response.auth)
    }

    /// Returns a token's details.
    pub async fn lookup_token(&self, token: &Secret) -> Result<v1::TokenInfo, Error> {
        let request = v1::LookupTokenRequest {
            token: token.expose().to_owned(),
        };
        let response = self.invoke(request).await?;
        require_token(response.token)
    }

    /// Returns the details of the client's own token.
    pub async fn lookup_self(&self) -> Result<v1::TokenInfo, Error> {
        let request = v1::LookupSelfRequest {};
        let response = self.invoke(request).await?;
        require_token(response.token)
    }

    /// Returns a token's details by accessor, without the token itself.
    pub async fn lookup_accessor(&self, accessor: &str) -> Result<v1::TokenInfo, Error> {
        let request = v1::LookupAccessorRequest {
            accessor: accessor.to_owned(),
        };
        let response = self.invoke(request).await?;
        require_token(response.token)
    }

    /// Renews a token for `increment` from now, or if that is `None`, for the last increment or else its
    /// creation TTL. The server may grant less.
    pub async fn renew_token(
        &self,
        token: &Secret,
        increment: Option<Duration>,
    ) -> Result<v1::Auth, Error> {
        let request = v1::RenewTokenRequest {
            token: token.expose().to_owned(),
            increment: increment.map(try_proto_duration).transpose()?,
        };
        let response = self.invoke_as(Idempotency::Slow, request).await?;
        require_auth(response.auth)
    }

    /// Renews the client's own token.
    pub async fn renew_self(&self, increment: Option<Duration>) -> Result<v1::Auth, Error> {
        let request = v1::RenewSelfRequest {
            increment: increment.map(try_proto_duration).transpose()?,
        };
        let response = self.invoke_as(Idempotency::Slow, request).await?;
        require_auth(response.auth)
    }

    /// Renews a token by accessor. The response does not include the token itself.
    pub async fn renew_accessor(
        &self,
        accessor: &str,
        increment: Option<Duration>,
    ) -> Result<v1::Auth, Error> {
        let request = v1::RenewAccessorRequest {
            accessor: accessor.to_owned(),
            increment: increment.map(try_proto_duration).transpose()?,
        };
        let response = self.invoke_as(Idempotency::Slow, request).await?;
        require_auth(response.auth)
    }

    /// Revokes a token and its descendants. Succeeds even if the token does not exist, but not for an
    /// accessor or other text that is not a token ID. Returns the server's warnings, such as that nothing
    /// was revoked, or that no root token is left.
    pub async fn revoke_token(&self, token: &Secret) -> Result<Vec<String>, Error> {
        let request = v1::RevokeTokenRequest {
            token: token.expose().to_owned(),
        };
        let response = self.invoke(request).await?;
        Ok(response.warnings)
    }

    /// Revokes the client's own token and its descendants. Returns warnings like
    /// [`Client::revoke_token`].
    pub async fn revoke_self(&self) -> Result<Vec<String>, Error> {
        let request = v1::RevokeSelfRequest {};

        match self.invoke_as(Idempotency::Repeatable, request).await {
            Ok(response) => Ok(response.warnings),
            // An earlier attempt has revoked the token.
            Err(error) if error.is_unknown_token() && error.follows_unknown_outcome() => {
                Ok(Vec::new())
            }
            Err(error) => Err(error),
        }
    }

    /// Revokes all tokens of an entity and their descendants, or returns a page of a dry run.
    pub async fn revoke_entity(
        &self,
        request: v1::RevokeEntityRequest,
    ) -> Result<v1::RevokeEntityResponse, Error> {
        let idempotency = if request.dry_run {
            Idempotency::Repeatable
        } else {
            Idempotency::Once
        };
        self.invoke_as(idempotency, request).await
    }

    /// Revokes a token and orphans its children, which stay valid. Returns warnings like
    /// [`Client::revoke_token`].
    pub async fn revoke_orphan(&self, token: &Secret) -> Result<Vec<String>, Error> {
        let request = v1::RevokeOrphanRequest {
            token: token.expose().to_owned(),
        };
        let response = self.invoke(request).await?;
        Ok(response.warnings)
    }

    /// Revokes a token by accessor, and its descendants. Returns the server's warnings, such as
    /// that the token was not found.
    pub async fn revoke_accessor(&self, accessor: &str) -> Result<Vec<String>, Error> {
        let request = v1::RevokeAccessorRequest {
            accessor: accessor.to_owned(),
        };
        let response = self.invoke(request).await?;
        Ok(response.warnings)
    }

    /// Returns a page of the cluster's tokens.
    ///
    /// A `page_size` of 0 selects the server's default. Pass an empty `page_token` for the first
    /// page, and then each response's `next_page_token`.
    pub async fn list_accessors(
        &self,
        page_size: u32,
        page_token: &str,
    ) -> Result<v1::ListAccessorsResponse, Error> {
        let request = v1::ListAccessorsRequest {
            page_size,
            page_token: page_token.to_owned(),
            ..v1::ListAccessorsRequest::default()
        };
        self.invoke(request).await
    }
}
