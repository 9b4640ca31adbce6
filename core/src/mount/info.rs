//! Read-only queries on mounts, including the built-in ones.

use super::{
    ManageMounts, MountError, MountKind,
    attributes::UNAUTH,
    built_in::{BUILT_IN, INSIDE_SYSTEM, built_in},
    route::resolve_mount,
};
use crate::{
    namespace,
    state::{MountRecord, ReadError},
    token::{self, Context, Permit, TtlConfig, allowed},
    types::{Namespace, Path, TokenId},
};

/// A mount as reported to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountInfo {
    /// The mount's configuration.
    pub mount: MountRecord,
    /// The effective default and maximum TTLs.
    pub effective: TtlConfig,
}

impl MountInfo {
    pub(super) fn new(mount: MountRecord, system: &TtlConfig) -> Self {
        Self {
            effective: mount.effective_ttls(system),
            mount,
        }
    }

    fn without_previous_path(mut self) -> Self {
        self.mount.moved_from = None;
        self
    }
}

impl MountRecord {
    /// Returns the mount's effective TTLs. The default is capped by the maximum, even if it comes
    /// from the system.
    pub fn effective_ttls(&self, system: &TtlConfig) -> TtlConfig {
        let max = self.max_ttl.unwrap_or(system.max_ttl());
        let default = self.default_ttl.unwrap_or(system.default_ttl()).min(max);
        // The TTLs were validated when they were written, but the system's may have changed since.
        TtlConfig::new(default, max).unwrap_or(*system)
    }
}

/// Lists the mounts that the permit covers, sorted by path. [`ManageMounts::ListVisible`] omits
/// each mount's previous path, which only mount managers may see. [`ManageMounts::DescribeApi`]
/// appends the mounts inside `sys`.
pub fn list(permit: &Permit<'_, ManageMounts>) -> Result<Vec<MountInfo>, MountError> {
    let mut mounts = all_mounts(permit.context)?;
    match permit.action {
        ManageMounts::ListAuth => mounts.retain(|info| info.mount.kind() == MountKind::Auth),
        ManageMounts::ListVisible => return visible(permit, mounts, is_public),
        ManageMounts::DescribeApi => {
            mounts.retain(|info| !info.mount.closing);
            mounts = visible(permit, mounts, |_| false)?;
            for path in INSIDE_SYSTEM {
                let mount = built_in(permit.context.view, path)?;
                mounts.push(MountInfo::new(mount, permit.context.ttl));
            }
        }
        _ => {}
    }
    Ok(mounts)
}

/// Lists the mounts whose `listing_visibility` is `unauth`, sorted by path. This needs no token, so
/// the caller must disclose only their path, type, description and options.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn list_public(context: Context<'_>) -> Result<Vec<MountRecord>, MountError> {
    let table = context.cache.mounts.singleton(context.view)?;
    let mut mounts: Vec<MountRecord> = table
        .iter()
        .flat_map(|table| table.iter())
        .filter(|mount| is_public(mount))
        .cloned()
        .collect();
    mounts.sort_by(|one, other| one.path.as_str().cmp(other.path.as_str()));
    Ok(mounts)
}

fn is_public(mount: &MountRecord) -> bool {
    mount.attributes.listing_visibility == UNAUTH && !mount.closing
}

/// Returns those of `mounts` in which the caller has a capability, or that `is_exempt` accepts.
fn visible(
    permit: &Permit<'_, ManageMounts>,
    mounts: Vec<MountInfo>,
    is_exempt: fn(&MountRecord) -> bool,
) -> Result<Vec<MountInfo>, MountError> {
    let lookups = mounts
        .iter()
        .map(|info| lookup_by_path_action(&info.mount.path, Some(&info.mount)));
    let allowed = allowed(permit.context, &permit.caller, lookups)?;
    let visible = mounts
        .into_iter()
        .zip(allowed)
        .filter_map(|(info, allowed)| (allowed || is_exempt(&info.mount)).then_some(info));
    Ok(visible.map(MountInfo::without_previous_path).collect())
}

/// Returns the descendant namespace whose mount serves `path`, if the token has a capability in that
/// mount. For any other token, the path must look as if the namespace did not exist.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn lookup_namespace(
    context: Context<'_>,
    token: &TokenId,
    path: &Path,
) -> Result<Option<Namespace>, MountError> {
    let (Some(record), local) = namespace::split(context, path.as_str())? else {
        return Ok(None);
    };
    let (Ok(local), Some(entry)) = (Path::parse_logical(local), token::find(context, token)?)
    else {
        return Ok(None);
    };

    context.in_namespace(&record.namespace, |context| {
        let acl = entry.acl(context)?;
        let is_visible = resolve_mount(context, &local)?
            .is_some_and(|(mount, _)| acl.allows_any_under(mount.path.as_str()));

        Ok(is_visible.then(|| record.namespace.clone()))
    })
}

/// Returns the action to authorize for looking up the mount that serves `path`. Any capability
/// within that mount is enough.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn lookup_action(context: Context<'_>, path: &Path) -> Result<ManageMounts, MountError> {
    let found = resolve_mount(context, path)?.map(|(mount, _)| mount);
    Ok(lookup_by_path_action(path, found.as_deref()))
}

/// Returns the mount that the permit's action identifies: by its path, by its ID, or by a path that
/// it serves.
pub fn read(permit: &Permit<'_, ManageMounts>) -> Result<MountInfo, MountError> {
    let find = |is_match: &dyn Fn(&MountRecord) -> bool| {
        let mut mounts = all_mounts(permit.context)?.into_iter();
        Ok::<_, ReadError>(mounts.find(|info| is_match(&info.mount)))
    };

    match &permit.action {
        ManageMounts::LookupByPath(path, _) => {
            let (mount, _) = resolve_mount(permit.context, path)?.ok_or(MountError::NotFound)?;
            let info = MountInfo::new(MountRecord::clone(&mount), permit.context.ttl);
            Ok(info.without_previous_path())
        }
        // A mount keeps its ID when it moves.
        ManageMounts::ReadRemountStatus(id) => {
            find(&|mount| mount.id == *id)?.ok_or(MountError::NotFound)
        }
        ManageMounts::Read(path) | ManageMounts::ReadTuning(path) => {
            find(&|mount| mount.path == *path)?.ok_or_else(|| MountError::NoMount(path.clone()))
        }
        _ => Err(MountError::NotFound),
    }
}

fn all_mounts(context: Context<'_>) -> Result<Vec<MountInfo>, ReadError> {
    let table = context.cache.mounts.singleton(context.view)?;
    let mut mounts: Vec<_> = table
        .iter()
        .flat_map(|table| table.iter().cloned())
        .collect();
    for path in BUILT_IN
        .into_iter()
        .filter(|path| !INSIDE_SYSTEM.contains(path))
    {
        mounts.push(built_in(context.view, path)?);
    }
    mounts.sort_by(|one, other| one.path.as_str().cmp(other.path.as_str()));
    let infos = mounts
        .into_iter()
        .map(|mount| MountInfo::new(mount, context.ttl));
    Ok(infos.collect())
}

/// Returns the action for looking up `path`, which `mount` serves.
fn lookup_by_path_action(path: &Path, mount: Option<&MountRecord>) -> ManageMounts {
    let mount = mount.map(|mount| mount.path.as_str().to_owned());
    ManageMounts::LookupByPath(path.clone(), mount)
}
