//! Keyed hashes that replace names in storage keys. The same name hashes differently under
//! different parents, and names cannot be guessed without the key.

use std::fmt;

use aws_lc_rs::hmac;
use bytes::Bytes;

use crate::types::{Accessor, MountId, Namespace, Secret, TokenId};

/// Domain separation: each use of a key prefixes its input with a different byte.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(super) enum Domain {
    Name = 1,
    Token = 2,
    Accessor = 3,
    Request = 4,
    Fingerprint = 5,
    TokenLease = 6,
    AuditDevice = 7,
    SelfInitToken = 8,
    Fence = 9,
}

/// An HMAC-SHA256 key.
pub(super) struct HashKey(hmac::Key);

impl HashKey {
    pub(super) fn new(key: &Secret<[u8; 32]>) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, key.expose()))
    }

    /// Hashes `parts`. Each part is length-prefixed, so different lists never produce the same
    /// input.
    pub(super) fn hash(&self, domain: Domain, parts: &[&[u8]]) -> [u8; 32] {
        let mut context = hmac::Context::with_key(&self.0);
        context.update(&[domain as u8]);
        for part in parts {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        let mut hash = [0; 32];
        hash.copy_from_slice(context.sign().as_ref());
        hash
    }

    pub(super) fn name(&self, parent: &NameHash, segment: &str) -> NameHash {
        let hash = self.hash(Domain::Name, &[&parent.0, segment.as_bytes()]);
        let mut name = [0; NameHash::BYTES];
        name.copy_from_slice(&hash[..NameHash::BYTES]);
        NameHash(name)
    }

    pub(super) fn token(&self, id: &TokenId) -> TokenHash {
        TokenHash(self.hash(Domain::Token, &[id.expose().as_bytes()]))
    }

    pub(super) fn token_lease(&self, token: &TokenHash) -> NameHash {
        let hash = self.hash(Domain::TokenLease, &[&token.0]);
        let mut name = [0; NameHash::BYTES];
        name.copy_from_slice(&hash[..NameHash::BYTES]);
        NameHash(name)
    }

    pub(super) fn accessor(&self, accessor: &Accessor) -> AccessorHash {
        AccessorHash(self.hash(Domain::Accessor, &[accessor.as_str().as_bytes()]))
    }
}

macro_rules! hash_type {
    ($(#[$doc:meta])* $name:ident, $bytes:expr) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub(super) [u8; $bytes]);

        impl $name {
            /// The hash length in bytes.
            pub const BYTES: usize = $bytes;

            /// Parses a hash from a storage key. Returns `None` if the length is wrong.
            pub fn from_slice(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map(Self)
            }

            /// Returns the raw bytes.
            pub fn as_bytes(&self) -> &[u8; $bytes] {
                &self.0
            }
        }

        /// Prints only the first four bytes, which is enough to distinguish hashes.
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({}..)", stringify!($name), hex::encode(&self.0[..4]))
            }
        }
    };
}

hash_type!(
    /// The keyed hash of a name and its parent.
    NameHash,
    16
);
hash_type!(
    /// The keyed hash of a token ID.
    TokenHash,
    32
);
hash_type!(
    /// The keyed hash of an accessor.
    AccessorHash,
    32
);
hash_type!(
    /// The keyed hash of a request ID and its caller.
    RequestHash,
    32
);

/// The stored form of a path: the concatenated hashes of its segments, each chained to the previous
/// hash. If one path is a prefix of another, so is its chain. A chain starts with the
/// [IDs](Namespace::chain) of its namespace.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NameChain(Bytes);

impl NameChain {
    /// Parses a chain from a storage key. Returns `None` unless it consists of whole hashes.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        let whole = bytes.len().is_multiple_of(NameHash::BYTES);
        whole.then(|| Self(Bytes::copy_from_slice(bytes)))
    }

    pub(super) fn hash<'a>(
        key: &HashKey,
        namespace: &Namespace,
        names: impl Iterator<Item = &'a str>,
    ) -> Self {
        let mut chain = namespace.ids().to_vec();
        let mut parent = NameHash::for_namespace(namespace);
        for name in names {
            parent = key.name(&parent, name);
            chain.extend_from_slice(parent.as_bytes());
        }
        Self(chain.into())
    }

    /// Returns the raw bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns whether the chain is empty. The empty chain is a prefix of every chain.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the segment hashes, starting at the root.
    pub fn names(&self) -> impl Iterator<Item = NameHash> {
        let (hashes, _) = self.0.as_chunks::<{ NameHash::BYTES }>();
        hashes.iter().filter_map(|hash| NameHash::from_slice(hash))
    }

    /// Iterates over the non-empty prefixes, from the shortest to the chain itself.
    pub fn prefixes(&self) -> impl Iterator<Item = Self> {
        (NameHash::BYTES..=self.0.len())
            .step_by(NameHash::BYTES)
            .map(|end| Self(self.0.slice(..end)))
    }

    /// Returns the chain without its last segment.
    pub fn parent(&self) -> Self {
        Self(self.0.slice(..self.0.len().saturating_sub(NameHash::BYTES)))
    }

    /// Returns an upper bound for this path's subtree: a chain that sorts after every path under
    /// this one.
    pub fn last_below(&self) -> Self {
        Self([&self.0[..], &[u8::MAX; NameHash::BYTES]].concat().into())
    }

    /// Returns whether `prefix` is a prefix of this chain. The empty chain always is.
    pub fn starts_with(&self, prefix: &Self) -> bool {
        self.0.starts_with(&prefix.0)
    }
}

impl FromIterator<NameHash> for NameChain {
    fn from_iter<I: IntoIterator<Item = NameHash>>(names: I) -> Self {
        Self(names.into_iter().flat_map(|name| name.0).collect())
    }
}

/// Prints the segment count and the first bytes of the last hash.
impl fmt::Debug for NameChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.0.len() / NameHash::BYTES;
        let last = self.0.rchunks(NameHash::BYTES).next().unwrap_or_default();
        let head = last.get(..4).unwrap_or_default();
        write!(f, "NameChain({names}: {}..)", hex::encode(head))
    }
}

impl NameHash {
    /// The parent of top-level names.
    pub const ROOT: Self = Self([0; 16]);

    /// Returns the parent of a namespace's top-level names. It is [`Self::ROOT`] for the root.
    pub fn for_namespace(namespace: &Namespace) -> Self {
        Self(*namespace.id().as_bytes())
    }

    /// Returns the parent of a mount's top-level names. It is unique to the mount.
    pub fn for_mount(mount: &MountId) -> Self {
        Self(*mount.as_bytes())
    }

    /// Returns the parent of the top-level names in a token's cubbyhole.
    pub fn for_token(token: &TokenHash) -> Self {
        let mut hash = [0; Self::BYTES];
        hash.copy_from_slice(&token.0[..Self::BYTES]);
        Self(hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_name_hashes_differently_under_different_parents() {
        let key = HashKey::new(&Secret::new([9; 32]));
        let a = key.name(&NameHash::ROOT, "a");
        let b = key.name(&NameHash::ROOT, "b");
        assert_ne!(key.name(&a, "x"), key.name(&b, "x"));
        assert_eq!(key.name(&a, "x"), key.name(&a, "x"));
        assert_ne!(
            HashKey::new(&Secret::new([8; 32])).name(&NameHash::ROOT, "a"),
            a
        );
    }

    #[test]
    fn chains_follow_whole_segments() {
        let key = HashKey::new(&Secret::new([9; 32]));
        let chain = |path: &str| NameChain::hash(&key, &Namespace::ROOT, path.split('/'));
        let long = chain("a/b/c");
        assert!(long.starts_with(&chain("a/b")) && long.starts_with(&NameChain::default()));
        for other in ["a/b/cc", "b", "b/a", "a/b/c/d", "a/bb"] {
            assert!(!long.starts_with(&chain(other)), "{other}");
        }
        let prefixes: Vec<_> = long.prefixes().collect();
        assert_eq!(prefixes, [chain("a"), chain("a/b"), long.clone()]);
        assert_eq!(NameChain::default().prefixes().count(), 0);
        assert_eq!(NameChain::from_slice(long.as_bytes()), Some(long.clone()));
        assert_eq!(NameChain::from_slice(&long.as_bytes()[1..]), None);
        assert_eq!(long.names().collect::<NameChain>(), long);
        assert!(format!("{long:?}").starts_with("NameChain(3: "));
    }

    #[test]
    fn parts_and_domains_are_separated() {
        let key = HashKey::new(&Secret::new([9; 32]));
        let hash = |parts: &[&[u8]]| key.hash(Domain::Name, parts);
        assert_ne!(hash(&[b"ab", b"c"]), hash(&[b"a", b"bc"]));
        assert_ne!(hash(&[b"ab"]), hash(&[b"ab", b""]));
        assert_ne!(
            key.hash(Domain::Token, &[b"x"]),
            key.hash(Domain::Accessor, &[b"x"])
        );
    }

    #[test]
    fn token_hash_is_stable() {
        // Stored keys depend on this hash, so it must never change.
        let key = HashKey::new(&Secret::new([0; 32]));
        let token = key.token(&TokenId::parse("hvs.test").unwrap());
        assert_eq!(
            hex::encode(token.as_bytes()),
            "4c46ed09778eb43fbb2415e08ac7066fbb793fc47b8b47311c0ff665c6c04f25"
        );
    }
}
