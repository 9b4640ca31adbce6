//! Lease IDs. An ID is the lease's path plus a final segment, which is random, or "h" followed by a
//! keyed hash for a token's own lease. Outside the root namespace, a dot and the namespace's ID follow.

use std::fmt;

use super::{
    NamespaceId, Path, PathError,
    limits::{LEASE_ID_RANDOM_CHARS, TOKEN_LEASE_HASH_CHARS},
};
use crate::{
    barrier::NameHash,
    random::{Random, push_base62},
};

/// A lease ID.
#[derive(Clone, PartialEq, Eq)]
pub struct LeaseId {
    path: Path,
    suffix: String,
}

/// An error from parsing a lease ID. It never echoes the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaseIdError {
    /// The last segment is not in a form that the server generates.
    #[error(
        "a lease ID must end with \"/\" followed by {LEASE_ID_RANDOM_CHARS} letters and digits"
    )]
    Suffix,
    /// The part before the last segment is not a valid path.
    #[error(transparent)]
    Path(#[from] PathError),
}

impl LeaseId {
    /// Generates a random ID under `path`.
    pub fn issue(path: Path, random: &mut dyn Random) -> Self {
        let mut suffix = String::with_capacity(LEASE_ID_RANDOM_CHARS);
        push_base62(random, LEASE_ID_RANDOM_CHARS, &mut suffix);
        Self { path, suffix }
    }

    /// Parses a lease ID.
    pub fn parse(text: &str) -> Result<Self, LeaseIdError> {
        let (path, suffix) = text.rsplit_once('/').ok_or(LeaseIdError::Suffix)?;
        Self::from_parts(Path::parse(path)?, suffix)
    }

    /// Returns the ID of a token's own lease, under the token's source path.
    pub fn for_token(path: Path, hash: &NameHash) -> Self {
        let suffix = format!("h{}", hex::encode(hash.as_bytes()));
        Self { path, suffix }
    }

    /// Returns this new ID with the suffix of its namespace.
    pub fn in_namespace(self, namespace: NamespaceId) -> Self {
        Self {
            suffix: namespace.qualify(self.suffix),
            ..self
        }
    }

    /// Returns the namespace that the ID names, which may not exist.
    pub fn namespace(&self) -> NamespaceId {
        NamespaceId::split_suffix(&self.suffix).1
    }

    /// Returns whether this is the ID of a token's own lease.
    pub fn is_token_lease(&self) -> bool {
        is_token_suffix(NamespaceId::split_suffix(&self.suffix).0)
    }

    /// Validates `suffix` and combines it with `path`.
    pub fn from_parts(path: Path, suffix: &str) -> Result<Self, LeaseIdError> {
        let (local, _) = NamespaceId::split_suffix(suffix);
        let is_random_suffix = local.len() == LEASE_ID_RANDOM_CHARS
            && local.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !is_random_suffix && !is_token_suffix(local) {
            return Err(LeaseIdError::Suffix);
        }
        Ok(Self {
            path,
            suffix: suffix.to_owned(),
        })
    }

    /// Returns the lease's path, without the last segment.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the last segment.
    pub fn suffix(&self) -> &str {
        &self.suffix
    }

    /// Iterates over all segments, including the last.
    pub fn segments(&self) -> impl Iterator<Item = &str> {
        self.path.segments().chain([self.suffix.as_str()])
    }

    /// Returns the full ID as a string.
    pub fn text(&self) -> String {
        format!("{}/{}", self.path.as_str(), self.suffix)
    }
}

fn is_token_suffix(suffix: &str) -> bool {
    let hash = suffix.strip_prefix('h').unwrap_or_default();
    let hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    hash.len() == TOKEN_LEASE_HASH_CHARS && hash.bytes().all(hex)
}

impl fmt::Debug for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LeaseId(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestRandom;

    #[test]
    fn issued_ids_round_trip() {
        let path = Path::parse("db/prod").unwrap();
        let id = LeaseId::issue(path, &mut TestRandom::new(1));
        assert!(id.text().starts_with("db/prod/"));
        assert_eq!(id.text().len(), "db/prod/".len() + 24);
        assert_eq!(LeaseId::parse(&id.text()), Ok(id.clone()));
        assert_eq!(id.segments().collect::<Vec<_>>().join("/"), id.text());
        assert_eq!(format!("{id:?}"), "LeaseId(..)");
    }

    #[test]
    fn token_lease_ids_are_recognized() {
        let path = Path::parse("auth/token/create").unwrap();
        let hash = NameHash::from_slice(&[0xab; 16]).unwrap();
        let id = LeaseId::for_token(path.clone(), &hash);
        assert_eq!(id.text(), format!("auth/token/create/h{}", "ab".repeat(16)));
        assert_eq!(LeaseId::parse(&id.text()), Ok(id.clone()));
        assert!(id.is_token_lease());
        assert!(!LeaseId::issue(path, &mut TestRandom::new(1)).is_token_lease());
        for suffix in ["h", &"ab".repeat(16), &format!("h{}", "AB".repeat(16))] {
            let text = format!("auth/{suffix}");
            assert_eq!(LeaseId::parse(&text), Err(LeaseIdError::Suffix), "{text}");
        }
    }

    #[test]
    fn malformed_ids_are_rejected() {
        let suffix = "a".repeat(24);
        for text in ["", "a", &suffix, &format!("a/{suffix}b"), "a/b", "a/short."] {
            assert_eq!(LeaseId::parse(text), Err(LeaseIdError::Suffix), "{text}");
        }
        for text in [
            format!("/{suffix}"),
            format!("a//{suffix}"),
            format!("../{suffix}"),
        ] {
            assert!(
                matches!(LeaseId::parse(&text), Err(LeaseIdError::Path(_))),
                "{text}"
            );
        }
    }
}
