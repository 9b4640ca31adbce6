//! The identity of a namespace. Namespaces are never renamed or moved, so a record can store one with
//! its path and its ancestors, and nothing has to be read to compare two of them.

use std::{fmt, sync::Arc};

use tenure_proto::state as proto;

use super::limits::NAMESPACE_DEPTH_MAX;
use crate::{
    barrier::{NameChain, NameHash},
    random::{Random, array},
};

/// The random ID of a namespace. A namespace that is created again under the same name gets a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamespaceId([u8; Self::BYTES]);

impl NamespaceId {
    /// The length of an ID in bytes.
    pub const BYTES: usize = NameHash::BYTES;
    /// The ID of the root namespace.
    pub const ROOT: Self = Self([0; Self::BYTES]);

    /// Parses the stored ID of a namespace other than the root.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self).filter(|id| !id.is_root())
    }

    /// Parses the displayed ID of a namespace other than the root. Each ID has one spelling.
    pub fn parse(text: &str) -> Option<Self> {
        Self::from_slice(&hex::decode(text).ok()?).filter(|id| id.to_string() == text)
    }

    /// Appends a dot and this ID to the ID of an object in the namespace, unless that is the root.
    pub fn qualify(self, local: String) -> String {
        if self.is_root() {
            local
        } else {
            format!("{local}.{self}")
        }
    }

    /// Reverses [`Self::qualify`]. A malformed suffix stays in the first part.
    pub fn split_suffix(text: &str) -> (&str, Self) {
        text.rsplit_once('.')
            .and_then(|(local, id)| Some((local, Self::parse(id)?)))
            .unwrap_or((text, Self::ROOT))
    }

    /// Returns the raw bytes.
    pub fn as_bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }

    /// Returns whether this is the root's ID.
    pub fn is_root(self) -> bool {
        self == Self::ROOT
    }
}

/// Prints "root", or 32 hexadecimal digits.
impl fmt::Display for NamespaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_root() {
            f.write_str("root")
        } else {
            f.write_str(&hex::encode(self.0))
        }
    }
}

/// A namespace, which may have been deleted. Cheap to clone.
///
/// Except for the root, a value comes only from a stored record or from creating a namespace. A name
/// in a request must be [resolved](crate::namespace::resolve).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Namespace(Option<Arc<Tenant>>);

#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Tenant {
    id: NamespaceId,
    chain: NameChain,
    path: String,
}

impl Namespace {
    /// The root namespace.
    pub const ROOT: Self = Self(None);

    fn from_parts(ids: &[u8], path: &str) -> Option<Self> {
        let chain = NameChain::from_slice(ids)?;
        let depth = path.strip_suffix('/')?.split('/').count();
        if depth > NAMESPACE_DEPTH_MAX
            || depth != chain.names().count()
            || chain.names().any(|id| id == NameHash::ROOT)
        {
            return None;
        }

        Some(Self(Some(Arc::new(Tenant {
            id: NamespaceId(*ids.last_chunk()?),
            chain,
            path: path.to_owned(),
        }))))
    }

    /// Returns a child with a new ID, or `None` if it would be too deep. `name` must be valid.
    pub(crate) fn new_child(&self, name: &str, random: &mut dyn Random) -> Option<Self> {
        let id: [u8; NamespaceId::BYTES] = array(random);
        Self::from_parts(
            &[self.ids(), &id].concat(),
            &[self.path(), name, "/"].concat(),
        )
    }

    /// Returns the namespace's ID.
    pub fn id(&self) -> NamespaceId {
        self.0
            .as_ref()
            .map_or(NamespaceId::ROOT, |tenant| tenant.id)
    }

    /// Returns whether this is the root namespace.
    pub fn is_root(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the path from the root with a trailing slash, such as `shop/eu/`. The root's is empty.
    pub fn path(&self) -> &str {
        self.0.as_ref().map_or("", |tenant| &tenant.path)
    }

    /// Returns the last segment of the path. The root's is empty.
    pub fn name(&self) -> &str {
        self.path().rsplit('/').nth(1).unwrap_or_default()
    }

    /// Returns the number of levels below the root.
    pub fn depth(&self) -> usize {
        self.ids().len() / NamespaceId::BYTES
    }

    /// Returns the prefix of the stored form of every path in this namespace and its descendants.
    pub fn chain(&self) -> NameChain {
        self.0
            .as_ref()
            .map(|tenant| tenant.chain.clone())
            .unwrap_or_default()
    }

    /// Returns the bytes of [`Self::chain`].
    pub(crate) fn ids(&self) -> &[u8] {
        self.0
            .as_ref()
            .map_or(&[], |tenant| tenant.chain.as_bytes())
    }

    /// Iterates over the IDs from the root down to this namespace, including both.
    pub(crate) fn ids_from_root(&self) -> impl Iterator<Item = NamespaceId> {
        let tenants = self
            .ids()
            .chunks(NamespaceId::BYTES)
            .filter_map(NamespaceId::from_slice);
        std::iter::once(NamespaceId::ROOT).chain(tenants)
    }

    /// Returns whether `other` is this namespace or one of its descendants.
    pub fn contains(&self, other: &Self) -> bool {
        // Every request checks the root, and `memcmp` is slow for empty slices on some CPUs.
        self.is_root() || other.ids().starts_with(self.ids())
    }

    /// Returns the path from this namespace to `other`, if it [contains](Self::contains) that one.
    pub fn relative_path<'a>(&self, other: &'a Self) -> Option<&'a str> {
        if self.is_root() {
            return Some(other.path());
        }

        other
            .path()
            .strip_prefix(self.path())
            .filter(|_| self.contains(other))
    }

    /// Returns the parent, or `None` for the root.
    pub fn parent(&self) -> Option<Self> {
        let (ids, _) = self.ids().split_last_chunk::<{ NamespaceId::BYTES }>()?;
        if ids.is_empty() {
            return Some(Self::ROOT);
        }

        Self::from_parts(
            ids,
            self.path().strip_suffix('/')?.strip_suffix(self.name())?,
        )
    }

    /// Iterates over this namespace and its ancestors, and ends with the root.
    pub fn self_and_ancestors(&self) -> impl Iterator<Item = Self> + use<> {
        std::iter::successors(Some(self.clone()), Self::parent)
    }

    /// Returns the stored form. The root has none, so its records have no namespace field.
    pub(crate) fn to_proto(&self) -> Option<proto::NamespaceRef> {
        self.0.as_ref().map(|tenant| proto::NamespaceRef {
            ids: tenant.chain.as_bytes().to_vec(),
            path: tenant.path.clone(),
        })
    }

    /// Decodes the stored form. Returns `None` if it is malformed.
    pub(crate) fn from_proto(stored: Option<&proto::NamespaceRef>) -> Option<Self> {
        stored.map_or(Some(Self::ROOT), |stored| {
            Self::from_parts(&stored.ids, &stored.path)
        })
    }
}

/// Prints only the ID, because names are encrypted on disk.
impl fmt::Debug for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Namespace({})", self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestRandom;

    fn child(parent: &Namespace, name: &str, seed: u64) -> Namespace {
        parent.new_child(name, &mut TestRandom::new(seed)).unwrap()
    }

    #[test]
    fn a_namespace_contains_only_its_descendants() {
        let shop = child(&Namespace::ROOT, "shop", 1);
        let eu = child(&shop, "eu", 2);
        let recreated = child(&Namespace::ROOT, "shop", 3);

        assert_eq!(Namespace::ROOT.relative_path(&eu), Some("shop/eu/"));
        assert_eq!(shop.relative_path(&eu), Some("eu/"));
        assert_eq!(eu.relative_path(&eu), Some(""));
        assert_eq!(eu.relative_path(&shop), None);
        assert_eq!(recreated.relative_path(&eu), None);
    }

    #[test]
    fn the_ancestors_end_with_the_root() {
        let shop = child(&Namespace::ROOT, "shop", 1);
        let eu = child(&shop, "eu", 2);

        let all: Vec<_> = eu.self_and_ancestors().collect();

        assert_eq!(all, [eu, shop, Namespace::ROOT]);
    }

    #[test]
    fn a_malformed_record_does_not_decode_as_the_root() {
        for (ids, path) in [
            (&[][..], ""),
            (&[0; 16], "a/"),
            (&[1; 16], "a/b/"),
            (&[1; 17], "a/"),
        ] {
            let stored = proto::NamespaceRef {
                ids: ids.to_vec(),
                path: path.to_owned(),
            };

            assert_eq!(Namespace::from_proto(Some(&stored)), None, "{ids:?}");
        }
    }
}
