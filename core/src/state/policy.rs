//! Table `policy`: the source text of ACL policies.
//!
//! - Key: the keyed hash of the name.
//! - Value (encrypted): the name, for listing, the text as submitted, and the template options.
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
    /// How identity values fill the policy's templates.
    pub templates: TemplateOptions,
}

impl PolicyRecord {
    /// Creates a policy with the default template options.
    pub fn new(name: PolicyName, text: String) -> Self {
        Self {
            name,
            text,
            templates: TemplateOptions::default(),
        }
    }
}

/// The characters of an identity value that may change the structure of a templated path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TemplateOptions {
    /// Whether a value may contain `/`, and so fill several segments.
    pub allow_slashes: bool,
    /// Whether `*` and `+` in a value are wildcards rather than ordinary characters.
    pub allow_wildcards: bool,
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
            allow_slashes_in_identity_templates: value.templates.allow_slashes,
            allow_wildcards_in_identity_templates: value.templates.allow_wildcards,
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
            templates: TemplateOptions {
                allow_slashes: plain.allow_slashes_in_identity_templates,
                allow_wildcards: plain.allow_wildcards_in_identity_templates,
            },
        })
    }
}
