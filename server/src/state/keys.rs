//! An unsealed node's keys, held in memory. They are zeroized once the node is sealed and the last
//! request that uses them has finished. They are never written or logged.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use tenure_core::{
    barrier::{
        Barrier, BarrierError, Keyring, RootKey,
        join::{JoinError, JoinKey},
    },
    cache::Cache,
    seal::{SealError, follow},
    state::{
        Keyrings, ReadError, RootKeys, SealConfig, SealConfigs, ShareDigestSets, ShareDigests,
        Store, StoreError, Stored, StoredRootKeys, key_of, read_plain,
    },
};
use tenure_raft::state::Change;
use tokio::sync::Notify;

use super::rate_limits::Ready;

/// The keys and caches that exist only while a node is unsealed.
pub struct Unsealed {
    /// Encrypts and decrypts values, and hashes names.
    pub barrier: Arc<Barrier>,
    /// Caches compiled policies and decoded records.
    pub cache: Cache,
    /// Caches the compiled rate limits.
    pub rates: Ready,
    pub(crate) join: Arc<JoinKey>,
    pub(crate) guard: Guard,
}

/// How the root key is protected: by key shares or by a seal provider.
#[derive(Clone, Debug)]
pub struct Guard {
    /// The share count and threshold.
    pub(crate) config: SealConfig,
    /// The digests that identify valid shares.
    pub(crate) digests: Option<ShareDigests>,
    /// Whether a seal provider protects the root key.
    pub(crate) has_provider: bool,
}

impl Guard {
    /// Reads the seal's details from a state. Returns `None` before init.
    ///
    /// # Errors
    /// The state cannot be read.
    pub(crate) fn of(state: &dyn Store) -> Result<Option<Self>, ReadError> {
        let Some(config) = read_plain::<SealConfigs>(state, &())? else {
            return Ok(None);
        };
        Ok(Some(Self {
            config,
            digests: read_plain::<ShareDigestSets>(state, &())?,
            has_provider: read_plain::<StoredRootKeys>(state, &())?.is_some(),
        }))
    }

    /// Returns the details after an entry has written these records.
    fn after(&self, written: &dyn Store) -> Result<Self, ReadError> {
        let config = read_plain::<SealConfigs>(written, &())?;
        let digests = read_plain::<ShareDigestSets>(written, &())?;
        let stored = read_plain::<StoredRootKeys>(written, &())?;
        Ok(Self {
            config: config.unwrap_or(self.config),
            digests: digests.or_else(|| self.digests.clone()),
            has_provider: self.has_provider || stored.is_some(),
        })
    }
}

/// The reason the keys could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The barrier rejected the keyring.
    #[error(transparent)]
    Barrier(#[from] BarrierError),
    /// The join key could not be derived.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The current keys cannot decrypt the state's keyring.
    #[error(transparent)]
    Follow(#[from] SealError),
}

impl Unsealed {
    /// Returns whether both have the same root key.
    pub fn has_root_of(&self, other: &Self) -> bool {
        self.join.is_of_root_of(&other.join)
    }

    /// Builds the barrier and the join key.
    ///
    /// # Errors
    /// The keyring holds a key that the ciphers reject.
    pub fn new(root: &RootKey, keyring: &Keyring, guard: Guard) -> Result<Self, KeysError> {
        Ok(Self {
            barrier: Arc::new(Barrier::new(keyring)?),
            cache: Cache::default(),
            rates: Ready::default(),
            join: Arc::new(JoinKey::derive(root)?),
            guard,
        })
    }

    /// Returns the keys after an entry has written these seal records.
    fn after(&self, written: &dyn Store) -> Result<Self, KeysError> {
        let guard = self.guard.after(written).map_err(SealError::from)?;
        let root = written.get(&key_of::<RootKeys>(&()));
        if root
            .map_err(ReadError::from)
            .map_err(SealError::from)?
            .is_none()
        {
            // The keys are unchanged. Only details such as the recovery share configuration differ.
            return Ok(Self {
                barrier: self.barrier.clone(),
                cache: Cache::default(),
                rates: Ready::default(),
                join: self.join.clone(),
                guard,
            });
        }
        let keys = follow(written, &self.barrier)?;
        Self::new(&keys.root, &keys.keyring, guard)
    }

    /// Returns the keys of a complete state, decrypted with the current ones.
    fn in_state(&self, state: &dyn Store) -> Result<Self, KeysError> {
        let keys = follow(state, &self.barrier)?;
        let guard = Guard::of(state).map_err(SealError::from)?;
        let guard = guard.unwrap_or_else(|| self.guard.clone());
        Self::new(&keys.root, &keys.keyring, guard)
    }
}

/// Holds the node's keys. It is empty while the node is sealed.
#[derive(Default)]
pub struct Keys {
    held: ArcSwapOption<Unsealed>,
    /// The revision of the latest applied key change. The lock also serializes changes to the keys.
    changed: Mutex<u64>,
    /// Notified when the node seals itself because it cannot follow a key change.
    lost: Notify,
}

impl Keys {
    /// Returns the keys, or `None` while sealed.
    pub fn get(&self) -> Option<Arc<Unsealed>> {
        self.held.load_full()
    }

    /// Returns whether the node is sealed.
    pub fn is_sealed(&self) -> bool {
        self.held.load().is_none()
    }

    /// Installs keys that were loaded from the state at `revision`. Returns `false` if a later key
    /// change has been applied, so that they must be loaded again.
    pub fn open(&self, keys: Unsealed, revision: u64) -> bool {
        let changed = self.changed();
        let is_current = revision >= *changed;
        if is_current {
            // From here on, apply keeps them up to date.
            self.held.store(Some(Arc::new(keys)));
        }
        is_current
    }

    /// Drops the keys.
    pub fn close(&self) {
        let _one = self.changed();
        self.held.store(None);
    }

    /// Follows the key changes in an applied batch, before the new state becomes visible. Seals the
    /// node if it cannot.
    pub fn applied(&self, changes: &[Change]) {
        let concern = [
            key_of::<Keyrings>(&()),
            key_of::<RootKeys>(&()),
            key_of::<SealConfigs>(&()),
            key_of::<ShareDigestSets>(&()),
            key_of::<StoredRootKeys>(&()),
        ];
        let newest = changes.iter().filter_map(|change| match change {
            Change::Put { key, revision, .. } if concern.contains(key) => Some(*revision),
            _ => None,
        });
        if let Some(revision) = newest.max() {
            self.follow(revision, &Written(changes), Unsealed::after);
        }
    }

    /// As [`Keys::applied`], for a state that was replaced as a whole.
    pub fn replaced(&self, state: &dyn Store) {
        self.follow(state.revision(), state, Unsealed::in_state);
    }

    /// Returns the keys that [`Keys::replaced`] would install, or `None` if it would seal this node
    /// or the node is already sealed.
    pub fn followed(&self, state: &dyn Store) -> Option<Unsealed> {
        self.get().and_then(|keys| keys.in_state(state).ok())
    }

    fn follow(
        &self,
        revision: u64,
        store: &dyn Store,
        followed: fn(&Unsealed, &dyn Store) -> Result<Unsealed, KeysError>,
    ) {
        let mut changed = self.changed();
        *changed = revision;
        let Some(keys) = self.get() else { return };
        match followed(&keys, store) {
            Ok(followed) => self.held.store(Some(Arc::new(followed))),
            Err(error) => {
                tracing::error!(%error, "this node's keys cannot decrypt the new state; sealing");
                self.held.store(None);
                self.lost.notify_one();
            }
        }
    }

    fn changed(&self) -> MutexGuard<'_, u64> {
        self.changed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the node seals itself because it cannot follow a key change.
    pub async fn lost(&self) {
        self.lost.notified().await;
    }
}

/// A read-only store of the records that one batch wrote. The root key and the keyring always
/// change together, so these records are enough to follow a change.
struct Written<'a>(&'a [Change]);

impl Store for Written<'_> {
    fn get(&self, wanted: &[u8]) -> Result<Option<Stored>, StoreError> {
        let found = self.0.iter().rev().find_map(|change| match change {
            Change::Put {
                key,
                value,
                revision,
                ..
            } if key == wanted => Some(Stored {
                value: value.clone(),
                create_revision: *revision,
                mod_revision: *revision,
            }),
            _ => None,
        });
        Ok(found)
    }

    fn scan(
        &self,
        _start: &[u8],
        _end: &[u8],
        _limit: usize,
    ) -> Result<Vec<(Bytes, Stored)>, StoreError> {
        Ok(Vec::new())
    }

    fn revision(&self) -> u64 {
        0
    }
}
