//! The token type setting of token roles and auth methods.

use clap::ValueEnum;
use tenure_client::proto::RoleTokenType;

/// The type of token that a role or auth method issues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum TokenKind {
    /// Always issue service tokens
    Service,
    /// Always issue batch tokens
    Batch,
    /// Issue service tokens unless the request specifies batch
    DefaultService,
    /// Issue batch tokens unless the request specifies service
    DefaultBatch,
}

impl TokenKind {
    /// Converts to the protobuf enum value. `None` becomes unspecified.
    pub(super) fn to_proto(kind: Option<Self>) -> i32 {
        let kind = match kind {
            None => RoleTokenType::Unspecified,
            Some(Self::Service) => RoleTokenType::Service,
            Some(Self::Batch) => RoleTokenType::Batch,
            Some(Self::DefaultService) => RoleTokenType::DefaultService,
            Some(Self::DefaultBatch) => RoleTokenType::DefaultBatch,
        };
        kind.into()
    }
}
