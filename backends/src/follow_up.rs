//! Work in an external system that runs after a request's transaction commits. The response waits
//! for it.

use tenure_core::{
    barrier::NameChain,
    dedupe::PendingRequest,
    lease::credential::EndOf,
    state::ConnectionKey,
    types::{MountId, UnixMillis},
};

use crate::{
    aws::AwsMaking,
    postgres::{PostgresCall, PostgresServer},
};

/// Work that follows a commit. Does not implement `Debug` because it may hold secrets.
pub enum FollowUp {
    /// Creates a credential.
    Issue(Box<Issue>),
    /// Waits for the revocation of the credentials whose leases the transaction revoked.
    End(End),
    /// Rotates a password.
    Rotate(Box<Rotation>),
    /// Closes a connection's sessions. They are reopened on demand.
    Reset(ConnectionKey),
    /// Runs the mount's periodic task now instead of within the next minute.
    Periodic(MountId),
}

/// A credential to create.
pub struct Issue {
    /// The key of its lease.
    pub lease: NameChain,
    /// When the lease was created.
    pub began: UnixMillis,
    /// The external call that creates the credential.
    pub making: Making,
    /// Identifies the idempotency record for the response, if the request has a request ID.
    pub request: Option<PendingRequest>,
}

/// The external call that creates a credential. Does not implement `Debug` because it holds
/// secrets.
pub enum Making {
    /// A call to a PostgreSQL server.
    Postgres(PostgresCall),
    /// A sequence of AWS actions.
    Aws(AwsMaking),
}

impl Making {
    /// Returns whether the external system generates the secret, which is then unknown until the
    /// credential exists.
    pub fn is_drawn_there(&self) -> bool {
        matches!(self, Self::Aws(_))
    }
}

impl From<PostgresCall> for Making {
    fn from(call: PostgresCall) -> Self {
        Self::Postgres(call)
    }
}

impl From<AwsMaking> for Making {
    fn from(making: AwsMaking) -> Self {
        Self::Aws(making)
    }
}

/// Credentials that must be revoked before the response is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// Selects the credentials.
    pub of: EndOf,
    /// Whether to abandon credentials that the external system refuses to revoke.
    pub force: bool,
}

/// A password rotation in an external system. Both the old and the new password are stored until it
/// is known which is in effect. Does not implement `Debug` because it holds secrets.
pub struct Rotation {
    /// The connection or static role whose password is rotated.
    pub of: PasswordOf,
    /// When the new password was stored.
    pub began: UnixMillis,
    /// The call that sets the new password. A call that only logs in determines the outcome of an
    /// earlier attempt.
    pub call: PostgresCall,
    /// Logins with the old and the new password, if only a login can show which is in effect.
    pub proofs: Option<Proofs>,
    /// Identifies the idempotency record for the response, if the request has a request ID.
    pub request: Option<PendingRequest>,
}

/// The settings for logging in to one server with the old and the new password.
pub struct Proofs {
    /// Uses the old password.
    pub old: PostgresServer,
    /// Uses the new password.
    pub next: PostgresServer,
}

/// Identifies the connection or static role whose password is rotated.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PasswordOf {
    /// The mount's ID.
    pub mount: MountId,
    /// True for a connection's root password, false for a static role's.
    pub is_root: bool,
    /// The name of the connection or role.
    pub name: String,
}

/// The outcome of an attempt to rotate a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotationOutcome {
    /// The new password is in effect.
    Changed,
    /// The old password is in effect.
    Unchanged,
    /// The external system set the new password, but no login has verified it yet.
    Unproven,
    /// This attempt changed nothing, but an earlier one may have.
    Untouched,
    /// Either password may be in effect, and no attempt is in progress.
    Doubtful,
    /// Either password may be in effect, and the attempt may still be applied.
    Pending,
}
