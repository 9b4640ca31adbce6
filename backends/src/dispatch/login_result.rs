//! The results of planning a login. Unlike other requests, a login can have writes that must be
//! committed although it fails.

use tenure_core::{
    request_error::RequestError,
    state::{ReadError, Txn},
    token::{CreatedToken, TokenError},
    types::{DisplayName, EntityId, Meta},
};

use super::route::Planned;

/// A successful plan of a request that needs no token.
pub struct PlannedLogin {
    /// The writes and the endpoint's response.
    pub planned: Planned,
    /// The new token, if the request is a login.
    pub token: Option<CreatedToken>,
    /// The writes to commit instead if a later step fails. Even an error such as a full quota
    /// reveals that a code was right. It must wait for a commit, which conflicts with those of
    /// concurrent guesses.
    pub failure_writes: Txn,
}

/// A failed plan of a request that needs no token.
pub struct FailedLogin {
    /// The error for the caller.
    pub error: RequestError,
    /// The writes to commit before the caller gets the error, such as the count of wrong codes.
    pub writes: Txn,
    /// Set if the writes store the login to wait for its codes.
    pub requirement: Option<MfaRequirement>,
}

/// A login that waits for its codes.
pub struct MfaRequirement {
    /// The `mfa_requirement` for the client. It contains the secret request ID.
    pub json: String,
    /// The user who passed the first factor.
    pub user: LoginUser,
}

/// Identifies the user of a login in the audit log.
#[derive(Clone)]
pub struct LoginUser {
    /// The display name of the login's token.
    pub display_name: DisplayName,
    /// The user's entity.
    pub entity: EntityId,
    /// The metadata of the login's token.
    pub meta: Meta,
}

impl PlannedLogin {
    /// Returns the user who gets the token, if the request is a login.
    pub fn user(&self) -> Option<LoginUser> {
        let info = &self.token.as_ref()?.info;

        Some(LoginUser {
            display_name: info.display_name.clone(),
            entity: info.entity?,
            meta: info.meta.clone(),
        })
    }
}

impl FailedLogin {
    pub(super) fn new(error: RequestError, writes: Txn) -> Box<Self> {
        Box::new(Self {
            error,
            writes,
            requirement: None,
        })
    }
}

/// A failure before the second factor commits nothing.
impl From<RequestError> for Box<FailedLogin> {
    fn from(error: RequestError) -> Self {
        FailedLogin::new(error, Txn::default())
    }
}

impl From<TokenError> for Box<FailedLogin> {
    fn from(error: TokenError) -> Self {
        RequestError::from(error).into()
    }
}

impl From<ReadError> for Box<FailedLogin> {
    fn from(error: ReadError) -> Self {
        RequestError::from(error).into()
    }
}
