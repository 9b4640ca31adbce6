//! The tables that record revocations. A tombstone is one row that revokes many tokens or leases at
//! once; cleanup deletes their records later. In each table, the value is the
//! time at which the row was written.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::{NameChain, NameHash, TokenHash},
    types::{EntityId, NamespaceId, UnixMillis},
};

/// Defines a table whose values are stored as the proto message `$message`.
macro_rules! tombstone_table {
    (
        $(#[$doc:meta])*
        $table:ident { id: $id:literal, name: $name:literal, key: $key:ident, message: $message:ident }
    ) => {
        $(#[$doc])*
        pub enum $table {}

        impl Table for $table {
            const ID: u8 = $id;
            const NAME: &'static str = $name;
            const ENCRYPTED: bool = true;
            type Key = $key;
            /// When the row was written.
            type Value = UnixMillis;

            fn write_key(key: &$key, out: &mut Vec<u8>) {
                out.extend_from_slice(key.as_bytes());
            }

            fn read_key(bytes: &[u8]) -> Option<$key> {
                $key::from_slice(bytes)
            }

            fn encode(value: &UnixMillis) -> Zeroizing<Vec<u8>> {
                let plain = proto::$message {
                    format: FORMAT,
                    created_ms: value.get(),
                };
                Zeroizing::new(plain.encode_to_vec())
            }

            fn decode(bytes: &[u8]) -> Option<UnixMillis> {
                let plain = proto::$message::decode(bytes)
                    .ok()
                    .filter(|p| known_format(p.format))?;
                Some(UnixMillis::new(plain.created_ms))
            }
        }
    };
}

tombstone_table! {
    /// Table `token_tombstone`: revokes a token and all its descendants.
    ///
    /// - Key: the token's hash.
    /// - Value (encrypted): the time of revocation. Only the row's `mod_revision` matters: it revokes
    ///   the records created at or before it.
    /// - Lifetime: until a full scan finds nothing left under the token. The keys and revisions of
    ///   pending tombstones are also held in memory; see [`crate::token::Revocations`].
    Tombstones { id: 19, name: "token_tombstone", key: TokenHash, message: Tombstone }
}

tombstone_table! {
    /// Table `orphan_marker`: records that a token was revoked while its children stay valid as
    /// orphans.
    ///
    /// - Key: the token's hash.
    /// - Value (encrypted): the time of revocation. Only the row's `mod_revision` matters: descendants
    ///   created at or before it no longer depend on the token or its ancestors.
    /// - Lifetime: as long as the token has children. Like tombstones, all rows of this table are
    ///   also held in memory.
    OrphanMarkers { id: 20, name: "orphan_marker", key: TokenHash, message: OrphanMarker }
}

tombstone_table! {
    /// Table `lease_prefix_tombstone`: revokes all leases under a prefix.
    ///
    /// - Key: the hashes of the prefix's segments, which is the key prefix of those leases.
    /// - Value (encrypted): the time of revocation. Only the row's `mod_revision` matters: it revokes
    ///   the leases created at or before it.
    /// - Lifetime: until a full scan finds no revoked lease. Like token tombstones, all of these are
    ///   also held in memory.
    PrefixTombstones { id: 25, name: "lease_prefix_tombstone", key: NameChain, message: Tombstone }
}

tombstone_table! {
    /// Table `token_path_tombstone`: revokes the tokens issued under a source path (the request
    /// path that issued a token, such as `auth/userpass/login/alice`).
    ///
    /// - Key: the hashes of the path's segments.
    /// - Value (encrypted): the time of revocation. Only the row's `mod_revision` matters: it
    ///   revokes the tokens created at or before it.
    /// - Lifetime: until no revoked token remains, and at least the max TTL of a batch token,
    ///   because batch tokens are not stored and so cannot be deleted.
    ///
    /// A namespace's [revision row](Self::revision_key) is not a tombstone. It is rewritten with each
    /// of the namespace's tombstones, so its revision is that of the latest one. Each node holds that
    /// revision in memory, and skips the tombstone lookups for tokens created after it.
    TokenPathTombstones { id: 51, name: "token_path_tombstone", key: NameChain, message: Tombstone }
}

impl TokenPathTombstones {
    /// Precedes the namespace's ID in the key of a revision row. No path starts with it.
    pub(crate) const REVISION_PREFIX: [u8; NameHash::BYTES] = [0; NameHash::BYTES];

    /// Returns the key of a namespace's revision row. The root's is empty.
    pub(crate) fn revision_key(namespace: NamespaceId) -> NameChain {
        NameChain::from_slice(&[Self::REVISION_PREFIX, *namespace.as_bytes()].concat())
            .filter(|_| !namespace.is_root())
            .unwrap_or_default()
    }

    /// Reverses [`Self::revision_key`]. Returns `None` for the key of a tombstone.
    pub(crate) fn revision_owner(key: &[u8]) -> Option<NamespaceId> {
        if key.is_empty() {
            return Some(NamespaceId::ROOT);
        }

        NamespaceId::from_slice(key.strip_prefix(&Self::REVISION_PREFIX)?)
    }
}

/// The key of an entity tombstone: the entity's ID, and then the namespace's, unless that is the root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RevokedEntity([[u8; EntityId::BYTES]; 2]);

impl RevokedEntity {
    pub(crate) fn new(entity: EntityId, namespace: NamespaceId) -> Self {
        Self([*entity.as_bytes(), *namespace.as_bytes()])
    }

    fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            [entity, namespace] if namespace == NamespaceId::ROOT.as_bytes() => entity.as_slice(),
            both => both.as_flattened(),
        }
    }

    fn from_slice(bytes: &[u8]) -> Option<Self> {
        let (entity, namespace) = bytes.split_at_checked(EntityId::BYTES)?;
        let namespace = match namespace {
            [] => NamespaceId::ROOT,
            id => NamespaceId::from_slice(id)?,
        };

        Some(Self::new(EntityId::from_slice(entity)?, namespace))
    }
}

tombstone_table! {
    /// Table `entity_tombstone`: revokes the tokens that store an entity ID, and their descendants.
    ///
    /// - Key: [`RevokedEntity`]. The entity need not exist, so the row matches only tokens at or below
    ///   its namespace.
    /// - Value (encrypted): the time of revocation. The row's `mod_revision` revokes the tokens
    ///   created at or before it.
    /// - Lifetime: until no revoked token remains, and at least the max TTL of a batch token. Like
    ///   token tombstones, all of these are also held in memory.
    EntityTombstones { id: 95, name: "entity_tombstone", key: RevokedEntity, message: Tombstone }
}
