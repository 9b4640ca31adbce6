//! Table `token_role`: token roles, which are templates for creating tokens.
//!
//! - Key: the keyed hash of the name.
//! - Value (encrypted): [`TokenRoleRecord`].
//! - Lifetime: until the role is deleted. Its tokens then stay valid, but cannot be renewed.

use std::num::NonZeroU32;

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::NameHash,
    types::{AsWritten, Cidrs, PolicyName, RoleName, Ttl},
};

/// The table of token roles.
pub enum TokenRoles {}

/// The token type that a role or auth method issues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoleTokenType {
    /// Always service tokens.
    Service,
    /// Always batch tokens.
    Batch,
    /// Service tokens, unless the request specifies otherwise.
    #[default]
    DefaultService,
    /// Batch tokens, unless the request specifies otherwise.
    DefaultBatch,
}

impl RoleTokenType {
    pub(super) fn number(self) -> u32 {
        match self {
            Self::Service => 1,
            Self::Batch => 2,
            Self::DefaultService => 3,
            Self::DefaultBatch => 4,
        }
    }

    pub(super) fn from_number(number: u32) -> Option<Self> {
        match number {
            1 => Some(Self::Service),
            2 => Some(Self::Batch),
            3 => Some(Self::DefaultService),
            4 => Some(Self::DefaultBatch),
            _ => None,
        }
    }
}

/// A token role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRoleRecord {
    /// The role's name.
    pub name: RoleName,
    /// Policies that the role's tokens may have. This is not a `PolicySet`, in which `root` would
    /// replace all others.
    pub allowed: Vec<PolicyName>,
    /// Policies that the tokens must not have.
    pub disallowed: Vec<PolicyName>,
    /// Glob patterns of allowed policies, in which "*" matches anything.
    pub allowed_globs: Vec<PolicyName>,
    /// Glob patterns of disallowed policies.
    pub disallowed_globs: Vec<PolicyName>,
    /// Whether the tokens are orphans.
    pub orphan: bool,
    /// Whether the tokens can be renewed.
    pub renewable: bool,
    /// A suffix appended to the tokens' source path.
    pub path_suffix: Option<RoleName>,
    /// If set, the tokens are periodic with this period.
    pub period: Option<Ttl>,
    /// A hard limit on the tokens' lifetime.
    pub explicit_max_ttl: Option<Ttl>,
    /// The tokens' use limit.
    pub num_uses: Option<NonZeroU32>,
    /// Networks from which the tokens may be used.
    pub bound_cidrs: AsWritten<Cidrs>,
    /// The type of token to issue.
    pub token_type: RoleTokenType,
    /// Whether to omit the `default` policy.
    pub no_default_policy: bool,
    /// Lower-case glob patterns of the entity aliases that a token may be attached to.
    pub allowed_entity_aliases: Vec<String>,
}

impl TokenRoleRecord {
    /// Creates a role with default settings.
    pub fn new(name: RoleName) -> Self {
        Self {
            name,
            allowed: Vec::new(),
            disallowed: Vec::new(),
            allowed_globs: Vec::new(),
            disallowed_globs: Vec::new(),
            orphan: false,
            renewable: true,
            path_suffix: None,
            period: None,
            explicit_max_ttl: None,
            num_uses: None,
            bound_cidrs: AsWritten::default(),
            token_type: RoleTokenType::default(),
            no_default_policy: false,
            allowed_entity_aliases: Vec::new(),
        }
    }
}

impl Table for TokenRoles {
    const ID: u8 = 49;
    const NAME: &'static str = "token_role";
    const ENCRYPTED: bool = true;
    type Key = NameHash;
    type Value = TokenRoleRecord;

    fn write_key(key: &NameHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<NameHash> {
        NameHash::from_slice(bytes)
    }

    fn encode(value: &TokenRoleRecord) -> Zeroizing<Vec<u8>> {
        let names = |names: &[PolicyName]| names.iter().map(|name| name.as_str().into()).collect();
        let plain = proto::TokenRole {
            format: FORMAT,
            name: value.name.as_str().into(),
            allowed_policies: names(&value.allowed),
            disallowed_policies: names(&value.disallowed),
            allowed_policies_glob: names(&value.allowed_globs),
            disallowed_policies_glob: names(&value.disallowed_globs),
            orphan: value.orphan,
            renewable: value.renewable,
            path_suffix: value.path_suffix.as_ref().map(|part| part.as_str().into()),
            period_s: value.period.map(Ttl::as_seconds),
            explicit_max_ttl_s: value.explicit_max_ttl.map(Ttl::as_seconds),
            num_uses: value.num_uses.map(NonZeroU32::get),
            bound_cidrs: value.bound_cidrs.items().to_vec(),
            token_type: value.token_type.number(),
            no_default_policy: value.no_default_policy,
            allowed_entity_aliases: value.allowed_entity_aliases.clone(),
        };

        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<TokenRoleRecord> {
        let plain = proto::TokenRole::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;

        let names = |names: &[String]| {
            names
                .iter()
                .map(|name| PolicyName::parse(name).ok())
                .collect::<Option<Vec<_>>>()
        };
        let ttl = |seconds: Option<u64>| seconds.map(Ttl::from_seconds).transpose().ok();

        Some(TokenRoleRecord {
            name: RoleName::parse(&plain.name).ok()?,
            allowed: names(&plain.allowed_policies)?,
            disallowed: names(&plain.disallowed_policies)?,
            allowed_globs: names(&plain.allowed_policies_glob)?,
            disallowed_globs: names(&plain.disallowed_policies_glob)?,
            orphan: plain.orphan,
            renewable: plain.renewable,
            path_suffix: super::decode_role(plain.path_suffix.as_deref())?,
            period: ttl(plain.period_s)?,
            explicit_max_ttl: ttl(plain.explicit_max_ttl_s)?,
            num_uses: plain.num_uses.map(NonZeroU32::try_from).transpose().ok()?,
            bound_cidrs: AsWritten::cidrs(&plain.bound_cidrs).ok()?,
            token_type: RoleTokenType::from_number(plain.token_type)?,
            no_default_policy: plain.no_default_policy,
            allowed_entity_aliases: plain.allowed_entity_aliases,
        })
    }
}
