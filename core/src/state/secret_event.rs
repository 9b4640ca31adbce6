//! Table `secret_event`: events that tell watchers about changes to secrets, one row per
//! transaction that emits any. Events name a secret and its versions, and never hold a value.
//!
//! - Key: the transaction's revision, as in table `event`.
//! - Value (encrypted): a list of [`SecretEvent`].
//! - Lifetime: as in table `event`, with which it shares the limits on size and age.

use bytes::Bytes;
use prost::Message;
use tenure_proto::state::{self as proto, secret_event::About};
use zeroize::Zeroizing;

use super::{
    key_of, successor,
    table::{FORMAT, Table, associated_data, known_format},
};
use crate::{
    barrier::Barrier,
    types::{MountId, Namespace, NamespaceId, Path, UnixMillis},
};

/// The table of secret events.
pub enum SecretEvents {}

/// An event that concerns watchers of secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretEvent {
    /// A secret changed.
    Changed(SecretChange),
    /// The secrets at this mount path were replaced without an event for each: a mount was removed,
    /// moved away, moved here or upgraded.
    MountChanged(Namespace, Path),
    /// The cluster version was raised to one that records secret events. Earlier changes have no
    /// events.
    RecordingStarted,
}

/// A change to one secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretChange {
    /// The mount's namespace.
    pub namespace: NamespaceId,
    /// The secret's mount.
    pub mount: MountId,
    /// The secret's name within the mount.
    pub name: Path,
    /// What happened.
    pub operation: SecretOperation,
    /// The affected versions. Empty if the change concerns the secret as a whole.
    pub versions: Vec<u64>,
    /// The latest version after the change.
    pub latest_version: u64,
    /// Cluster time of the change.
    pub at: UnixMillis,
}

/// The kind of a change. The discriminants are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretOperation {
    /// A new value was stored.
    Write = 1,
    /// Versions were soft-deleted.
    Delete = 2,
    /// Soft-deleted versions were restored.
    Undelete = 3,
    /// Versions were destroyed.
    Destroy = 4,
    /// All versions up to the given one were removed to make room for a new one.
    Prune = 5,
    /// The secret no longer exists.
    Remove = 6,
    /// Only the metadata changed.
    Metadata = 7,
}

impl SecretOperation {
    const ALL: [Self; 7] = [
        Self::Write,
        Self::Delete,
        Self::Undelete,
        Self::Destroy,
        Self::Prune,
        Self::Remove,
        Self::Metadata,
    ];
}

impl SecretEvents {
    /// Returns the key range of the revisions after `after`, up to and including `last`.
    pub fn range_between(after: u64, last: u64) -> (Bytes, Bytes) {
        let above = |revision| successor(&key_of::<Self>(&revision));
        (above(after), above(last.max(after)))
    }

    /// Decrypts a row of this table from its storage key and value.
    pub fn open_row(barrier: &Barrier, key: &[u8], value: &[u8]) -> Option<Vec<SecretEvent>> {
        Self::decode(&barrier.open(associated_data::<Self>(key), value).ok()?)
    }
}

impl SecretEvent {
    fn to_proto(&self) -> proto::SecretEvent {
        let about = match self {
            Self::Changed(change) => About::Change(proto::SecretChange {
                namespace_id: (!change.namespace.is_root())
                    .then(|| change.namespace.as_bytes().to_vec()),
                mount_id: change.mount.as_bytes().to_vec(),
                name: change.name.as_str().to_owned(),
                operation: change.operation as u32,
                versions: change.versions.clone(),
                latest_version: change.latest_version,
                at_ms: change.at.get(),
            }),
            Self::MountChanged(_, path) => About::MountPath(path.as_str().to_owned()),
            Self::RecordingStarted => About::RecordingStarted(true),
        };
        let mount_namespace = match self {
            Self::MountChanged(namespace, _) => namespace.to_proto(),
            Self::Changed(_) | Self::RecordingStarted => None,
        };

        proto::SecretEvent {
            about: Some(about),
            mount_namespace,
        }
    }

    fn from_proto(event: proto::SecretEvent) -> Option<Self> {
        Some(match event.about? {
            About::Change(change) => Self::Changed(SecretChange {
                namespace: match change.namespace_id {
                    Some(id) => NamespaceId::from_slice(&id)?,
                    None => NamespaceId::ROOT,
                },
                mount: MountId::from_slice(&change.mount_id)?,
                name: Path::parse_logical(&change.name).ok()?,
                operation: SecretOperation::ALL
                    .into_iter()
                    .find(|operation| *operation as u32 == change.operation)?,
                versions: change.versions,
                latest_version: change.latest_version,
                at: UnixMillis::new(change.at_ms),
            }),
            About::MountPath(path) => Self::MountChanged(
                Namespace::from_proto(event.mount_namespace.as_ref())?,
                Path::parse_logical(&path).ok()?,
            ),
            About::RecordingStarted(_) => Self::RecordingStarted,
        })
    }
}

impl Table for SecretEvents {
    const ID: u8 = 80;
    const NAME: &'static str = "secret_event";
    const ENCRYPTED: bool = true;
    const AT_REVISION: bool = true;
    type Key = u64;
    type Value = Vec<SecretEvent>;

    fn write_key(key: &u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&key.to_be_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<u64> {
        bytes.try_into().ok().map(u64::from_be_bytes)
    }

    fn encode(value: &Vec<SecretEvent>) -> Zeroizing<Vec<u8>> {
        let plain = proto::SecretEvents {
            format: FORMAT,
            events: value.iter().map(SecretEvent::to_proto).collect(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<Vec<SecretEvent>> {
        let plain = proto::SecretEvents::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        plain
            .events
            .into_iter()
            .map(SecretEvent::from_proto)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn events(namespace: Namespace) -> Vec<SecretEvent> {
        let path = Path::parse("k").unwrap();
        let change = SecretChange {
            namespace: namespace.id(),
            mount: MountId::from_slice(&[2; 16]).unwrap(),
            name: path.clone(),
            operation: SecretOperation::Write,
            versions: Vec::new(),
            latest_version: 3,
            at: UnixMillis::new(4),
        };

        vec![
            SecretEvent::Changed(change),
            SecretEvent::MountChanged(namespace, path),
        ]
    }

    #[test]
    fn the_encoding_is_frozen() {
        let tenant = proto::NamespaceRef {
            ids: vec![1; 16],
            path: "a/".to_owned(),
        };
        let id = "01".repeat(16);
        let change = format!("0a10{}12016b180128033004", "02".repeat(16));

        for (namespace, expected) in [
            (None, format!("0801121d0a1b{change}120312016b")),
            (
                Some(&tenant),
                format!("0801122f0a2d{change}3a10{id}121b12016b22160a10{id}1202612f"),
            ),
        ] {
            let events = events(Namespace::from_proto(namespace).unwrap());
            let bytes = SecretEvents::encode(&events);

            assert_eq!(hex::encode(&*bytes), expected);
            assert_eq!(SecretEvents::decode(&bytes), Some(events));
        }
    }
}
