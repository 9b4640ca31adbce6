//! Table `lease`: lease records.
//!
//! - Key: the hashes of the ID's segments, each computed from the segment and the previous hash.
//!   Leases under a prefix thus form a key range, and no name is revealed.
//! - Value (encrypted): [`LeaseRecord`].
//! - Lifetime: from the grant until cleanup.
//!
//! A stored lease is not necessarily valid: that depends on its expiry time, its token and the
//! tombstones (rows that revoke a whole token tree or prefix before its records are deleted). The
//! lease does not store its token's ancestors. They are only in the token's record, and the lease
//! is invalid if that record is gone.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    LeasedCredential,
    table::{FORMAT, Table, known_format},
};
use crate::{
    barrier::{Barrier, NameChain, TokenHash},
    types::{DisplayName, EntityId, LeaseId, Namespace, Path, RoleName, Secret, Ttl, UnixMillis},
};

/// The table of leases.
pub enum Leases {}

/// A stored lease. Its terms are fixed at grant time; renewal changes only its expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRecord {
    /// The lease's namespace. Its token may belong to an ancestor.
    pub namespace: Namespace,
    /// The lease ID.
    pub id: LeaseId,
    /// Opaque data that describes the leased resource.
    pub payload: Secret<Vec<u8>>,
    /// The owning token.
    pub token: TokenHash,
    /// When the lease was granted.
    pub created: UnixMillis,
    /// When the lease expires.
    pub expires: UnixMillis,
    /// The TTL at creation.
    pub creation_ttl: Ttl,
    /// Whether the lease can be renewed.
    pub renewable: bool,
    /// When the lease was last renewed.
    pub last_renewal: Option<UnixMillis>,
    /// The last requested increment, which a renewal without an increment reuses.
    pub last_increment: Option<Ttl>,
    /// Details of the owner, if it is a batch token.
    pub batch: Option<BatchOwner>,
    /// Details of the lease's external credential, if it has one.
    pub credential: Option<LeasedCredential>,
}

impl LeaseRecord {
    /// Returns whether the lease's credential is still being created and has not been returned yet.
    pub fn is_issuing(&self) -> bool {
        let credential = self.credential.as_ref();
        credential.is_some_and(|credential| credential.issuing)
    }

    /// Returns the tokens that the lease is indexed under: its owner and, for a batch token, the
    /// parent that it is cleaned up with.
    pub fn owners(&self) -> impl Iterator<Item = TokenHash> {
        let parent = self.batch.as_ref().and_then(|batch| batch.parent);
        [self.token].into_iter().chain(parent)
    }

    /// Returns the source path that the lease is indexed under, if its owner is a batch token.
    pub fn batch_source_path(&self, barrier: &Barrier) -> Option<NameChain> {
        let batch = self.batch.as_ref()?;
        Some(barrier.name_chain(&batch.namespace, batch.path.split('/')))
    }
}

/// The details of a batch token that owns a lease. Batch tokens are not stored anywhere else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchOwner {
    /// The token's namespace.
    pub namespace: Namespace,
    /// The parent token, or `None` for an orphan.
    pub parent: Option<TokenHash>,
    /// The token's source path.
    pub path: String,
    /// The token's display name.
    pub display_name: DisplayName,
    /// When the token expires.
    pub expires: UnixMillis,
    /// The revision at which the token counts as created. It stands in for the create revision of a
    /// stored token.
    pub created_revision: u64,
    /// The role that the token was created with.
    pub role: Option<RoleName>,
    /// The token's entity. A lease from before cluster version 7 does not record it.
    pub entity: Option<EntityId>,
}

impl Table for Leases {
    const ID: u8 = 23;
    const NAME: &'static str = "lease";
    const ENCRYPTED: bool = true;
    type Key = NameChain;
    type Value = LeaseRecord;

    fn write_key(key: &NameChain, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<NameChain> {
        NameChain::from_slice(bytes)
    }

    fn encode(value: &LeaseRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::Lease {
            namespace: value.namespace.to_proto(),
            format: FORMAT,
            path: value.id.path().as_str().into(),
            suffix: value.id.suffix().into(),
            payload: value.payload.expose().clone(),
            token_hash: value.token.as_bytes().to_vec(),
            created_ms: value.created.get(),
            expires_ms: value.expires.get(),
            creation_ttl_s: value.creation_ttl.as_seconds(),
            renewable: value.renewable,
            last_renewal_ms: value.last_renewal.map(UnixMillis::get),
            last_increment_s: value.last_increment.map(Ttl::as_seconds),
            batch: value.batch.as_ref().map(|batch| proto::BatchOwner {
                namespace: batch.namespace.to_proto(),
                parent: batch.parent.map(|parent| parent.as_bytes().to_vec()),
                path: batch.path.clone(),
                display_name: batch.display_name.as_str().into(),
                expires_ms: batch.expires.get(),
                created_revision: batch.created_revision,
                role: batch.role.as_ref().map(|role| role.as_str().into()),
                entity: batch.entity.map(|id| id.as_bytes().to_vec()),
            }),
            credential: value.credential.as_ref().map(LeasedCredential::to_proto),
        };

        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<LeaseRecord> {
        let mut plain = proto::Lease::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;

        Some(LeaseRecord {
            namespace: Namespace::from_proto(plain.namespace.as_ref())?,
            id: LeaseId::from_parts(Path::parse(&plain.path).ok()?, &plain.suffix).ok()?,
            payload: Secret::new(std::mem::take(&mut plain.payload)),
            token: TokenHash::from_slice(&plain.token_hash)?,
            created: UnixMillis::new(plain.created_ms),
            expires: UnixMillis::new(plain.expires_ms),
            creation_ttl: Ttl::from_seconds(plain.creation_ttl_s).ok()?,
            renewable: plain.renewable,
            last_renewal: plain.last_renewal_ms.map(UnixMillis::new),
            last_increment: match plain.last_increment_s {
                None => None,
                Some(seconds) => Some(Ttl::from_seconds(seconds).ok()?),
            },
            batch: match plain.batch.take() {
                None => None,
                Some(mut batch) => Some(BatchOwner {
                    namespace: Namespace::from_proto(batch.namespace.as_ref())?,
                    parent: decode_parent(batch.parent.as_deref())?,
                    path: std::mem::take(&mut batch.path),
                    display_name: DisplayName::from_record(std::mem::take(&mut batch.display_name)),
                    expires: UnixMillis::new(batch.expires_ms),
                    created_revision: batch.created_revision,
                    role: super::decode_role(batch.role.as_deref())?,
                    entity: super::decode_entity(batch.entity.as_deref())?,
                }),
            },
            credential: match plain.credential.take() {
                None => None,
                Some(credential) => Some(LeasedCredential::from_proto(&credential)?),
            },
        })
    }
}

/// Decodes an optional parent hash. The outer `None` means that it is malformed.
pub(crate) fn decode_parent(bytes: Option<&[u8]>) -> Option<Option<TokenHash>> {
    match bytes {
        None => Some(None),
        Some(bytes) => TokenHash::from_slice(bytes).map(Some),
    }
}
