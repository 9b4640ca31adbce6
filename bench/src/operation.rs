//! The benchmarked operations, and the node that they are sent to.

use std::fmt;

/// A benchmarked operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Operation {
    /// Create a service token with a one-hour TTL and the default policy, as root.
    Create,
    /// Look up the caller's own token.
    LookupSelf,
    /// Renew the caller's own token.
    RenewSelf,
    /// Revoke a token without children, as root.
    Revoke,
    /// Grant a one-hour lease on a small payload.
    GrantLease,
}

impl Operation {
    /// All operations, in the order of the results table.
    pub const ALL: [Self; 5] = [
        Self::Create,
        Self::LookupSelf,
        Self::RenewSelf,
        Self::Revoke,
        Self::GrantLease,
    ];

    /// Returns whether the operation is read-only.
    pub fn is_read(self) -> bool {
        self == Self::LookupSelf
    }

    /// Returns whether OpenBao has an equivalent operation.
    pub fn exists_in_openbao(self) -> bool {
        self != Self::GrantLease
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Create => "token create",
            Self::LookupSelf => "lookup-self",
            Self::RenewSelf => "renew-self",
            Self::Revoke => "revoke",
            Self::GrantLease => "lease grant",
        })
    }
}

/// The node that clients send requests to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetNode {
    /// The active node.
    Active,
    /// One standby.
    Standby,
}

impl fmt::Display for TargetNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Standby => "standby",
        })
    }
}
