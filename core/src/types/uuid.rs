//! Random IDs, formatted as UUIDs. They are never reused, and reveal nothing about what they
//! identify.

use std::fmt;

use crate::{
    barrier::NameHash,
    random::{Random, array},
};

/// Writes 16 bytes as a lower-case, hyphenated UUID.
pub fn write_uuid(bytes: &[u8; 16], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let mut text = *b"00000000-0000-0000-0000-000000000000";
    let mut bits = u128::from_be_bytes(*bytes);
    for digit in text.iter_mut().rev().filter(|digit| **digit != b'-') {
        *digit = b"0123456789abcdef"[(bits & 0xf) as usize];
        bits >>= 4;
    }
    f.write_str(str::from_utf8(&text).map_err(|_| fmt::Error)?)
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
                let mut bytes: [u8; 16] = array(random);
                bytes[6] = bytes[6] & 0x0f | 0x40;
                bytes[8] = bytes[8] & 0x3f | 0x80;
                Self(bytes)
            }

            /// Creates an ID from raw bytes. Returns `None` if the length is wrong.
            pub fn from_slice(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map(Self)
            }

            /// Parses the lower-case, hyphenated form. Returns `None` for anything else.
            pub fn parse(text: &str) -> Option<Self> {
                let bytes = hex::decode(text.replace('-', "")).ok()?;
                Self::from_slice(&bytes).filter(|id| id.to_string() == text)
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
        let mut bytes = *name.as_bytes();
        bytes[6] = bytes[6] & 0x0f | 0x80;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        Self(bytes)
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
