//! Built-in mounts. They always exist and are not stored in the mount table.

use std::collections::BTreeMap;

use crate::{
    barrier::NameHash,
    state::{
        AuditNonHmacKeys, MountAttributes, MountRecord, ReadError, RoleTokenType, TokenTuning, View,
    },
    token::tuning,
    types::{MountId, Path, UnixMillis},
};

/// The mount for each token's private secrets.
pub(super) const CUBBYHOLE: &str = "cubbyhole";
/// The mount for entities and aliases.
pub(super) const IDENTITY: &str = "identity";
/// The mount for password policies, which control how passwords for external systems are generated.
/// Mount listings show it as part of `sys`.
pub const PASSWORD_POLICIES: &str = "sys/policies/password";
/// The mount for hashing and random bytes. Mount listings show it as part of `sys`.
pub const TOOLS: &str = "sys/tools";
/// The mount for Vault's plugin reload. Mount listings show it as part of `sys`.
pub const PLUGIN_RELOAD: &str = "sys/plugins/reload";
/// The mount that completes logins with a second factor. Mount listings show it as part of `sys`.
pub const LOGIN_MFA: &str = "sys/mfa";
/// The built-in mount paths. The first one that is a prefix of a request path wins.
pub(super) const BUILT_IN: [&str; 8] = [
    TOKENS,
    CUBBYHOLE,
    IDENTITY,
    PASSWORD_POLICIES,
    TOOLS,
    PLUGIN_RELOAD,
    LOGIN_MFA,
    SYSTEM,
];

const SYSTEM: &str = "sys";
const TOKENS: &str = "auth/token";
const TOKEN_BACKEND: &str = "token";

/// The mounts inside `sys`, which mount listings omit.
pub(super) const INSIDE_SYSTEM: [&str; 4] = [PASSWORD_POLICIES, TOOLS, PLUGIN_RELOAD, LOGIN_MFA];

/// Returns whether the token or system services, rather than a backend, serve this mount.
pub(super) fn is_served_by_system(mount: &MountRecord) -> bool {
    [SYSTEM, TOKENS].contains(&mount.path.as_str())
}

/// Synthesizes the record of a built-in mount. Its ID and accessor are unique, and stable within a
/// cluster.
pub(super) fn built_in(view: &View<'_>, path: &'static str) -> Result<MountRecord, ReadError> {
    let (backend, description) = match path {
        CUBBYHOLE => (CUBBYHOLE, "per-token private secret storage"),
        IDENTITY => (IDENTITY, "identity store"),
        PASSWORD_POLICIES => ("password-policy", "password generation policies"),
        TOOLS => ("tools", "hashing and random bytes"),
        PLUGIN_RELOAD => ("plugin-reload", "plugin reloading"),
        LOGIN_MFA => ("login-mfa", "login MFA validation"),
        SYSTEM => ("system", "system endpoints"),
        _ => (TOKEN_BACKEND, "token-based credentials"),
    };
    let ttls = match path {
        TOKENS => tuning(view)?,
        _ => TokenTuning::default(),
    };
    let id = built_in_id(view, path);
    let short_id = hex::encode(id.as_bytes().get(..4).unwrap_or_default());

    Ok(MountRecord {
        path: Path::literal(path),
        id,
        accessor: format!("{backend}_{short_id}"),
        description: description.to_owned(),
        default_ttl: ttls.default_ttl,
        max_ttl: ttls.max_ttl,
        created: UnixMillis::new(0),
        backend: backend.to_owned(),
        options: BTreeMap::new(),
        token_type: RoleTokenType::default(),
        moved_from: None,
        user_lockout: None,
        audit: AuditNonHmacKeys::default(),
        attributes: MountAttributes::default(),
        closing: false,
        case_insensitive_aliases: false,
    })
}

/// Returns the mount `auth/token`, which holds the entity aliases of token roles.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn token_mount(view: &View<'_>) -> Result<MountRecord, ReadError> {
    built_in(view, TOKENS)
}

/// Returns the mount `identity`.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn identity_mount(view: &View<'_>) -> Result<MountRecord, ReadError> {
    built_in(view, IDENTITY)
}

/// Returns whether an auth method's accessor has the form of that of `auth/token`. Those of all
/// other auth methods start with `auth_`.
pub(crate) fn is_token_accessor(accessor: &str) -> bool {
    accessor.starts_with(TOKEN_BACKEND)
}

/// Returns the ID of the built-in mount at `path` in the view's namespace.
pub fn built_in_id(view: &View<'_>, path: &'static str) -> MountId {
    // Stored names never contain "/", so the trailing slash keeps this hash distinct from the hash
    // of any stored name.
    let hash = view.barrier().name_hash(
        &NameHash::for_namespace(view.namespace()),
        &format!("{path}/"),
    );
    MountId::from_name_hash(&hash)
}
