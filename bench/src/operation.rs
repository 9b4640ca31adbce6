//! The benchmarked operations, and the node that they are sent to.

use std::fmt;

/// A benchmarked operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Create a service token with a one-hour TTL and the default policy, as root.
    Create,
    /// Look up the caller's own token.
    LookupSelf,
    /// Renew the caller's own token.
    RenewSelf,
    /// Grant a one-hour lease on a small payload.
    GrantLease,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Create => "token create",
            Self::LookupSelf => "token lookup",
            Self::RenewSelf => "token renewal",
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
