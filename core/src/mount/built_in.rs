//! What is always mounted. Nothing is stored of it.

use std::collections::BTreeMap;

use crate::{
    barrier::NameHash,
    state::{
        AuditedInClear, MountAttributes, MountRecord, ReadError, RoleTokenType, TokenTuning, View,
    },
    token::tuning,
    types::{MountId, Path, UnixMillis},
};

/// Where every token's own secrets are.
pub(super) const CUBBYHOLE: &str = "cubbyhole";
/// Where entities are: whom tokens belong to.
pub(super) const IDENTITY: &str = "identity";
/// Where it is said how passwords are drawn that are set in other systems. Lists of mounts show it as a part of `sys`.
pub const PASSWORD_POLICIES: &str = "sys/policies/password";
/// What is always mounted. A path belongs to the first of them that it lies under.
pub(super) const BUILT_IN: [&str; 5] = [TOKENS, CUBBYHOLE, IDENTITY, PASSWORD_POLICIES, SYSTEM];

const SYSTEM: &str = "sys";
const TOKENS: &str = "auth/token";

/// Whether the services of tokens and of the cluster answer there, and no backend.
pub(super) fn has_services(mount: &MountRecord) -> bool {
    [SYSTEM, TOKENS].contains(&mount.path.as_str())
}

/// The mount at one of these paths, made up: no other mount has its id or accessor, and they are always
/// the same in a cluster.
pub(super) fn built_in(view: &View<'_>, path: &'static str) -> Result<MountRecord, ReadError> {
    let (backend, description) = match path {
        CUBBYHOLE => (CUBBYHOLE, "every token's own secrets"),
        IDENTITY => (IDENTITY, "whom tokens belong to"),
        PASSWORD_POLICIES => ("password-policy", "how passwords are drawn"),
        SYSTEM => ("system", "the cluster itself"),
        _ => ("token", "tokens"),
    };
    let tuned = match path {
        TOKENS => tuning(view)?,
        _ => TokenTuning::default(),
    };
    let id = built_in_id(view, path);
    let short = hex::encode(id.as_bytes().get(..4).unwrap_or_default());
    Ok(MountRecord {
        path: Path::literal(path),
        id,
        accessor: format!("{backend}_{short}"),
        description: description.to_owned(),
        default_ttl: tuned.default_ttl,
        max_ttl: tuned.max_ttl,
        created: UnixMillis::new(0),
        backend: backend.to_owned(),
        options: BTreeMap::new(),
        token_type: RoleTokenType::default(),
        moved_from: None,
        user_lockout: None,
        audit: AuditedInClear::default(),
        attributes: MountAttributes::default(),
        closing: false,
    })
}

/// The id of what is always mounted at this path.
pub fn built_in_id(view: &View<'_>, path: &'static str) -> MountId {
    // No name on disk has this hash, since none holds "/".
    let hash = (view.barrier()).name_hash(&NameHash::ROOT, &format!("{path}/"));
    MountId::of_name(&hash)
}
