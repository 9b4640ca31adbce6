//! Recovery unseal: an opt-in copy of the root key that is encrypted with the recovery key, so that
//! a quorum of recovery shares can migrate the cluster after the seal provider's key is lost.
//!
//! **Invariant:** while the copy exists, it holds the current root key under the current recovery
//! key. Every transaction that replaces either key also replaces or deletes the copy.

use super::{
    SealError, ShareQuorum, has_shares,
    rotate::{open_keyring, root_key_copy_terms},
    shared_key,
    stored::{decrypt_root_key, encrypt_root_key},
};
use crate::{
    barrier::{Barrier, KeyringError, RootKey},
    random::Random,
    state::{
        Keyrings, RecoverableRootKeys, RootKeys, RootKeysBefore, Store, StoredRootKey,
        StoredRootKeys, Txn, View, read_plain,
    },
    token::ShareKind,
    types::UnixMillis,
};

const CONTEXT: &[u8] = b"tenure recoverable root key v1";

/// Returns whether recovery unseal is enabled in `store`, which may be sealed.
///
/// # Errors
/// Storage cannot be read.
pub fn is_enabled(store: &dyn Store) -> Result<bool, SealError> {
    Ok(read_plain::<RecoverableRootKeys>(store, &())?.is_some())
}

/// Checks that recovery unseal can be enabled.
///
/// # Errors
/// The cluster does not use auto-unseal.
pub fn check_can_enable(view: &View<'_>) -> Result<(), SealError> {
    has_shares(view, ShareKind::Recovery)?;
    Ok(())
}

/// Plans the transaction that enables recovery unseal. It does not need the seal provider.
///
/// # Errors
/// See [`check_can_enable`]. Also fails if the shares changed since the quorum was verified.
pub fn enable(
    view: &View<'_>,
    quorum: &ShareQuorum,
    random: &mut dyn Random,
) -> Result<Txn, SealError> {
    check_can_enable(view)?;
    quorum.check(view)?;
    let (root, _) = open_keyring(view)?;
    let mut txn = Txn::default();
    write_copy(&mut txn, &shared_key(view)?, &root, random)?;
    Ok(txn)
}

/// Plans the transaction that disables recovery unseal, adds a barrier key, and makes `root` the root
/// key. `stored` is its encryption by the seal provider. The keys are replaced even if recovery
/// unseal is not enabled, because a restore may have removed the copy and kept the root key.
///
/// The key holders may know every earlier key, so none of those leads to the new ones, in the state
/// or in the log. Unsealed nodes therefore cannot follow this change without their provider.
///
/// # Errors
/// See [`check_can_enable`].
pub fn disable(
    view: &View<'_>,
    root: &RootKey,
    stored: &StoredRootKey,
    now: UnixMillis,
    random: &mut dyn Random,
) -> Result<Txn, SealError> {
    check_can_enable(view)?;
    let keyring = open_keyring(view)?.1.rotated(now, view.revision(), random);
    let mut txn = Txn::default();
    remove(view, &mut txn)?;
    txn.insert_plain::<Keyrings>(&(), &keyring.seal(root, random)?.into())?;
    txn.insert::<RootKeys>(&Barrier::new(&keyring)?, &(), root, random)?;
    txn.insert_plain::<StoredRootKeys>(&(), stored)?;
    for term in root_key_copy_terms(view)? {
        txn.delete::<RootKeysBefore>(&term);
    }
    Ok(txn)
}

/// Decrypts the root key of `store`, which may be sealed, with the recovery key.
///
/// # Errors
/// Recovery unseal is not enabled, the key is wrong, or storage cannot be read.
pub fn recover_root_key(store: &dyn Store, recovery_key: &RootKey) -> Result<RootKey, SealError> {
    let sealed =
        read_plain::<RecoverableRootKeys>(store, &())?.ok_or(SealError::RecoveryUnsealDisabled)?;
    decrypt_root_key(recovery_key.expose(), CONTEXT, &sealed).map_err(|_| SealError::WrongShares)
}

/// Adds the write that replaces the copy, if there is one.
pub(super) fn rewrap(
    view: &View<'_>,
    txn: &mut Txn,
    recovery_key: &RootKey,
    root: &RootKey,
    random: &mut dyn Random,
) -> Result<(), SealError> {
    if has_copy(view)? {
        write_copy(txn, recovery_key, root, random)?;
    }
    Ok(())
}

/// Adds the write that deletes the copy, if there is one.
pub(super) fn remove(view: &View<'_>, txn: &mut Txn) -> Result<(), SealError> {
    if has_copy(view)? {
        txn.delete::<RecoverableRootKeys>(&());
    }
    Ok(())
}

/// Returns whether the copy exists. The read makes the transaction conflict with a concurrent
/// change of the setting.
fn has_copy(view: &View<'_>) -> Result<bool, SealError> {
    Ok(view.mod_revision::<RecoverableRootKeys>(&())?.is_some())
}

fn write_copy(
    txn: &mut Txn,
    recovery_key: &RootKey,
    root: &RootKey,
    random: &mut dyn Random,
) -> Result<(), SealError> {
    let sealed = encrypt_root_key(recovery_key.expose(), CONTEXT, root, random)
        .map_err(|_| KeyringError::Malformed)?;
    txn.insert_plain::<RecoverableRootKeys>(&(), &sealed)?;
    Ok(())
}
