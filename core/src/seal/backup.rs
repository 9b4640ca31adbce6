//! The optional backup of a rekey's shares, each encrypted to its holder's PGP key.

use super::SealError;
use crate::{
    state::{SharesBackup, SharesBackups, Txn},
    token::{Administer, Permit, ShareKind},
};

/// Returns the backed-up shares of the given kind.
///
/// # Errors
/// There is no backup, or storage cannot be read.
pub fn shares_backup(
    permit: &Permit<'_, Administer>,
    kind: ShareKind,
) -> Result<SharesBackup, SealError> {
    let row = permit.context().view.get::<SharesBackups>(&kind)?;
    Ok(row.ok_or(SealError::NoBackup)?.value)
}

/// Deletes the backed-up shares. Succeeds even if there are none.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn delete_shares_backup(
    permit: &Permit<'_, Administer>,
    kind: ShareKind,
) -> Result<Txn, SealError> {
    let mut txn = Txn::default();
    let found = permit.context().view.mod_revision::<SharesBackups>(&kind)?;
    if found.is_some() {
        txn.delete::<SharesBackups>(&kind);
    }
    Ok(txn)
}
