//! An unsealed node's keys, held in memory. They are zeroized once the node is sealed and the last
//! request that uses them has finished. They are never written or logged.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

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
        Store, StoreError, StoredRecord, StoredRootKey, StoredRootKeys, key_of, read_plain,
    },
};
use tenure_raft::{fence::FenceKey, state::Change};
use tokio::sync::Notify;

use super::{aws_lookups::AwsLookupCache, key_pool::KeyPool, rate_limits::RateLimitCache};

/// The keys and caches that exist only while a node is unsealed.
pub struct Unsealed {
    /// Encrypts and decrypts values, and hashes names.
    pub barrier: Arc<Barrier>,
    /// Caches compiled policies and decoded records.
    pub cache: Cache,
    /// Caches the compiled rate limits.
    pub rates: RateLimitCache,
    /// Caches the IAM roles that AWS logins look up.
    pub(crate) aws_lookups: Arc<AwsLookupCache>,
    /// Holds unused RSA keys for certificates.
    pub(crate) key_pool: KeyPool,
    pub(crate) join: Arc<JoinKey>,
    pub(crate) seal_info: SealInfo,
}

/// How the root key is protected: by key shares or by a seal provider.
#[derive(Clone, Debug)]
pub struct SealInfo {
    /// The share count and threshold.
    pub(crate) config: SealConfig,
    /// The digests that identify valid shares.
    pub(crate) digests: Option<ShareDigests>,
    /// The root key as the seal provider encrypted it, if the cluster has a provider.
    pub(crate) stored: Option<StoredRootKey>,
}

impl SealInfo {
    /// Reads the seal's details from a state. Returns `None` before init.
    ///
    /// # Errors
    /// The state cannot be read.
    pub(crate) fn from_state(state: &dyn Store) -> Result<Option<Self>, ReadError> {
        let Some(config) = read_plain::<SealConfigs>(state, &())? else {
            return Ok(None);
        };
        Ok(Some(Self {
            config,
            digests: read_plain::<ShareDigestSets>(state, &())?,
            stored: read_plain::<StoredRootKeys>(state, &())?,
        }))
    }

    /// Returns the details after an entry has written these records.
    fn with_changes(&self, written: &WrittenRecords<'_>) -> Result<Self, ReadError> {
        let config = read_plain::<SealConfigs>(written, &())?;
        let digests = read_plain::<ShareDigestSets>(written, &())?;
        let stored = match written.last_change(&key_of::<StoredRootKeys>(&())) {
            Some(_) => read_plain::<StoredRootKeys>(written, &())?,
            None => self.stored.clone(),
        };
        Ok(Self {
            config: config.unwrap_or(self.config),
            digests: digests.or_else(|| self.digests.clone()),
            stored,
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
    pub fn has_same_root_key(&self, other: &Self) -> bool {
        self.join.has_same_root(&other.join)
    }

    /// Returns the key that signs and verifies fences.
    pub fn fence_key(&self) -> FenceKey {
        FenceKey::new(&self.barrier.fence_key())
    }

    /// Builds the barrier and the join key, with which a joining node and the cluster prove to each
    /// other that they know the root key.
    ///
    /// # Errors
    /// The keyring holds a key that the ciphers reject.
    pub fn new(root: &RootKey, keyring: &Keyring, seal_info: SealInfo) -> Result<Self, KeysError> {
        Ok(Self {
            barrier: Arc::new(Barrier::new(keyring)?),
            cache: Cache::default(),
            rates: RateLimitCache::default(),
            aws_lookups: Arc::default(),
            key_pool: KeyPool::default(),
            join: Arc::new(JoinKey::derive(root)?),
            seal_info,
        })
    }

    /// Returns the keys after an entry has written these seal records.
    fn with_changes(
        &self,
        written: &WrittenRecords<'_>,
        expected_root: Option<&RootKey>,
    ) -> Result<Self, KeysError> {
        let seal_info = self
            .seal_info
            .with_changes(written)
            .map_err(SealError::from)?;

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
                rates: RateLimitCache::default(),
                aws_lookups: Arc::default(),
                key_pool: KeyPool::default(),
                join: self.join.clone(),
                seal_info,
            });
        }

        let sealed = read_plain::<Keyrings>(written, &()).map_err(SealError::from)?;
        if let (Some(root), Some(sealed)) = (expected_root, sealed)
            && let Ok(keyring) = Keyring::open(root, &sealed)
        {
            return Self::new(root, &keyring, seal_info);
        }

        let keys = follow(written, &self.barrier)?;
        Self::new(&keys.root, &keys.keyring, seal_info)
    }

    /// Loads the keys of a complete state, such as an installed snapshot, by decrypting them with
    /// the current keys.
    fn load_from_state(&self, state: &dyn Store) -> Result<Self, KeysError> {
        let keys = follow(state, &self.barrier)?;
        let seal_info = SealInfo::from_state(state).map_err(SealError::from)?;
        let seal_info = seal_info.unwrap_or_else(|| self.seal_info.clone());
        Ok(Self {
            // They apply until the new state is readable.
            rates: self.rates.clone(),
            ..Self::new(&keys.root, &keys.keyring, seal_info)?
        })
    }
}

/// Holds the node's keys. It is empty while the node is sealed.
#[derive(Default)]
pub struct Keys {
    current: ArcSwapOption<Unsealed>,
    /// The revision of the latest applied key change. The lock also serializes changes to the keys.
    last_change_revision: Mutex<u64>,
    /// Notified when the node seals itself because its keys cannot decrypt a changed keyring.
    lost: Notify,
    /// Notified when a key change is applied, even while the node is sealed.
    changed: Notify,
    /// See [`Keys::expect_root_key`].
    expected_root: Mutex<Weak<RootKey>>,
}

impl Keys {
    /// Returns the keys, or `None` while sealed.
    pub fn get(&self) -> Option<Arc<Unsealed>> {
        self.current.load_full()
    }

    /// Returns whether the node is sealed.
    pub fn is_sealed(&self) -> bool {
        self.current.load().is_none()
    }

    /// Installs keys that were loaded from the state at `revision`. Returns `false` if a later key
    /// change has been applied, so that they must be loaded again.
    pub fn open(&self, keys: Unsealed, revision: u64) -> bool {
        let last_change_revision = self.last_change_revision();
        let is_current = revision >= *last_change_revision;
        if is_current {
            // From here on, `applied` keeps the keys up to date as Raft entries are applied.
            self.current.store(Some(Arc::new(keys)));
        }
        is_current
    }

    /// Announces a root key that this node is about to commit and that its current keys do not lead
    /// to, so that it stays unsealed. The announcement lasts as long as `root`.
    pub fn expect_root_key(&self, root: &Arc<RootKey>) {
        *self.expected_root() = Arc::downgrade(root);
    }

    fn expected_root(&self) -> MutexGuard<'_, Weak<RootKey>> {
        self.expected_root
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops the keys.
    pub fn close(&self) {
        let _guard = self.last_change_revision();
        self.current.store(None);
    }

    /// Updates the keys from the key changes in a batch of applied Raft entries, before the new
    /// state becomes visible. Seals the node if its current keys cannot decrypt the new ones.
    pub fn applied(&self, changes: &[Change]) {
        let seal_keys = [
            key_of::<Keyrings>(&()),
            key_of::<RootKeys>(&()),
            key_of::<SealConfigs>(&()),
            key_of::<ShareDigestSets>(&()),
            key_of::<StoredRootKeys>(&()),
        ];
        let change_revisions = changes.iter().filter_map(|change| match change {
            Change::Put { key, revision, .. } if seal_keys.contains(key) => Some(*revision),
            _ => None,
        });
        if let Some(revision) = change_revisions.max() {
            self.changed.notify_one();
            let root = self.expected_root().upgrade();
            self.apply_key_change(revision, |keys| {
                keys.with_changes(&WrittenRecords(changes), root.as_deref())
            });
        }
    }

    /// As [`Keys::applied`], for a state that was replaced as a whole.
    pub fn replaced(&self, state: &dyn Store) {
        self.apply_key_change(state.revision(), |keys| keys.load_from_state(state));
    }

    /// Returns the keys that [`Keys::replaced`] would install, or `None` if it would seal this node
    /// or the node is already sealed.
    pub fn keys_for_state(&self, state: &dyn Store) -> Option<Unsealed> {
        self.get().and_then(|keys| keys.load_from_state(state).ok())
    }

    fn apply_key_change(
        &self,
        revision: u64,
        next_keys: impl FnOnce(&Unsealed) -> Result<Unsealed, KeysError>,
    ) {
        let mut last_change_revision = self.last_change_revision();
        *last_change_revision = revision;
        let Some(keys) = self.get() else { return };
        match next_keys(&keys) {
            Ok(next_keys) => self.current.store(Some(Arc::new(next_keys))),
            Err(error) => {
                tracing::error!(%error, "this node's keys cannot decrypt the new state; sealing");
                self.current.store(None);
                self.lost.notify_one();
            }
        }
    }

    fn last_change_revision(&self) -> MutexGuard<'_, u64> {
        self.last_change_revision
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until a change of the keys or their shares is applied. There must be only one caller.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Waits until the node seals itself because its keys cannot decrypt a changed keyring.
    pub async fn lost(&self) {
        self.lost.notified().await;
    }
}

/// A read-only store of the records that one batch wrote. The root key and the keyring always
/// change together, so these records are enough to load the new keys.
struct WrittenRecords<'a>(&'a [Change]);

impl WrittenRecords<'_> {
    /// Returns the batch's last write or deletion of a key.
    fn last_change(&self, wanted: &[u8]) -> Option<&Change> {
        self.0.iter().rev().find(|change| match change {
            Change::Put { key, .. } | Change::Delete { key, .. } => key == wanted,
            Change::DeleteRange { .. } => false,
        })
    }
}

impl Store for WrittenRecords<'_> {
    fn get(&self, wanted: &[u8]) -> Result<Option<StoredRecord>, StoreError> {
        Ok(match self.last_change(wanted) {
            Some(Change::Put {
                value, revision, ..
            }) => Some(StoredRecord {
                value: value.clone(),
                create_revision: *revision,
                mod_revision: *revision,
            }),
            _ => None,
        })
    }

    fn scan(
        &self,
        _start: &[u8],
        _end: &[u8],
        _limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, StoreError> {
        Ok(Vec::new())
    }

    fn revision(&self) -> u64 {
        0
    }
}
