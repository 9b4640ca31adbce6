//! Random IDs, formatted as UUIDs. They are never reused, and reveal nothing about what they
//! identify.

use std::fmt;

use uuid::{Builder, Uuid};

use crate::{
    barrier::NameHash,
    random::{Random, array},
};

/// Writes 16 bytes as a lower-case, hyphenated UUID.
pub fn write_uuid(bytes: &[u8; 16], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    fmt::Display::fmt(Uuid::from_bytes_ref(bytes), f)
}

macro_rules! uuid {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name([u8; 16]);

        impl $name {
            /// The length of an ID in bytes.
            pub const BYTES: usize = 16;

            /// Generates a random (version 4) UUID.
            pub fn issue(random: &mut dyn Random) -> Self {
                Self(Builder::from_random_bytes(array(random)).into_uuid().into_bytes())
            }

            /// Creates an ID from raw bytes. Returns `None` if the length is wrong.
            pub fn from_slice(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map(Self)
            }

            /// Parses the lower-case, hyphenated form. Returns `None` for anything else.
            pub fn parse(text: &str) -> Option<Self> {
                let id = Self(Uuid::try_parse(text).ok()?.into_bytes());
                (id.to_string() == text).then_some(id)
            }

            /// Returns the raw bytes.
            pub fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }

        /// Formats the ID as a lower-case, hyphenated UUID.
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write_uuid(&self.0, f)
            }
        }
    };
}

uuid!(
    /// Identifies a mount in storage keys. A mount can therefore move without rewriting data, and a
    /// later mount at the same path never sees an earlier one's data.
    MountId
);
uuid!(
    /// Identifies an entity.
    EntityId
);
uuid!(
    /// Identifies an entity alias or a group alias.
    AliasId
);
uuid!(
    /// Identifies a group.
    GroupId
);
uuid!(
    /// Identifies a backend's record, such as a certificate issuer.
    RecordId
);

impl MountId {
    /// Derives a built-in mount's ID, a version 8 UUID, from the hash of its name.
    pub fn from_name_hash(name: &NameHash) -> Self {
        let id = Builder::from_custom_bytes(*name.as_bytes()).into_uuid();
        Self(id.into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestRandom;

    #[test]
    fn an_id_is_a_uuid() {
        let id = MountId::issue(&mut TestRandom::new(1));
        let text = id.to_string();
        assert_eq!(text.len(), 36);
        let dashes: Vec<_> = text.match_indices('-').map(|(at, _)| at).collect();
        assert_eq!(dashes, [8, 13, 18, 23]);
        assert_eq!(&text[14..15], "4");
        assert_eq!(MountId::from_slice(id.as_bytes()), Some(id));
        assert_eq!(MountId::from_slice(b"short"), None);
        assert_eq!(MountId::parse(&text), Some(id));
        for invalid in ["", "x", &text.to_uppercase(), &text.replace('-', "")] {
            assert_eq!(MountId::parse(invalid), None, "{invalid}");
        }
    }
}
