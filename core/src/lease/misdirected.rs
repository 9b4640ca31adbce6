//! Detects prefixes and lease IDs that match nothing, such as those that include a namespace's path.
//! The request would otherwise appear to succeed.

use super::{LeaseError, ListLeases, RevokeLease, RevokePrefix, credential::any_under_prefix};
use crate::{
    mount::token_mount,
    namespace,
    state::{Leases, TokenLeases, range_of},
    token::{Action, Context, Permit, issues_tokens},
    types::{LeaseId, Path},
};

/// Rejects a prefix that is meant for another namespace or for an auth method, and would revoke nothing.
pub(super) fn check_revocation(permit: &Permit<'_, RevokePrefix>) -> Result<(), LeaseError> {
    let prefix = permit.action.prefix();
    if let Some(problem) = prefix_warning(permit)? {
        return require_leases(permit.context, prefix, problem);
    }

    if !permit.action.is_own()
        && names_auth_method(permit.context, prefix)?
        && !has_leases(permit.context, prefix)?
    {
        let problem = format!(
            "no lease is under it, and an auth method's path starts with auth/; revoke `auth/{}`",
            prefix.as_str()
        );
        return Err(LeaseError::argument("prefix", problem));
    }

    Ok(())
}

/// Returns whether the prefix covers an auth method, or is one of its login paths, without `auth/`. A
/// secrets engine of the same name takes precedence over the former, so that its revocation can be
/// repeated.
fn names_auth_method(context: Context<'_>, prefix: &Path) -> Result<bool, LeaseError> {
    // A revocation must not conflict with changes to mounts.
    let view = context.view.fork();
    let table = context.cache.mounts.singleton(&view)?;
    let token_store = token_mount(&view)?;
    let enabled = table.iter().flat_map(|mounts| mounts.iter());
    let given = format!("{}/", prefix.as_str());

    let (mut covers_method, mut covers_engine) = (false, false);
    for mount in enabled.map(|mount| &mount.path).chain([&token_store.path]) {
        let mount = format!("{}/", mount.as_str());
        let Some(name) = mount.strip_prefix("auth/") else {
            covers_engine |= mount.starts_with(&given) || given.starts_with(&mount);
            continue;
        };

        let endpoint = given
            .strip_prefix(name)
            .and_then(|rest| rest.split('/').next());
        if matches!(endpoint, Some("login" | "create" | "create-orphan")) {
            return Ok(true);
        }
        covers_method |= name.starts_with(&given);
    }

    Ok(covers_method && !covers_engine)
}

/// Rejects a prefix that is meant for a descendant, and would list nothing in this namespace.
pub(super) fn check_listing(
    permit: &Permit<'_, ListLeases>,
    prefix: &Path,
) -> Result<(), LeaseError> {
    let Some(path) = descendant_endpoint(permit, prefix, "lookup")? else {
        return Ok(());
    };

    let problem = format!("the leases of another namespace are not included; list `{path}`");
    require_leases(permit.context, prefix, problem)
}

/// Rejects a lease ID that the caller has prefixed with the path of the lease's namespace. Without
/// `sudo`, an unknown ID is reported anyway.
pub(super) fn check_id(permit: &Permit<'_, RevokeLease>) -> Result<(), LeaseError> {
    if !permit.has_sudo() {
        return Ok(());
    }

    let context = permit.context;
    let id = &permit.action.0;
    let names = id
        .path()
        .segments()
        .take_while(|name| is_in_namespace_path(context, name));

    for skipped in 1..=names.count() {
        let key = context.view.name_chain(id.segments().skip(skipped));
        if id.is_token_lease() || context.view.peek_row::<Leases>(&key)?.is_some() {
            let problem = "the ID's suffix selects the namespace; remove the namespace's path";
            return Err(LeaseError::argument("lease_id", problem));
        }
    }

    Ok(())
}

/// Returns a warning if the prefix starts with a namespace's name, or is another namespace's lease ID.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn prefix_warning(permit: &Permit<'_, RevokePrefix>) -> Result<Option<String>, LeaseError> {
    const NOT_REVOKED: &str = "the leases of another namespace are not revoked";

    let context = permit.context;
    let prefix = permit.action.prefix();
    let endpoint = match permit.action {
        RevokePrefix::Normal(_) | RevokePrefix::Own(_) => "revoke-prefix",
        RevokePrefix::Forced(_) => "revoke-force",
    };

    let suffix = LeaseId::parse(prefix.as_str()).map(|id| id.namespace());
    if suffix.is_ok_and(|id| !id.is_root() && id != context.namespace().id()) {
        return Ok(Some(format!(
            "{NOT_REVOKED}; write to `NAMESPACE/sys/leases/{endpoint}/LEASE_ID`"
        )));
    }

    if let Some(path) = descendant_endpoint(permit, prefix, endpoint)? {
        return Ok(Some(format!("{NOT_REVOKED}; write to `{path}`")));
    }

    let name = prefix.segments().next().unwrap_or_default();
    if is_in_namespace_path(context, name) && !has_mount_under(context, name)? {
        let warning =
            "a prefix is relative to the request's namespace; remove the namespace's path from it";
        return Ok(Some(warning.to_owned()));
    }

    Ok(None)
}

/// Returns whether a revocation with `sudo` has nothing to revoke. Any other caller must not learn that.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn matches_nothing(permit: &Permit<'_, RevokePrefix>) -> Result<bool, LeaseError> {
    let prefix = permit.action.prefix();
    if !permit.has_sudo() || has_leases(permit.context, prefix)? {
        return Ok(false);
    }
    if !issues_tokens(prefix) {
        return Ok(true);
    }

    // A revocation must not conflict with changes to mounts.
    let view = permit.context.view.fork();
    let chain = view.name_chain(prefix.segments());
    let table = permit.context.cache.mounts.singleton(&view)?;

    // Batch tokens have no leases, so any auth method's path may cover some.
    let token_store = token_mount(&view)?;
    let enabled = table.iter().flat_map(|mounts| mounts.iter());
    let mut paths = enabled.map(|mount| &mount.path).chain([&token_store.path]);
    let overlaps_auth_method = paths.any(|path| {
        let path = view.name_chain(path.segments());
        path.starts_with(&chain) || chain.starts_with(&path)
    });

    let tokens = view.peek_keys::<TokenLeases>(range_of::<TokenLeases>(chain.as_bytes()), 1)?;
    Ok(!overlaps_auth_method && tokens.is_empty())
}

/// Returns the full API path for a prefix that starts with a descendant which the caller may see.
fn descendant_endpoint<A: Action>(
    permit: &Permit<'_, A>,
    prefix: &Path,
    endpoint: &str,
) -> Result<Option<String>, LeaseError> {
    let context = permit.context;
    let directory = format!("{}/", prefix.as_str());
    let (Some(record), local) = namespace::split(context, &directory)? else {
        return Ok(None);
    };

    // Any other caller must not learn that the descendant exists.
    let relative = directory.strip_suffix(local).unwrap_or_default();
    if !permit.has_sudo()
        && !permit
            .caller
            .entry()
            .acl(context)?
            .allows_any_under(relative)
    {
        return Ok(None);
    }

    let home = record.namespace.path();
    let local = local.strip_suffix('/').unwrap_or("PREFIX");
    Ok(Some(format!("{home}sys/leases/{endpoint}/{local}")))
}

/// Fails unless the prefix has leases in this namespace. Clients choose the paths of their own leases,
/// which must remain reachable.
fn require_leases(context: Context<'_>, prefix: &Path, problem: String) -> Result<(), LeaseError> {
    if !has_leases(context, prefix)? {
        return Err(LeaseError::MisdirectedPrefix(problem));
    }

    Ok(())
}

/// Returns whether a lease, or an external credential that awaits revocation, is under the prefix.
fn has_leases(context: Context<'_>, prefix: &Path) -> Result<bool, LeaseError> {
    let view = context.view;
    let chain = view.name_chain(prefix.segments());
    let first = view.peek_keys::<Leases>(range_of::<Leases>(chain.as_bytes()), 1)?;

    Ok(!first.is_empty() || any_under_prefix(view, &chain)?)
}

fn is_in_namespace_path(context: Context<'_>, name: &str) -> bool {
    context
        .namespace()
        .path()
        .split_terminator('/')
        .any(|own| own == name)
}

fn has_mount_under(context: Context<'_>, name: &str) -> Result<bool, LeaseError> {
    let table = context.cache.mounts.singleton(context.view)?;
    Ok(table.is_some_and(|mounts| {
        mounts
            .iter()
            .any(|mount| mount.path.segments().next() == Some(name))
    }))
}
