//! Table `barred_login`: the restrictions that logins keep after an alias is removed.
//!
//! - Key: [`BarId`].
//! - Value (encrypted): [`BarredLogin`].
//! - Lifetime: until the name gets a new alias, the auth method is disabled, or an operator deletes
//!   the row.

use std::{collections::BTreeSet, fmt};

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::NameHash,
    types::{EntityId, UnixMillis},
};

/// The table of barred logins.
pub enum BarredLogins {}

/// Identifies a barred login without revealing its name, which can be a role ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BarId {
    /// The keyed hash of the auth method's accessor.
    pub mount: NameHash,
    /// The keyed hash of the name, which is the same in every case.
    pub name: NameHash,
}

impl BarId {
    /// Parses the form that [`fmt::Display`] produces.
    pub fn parse(text: &str) -> Option<Self> {
        BarredLogins::read_key(&hex::decode(text).ok()?)
    }
}

impl fmt::Display for BarId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [mount, name] = [self.mount, self.name].map(|hash| hex::encode(hash.as_bytes()));
        write!(f, "{mount}{name}")
    }
}

/// The restrictions that a login had when its alias, or another alias of its entity, was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BarredLogin {
    /// The accessor of the auth method.
    pub mount: String,
    /// The names of the logins, which differ only in case.
    pub names: BTreeSet<String>,
    /// The last entity that had one of them.
    pub entity: EntityId,
    /// Whether the entity was disabled.
    pub disabled: bool,
    /// The MFA enforcements that covered the entity, whichever groups the auth method reported.
    pub enforcements: BTreeSet<String>,
    /// The enforcements that covered it only through the auth method's external groups.
    pub group_enforcements: BTreeSet<String>,
    /// When the login was barred.
    pub created: UnixMillis,
}

impl Table for BarredLogins {
    const ID: u8 = 105;
    const NAME: &'static str = "barred_login";
    const ENCRYPTED: bool = true;
    type Key = BarId;
    type Value = BarredLogin;

    fn write_key(id: &BarId, out: &mut Vec<u8>) {
        out.extend_from_slice(id.mount.as_bytes());
        out.extend_from_slice(id.name.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<BarId> {
        let (mount, name) = bytes.split_at_checked(NameHash::BYTES)?;
        Some(BarId {
            mount: NameHash::from_slice(mount)?,
            name: NameHash::from_slice(name)?,
        })
    }

    fn encode(value: &BarredLogin) -> Zeroizing<Vec<u8>> {
        let plain = proto::BarredLogin {
            format: FORMAT,
            mount: value.mount.clone(),
            names: value.names.iter().cloned().collect(),
            entity: value.entity.as_bytes().to_vec(),
            disabled: value.disabled,
            enforcements: value.enforcements.iter().cloned().collect(),
            group_enforcements: value.group_enforcements.iter().cloned().collect(),
            created_ms: value.created.get(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<BarredLogin> {
        let plain = proto::BarredLogin::decode(bytes)
            .ok()
            .filter(|plain| known_format(plain.format))?;

        Some(BarredLogin {
            mount: plain.mount,
            names: plain.names.into_iter().collect(),
            entity: EntityId::from_slice(&plain.entity)?,
            disabled: plain.disabled,
            enforcements: plain.enforcements.into_iter().collect(),
            group_enforcements: plain.group_enforcements.into_iter().collect(),
            created: UnixMillis::new(plain.created_ms),
        })
    }
}
