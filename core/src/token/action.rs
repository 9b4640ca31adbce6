//! Token actions and the policy paths that authorize them.

use std::borrow::Cow;

use super::{Action, RequiredAccess};
use crate::{
    policy::Operation,
    types::{Accessor, RoleName, TokenId, TtlRequest},
};

/// The token that a request operates on.
#[derive(Clone, Debug)]
pub enum TokenTarget {
    /// The caller's own token.
    Caller,
    /// The token with this ID.
    Id(TokenId),
    /// The token with this accessor.
    Accessor(Accessor),
}

impl TokenTarget {
    fn path(
        &self,
        self_path: &'static str,
        id: &'static str,
        accessor: &'static str,
    ) -> Cow<'static, str> {
        match self {
            Self::Caller => self_path.into(),
            Self::Id(_) => id.into(),
            Self::Accessor(_) => accessor.into(),
        }
    }
}

/// Create a token at this path. `create` itself checks the options that require `sudo`.
#[derive(Default)]
pub struct Create(pub CreatePath);

/// The paths that create tokens. Each is authorized separately.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CreatePath {
    /// Create a child token.
    #[default]
    Child,
    /// Create an orphan token.
    Orphan,
    /// Create a token with this role.
    Role(RoleName),
}

impl CreatePath {
    pub(super) fn policy_path(&self) -> Cow<'static, str> {
        match self {
            Self::Child => "auth/token/create".into(),
            Self::Orphan => "auth/token/create-orphan".into(),
            Self::Role(name) => format!("auth/token/create/{name}").into(),
        }
    }
}

/// Look up a token.
pub struct Lookup(pub TokenTarget);
/// Renew a token by this increment.
pub struct Renew(pub TokenTarget, pub TtlRequest);
/// Revoke a token and all its descendants.
pub struct Revoke(pub TokenTarget);
/// Revoke a token and make its children orphans.
pub struct RevokeOrphan(pub TokenTarget);
/// Revoke all tokens of an entity, or preview that.
pub struct RevokeEntity;
/// List all tokens.
pub struct ListTokens;

impl Action for Create {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, self.0.policy_path())
    }
}

impl Action for Lookup {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = self.0.path(
            "auth/token/lookup-self",
            "auth/token/lookup",
            "auth/token/lookup-accessor",
        );
        let operation = match self.0 {
            TokenTarget::Caller => Operation::Read,
            TokenTarget::Id(_) | TokenTarget::Accessor(_) => Operation::Update,
        };
        RequiredAccess::new(operation, path)
    }
}

impl Action for Renew {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = self.0.path(
            "auth/token/renew-self",
            "auth/token/renew",
            "auth/token/renew-accessor",
        );
        RequiredAccess::new(Operation::Update, path)
    }
}

impl Action for Revoke {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = self.0.path(
            "auth/token/revoke-self",
            "auth/token/revoke",
            "auth/token/revoke-accessor",
        );
        RequiredAccess::new(Operation::Update, path)
    }
}

impl Action for RevokeOrphan {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, "auth/token/revoke-orphan").root_protected()
    }
}

impl Action for RevokeEntity {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, "auth/token/revoke-entity").root_protected()
    }
}

impl Action for ListTokens {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::List, "auth/token/accessors").root_protected()
    }
}
