//! Metadata keys of the state database. The first byte of every key is a tag. Records use the tags
//! 1 (this crate), 2 (the application layer) and 3 (staged restore chunks).

/// Tag of the metadata keys.
pub const TAG: u8 = 0;
/// An encoded `Applied`.
pub const APPLIED: &[u8] = b"\x00applied";
/// An encoded `StoredMembership`.
pub const MEMBERSHIP: &[u8] = b"\x00membership";
/// The 16-byte cluster ID.
pub const CLUSTER: &[u8] = b"\x00cluster";
