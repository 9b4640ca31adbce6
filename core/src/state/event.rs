//! Table `event`: lease and token events for watchers, one row per transaction that emits any.
//!
//! - Key: the transaction's revision, big-endian. The sequencer, which orders transactions on the
//!   active node, fills it in (see [`Txn::emit`](super::Txn::emit)), so rows are in commit order.
//! - Value (encrypted): a list of [`Event`]. The ciphertext is bound to the table, because the key
//!   is not known at encryption time. Readers check that the row's revision equals its key.
//! - Lifetime: limited by total size and age (see `event_mark`), independent of the leases and
//!   tokens concerned.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, associated_data, known_format};
use crate::{
    barrier::{Barrier, TokenHash},
    types::{Accessor, LeaseId, Namespace, Path, UnixMillis},
};

/// The table of events.
pub enum Events {}

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A lease was granted.
    Granted,
    /// A lease was renewed.
    Renewed,
    /// The subject reached its expiry time.
    Expired,
    /// The subject was revoked, directly or along with its owner.
    Revoked,
}

/// The subject of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventSubject {
    /// A lease.
    Lease(LeaseId),
    /// All leases under a prefix.
    Prefix(Path),
    /// A token, with its descendants and leases.
    Token(Accessor),
}

/// A change to a lease or token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The subject's namespace.
    pub namespace: Namespace,
    /// The kind of change.
    pub kind: EventKind,
    /// The lease, prefix or token that changed.
    pub subject: EventSubject,
    /// Cluster time of the request or cleanup step that emitted the event.
    pub at: UnixMillis,
    /// The token that owns the lease, or the subject token itself. `None` for a prefix.
    pub token: Option<TokenHash>,
    /// Accessor of the token that owns the lease, if it was available.
    pub owner: Option<Accessor>,
    /// The lease's expiry time. Set for grants and renewals.
    pub expires: Option<UnixMillis>,
}

const GRANTED: u32 = 1;
const RENEWED: u32 = 2;
const EXPIRED: u32 = 3;
const REVOKED: u32 = 4;

impl Events {
    /// Returns the key range of the events after a revision.
    pub fn range_after(revision: u64) -> (bytes::Bytes, bytes::Bytes) {
        let (start, end) = super::range_of::<Self>(&[]);
        match revision.checked_add(1) {
            Some(next) => (super::key_of::<Self>(&next).max(start), end),
            None => (end.clone(), end),
        }
    }

    /// Returns the key range of the revisions after `after`, up to and including `last`.
    pub fn range_between(after: u64, last: u64) -> (bytes::Bytes, bytes::Bytes) {
        (Self::range_after(after).0, Self::range_after(last).0)
    }

    /// Decrypts a row of this table from its storage key and value.
    pub fn open_row(barrier: &Barrier, key: &[u8], value: &[u8]) -> Option<Vec<Event>> {
        Self::decode(&barrier.open(associated_data::<Self>(key), value).ok()?)
    }
}

impl Event {
    fn to_proto(&self) -> proto::Event {
        let mut event = proto::Event {
            namespace: self.namespace.to_proto(),
            kind: match self.kind {
                EventKind::Granted => GRANTED,
                EventKind::Renewed => RENEWED,
                EventKind::Expired => EXPIRED,
                EventKind::Revoked => REVOKED,
            },
            at_ms: self.at.get(),
            token_hash: self.token.map(|hash| hash.as_bytes().to_vec()),
            owner: self.owner.as_ref().map(|owner| owner.as_str().to_owned()),
            expires_ms: self.expires.map(UnixMillis::get),
            about: None,
        };

        event.about = Some(match &self.subject {
            EventSubject::Lease(id) => proto::event::About::Lease(proto::LeaseName {
                path: id.path().as_str().to_owned(),
                suffix: id.suffix().to_owned(),
            }),
            EventSubject::Prefix(path) => proto::event::About::Prefix(path.as_str().to_owned()),
            EventSubject::Token(accessor) => {
                proto::event::About::Token(accessor.as_str().to_owned())
            }
        });

        event
    }

    fn from_proto(event: proto::Event) -> Option<Self> {
        let kind = match event.kind {
            GRANTED => EventKind::Granted,
            RENEWED => EventKind::Renewed,
            EXPIRED => EventKind::Expired,
            REVOKED => EventKind::Revoked,
            _ => return None,
        };

        let subject = match event.about? {
            proto::event::About::Lease(name) => EventSubject::Lease(
                LeaseId::from_parts(Path::parse(&name.path).ok()?, &name.suffix).ok()?,
            ),
            proto::event::About::Prefix(path) => EventSubject::Prefix(Path::parse(&path).ok()?),
            proto::event::About::Token(accessor) => {
                EventSubject::Token(Accessor::parse(&accessor)?)
            }
        };

        let token = match event.token_hash {
            Some(hash) => Some(TokenHash::from_slice(&hash)?),
            None => None,
        };
        let owner = match event.owner {
            Some(owner) => Some(Accessor::parse(&owner)?),
            None => None,
        };

        Some(Self {
            namespace: Namespace::from_proto(event.namespace.as_ref())?,
            kind,
            subject,
            at: UnixMillis::new(event.at_ms),
            token,
            owner,
            expires: event.expires_ms.map(UnixMillis::new),
        })
    }
}

impl Table for Events {
    const ID: u8 = 60;
    const NAME: &'static str = "event";
    const ENCRYPTED: bool = true;
    const AT_REVISION: bool = true;
    type Key = u64;
    type Value = Vec<Event>;

    fn write_key(key: &u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&key.to_be_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<u64> {
        bytes.try_into().ok().map(u64::from_be_bytes)
    }

    fn encode(value: &Vec<Event>) -> Zeroizing<Vec<u8>> {
        let plain = proto::Events {
            format: FORMAT,
            events: value.iter().map(Event::to_proto).collect(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<Vec<Event>> {
        let plain = proto::Events::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        plain.events.into_iter().map(Event::from_proto).collect()
    }
}
