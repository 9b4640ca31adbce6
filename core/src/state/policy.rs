//! Table `policy`: the source text of ACL policies.
//!
//! - Key: the keyed hash of the name.
//! - Value (encrypted): the name, for listing, and the text as submitted.
//! - Lifetime: until the policy is deleted. Without a row, `default` uses its built-in text. `root`
//!   never has a row.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{barrier::NameHash, types::PolicyName};

/// The table of policies.
pub enum Policies {}

/// A stored policy.
#[derive(Clone, PartialEq, Eq)]
pub struct PolicyRecord {
    /// The policy's name.
    pub name: PolicyName,
    /// The text as submitted. It was parsed successfully before it was stored.
    pub text: String,
}

impl Table for Policies {
    const ID: u8 = 48;
    const NAME: &'static str = "policy";
    const ENCRYPTED: bool = true;
    type Key = NameHash;
    type Value = PolicyRecord;

    fn write_key(key: &NameHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<NameHash> {
        NameHash::from_slice(bytes)
    }

    fn encode(value: &PolicyRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::Policy {
            format: FORMAT,
            name: value.name.as_str().to_owned(),
            text: value.text.clone(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<PolicyRecord> {
        let plain = proto::Policy::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(PolicyRecord {
            name: PolicyName::parse(&plain.name).ok()?,
            text: plain.text,
        })
    }
}
