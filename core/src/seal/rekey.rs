//! Rekeying replaces the root key and its shares. With auto-unseal, it replaces either the recovery
//! key and its shares, or the root key that the seal provider protects. Replaced shares are useless
//! once the rekey commits.

use super::{
    SealError, ShareQuorum, recovery,
    rotate::{open_keyring, root_key_copy_terms},
    shared_key,
};
use crate::{
    barrier::{
        RootKey,
        shamir::{self, Share, SplitError},
    },
    random::Random,
    state::{
        Keyrings, RecoveryKeys, RootKeys, RootKeysBefore, SealConfig, SealConfigs, ShareDigestSets,
        ShareDigests, SharesBackup, SharesBackups, StoredRootKey, StoredRootKeys, Table, Txn, View,
        key_of,
    },
    token::ShareKind,
    types::UnixMillis,
};

/// A newly generated key that is not yet in effect.
pub struct CandidateKey {
    kind: ShareKind,
    key: RootKey,
    protection: Protection,
    /// Digests for recognizing the key's shares.
    digests: Option<ShareDigests>,
    backup: Option<SharesBackup>,
}

/// How the key is protected.
enum Protection {
    /// The share count and threshold.
    Shares(u8, u8),
    /// The key as encrypted by the seal provider.
    Provider(StoredRootKey),
}

impl CandidateKey {
    /// Generates a key and splits it into shares.
    ///
    /// # Errors
    /// The share count or threshold is invalid.
    pub fn generate(
        kind: ShareKind,
        shares: u8,
        threshold: u8,
        random: &mut dyn Random,
    ) -> Result<(Self, Vec<Share>), SplitError> {
        let key = RootKey::generate(random);
        let split = shamir::split(key.expose(), shares, threshold, random)?;
        let candidate = Self {
            kind,
            key,
            protection: Protection::Shares(shares, threshold),
            digests: Some(ShareDigests::from_shares(&split, random)),
            backup: None,
        };
        Ok((candidate, split))
    }

    /// Creates a candidate from a root key that the seal provider encrypted. It has no shares.
    pub fn from_provider(key: RootKey, stored: StoredRootKey) -> Self {
        Self {
            kind: ShareKind::Root,
            key,
            protection: Protection::Provider(stored),
            digests: None,
            backup: None,
        }
    }

    /// Attaches PGP-encrypted shares, to be stored as a backup when the key takes effect.
    pub fn set_backup(&mut self, backup: SharesBackup) {
        self.backup = Some(backup);
    }

    /// Returns the share count and threshold, or zeros if a seal provider protects the key.
    pub fn shares_and_threshold(&self) -> (u8, u8) {
        match self.protection {
            Protection::Shares(shares, threshold) => (shares, threshold),
            Protection::Provider(_) => (0, 0),
        }
    }

    /// Returns whether `share` is one of this key's shares.
    pub fn has_share(&self, share: &Share) -> bool {
        self.digests
            .as_ref()
            .is_some_and(|digests| digests.contains(share))
    }

    /// Returns whether `shares` reconstruct this key.
    pub fn matches_shares(&self, shares: &[Share]) -> bool {
        let key = shamir::combine(shares)
            .ok()
            .and_then(|key| RootKey::from_slice(key.expose()));
        key.is_some_and(|key| key == self.key)
    }

    /// Returns whether this is the cluster's current root or recovery key.
    pub fn is_installed(&self, view: &View<'_>) -> Result<bool, SealError> {
        let key = match self.kind {
            ShareKind::Root => view.get::<RootKeys>(&())?.map(|row| row.value),
            ShareKind::Recovery => view.get::<RecoveryKeys>(&())?.map(|row| row.value),
        };
        Ok(key.is_some_and(|key| key == self.key))
    }
}

/// Returns whether the given key is split into shares, rather than protected by a seal provider.
///
/// # Errors
/// The cluster has no such key, or storage cannot be read.
pub fn has_shares(view: &View<'_>, kind: ShareKind) -> Result<bool, SealError> {
    let has_provider = view.mod_revision::<StoredRootKeys>(&())?.is_some();
    match (kind, has_provider) {
        (ShareKind::Root, true) => Ok(false),
        (ShareKind::Recovery, false) => Err(SealError::NoSuchShares(
            "this cluster has no recovery shares because it does not use auto-unseal",
        )),
        _ => Ok(true),
    }
}

/// Plans the transaction that makes `candidate` the current key.
///
/// # Errors
/// The shares changed since the quorum was verified, the cluster has no shares of this kind, or
/// storage cannot be read.
pub fn rekey(
    view: &View<'_>,
    quorum: &ShareQuorum,
    candidate: &CandidateKey,
    now: UnixMillis,
    random: &mut dyn Random,
) -> Result<Txn, SealError> {
    quorum.check(view)?;
    let has_shares = has_shares(view, candidate.kind)?;

    let mut txn = Txn::default();
    match &candidate.protection {
        Protection::Shares(shares, threshold) if has_shares => {
            let config = SealConfig {
                shares: *shares,
                threshold: *threshold,
                created: now,
            };
            txn.insert_plain::<SealConfigs>(&(), &config)?;
        }
        // The current shares belong to the recovery key, which does not change.
        Protection::Provider(stored) if !has_shares => {
            txn.insert_plain::<StoredRootKeys>(&(), stored)?;
        }
        _ => return Err(SealError::Stale),
    }

    let barrier = view.barrier();
    let key = &candidate.key;
    if let Some(digests) = &candidate.digests {
        txn.insert_plain::<ShareDigestSets>(&(), digests)?;
    }

    if let Some(backup) = &candidate.backup {
        txn.insert::<SharesBackups>(barrier, &candidate.kind, backup, random)?;
    } else if let Some(old) = view.get::<SharesBackups>(&candidate.kind)?
        && old.value.nonce == SharesBackup::SELF_INIT_NONCE
    {
        // Nobody asked for this backup, so nobody would expect it to hold outdated shares.
        txn.delete::<SharesBackups>(&candidate.kind);
    }

    match candidate.kind {
        ShareKind::Recovery => {
            txn.insert::<RecoveryKeys>(barrier, &(), key, random)?;
            recovery::rewrap(view, &mut txn, key, &open_keyring(view)?.0, random)?;
        }
        ShareKind::Root => {
            replace_root_key(view, &mut txn, key, random)?;
            recovery::rewrap(view, &mut txn, &shared_key(view)?, key, random)?;
        }
    }

    Ok(txn)
}

/// Adds the writes that make `key` the root key. They include a copy under each recent barrier key,
/// so that unsealed nodes can recover the new root key without shares.
pub(super) fn replace_root_key(
    view: &View<'_>,
    txn: &mut Txn,
    key: &RootKey,
    random: &mut dyn Random,
) -> Result<(), SealError> {
    let barrier = view.barrier();
    let (_, keyring) = open_keyring(view)?;
    txn.insert_plain::<Keyrings>(&(), &keyring.seal(key, random)?.into())?;
    txn.insert::<RootKeys>(barrier, &(), key, random)?;
    for term in root_key_copy_terms(view)? {
        let storage_key = key_of::<RootKeysBefore>(&term);
        let plaintext = RootKeys::encode(key);
        let copy = barrier.seal_under(term, &storage_key, &plaintext, random)?;
        txn.insert_plain::<RootKeysBefore>(&term, &copy.into())?;
    }
    Ok(())
}
