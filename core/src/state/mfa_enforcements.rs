//! Table `mfa_enforcements`: the logins that need a second factor. They share one row, so that a
//! login checks all of them with one cached read.
//!
//! - Key: fixed.
//! - Value (encrypted): each [`MfaEnforcement`] by its name.
//! - Lifetime: while there is an enforcement.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::types::{EntityId, GroupId};

/// The table of login enforcements.
pub enum MfaEnforcements {}

/// Requires a code of one MFA method from every login that matches any of the targets. A target may
/// have been deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MfaEnforcement {
    /// A generated ID, which only read responses use.
    pub id: String,
    /// The IDs of the methods that satisfy the enforcement.
    pub method_ids: BTreeSet<String>,
    /// The accessors of auth methods.
    pub mount_accessors: BTreeSet<String>,
    /// The types of auth methods.
    pub mount_types: BTreeSet<String>,
    /// Groups, with their direct and indirect members.
    pub groups: BTreeSet<GroupId>,
    /// Entities.
    pub entities: BTreeSet<EntityId>,
}

impl MfaEnforcement {
    /// Returns the number of targets of all kinds.
    pub fn target_count(&self) -> usize {
        self.mount_accessors.len()
            + self.mount_types.len()
            + self.groups.len()
            + self.entities.len()
    }
}

impl Table for MfaEnforcements {
    const ID: u8 = 97;
    const NAME: &'static str = "mfa_enforcements";
    const ENCRYPTED: bool = true;
    type Key = ();
    type Value = BTreeMap<String, MfaEnforcement>;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &Self::Value) -> Zeroizing<Vec<u8>> {
        let enforcements = value.iter().map(|(name, one)| proto::MfaEnforcement {
            name: name.clone(),
            id: one.id.clone(),
            method_ids: to_strings(&one.method_ids),
            mount_accessors: to_strings(&one.mount_accessors),
            mount_types: to_strings(&one.mount_types),
            group_ids: to_strings(&one.groups),
            entity_ids: to_strings(&one.entities),
        });

        let plain = proto::MfaEnforcements {
            format: FORMAT,
            enforcements: enforcements.collect(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<Self::Value> {
        let plain = proto::MfaEnforcements::decode(bytes)
            .ok()
            .filter(|plain| known_format(plain.format))?;

        let decode = |one: proto::MfaEnforcement| {
            let groups = one.group_ids.iter().map(|id| GroupId::parse(id));
            let entities = one.entity_ids.iter().map(|id| EntityId::parse(id));

            let enforcement = MfaEnforcement {
                id: one.id,
                method_ids: one.method_ids.into_iter().collect(),
                mount_accessors: one.mount_accessors.into_iter().collect(),
                mount_types: one.mount_types.into_iter().collect(),
                groups: groups.collect::<Option<_>>()?,
                entities: entities.collect::<Option<_>>()?,
            };
            Some((one.name, enforcement))
        };

        plain.enforcements.into_iter().map(decode).collect()
    }
}

fn to_strings(items: &BTreeSet<impl ToString>) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}
