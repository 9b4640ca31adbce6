//! Table `mount`: what is mounted where, but for what is built in.
//!
//! Key: fixed. Value: sealed; all mounts, sorted by path, so that every call on a logical path
//! rests on all of them: a mount that is changed meanwhile sends the call back. Lifetime: from
//! the first mount on.

use std::{collections::BTreeMap, num::NonZeroU32};

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    RoleTokenType,
    table::{FORMAT, Table, known_format},
};
use crate::types::{MountId, Path, Ttl, UnixMillis};

/// The table.
pub enum Mounts {}

/// A mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountRecord {
    /// Where it is mounted.
    pub path: Path,
    /// What its data lies under.
    pub id: MountId,
    /// A short id for people and policies.
    pub accessor: String,
    /// For people.
    pub description: String,
    /// Life when none is asked for; `None`: the system's.
    pub default_ttl: Option<Ttl>,
    /// Longest life; `None`: the system's.
    pub max_ttl: Option<Ttl>,
    /// When it was mounted.
    pub created: UnixMillis,
    /// Type of the backend that is mounted: `kv`, `userpass`. This node may not know it, if a newer one
    /// mounted it.
    pub backend: String,
    /// What it is mounted with; it means something to the backend alone, but for `version`.
    pub options: BTreeMap<String, String>,
    /// Kind of the tokens that it makes, if it is an auth method.
    pub token_type: RoleTokenType,
    /// Where it was before it was moved last.
    pub moved_from: Option<Path>,
    /// When it locks names under which logins fail, if it is an auth method; `None`: nobody has said.
    pub user_lockout: Option<UserLockout>,
    /// It is being unmounted: it answers nothing any more, and goes with the last credential that it has made in
    /// another system.
    pub closing: bool,
    /// What audits show in clear of its calls.
    pub audit: AuditedInClear,
    /// Settings that are only stored and returned.
    pub attributes: MountAttributes,
}

/// Vault mount settings that have no effect in Tenure. They are stored because Terraform replaces a
/// mount, and so deletes its secrets, when some of them read back differently.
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
    /// Whether Vault's UI lists the mount before login: "hidden", "unauth" or empty.
    pub listing_visibility: String,
    /// Request headers that Vault passes to a plugin.
    pub passthrough_request_headers: Vec<String>,
    /// Response headers that Vault lets a plugin set.
    pub allowed_response_headers: Vec<String>,
    /// Whether the mount was requested with the type "generic", the old name of kv.
    pub generic_alias: bool,
}

impl MountAttributes {
    /// Returns `None` for the defaults, so that such a mount has the layout of cluster version 1.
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

/// Fields of calls on the paths of a mount whose values stand in clear in audit records, by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditedInClear {
    /// Of requests.
    pub request: Vec<String>,
    /// Of answers.
    pub response: Vec<String>,
}

/// When an auth method locks names under which logins fail. `None`: as every method has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UserLockout {
    /// Whether it locks none.
    pub disabled: bool,
    /// So many failures in a row lock a name.
    pub threshold: Option<NonZeroU32>,
    /// For so long after the last one.
    pub duration: Option<Ttl>,
    /// Failures are forgotten so long after the last one.
    pub counter_reset: Option<Ttl>,
}

impl MountRecord {
    /// The option that selects one of several versions of a backend.
    pub const VERSION: &str = "version";

    /// Version of the backend: 1 unless the options say another one. What isn't a number is 0, which no
    /// backend has.
    pub fn version(&self) -> u32 {
        let version = self.options.get(Self::VERSION);
        version.map_or(1, |text| text.parse().unwrap_or_default())
    }
}

impl Table for Mounts {
    const ID: u8 = 40;
    const NAME: &'static str = "mount";
    const SEALED: bool = true;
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
            options: (mount.options.iter())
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
            let options = mount.options.into_iter();
            let mut options: BTreeMap<_, _> = options.map(|one| (one.key, one.value)).collect();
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
                    number => RoleTokenType::of(number)?,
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
                audit: AuditedInClear {
                    request: mount.audit_request_keys,
                    response: mount.audit_response_keys,
                },
                attributes: MountAttributes::from_proto(mount.attributes.unwrap_or_default()),
                closing: mount.closing,
            })
        };
        plain.mounts.into_iter().map(mount).collect()
    }
}
