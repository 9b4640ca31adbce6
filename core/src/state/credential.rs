//! Table `credential`: credentials that exist in an external system under a lease.
//!
//! - Key: the lease's key in table `lease`, which is the hashes of the lease ID's segments.
//! - Value (encrypted): the owner, and the data needed to renew and revoke the credential.
//! - Lifetime: written before the first external call. Deleted when the external system has revoked
//!   the credential, or an operator forces revocation, so it can outlive the lease.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    credential_queue::RevocationStage,
    table::{FORMAT, Table, known_format},
};
use crate::{
    barrier::{NameChain, NameHash, TokenHash},
    types::{LeaseId, MountId, Namespace, Path, Secret, Ttl, UnixMillis},
};

/// The table of external credentials.
pub enum Credentials {}

/// A credential in an external system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialRecord {
    /// The namespace of the lease and of the mount.
    pub namespace: Namespace,
    /// The credential's lease.
    pub lease: LeaseId,
    /// The mount that issued it.
    pub mount: MountId,
    /// The name of the mount's connection.
    pub connection: String,
    /// The token that owns the lease.
    pub token: TokenHash,
    /// When the lease was granted.
    pub created: UnixMillis,
    /// Data that the backend needs to renew and revoke the credential.
    pub data: Secret<Vec<u8>>,
    /// The time until which the call that creates the credential may still take effect. `None` once
    /// that call has finished.
    pub creation_deadline: Option<UnixMillis>,
    /// Number of revocation attempts that the external system rejected.
    pub failures: u32,
    /// The error and time of the last rejected attempt.
    pub last_failure: Option<(String, UnixMillis)>,
    /// The stage and time under which the next revocation attempt is queued. `None` if the
    /// credential has not been requeued since its lease expired or was revoked.
    pub queued: Option<(RevocationStage, UnixMillis)>,
}

/// The part of a lease record that describes its credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeasedCredential {
    /// The mount that issued the credential.
    pub mount: MountId,
    /// Hash of the connection's name.
    pub connection: NameHash,
    /// Whether the credential is still being created and has not been returned to the caller.
    pub issuing: bool,
    /// The lease's max TTL, further capped by the mount's.
    pub max_ttl: Option<Ttl>,
}

impl Table for Credentials {
    const ID: u8 = 76;
    const NAME: &'static str = "credential";
    const ENCRYPTED: bool = true;
    type Key = NameChain;
    type Value = CredentialRecord;

    fn write_key(key: &NameChain, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<NameChain> {
        NameChain::from_slice(bytes)
    }

    fn encode(value: &CredentialRecord) -> Zeroizing<Vec<u8>> {
        let failure = value.last_failure.as_ref();
        let plain = proto::Credential {
            namespace: value.namespace.to_proto(),
            format: FORMAT,
            path: value.lease.path().as_str().into(),
            suffix: value.lease.suffix().into(),
            mount: value.mount.as_bytes().to_vec(),
            connection: value.connection.clone(),
            token_hash: value.token.as_bytes().to_vec(),
            created_ms: value.created.get(),
            data: value.data.expose().clone(),
            unsettled_until_ms: value.creation_deadline.map(UnixMillis::get),
            refusals: value.failures,
            problem: failure.map_or_else(String::new, |(problem, _)| problem.clone()),
            refused_ms: failure.map(|(_, at)| at.get()),
            queued_stage: value.queued.map_or(0, |(stage, _)| stage as u32),
            queued_ms: value.queued.map(|(_, at)| at.get()),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<CredentialRecord> {
        let mut plain = proto::Credential::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let problem = std::mem::take(&mut plain.problem);

        Some(CredentialRecord {
            namespace: Namespace::from_proto(plain.namespace.as_ref())?,
            lease: LeaseId::from_parts(Path::parse(&plain.path).ok()?, &plain.suffix).ok()?,
            mount: MountId::from_slice(&plain.mount)?,
            connection: std::mem::take(&mut plain.connection),
            token: TokenHash::from_slice(&plain.token_hash)?,
            created: UnixMillis::new(plain.created_ms),
            data: Secret::new(std::mem::take(&mut plain.data)),
            creation_deadline: plain.unsettled_until_ms.map(UnixMillis::new),
            failures: plain.refusals,
            last_failure: plain.refused_ms.map(|at| (problem, UnixMillis::new(at))),
            queued: match plain.queued_ms {
                None => None,
                Some(at) => {
                    let stage = u8::try_from(plain.queued_stage).ok();
                    Some((
                        stage.and_then(RevocationStage::from_number)?,
                        UnixMillis::new(at),
                    ))
                }
            },
        })
    }
}

impl LeasedCredential {
    pub(super) fn to_proto(&self) -> proto::LeasedCredential {
        proto::LeasedCredential {
            mount: self.mount.as_bytes().to_vec(),
            connection: self.connection.as_bytes().to_vec(),
            issuing: self.issuing,
            max_ttl_s: self.max_ttl.map(Ttl::as_seconds),
        }
    }

    pub(super) fn from_proto(plain: &proto::LeasedCredential) -> Option<Self> {
        Some(Self {
            mount: MountId::from_slice(&plain.mount)?,
            connection: NameHash::from_slice(&plain.connection)?,
            issuing: plain.issuing,
            max_ttl: match plain.max_ttl_s {
                None => None,
                Some(seconds) => Some(Ttl::from_seconds(seconds).ok()?),
            },
        })
    }
}
