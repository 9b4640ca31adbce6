//! Table `token`: token records.
//!
//! - Key: the hash of the token ID. The ID itself is never stored.
//! - Value (encrypted): [`TokenRecord`].
//! - Lifetime: from creation until cleanup.
//!
//! A stored token is not necessarily valid: that depends on its expiry time, its ancestors and the
//! tombstones (rows that revoke a whole token tree or path before its records are deleted).

use std::num::NonZeroU32;

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::TokenHash,
    types::{
        Accessor, Cidrs, DisplayName, EntityId, Expiry, Meta, MountId, Namespace, PolicySet,
        RoleName, Secret, Ttl, UnixMillis,
    },
};

/// The table of tokens.
pub enum Tokens {}

/// A token's properties. Only its remaining uses and its expiry change after creation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRecord {
    /// The namespace of the token, and of its policies, source path, role and entity.
    pub namespace: Namespace,
    /// The token's accessor. `None` for a batch token, whose record is not stored.
    pub accessor: Option<Accessor>,
    /// Hashes of the ancestors, oldest first and the parent last. Empty for an orphan.
    pub ancestors: Vec<TokenHash>,
    /// The token's policies.
    pub policies: PolicySet,
    /// The source path: the request path that issued the token.
    pub path: String,
    /// The name shown in listings.
    pub display_name: DisplayName,
    /// Arbitrary metadata supplied at creation.
    pub meta: Meta,
    /// Remaining uses, if limited.
    pub uses_left: Option<NonZeroU32>,
    /// When the token was created.
    pub created: UnixMillis,
    /// When the token expires.
    pub expiry: Expiry,
    /// The TTL at creation. `None` for a non-expiring token.
    pub creation_ttl: Option<Ttl>,
    /// A hard limit on the token's lifetime, set at creation.
    pub explicit_max_ttl: Option<Ttl>,
    /// For a periodic token, the TTL that each renewal grants.
    pub period: Option<Ttl>,
    /// Whether the token can be renewed.
    pub renewable: bool,
    /// When the token was last renewed.
    pub last_renewal: Option<UnixMillis>,
    /// The last requested increment, which a renewal without an increment reuses.
    pub last_increment: Option<Ttl>,
    /// The role that the token was created with.
    pub role: Option<RoleName>,
    /// Networks from which the token may be used.
    pub bound_cidrs: Cidrs,
    /// The token's entity, which may have been disabled or deleted.
    pub entity: Option<EntityId>,
    /// Whether the policies of the entity and its groups only restrict the token.
    pub confined: bool,
    /// The login that issued the token.
    pub login: Option<LoginRecord>,
    /// The other entities whose tokens created this one, directly or through further tokens, oldest
    /// first. They do not affect its validity.
    pub creators: Vec<EntityId>,
}

impl TokenRecord {
    /// Returns the entities under which [`OrphansByCreator`](super::OrphansByCreator) has the token.
    pub(crate) fn indexed_creators(&self) -> &[EntityId] {
        if self.ancestors.is_empty() {
            &self.creators
        } else {
            &[]
        }
    }
}

/// The login details that are passed to the auth method when its token is renewed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginRecord {
    /// The auth method's mount.
    pub mount: MountId,
    /// The user's name within the auth method.
    pub alias: String,
    /// Opaque data that the auth method stored for renewals.
    pub renewal: Secret<Vec<u8>>,
}

impl Table for Tokens {
    const ID: u8 = 16;
    const NAME: &'static str = "token";
    const ENCRYPTED: bool = true;
    type Key = TokenHash;
    type Value = TokenRecord;

    fn write_key(key: &TokenHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<TokenHash> {
        TokenHash::from_slice(bytes)
    }

    fn encode(value: &TokenRecord) -> Zeroizing<Vec<u8>> {
        let end = match value.expiry {
            Expiry::Never => proto::expiry::End::Never(proto::Never {}),
            Expiry::At(at) => proto::expiry::End::AtMs(at.get()),
        };
        let login = |login: &LoginRecord| proto::TokenLogin {
            mount: login.mount.as_bytes().to_vec(),
            alias: login.alias.clone(),
            renewal: login.renewal.expose().clone(),
        };

        let plain = proto::Token {
            namespace: value.namespace.to_proto(),
            format: FORMAT,
            accessor: value
                .accessor
                .as_ref()
                .map_or_else(String::new, |accessor| accessor.as_str().into()),
            ancestors: value
                .ancestors
                .iter()
                .map(|hash| hash.as_bytes().to_vec())
                .collect(),
            policies: value
                .policies
                .iter()
                .map(|name| name.as_str().into())
                .collect(),
            path: value.path.clone(),
            display_name: value.display_name.as_str().into(),
            meta: meta_entries(&value.meta),
            uses_left: value.uses_left.map(NonZeroU32::get),
            created_ms: value.created.get(),
            expiry: Some(proto::Expiry { end: Some(end) }),
            creation_ttl_s: value.creation_ttl.map(Ttl::as_seconds),
            explicit_max_ttl_s: value.explicit_max_ttl.map(Ttl::as_seconds),
            period_s: value.period.map(Ttl::as_seconds),
            renewable: value.renewable,
            last_renewal_ms: value.last_renewal.map(UnixMillis::get),
            last_increment_s: value.last_increment.map(Ttl::as_seconds),
            role: value.role.as_ref().map(|role| role.as_str().to_owned()),
            bound_cidrs: value.bound_cidrs.to_strings().collect(),
            entity: value.entity.map(|id| id.as_bytes().to_vec()),
            confined: value.confined,
            login: value.login.as_ref().map(login),
            creators: value
                .creators
                .iter()
                .map(|id| id.as_bytes().to_vec())
                .collect(),
        };

        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<TokenRecord> {
        let plain = proto::Token::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let ttl = |seconds: Option<u64>| seconds.map(Ttl::from_seconds).transpose().ok();

        Some(TokenRecord {
            namespace: Namespace::from_proto(plain.namespace.as_ref())?,
            accessor: Some(Accessor::parse(&plain.accessor)?),
            ancestors: plain
                .ancestors
                .iter()
                .map(|b| TokenHash::from_slice(b))
                .collect::<Option<_>>()?,
            policies: PolicySet::parse(plain.policies.iter().map(String::as_str)).ok()?,
            path: plain.path,
            display_name: DisplayName::from_record(plain.display_name),
            meta: decode_meta(plain.meta)?,
            // A stored use count of 0 is corrupt. Reject it, so that it is not mistaken for "no use
            // limit".
            uses_left: plain.uses_left.map(NonZeroU32::try_from).transpose().ok()?,
            created: UnixMillis::new(plain.created_ms),
            expiry: match plain.expiry?.end? {
                proto::expiry::End::Never(_) => Expiry::Never,
                proto::expiry::End::AtMs(at) => Expiry::At(UnixMillis::new(at)),
            },
            creation_ttl: ttl(plain.creation_ttl_s)?,
            explicit_max_ttl: ttl(plain.explicit_max_ttl_s)?,
            period: ttl(plain.period_s)?,
            renewable: plain.renewable,
            last_renewal: plain.last_renewal_ms.map(UnixMillis::new),
            creators: plain
                .creators
                .iter()
                .map(|id| EntityId::from_slice(id))
                .collect::<Option<_>>()?,
            last_increment: ttl(plain.last_increment_s)?,
            role: decode_role(plain.role.as_deref())?,
            bound_cidrs: Cidrs::parse(plain.bound_cidrs.iter().map(String::as_str)).ok()?,
            entity: decode_entity(plain.entity.as_deref())?,
            confined: plain.confined,
            login: match plain.login {
                None => None,
                Some(mut login) => Some(LoginRecord {
                    mount: MountId::from_slice(&login.mount)?,
                    alias: std::mem::take(&mut login.alias),
                    renewal: Secret::new(std::mem::take(&mut login.renewal)),
                }),
            },
        })
    }
}

/// Decodes an optional entity ID. The outer `None` means that it is malformed.
pub(crate) fn decode_entity(bytes: Option<&[u8]>) -> Option<Option<EntityId>> {
    match bytes {
        None => Some(None),
        Some(bytes) => EntityId::from_slice(bytes).map(Some),
    }
}

/// Converts metadata to its stored form.
pub(crate) fn meta_entries(meta: &Meta) -> Vec<proto::MetaEntry> {
    let entry = |(key, value): (&str, &str)| proto::MetaEntry {
        key: key.into(),
        value: value.into(),
    };
    meta.iter().map(entry).collect()
}

/// Decodes stored metadata.
pub(crate) fn decode_meta(entries: Vec<proto::MetaEntry>) -> Option<Meta> {
    Meta::new(entries.into_iter().map(|entry| (entry.key, entry.value))).ok()
}

/// Decodes an optional role name. The outer `None` means that it is malformed.
pub(crate) fn decode_role(text: Option<&str>) -> Option<Option<RoleName>> {
    text.map(RoleName::parse).transpose().ok()
}
