//! Checks, before a restore changes anything, that this cluster can unseal the snapshot.

use tenure_core::{
    barrier::Keyring,
    seal::{follow, recovery},
    state::{Keyrings, Store, StoredRootKey, StoredRootKeys, read_plain},
};
use tonic::Code;

use super::{
    Sealer,
    provider::{SealProvider, decrypt_stored_key, encrypt_and_verify},
};
use crate::error::Error;

/// The seal type of a cluster that has no provider.
const SHAMIR: &str = "shamir";

impl Sealer {
    /// Like [`Sealer::wrapped_key_for_snapshot`], but also accepts a snapshot that only its
    /// recovery keys can unseal.
    ///
    /// # Errors
    /// FAILED_PRECONDITION if recovery unseal was not enabled when the snapshot was saved.
    pub async fn wrapped_key_for_recovery(
        &self,
        snapshot: &dyn Store,
    ) -> Result<Option<StoredRootKey>, Error> {
        self.seal_match()?.require_same()?;
        if !recovery::is_enabled(snapshot)? {
            let message = "recovery unseal was not enabled when the snapshot was saved, so its \
                 recovery keys cannot unseal it; nothing was restored";
            let reason = "RECOVERY_UNSEAL_DISABLED";
            return Err(Error::new(Code::FailedPrecondition, reason, message));
        }

        let wrapped = match self.check_snapshot_seal_type(snapshot) {
            Ok(()) => self.wrapped_key_for_snapshot(snapshot).await,
            Err(error) => Err(error),
        };
        match wrapped {
            // Nodes that can decrypt the snapshot would stay unsealed, and serve without a seal.
            Err(error)
                if error.reason == "OTHER_SEAL" && self.keys.keys_for_state(snapshot).is_none() =>
            {
                Ok(None)
            }
            other => other,
        }
    }

    /// Checks that the snapshot was taken with this cluster's seal type. A snapshot of this same
    /// cluster from before a migration between two providers is accepted too.
    ///
    /// # Errors
    /// FAILED_PRECONDITION if the snapshot meets neither condition, or if this node is configured
    /// with a different seal than the cluster uses.
    pub fn check_snapshot_seal_type(&self, snapshot: &dyn Store) -> Result<(), Error> {
        self.seal_match()?.require_same()?;
        let stored = read_plain::<StoredRootKeys>(snapshot, &())?;
        let provider = self.seals.provider.as_ref();
        if stored.is_some() && provider.is_some() && self.keys.keys_for_state(snapshot).is_some() {
            return Ok(());
        }
        let snapshot_seal = stored.as_ref().map_or(SHAMIR, |stored| &stored.provider);
        let cluster_seal = provider.map_or(SHAMIR, |provider| provider.kind());
        check_seal_types(snapshot_seal, cluster_seal)
            .map_err(|error| suggest_recovery(error, snapshot))
    }

    /// Checks that the provider can unseal the restored state. Returns the wrapped root key to
    /// store in place of the snapshot's, or `None` if the snapshot's is kept.
    ///
    /// A cluster's own snapshot stays restorable after the provider key that wrapped it has been
    /// retired, because the cluster can recover the root key from its keyring.
    ///
    /// # Errors
    /// FAILED_PRECONDITION if the restored cluster could not be unsealed.
    pub async fn wrapped_key_for_snapshot(
        &self,
        snapshot: &dyn Store,
    ) -> Result<Option<StoredRootKey>, Error> {
        let stored = read_plain::<StoredRootKeys>(snapshot, &())?;
        let (Some(provider), Some(stored)) = (self.seals.provider.as_deref(), stored) else {
            return Ok(None);
        };

        let keys = self.keys.get().ok_or_else(Error::sealed)?;
        self.seals.confirm(&keys.seal_info).await?;
        let known_root = follow(snapshot, &keys.barrier).ok().map(|keys| keys.root);

        // If the snapshot has the current root key, reuse the current wrapped key, so that the
        // restore does not depend on the provider being reachable.
        if let Some((root, current)) = self.root_key()?
            && known_root.as_ref() == Some(&root)
        {
            return Ok((current != stored).then_some(current));
        }

        let error = match (
            check_decrypts(provider, &stored, snapshot).await,
            known_root,
        ) {
            // The provider may decrypt with a key that the cluster has since left. Unless it rules
            // that out, keep the current seal, as the restore would otherwise undo a migration.
            (Ok(()), Some(root))
                if !matches!(provider.is_configured_key(&stored).await, Ok(true)) =>
            {
                return encrypt_and_verify(provider, &root).await.map(Some);
            }
            (Ok(()), _) => return Ok(None),
            (Err(error), None) => error,
            (Err(_), Some(root)) => match encrypt_and_verify(provider, &root).await {
                Ok(rewrapped) => return Ok(Some(rewrapped)),
                Err(error) => error,
            },
        };

        // If the provider also fails to decrypt this cluster's own root key, the provider is down
        // and the snapshot may be fine, so report that failure instead.
        if let Some((_, current)) = self.root_key()? {
            decrypt_stored_key(provider, &current).await?;
        }

        let kind = provider.kind();
        let error = rejected(format!(
            "this cluster's seal {kind:?} cannot decrypt the root key of the snapshot, which also \
             uses seal {kind:?}; nothing was restored. Give every node access to the seal key that \
             protected the snapshot, then restore again. Cause: {}",
            error.message
        ));
        Err(suggest_recovery(error, snapshot))
    }
}

/// Adds the alternative that a snapshot with recovery unseal offers to its rejection.
fn suggest_recovery(error: Error, snapshot: &dyn Store) -> Error {
    match recovery::is_enabled(snapshot) {
        Ok(true) => rejected(format!(
            "{}. If the snapshot's seal key is lost, restore it into a new cluster with -recover",
            error.message
        )),
        _ => error,
    }
}

/// Decrypts the snapshot's root key and verifies it against the snapshot's keyring.
async fn check_decrypts(
    provider: &dyn SealProvider,
    stored: &StoredRootKey,
    snapshot: &dyn Store,
) -> Result<(), Error> {
    let root = decrypt_stored_key(provider, stored).await?;
    match read_plain::<Keyrings>(snapshot, &())? {
        Some(keyring) if Keyring::open(&root, &keyring).is_ok() => Ok(()),
        _ => Err(rejected(
            "the decrypted key does not match the snapshot's keyring".to_owned(),
        )),
    }
}

fn check_seal_types(snapshot: &str, cluster: &str) -> Result<(), Error> {
    if snapshot == cluster {
        return Ok(());
    }
    let configuration = match snapshot {
        SHAMIR => "no seal stanza".to_owned(),
        other => format!("the seal {other:?} stanza of the snapshot's cluster"),
    };
    Err(rejected(format!(
        "the snapshot uses seal {snapshot:?} but this cluster uses seal {cluster:?}, so it could not \
         be unsealed; nothing was restored. Initialize a new cluster with {configuration}, and \
         restore there with -force"
    )))
}

fn rejected(message: String) -> Error {
    Error::new(Code::FailedPrecondition, "OTHER_SEAL", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_seal_types_are_rejected_by_name() {
        let types = [SHAMIR, "static", "transit", "awskms"];
        for (snapshot, cluster) in types.iter().flat_map(|a| types.map(|b| (*a, b))) {
            let checked = check_seal_types(snapshot, cluster);
            assert_eq!(checked.is_ok(), snapshot == cluster);
            if let Err(error) = checked {
                let names = format!("seal {snapshot:?} but this cluster uses seal {cluster:?}");
                assert!(error.message.contains(&names), "{}", error.message);
                assert_eq!(error.message.contains("no seal stanza"), snapshot == SHAMIR);
            }
        }
    }
}
