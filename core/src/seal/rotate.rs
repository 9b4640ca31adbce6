//! Barrier key rotation. The new key encrypts all later writes, and existing data stays readable.

use super::{SealError, rotation::operation_count};
use crate::{
    barrier::{Barrier, Keyring, RootKey},
    random::Random,
    state::{Keyrings, RootKeys, RootKeysBefore, Table, Txn, View, key_of, range_of},
    token::{Administer, Permit},
    types::{UnixMillis, limits::ROOT_KEY_COPY_TERMS_MAX},
};

/// The status of the current barrier key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyStatus {
    /// The key's term, starting at 1.
    pub term: u32,
    /// The key's creation time.
    pub created: UnixMillis,
    /// The number of transactions committed since the key was created.
    pub operations: u64,
}

pub(super) fn open_keyring(view: &View<'_>) -> Result<(RootKey, Keyring), SealError> {
    let root = view
        .get::<RootKeys>(&())?
        .ok_or(SealError::Missing(RootKeys::NAME))?
        .value;
    let sealed = view
        .get::<Keyrings>(&())?
        .ok_or(SealError::Missing(Keyrings::NAME))?;
    let keyring = Keyring::open(&root, &sealed.value)?;
    Ok((root, keyring))
}

/// Returns the status of the current barrier key.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn key_status(permit: &Permit<'_, Administer>) -> Result<KeyStatus, SealError> {
    let view = permit.context().view;
    let (_, keyring) = open_keyring(view)?;
    Ok(KeyStatus {
        term: keyring.term(),
        created: keyring.term_created(),
        operations: operation_count(view, &keyring)?,
    })
}

/// Plans a transaction that adds a new barrier key.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn rotate(permit: &Permit<'_, Administer>, random: &mut dyn Random) -> Result<Txn, SealError> {
    let context = permit.context();
    add_key(context.view, context.now, random)
}

pub(super) fn add_key(
    view: &View<'_>,
    now: UnixMillis,
    random: &mut dyn Random,
) -> Result<Txn, SealError> {
    let (root, old_keyring) = open_keyring(view)?;
    let new_keyring = old_keyring.rotated(now, view.revision(), random);
    let barrier = Barrier::new(&new_keyring)?;
    let mut txn = Txn::default();
    txn.insert_plain::<Keyrings>(&(), &new_keyring.seal(&root, random)?.into())?;
    txn.insert::<RootKeys>(&barrier, &(), &root, random)?;
    // Keep a copy under the previous term, so that nodes with the old keyring can recover the root
    // key.
    let term = old_keyring.term();
    let key = key_of::<RootKeysBefore>(&term);
    let copy = view
        .barrier()
        .seal_under(term, &key, &RootKeys::encode(&root), random)?;
    txn.insert_plain::<RootKeysBefore>(&term, &copy.into())?;
    if let Some(oldest) = term.checked_sub(ROOT_KEY_COPY_TERMS_MAX) {
        txn.delete::<RootKeysBefore>(&oldest);
    }
    Ok(txn)
}

/// Returns the terms that have a copy of the root key. Each copy must be rewritten when the root
/// key changes.
pub(super) fn root_key_copy_terms(view: &View<'_>) -> Result<Vec<u32>, SealError> {
    let range = range_of::<RootKeysBefore>(&[]);
    let limit = ROOT_KEY_COPY_TERMS_MAX as usize + 1;
    let rows = view.scan::<RootKeysBefore>(range, limit)?;
    Ok(rows.into_iter().map(|row| row.key).collect())
}
