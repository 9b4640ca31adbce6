//! Table `mount`: a namespace's mounts, except the built-in ones.
//!
//! - Key: fixed.
//! - Value (encrypted): all mounts, sorted by path. Every request that is routed to a mount reads
//!   this one record, so the request's transaction conflicts with a concurrent mount change.
//! - Lifetime: from the first mount.

use std::{collections::BTreeMap, num::NonZeroU32};

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    RoleTokenType,
    table::{FORMAT, Table, known_format},
};
use crate::types::{MountId, Path, Ttl, UnixMillis};

/// The mount table.
pub enum Mounts {}

/// A mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountRecord {
    /// The mount path.
    pub path: Path,
    /// The ID under which the mount's data is stored.
    pub id: MountId,
    /// A short identifier for use by operators and in policies.
    pub accessor: String,
    /// A human-readable description.
    pub description: String,
    /// The default TTL. `None` uses the system default.
    pub default_ttl: Option<Ttl>,
    /// The max TTL. `None` uses the system maximum.
    pub max_ttl: Option<Ttl>,
    /// When the mount was created.
    pub created: UnixMillis,
    /// The backend type, such as `kv` or `userpass`. This node may not support it if a newer node
    /// created the mount.
    pub backend: String,
    /// Mount options. Except for `version`, only the backend interprets them.
    pub options: BTreeMap<String, String>,
    /// The type of token to issue, for an auth method.
    pub token_type: RoleTokenType,
    /// The mount's path before its last move.
    pub moved_from: Option<Path>,
    /// User lockout settings, for an auth method. `None` if not configured.
    pub user_lockout: Option<UserLockout>,
    /// Whether entity aliases match in any case, for an auth method.
    pub case_insensitive_aliases: bool,
    /// Whether the mount is being unmounted. It then serves no requests, and is removed once its
    /// last external credential is revoked.
    pub closing: bool,
    /// The fields that audit records show without hashing.
    pub audit: AuditNonHmacKeys,
    /// Settings that are only stored and returned.
    pub attributes: MountAttributes,
}

/// Vault mount settings that have no effect in Tenure, except for `listing_visibility`. They are
/// stored because Terraform replaces a mount, and so deletes its secrets, when some of them read
/// back differently.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountAttributes {
    /// Vault's additional encryption by the seal.
    pub seal_wrap: bool,
    /// Vault's exclusion from replication to other clusters.
    pub local: bool,
    /// Vault's entropy augmentation.
    pub external_entropy_access: bool,
    /// Vault's switch for its storage cache.
    pub force_no_cache: bool,
    /// Whether the mount is listed before login: "hidden", "unauth" or empty.
    pub listing_visibility: String,
    /// Request headers that Vault passes to a plugin.
    pub passthrough_request_headers: Vec<String>,
    /// Response headers that Vault lets a plugin set.
    pub allowed_response_headers: Vec<String>,
    /// Whether the mount was requested with the type "generic", the old name of kv.
    pub generic_alias: bool,
}

impl MountAttributes {
    /// Returns `None` for the defaults, which are not stored.
    fn to_proto(&self) -> Option<proto::MountAttributes> {
        (*self != Self::default()).then(|| proto::MountAttributes {
            seal_wrap: self.seal_wrap,
            local: self.local,
            external_entropy_access: self.external_entropy_access,
            force_no_cache: self.force_no_cache,
            listing_visibility: self.listing_visibility.clone(),
            passthrough_request_headers: self.passthrough_request_headers.clone(),
            allowed_response_headers: self.allowed_response_headers.clone(),
            generic_alias: self.generic_alias,
        })
    }

    fn from_proto(stored: proto::MountAttributes) -> Self {
        Self {
            seal_wrap: stored.seal_wrap,
            local: stored.local,
            external_entropy_access: stored.external_entropy_access,
            force_no_cache: stored.force_no_cache,
            listing_visibility: stored.listing_visibility,
            passthrough_request_headers: stored.passthrough_request_headers,
            allowed_response_headers: stored.allowed_response_headers,
            generic_alias: stored.generic_alias,
        }
    }
}

/// Names of a mount's request and response fields whose values are not hashed in audit records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditNonHmacKeys {
    /// Request field names.
    pub request: Vec<String>,
    /// Response field names.
    pub response: Vec<String>,
}

/// Settings for locking out users after failed logins. A `None` field uses the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UserLockout {
    /// Whether lockout is disabled.
    pub disabled: bool,
    /// Number of consecutive failures that locks a user out.
    pub threshold: Option<NonZeroU32>,
    /// How long the lockout lasts after the last failure.
    pub duration: Option<Ttl>,
    /// How long after the last failure the failure count is reset.
    pub counter_reset: Option<Ttl>,
}

impl MountRecord {
    /// The option that selects one of several versions of a backend.
    pub const VERSION: &str = "version";

    /// Returns the backend version, which defaults to 1. A non-numeric option yields 0, which no
    /// backend supports.
    pub fn version(&self) -> u32 {
        self.options
            .get(Self::VERSION)
            .map_or(1, |text| text.parse().unwrap_or_default())
    }
}

impl Table for Mounts {
    const ID: u8 = 40;
    const NAME: &'static str = "mount";
    const ENCRYPTED: bool = true;
    type Key = ();
    /// Sorted by path.
    type Value = Vec<MountRecord>;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &Vec<MountRecord>) -> Zeroizing<Vec<u8>> {
        let mounts = value.iter().map(|mount| proto::Mount {
            path: mount.path.as_str().into(),
            id: mount.id.as_bytes().to_vec(),
            accessor: mount.accessor.clone(),
            description: mount.description.clone(),
            default_lease_ttl_s: mount.default_ttl.map(Ttl::as_seconds),
            max_lease_ttl_s: mount.max_ttl.map(Ttl::as_seconds),
            created_ms: mount.created.get(),
            engine: None,
            moved_from: mount
                .moved_from
                .as_ref()
                .map_or_else(String::new, |path| path.as_str().to_owned()),
            backend: mount.backend.clone(),
            options: mount
                .options
                .iter()
                .map(|(key, value)| proto::MetaEntry {
                    key: key.clone(),
                    value: value.clone(),
                })
                .collect(),
            token_type: mount.token_type.number(),
            user_lockout: mount.user_lockout.map(|lockout| proto::UserLockout {
                disabled: lockout.disabled,
                threshold: lockout.threshold.map(NonZeroU32::get),
                duration_s: lockout.duration.map(Ttl::as_seconds),
                counter_reset_s: lockout.counter_reset.map(Ttl::as_seconds),
            }),
            audit_request_keys: mount.audit.request.clone(),
            audit_response_keys: mount.audit.response.clone(),
            attributes: mount.attributes.to_proto(),
            closing: mount.closing,
            case_insensitive_aliases: mount.case_insensitive_aliases,
        });

        let plain = proto::Mounts {
            format: FORMAT,
            mounts: mounts.collect(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<Vec<MountRecord>> {
        let plain = proto::Mounts::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;

        let ttl = |seconds: Option<u64>| match seconds {
            None => Some(None),
            Some(seconds) => Ttl::from_seconds(seconds).ok().map(Some),
        };

        let mount = |mount: proto::Mount| {
            let mut options: BTreeMap<_, _> = mount
                .options
                .into_iter()
                .map(|one| (one.key, one.value))
                .collect();
            let backend = match mount.engine {
                Some(proto::mount::Engine::Kv(kv)) => {
                    options.insert(MountRecord::VERSION.to_owned(), kv.version.to_string());
                    "kv".to_owned()
                }
                None => Some(mount.backend).filter(|backend| !backend.is_empty())?,
            };

            Some(MountRecord {
                path: Path::parse(&mount.path).ok()?,
                id: MountId::from_slice(&mount.id)?,
                accessor: mount.accessor,
                description: mount.description,
                default_ttl: ttl(mount.default_lease_ttl_s)?,
                max_ttl: ttl(mount.max_lease_ttl_s)?,
                created: UnixMillis::new(mount.created_ms),
                backend,
                options,
                token_type: match mount.token_type {
                    0 => RoleTokenType::default(),
                    number => RoleTokenType::from_number(number)?,
                },
                moved_from: match mount.moved_from.as_str() {
                    "" => None,
                    path => Some(Path::parse(path).ok()?),
                },
                user_lockout: match mount.user_lockout {
                    None => None,
                    Some(lockout) => Some(UserLockout {
                        disabled: lockout.disabled,
                        threshold: lockout.threshold.and_then(NonZeroU32::new),
                        duration: ttl(lockout.duration_s)?,
                        counter_reset: ttl(lockout.counter_reset_s)?,
                    }),
                },
                audit: AuditNonHmacKeys {
                    request: mount.audit_request_keys,
                    response: mount.audit_response_keys,
                },
                attributes: MountAttributes::from_proto(mount.attributes.unwrap_or_default()),
                closing: mount.closing,
                case_insensitive_aliases: mount.case_insensitive_aliases,
            })
        };

        plain.mounts.into_iter().map(mount).collect()
    }
}
