//! Table `credential_queue`: external credentials by connection, in revocation order.
//!
//! - Key: mount ID, keyed hash of the connection's name, stage, due time (ms, big-endian), lease
//!   key.
//! - Value: none.
//! - Lifetime: same as the credential. Consumers read the credential's record first. If that record
//!   no longer exists, they just delete the queue row.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::table::{Table, range_of, strip_table_prefix};
use crate::{
    barrier::{NameChain, NameHash},
    types::{MountId, UnixMillis},
};

/// The revocation queue of external credentials.
pub enum CredentialQueue {}

/// Identifies a connection to an external system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionKey {
    /// The mount that the connection belongs to.
    pub mount: MountId,
    /// Hash of the connection's name.
    pub name: NameHash,
}

/// A credential's revocation stage. Lower values are processed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RevocationStage {
    /// The lease or its token was explicitly revoked.
    Revoked = 1,
    /// The lease has expired.
    Expired = 2,
    /// Revocation has failed many times. It is still retried occasionally.
    Irrevocable = 3,
    /// The lease is still valid.
    Live = 4,
}

impl RevocationStage {
    /// The stages that require revocation, in priority order.
    pub const PENDING: [Self; 3] = [Self::Revoked, Self::Expired, Self::Irrevocable];

    pub(super) fn from_number(number: u8) -> Option<Self> {
        let stages = [Self::Revoked, Self::Expired, Self::Irrevocable, Self::Live];
        stages.into_iter().find(|stage| *stage as u8 == number)
    }
}

/// A credential's position in the revocation queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueuedCredential {
    /// The connection through which the credential was created.
    pub connection: ConnectionKey,
    /// The revocation stage.
    pub stage: RevocationStage,
    /// When the next revocation attempt is due.
    pub at: UnixMillis,
    /// The lease key.
    pub lease: NameChain,
}

impl ConnectionKey {
    pub(super) fn from_slice(bytes: &[u8]) -> Option<Self> {
        let (mount, name) = bytes.split_at_checked(size_of::<MountId>())?;
        Some(Self {
            mount: MountId::from_slice(mount)?,
            name: NameHash::from_slice(name)?,
        })
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        [self.mount.as_bytes().as_slice(), self.name.as_bytes()].concat()
    }
}

impl CredentialQueue {
    /// Returns whether a storage key belongs to a credential that awaits revocation.
    pub fn awaits_revocation(key: &[u8]) -> bool {
        let row = strip_table_prefix::<Self>(key).and_then(Self::read_key);
        row.is_some_and(|row| row.stage != RevocationStage::Live)
    }

    /// Returns the key range of a mount's credentials.
    pub fn mount_range(mount: &MountId) -> (Bytes, Bytes) {
        range_of::<Self>(mount.as_bytes())
    }

    /// Returns the key range of a connection's credentials.
    pub fn connection_range(connection: &ConnectionKey) -> (Bytes, Bytes) {
        range_of::<Self>(&connection.bytes())
    }

    /// Returns the key range of a connection's credentials in one stage.
    pub fn stage_range(connection: &ConnectionKey, stage: RevocationStage) -> (Bytes, Bytes) {
        let mut prefix = connection.bytes();
        prefix.push(stage as u8);
        range_of::<Self>(&prefix)
    }
}

impl Table for CredentialQueue {
    const ID: u8 = 77;
    const NAME: &'static str = "credential_queue";
    const ENCRYPTED: bool = false;
    type Key = QueuedCredential;
    type Value = ();

    fn write_key(key: &QueuedCredential, out: &mut Vec<u8>) {
        out.extend_from_slice(&key.connection.bytes());
        out.push(key.stage as u8);
        out.extend_from_slice(&key.at.get().to_be_bytes());
        out.extend_from_slice(key.lease.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<QueuedCredential> {
        let (connection, rest) = bytes.split_at_checked(size_of::<MountId>() + NameHash::BYTES)?;
        let (&stage, rest) = rest.split_first()?;
        let (at, lease) = rest.split_first_chunk::<8>()?;
        Some(QueuedCredential {
            connection: ConnectionKey::from_slice(connection)?,
            stage: RevocationStage::from_number(stage)?,
            at: UnixMillis::new(u64::from_be_bytes(*at)),
            lease: NameChain::from_slice(lease)?,
        })
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
