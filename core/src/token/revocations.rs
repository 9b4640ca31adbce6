//! The in-memory index of revocations whose records have not been cleaned up yet:
//!
//! - token tombstones, each of which revokes a token and its descendants;
//! - prefix tombstones, each of which revokes the leases under a prefix;
//! - entity tombstones, each of which revokes the tokens that store an entity ID;
//! - orphan markers, each of which records a token that was revoked while its children stay valid;
//! - the revision of each namespace's latest revocation of tokens by source path.
//!
//! The index is maintained only from applied keys and revisions, so it needs no barrier key. It
//! must match the applied state of the view that it is used with. An older index lacks revocations.
//! A newer one may lack a tombstone that cleanup has deleted, while the view still has its tokens.
//!
//! Clones share structure, so an update costs about the same with a million entries as with ten.

use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use imbl::OrdMap;

use crate::{
    barrier::{NameChain, TokenHash},
    state::{
        EntityTombstones, OrphanMarkers, PrefixTombstones, RevokedEntity, SharedTable, Store,
        StoreError, TAG, Table, TokenPathTombstones, Tombstones, key_of, range_of,
    },
    types::{EntityId, Namespace, NamespaceId},
};

/// Number of rows to read per scan while loading.
const LOAD_ROWS: usize = 1024;

/// The revoked token trees, the tokens revoked without their children, and the revoked lease
/// prefixes and entities.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revocations {
    tombstones: OrdMap<TokenHash, u64>,
    markers: OrdMap<TokenHash, u64>,
    prefixes: OrdMap<NameChain, u64>,
    entities: OrdMap<RevokedEntity, u64>,
    /// Revision of each namespace's latest source path revocation. Path tombstones are unlimited in
    /// number, so they are read from the state, and only for tokens no newer than this.
    last_path_revocations: OrdMap<NamespaceId, u64>,
}

/// A parsed key of one of the tracked tables.
enum TrackedKey {
    Tombstone(TokenHash),
    Marker(TokenHash),
    Prefix(NameChain),
    Entity(RevokedEntity),
    /// The row that is rewritten with every path revocation in a namespace.
    LastPathRevocation(NamespaceId),
}

impl Revocations {
    /// Loads the whole set, after a state has been opened or replaced.
    pub fn load(store: &dyn Store) -> Result<Self, StoreError> {
        let mut revocations = Self::default();
        for (mut start, end) in tracked_ranges() {
            loop {
                let rows = store.scan(&start, &end, LOAD_ROWS)?;
                for (key, stored) in &rows {
                    revocations.put(key, stored.mod_revision);
                }
                match rows.last() {
                    Some((last, _)) if rows.len() == LOAD_ROWS => {
                        start = [last, [0].as_slice()].concat().into()
                    }
                    _ => break,
                }
            }
        }
        Ok(revocations)
    }

    /// Returns whether a change to this key affects the set.
    pub fn tracks_key(key: &[u8]) -> bool {
        parse_key(key).is_some()
    }

    /// Returns whether deleting this range affects the set.
    pub fn tracks_range(start: &[u8], end: &[u8]) -> bool {
        tracked_ranges()
            .iter()
            .any(|(first, last)| start < last && first < end)
    }

    /// Applies a write of `key` at `revision`.
    pub fn put(&mut self, key: &[u8], revision: u64) {
        match parse_key(key) {
            Some(TrackedKey::Tombstone(hash)) => self.tombstones.insert(hash, revision),
            Some(TrackedKey::Marker(hash)) => self.markers.insert(hash, revision),
            Some(TrackedKey::Prefix(chain)) => self.prefixes.insert(chain, revision),
            Some(TrackedKey::Entity(id)) => self.entities.insert(id, revision),
            Some(TrackedKey::LastPathRevocation(id)) => {
                self.last_path_revocations.insert(id, revision)
            }
            None => None,
        };
    }

    /// Applies a deletion of `key`.
    pub fn delete(&mut self, key: &[u8]) {
        match parse_key(key) {
            Some(TrackedKey::Tombstone(hash)) => self.tombstones.remove(&hash),
            Some(TrackedKey::Marker(hash)) => self.markers.remove(&hash),
            Some(TrackedKey::Prefix(chain)) => self.prefixes.remove(&chain),
            Some(TrackedKey::Entity(id)) => self.entities.remove(&id),
            Some(TrackedKey::LastPathRevocation(id)) => self.last_path_revocations.remove(&id),
            None => None,
        };
    }

    /// Applies a deletion from `start` (inclusive) to `end` (exclusive).
    pub fn delete_range(&mut self, start: &[u8], end: &[u8]) {
        remove_range::<Tombstones>(&mut self.tombstones, start, end);
        remove_range::<OrphanMarkers>(&mut self.markers, start, end);
        remove_range::<PrefixTombstones>(&mut self.prefixes, start, end);
        remove_range::<EntityTombstones>(&mut self.entities, start, end);
        remove_where(&mut self.last_path_revocations, |id| {
            (start..end).contains(&last_path_revocation_key(*id).as_ref())
        });
    }

    /// Returns the token tombstones that await cleanup.
    pub fn tombstones(&self) -> impl Iterator<Item = &TokenHash> {
        self.tombstones.keys()
    }

    /// Returns the number of token tombstones.
    pub fn tombstones_len(&self) -> usize {
        self.tombstones.len()
    }

    /// Returns the orphan markers, which [`super::sweep_marker`] removes.
    pub fn markers(&self) -> impl Iterator<Item = &TokenHash> {
        self.markers.keys()
    }

    /// Returns the number of orphan markers.
    pub fn markers_len(&self) -> usize {
        self.markers.len()
    }

    /// Returns the revoked lease prefixes that await
    /// [`clean_up_prefix`](crate::lease::clean_up_prefix).
    pub fn prefixes(&self) -> impl Iterator<Item = &NameChain> {
        self.prefixes.keys()
    }

    /// Returns the number of revoked lease prefixes.
    pub fn prefixes_len(&self) -> usize {
        self.prefixes.len()
    }

    /// Returns whether a token or prefix tombstone from this revision or earlier awaits cleanup.
    pub fn awaits_cleanup_up_to(&self, revision: u64) -> bool {
        self.tombstones.iter().any(|(_, at)| *at <= revision)
            || self.prefixes.iter().any(|(_, at)| *at <= revision)
    }

    /// Returns whether a path tombstone could revoke a token created at this revision.
    pub(super) fn may_revoke_by_path(&self, namespace: &Namespace, create_revision: u64) -> bool {
        namespace
            .ids_from_root()
            .filter_map(|id| self.last_path_revocations.get(&id))
            .any(|&at| create_revision <= at)
    }

    /// Returns the next token tombstone after `after`, wrapping around to the first.
    pub fn next_tombstone(&self, after: Option<&TokenHash>) -> Option<&TokenHash> {
        next_round_robin(&self.tombstones, after)
    }

    /// Returns the next orphan marker after `after`, wrapping around to the first.
    pub fn next_marker(&self, after: Option<&TokenHash>) -> Option<&TokenHash> {
        next_round_robin(&self.markers, after)
    }

    /// Returns the next revoked prefix after `after`, wrapping around to the first.
    pub fn next_prefix(&self, after: Option<&NameChain>) -> Option<&NameChain> {
        next_round_robin(&self.prefixes, after)
    }

    /// Returns the revision of a token's orphan marker.
    pub fn marker(&self, hash: &TokenHash) -> Option<u64> {
        self.markers.get(hash).copied()
    }

    /// Returns the revision of a prefix's tombstone.
    pub fn prefix(&self, chain: &NameChain) -> Option<u64> {
        self.prefixes.get(chain).copied()
    }

    /// Returns whether a prefix tombstone revokes a lease created at this revision. The lease's
    /// token must be checked separately.
    pub(crate) fn revokes_lease(&self, lease: &NameChain, create_revision: u64) -> bool {
        let is_revoked_by =
            |chain: NameChain| self.prefix(&chain).is_some_and(|at| create_revision <= at);
        !self.prefixes.is_empty() && lease.prefixes().any(is_revoked_by)
    }

    /// Returns whether an entity tombstone revokes a token created at this revision. The token's
    /// ancestors must be checked separately.
    pub(super) fn revokes_entity(
        &self,
        namespace: &Namespace,
        entity: Option<EntityId>,
        create_revision: u64,
    ) -> bool {
        entity_tombstone_keys(namespace, entity)
            .filter_map(|key| self.entities.get(&key))
            .any(|&at| create_revision <= at)
    }

    /// Returns the index as it would be after these entities were revoked.
    pub(super) fn with_entities(&self, namespace: &Namespace, ids: &[EntityId]) -> Self {
        let mut revocations = self.clone();
        for id in ids {
            revocations
                .entities
                .insert(RevokedEntity::new(*id, namespace.id()), u64::MAX);
        }
        revocations
    }

    /// Returns the revision of a token's tombstone.
    pub fn tombstone(&self, hash: &TokenHash) -> Option<u64> {
        self.tombstones.get(hash).copied()
    }

    /// Returns whether a tombstone on the token or an ancestor revokes a token created at this
    /// revision.
    pub(super) fn revokes_token(
        &self,
        hash: &TokenHash,
        ancestors: &[TokenHash],
        create_revision: u64,
    ) -> bool {
        let is_revoked_by = |hash: &TokenHash| {
            self.tombstones
                .get(hash)
                .is_some_and(|&at| create_revision <= at)
        };
        is_revoked_by(hash) || ancestors.iter().any(is_revoked_by)
    }

    /// Returns the ancestors that a token created at this revision still depends on: those below
    /// the last one with an applicable orphan marker.
    pub(super) fn effective_ancestors<'a>(
        &self,
        ancestors: &'a [TokenHash],
        create_revision: u64,
    ) -> &'a [TokenHash] {
        let has_marker = |hash: &TokenHash| {
            self.markers
                .get(hash)
                .is_some_and(|&at| create_revision <= at)
        };
        let from = ancestors
            .iter()
            .rposition(has_marker)
            .map_or(0, |last| last + 1);
        ancestors.get(from..).unwrap_or_default()
    }
}

/// Returns the keys of the tombstones that can revoke a token of `namespace` that stores `entity`.
pub(super) fn entity_tombstone_keys(
    namespace: &Namespace,
    entity: Option<EntityId>,
) -> impl Iterator<Item = RevokedEntity> {
    namespace
        .ids_from_root()
        .map_while(move |id| Some(RevokedEntity::new(entity?, id)))
}

/// Returns the key ranges that are held in memory.
fn tracked_ranges() -> [(Bytes, Bytes); 5] {
    let (_, revisions_end) = range_of::<TokenPathTombstones>(&TokenPathTombstones::REVISION_PREFIX);

    [
        (last_path_revocation_key(NamespaceId::ROOT), revisions_end),
        range_of::<Tombstones>(&[]),
        range_of::<OrphanMarkers>(&[]),
        range_of::<PrefixTombstones>(&[]),
        range_of::<EntityTombstones>(&[]),
    ]
}

/// Returns the key of the [`TokenPathTombstones`] row that is rewritten with every path tombstone.
fn last_path_revocation_key(namespace: NamespaceId) -> Bytes {
    key_of::<TokenPathTombstones>(&TokenPathTombstones::revision_key(namespace))
}

/// Removes a table's entries from `start` (inclusive) to `end` (exclusive).
fn remove_range<T: SharedTable<Key: Ord + Clone>>(
    rows: &mut OrdMap<T::Key, u64>,
    start: &[u8],
    end: &[u8],
) {
    let (first, last) = range_of::<T>(&[]);
    if start < last.as_ref() && first.as_ref() < end {
        remove_where(rows, |key| {
            (start..end).contains(&key_of::<T>(key).as_ref())
        });
    }
}

fn remove_where<K: Ord + Clone>(rows: &mut OrdMap<K, u64>, is_removed: impl Fn(&K) -> bool) {
    let removed: Vec<_> = rows.keys().filter(|key| is_removed(key)).cloned().collect();
    for key in &removed {
        rows.remove(key);
    }
}

/// Parses a key, if it belongs to one of the tracked tables.
fn parse_key(key: &[u8]) -> Option<TrackedKey> {
    let (&[tag, table], rest) = key.split_first_chunk::<2>()?;
    match table {
        _ if tag != TAG => None,
        Tombstones::ID => TokenHash::from_slice(rest).map(TrackedKey::Tombstone),
        OrphanMarkers::ID => TokenHash::from_slice(rest).map(TrackedKey::Marker),
        PrefixTombstones::ID => NameChain::from_slice(rest).map(TrackedKey::Prefix),
        EntityTombstones::ID => EntityTombstones::read_key(rest).map(TrackedKey::Entity),
        TokenPathTombstones::ID => {
            TokenPathTombstones::revision_owner(rest).map(TrackedKey::LastPathRevocation)
        }
        _ => None,
    }
}

/// Returns the next key in round-robin order, so that one long cleanup does not starve the others.
fn next_round_robin<'a, K: Ord>(keys: &'a OrdMap<K, u64>, after: Option<&K>) -> Option<&'a K> {
    after
        .and_then(|after| keys.range::<_, K>((Excluded(after), Unbounded)).next())
        .or_else(|| keys.iter().next())
        .map(|(key, _)| key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Tokens, key_of};

    fn hash(n: u8) -> TokenHash {
        TokenHash::from_slice(&[n; 32]).unwrap()
    }

    #[test]
    fn tombstone_revokes_only_tokens_created_at_or_before_it() {
        let mut revocations = Revocations::default();
        revocations.put(&key_of::<Tombstones>(&hash(1)), 10);
        revocations.put(&key_of::<Tokens>(&hash(2)), 10);
        assert!(revocations.revokes_token(&hash(1), &[], 10));
        assert!(!revocations.revokes_token(&hash(1), &[], 11));
        assert!(revocations.revokes_token(&hash(3), &[hash(5), hash(1)], 9));
        assert!(!revocations.revokes_token(&hash(2), &[], 1));
        revocations.delete(&key_of::<Tombstones>(&hash(1)));
        assert_eq!(revocations, Revocations::default());
    }

    #[test]
    fn orphan_marker_detaches_descendants_from_higher_ancestors() {
        let mut revocations = Revocations::default();
        revocations.put(&key_of::<OrphanMarkers>(&hash(2)), 10);
        let chain = [hash(1), hash(2), hash(3)];
        assert_eq!(revocations.effective_ancestors(&chain, 10), [hash(3)]);
        assert_eq!(revocations.effective_ancestors(&chain, 11), chain);
        assert_eq!(revocations.effective_ancestors(&chain[..2], 5), []);
        revocations.put(&key_of::<OrphanMarkers>(&hash(3)), 12);
        assert_eq!(revocations.effective_ancestors(&chain, 10), []);
    }

    #[test]
    fn ranges_are_exact() {
        let mut revocations = Revocations::default();
        for n in 1..=4 {
            revocations.put(&key_of::<Tombstones>(&hash(n)), 1);
            revocations.put(&key_of::<OrphanMarkers>(&hash(n)), 1);
        }
        revocations.delete_range(
            &key_of::<Tombstones>(&hash(2)),
            &key_of::<Tombstones>(&hash(4)),
        );
        assert_eq!(
            revocations.tombstones().collect::<Vec<_>>(),
            [&hash(1), &hash(4)]
        );
        assert_eq!(revocations.markers().count(), 4);
        assert!(!Revocations::tracks_key(&key_of::<Tokens>(&hash(1))));
        let (start, end) = range_of::<Tombstones>(&[]);
        assert!(Revocations::tracks_range(&start, &end));
        let (start, end) = range_of::<Tokens>(&[]);
        assert!(!Revocations::tracks_range(&start, &end));
        assert!(!Revocations::tracks_key(b""));
    }
    #[test]
    fn prefix_tombstone_revokes_only_earlier_leases_under_it() {
        let chain = |names: &[u8]| {
            let hashes: Vec<u8> = names.iter().flat_map(|n| [*n; 16]).collect();
            NameChain::from_slice(&hashes).unwrap()
        };
        let mut revocations = Revocations::default();
        revocations.put(&key_of::<PrefixTombstones>(&chain(&[1, 2])), 10);
        assert!(revocations.revokes_lease(&chain(&[1, 2, 3]), 10));
        assert!(revocations.revokes_lease(&chain(&[1, 2]), 1));
        assert!(!revocations.revokes_lease(&chain(&[1, 2, 3]), 11));
        assert!(!revocations.revokes_lease(&chain(&[1, 3, 2]), 1));
        assert!(!revocations.revokes_lease(&chain(&[1]), 1));
        let (start, end) = range_of::<PrefixTombstones>(&[]);
        revocations.delete_range(&start, &end);
        assert_eq!(revocations, Revocations::default());
    }

    #[test]
    fn next_tombstone_wraps_around() {
        let mut revocations = Revocations::default();
        assert_eq!(revocations.next_tombstone(None), None);
        for n in 1..=3 {
            revocations.put(&key_of::<Tombstones>(&hash(n)), 1);
        }
        assert_eq!(revocations.next_tombstone(None), Some(&hash(1)));
        assert_eq!(revocations.next_tombstone(Some(&hash(1))), Some(&hash(2)));
        assert_eq!(revocations.next_tombstone(Some(&hash(3))), Some(&hash(1)));
    }
}
