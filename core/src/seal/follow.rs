//! Lets an unsealed node catch up with ("follow") a key rotation or rekey. The node uses the
//! barrier keys that it already has to recover the new root key and keyring, without unseal shares.

use super::SealError;
use crate::{
    barrier::{Barrier, BarrierError, Keyring, RootKey},
    state::{Keyrings, RootKeys, RootKeysBefore, Store, Table, key_of, read_plain},
};

/// The root key and keyring of a stored state.
pub struct CurrentKeys {
    /// The root key.
    pub root: RootKey,
    /// The keyring that the root key encrypts.
    pub keyring: Keyring,
}

/// Recovers the current keys in `store` using the older keys in `barrier`.
///
/// # Errors
/// The node has missed too many rotations, or the state belongs to another cluster.
pub fn follow(store: &dyn Store, barrier: &Barrier) -> Result<CurrentKeys, SealError> {
    let root = root_key(store, barrier)?;
    let sealed = read_plain::<Keyrings>(store, &())?.ok_or(SealError::Missing(Keyrings::NAME))?;
    let keyring = Keyring::open(&root, &sealed)?;
    Ok(CurrentKeys { root, keyring })
}

fn root_key(store: &dyn Store, barrier: &Barrier) -> Result<RootKey, SealError> {
    let key = key_of::<RootKeys>(&());
    let sealed = store
        .get(&key)
        .map_err(crate::state::ReadError::from)?
        .ok_or(SealError::Missing(RootKeys::NAME))?;
    let decrypted = match barrier.open(&key, &sealed.value) {
        // The node missed a rotation. Use the copy that is encrypted with its newest key.
        Err(BarrierError::UnknownTerm(_)) => {
            let term = barrier.term();
            let copy = read_plain::<RootKeysBefore>(store, &term)?
                .ok_or(SealError::Missing(RootKeysBefore::NAME))?;
            barrier.open(&key_of::<RootKeysBefore>(&term), &copy)?
        }
        decrypted => decrypted?,
    };
    RootKeys::decode(&decrypted).ok_or(SealError::Missing(RootKeys::NAME))
}
