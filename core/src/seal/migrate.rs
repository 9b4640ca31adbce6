//! Seal migration changes what protects the root key, in one transaction.
//!
//! **Invariant:** the shares reconstruct the same key before and after. That key serves as the root
//! key under a Shamir seal, and as the recovery key under auto-unseal.

use super::{SealError, ShareQuorum, recovery, rekey::replace_root_key, shared_key};
use crate::{
    barrier::RootKey,
    random::Random,
    state::{
        RecoveryKeys, SealConfig, SealConfigs, SharesBackups, StoredRootKey, StoredRootKeys, Table,
        Txn, View,
    },
    token::ShareKind,
    types::UnixMillis,
};

/// The seal that a cluster migrates to.
pub enum NewSeal {
    /// The recovery shares become unseal shares.
    Shamir,
    /// A new root key, and its encryption by the new provider. Neither the shares nor the old
    /// provider can unseal the migrated state.
    Provider(RootKey, StoredRootKey),
}

/// Plans the migration to `seal`. It invalidates every earlier [`ShareQuorum`], including `quorum`.
///
/// # Errors
/// The shares or the seal changed since the quorum was verified, or storage cannot be read.
pub fn migrate(
    view: &View<'_>,
    quorum: &ShareQuorum,
    seal: &NewSeal,
    now: UnixMillis,
    random: &mut dyn Random,
) -> Result<Txn, SealError> {
    quorum.check(view)?;

    let barrier = view.barrier();
    let key_from_shares = shared_key(view)?;
    let mut txn = Txn::default();
    let (old_kind, new_kind) = match seal {
        NewSeal::Shamir => {
            replace_root_key(view, &mut txn, &key_from_shares, random)?;
            txn.delete::<StoredRootKeys>(&());
            txn.delete::<RecoveryKeys>(&());
            recovery::remove(view, &mut txn)?;
            (ShareKind::Recovery, ShareKind::Root)
        }
        NewSeal::Provider(root, stored) => {
            replace_root_key(view, &mut txn, root, random)?;
            recovery::rewrap(view, &mut txn, &key_from_shares, root, random)?;
            txn.insert_plain::<StoredRootKeys>(&(), stored)?;
            txn.insert::<RecoveryKeys>(barrier, &(), &key_from_shares, random)?;
            (ShareKind::Root, ShareKind::Recovery)
        }
    };

    if let Some(backup) = view.get::<SharesBackups>(&old_kind)? {
        txn.insert::<SharesBackups>(barrier, &new_kind, &backup.value, random)?;
        txn.delete::<SharesBackups>(&old_kind);
    }

    let config = view.get::<SealConfigs>(&())?;
    let config = SealConfig {
        created: now,
        ..config.ok_or(SealError::Missing(SealConfigs::NAME))?.value
    };
    txn.insert_plain::<SealConfigs>(&(), &config)?;
    Ok(txn)
}
