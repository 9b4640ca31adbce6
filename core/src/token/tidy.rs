//! The tidy endpoints of Vault and OpenBao. Tenure cannot leave dangling rows: a token's rows are
//! deleted in one transaction, and cleanup after a revocation is automatic. Tidy therefore changes
//! nothing, and only reports how much cleanup is pending.

use super::{Action, Permit, RequiredAccess};
use crate::policy::Operation;

/// The tidy actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TidyAction {
    /// Tidy tokens.
    Tokens,
    /// Tidy leases.
    Leases,
}

impl Action for TidyAction {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = match self {
            Self::Tokens => "auth/token/tidy",
            Self::Leases => "sys/leases/tidy",
        };
        RequiredAccess::new(Operation::Update, path).root_protected()
    }
}

/// Returns the number of revocations that are still being cleaned up: for tokens, revoked trees
/// (tombstones) and tokens revoked with `revoke-orphan` (orphan markers); for leases, revoked
/// prefixes. The number covers the whole cluster, so only the root namespace gets it.
pub fn pending_cleanup_count(permit: &Permit<'_, TidyAction>) -> Option<usize> {
    let revocations = permit.context.revocations;
    permit
        .context
        .namespace()
        .is_root()
        .then(|| match permit.action {
            TidyAction::Tokens => revocations.tombstones().count() + revocations.markers().count(),
            TidyAction::Leases => revocations.prefixes().count(),
        })
}
