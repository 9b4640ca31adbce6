//! Reports a token's capabilities on a path, in the namespace and on the path at which a request
//! would be authorized.

use super::{
    Acl, Capability, DecidingRule, Normalized, authorized_path, underlying_list::underlying_list,
};
use crate::{
    namespace,
    state::ReadError,
    token::Context,
    types::{Namespace, NamespaceId},
};

/// The paths that are authorized in the token's own namespace.
const SELF_PATHS: [&str; 3] = [
    "auth/token/lookup-self",
    "auth/token/renew-self",
    "auth/token/revoke-self",
];
/// The paths that a lease ID follows, which are authorized in the lease's namespace.
const LEASE_ID_PREFIXES: [&str; 5] = [
    "sys/leases/payload/",
    "sys/leases/renew/",
    "sys/leases/revoke/",
    "sys/renew/",
    "sys/revoke/",
];

/// A token's capabilities on one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CapabilityReport {
    /// The sorted capabilities: `["deny"]` for no access, or `["root"]` for full access.
    pub capabilities: Vec<&'static str>,
    /// The deciding rule, if an explanation was requested.
    pub rule: Option<DecidingRule>,
}

/// Returns the capabilities on each path, which is relative to the context's namespace. `acl` is the
/// ACL for requests in `home`, the namespace of its policies.
pub(super) fn reports(
    context: Context<'_>,
    home: &Namespace,
    acl: &Acl,
    paths: &[String],
    explain: bool,
) -> Result<Vec<CapabilityReport>, ReadError> {
    let results = paths.iter().map(|path| {
        let (selected, path) = locate(context, home, path.trim_start_matches('/'))?;
        let acl = match home.relative_path(&selected) {
            Some(relative) => acl.clone().for_descendant(relative),
            None => Acl::deny_all(),
        };

        context.in_namespace(&selected, |context| report(context, &acl, path, explain))
    });

    results.collect()
}

/// Returns the namespace that a request for `path` selects, and the local path.
fn locate<'p>(
    context: Context<'_>,
    home: &Namespace,
    path: &'p str,
) -> Result<(Namespace, &'p str), ReadError> {
    if SELF_PATHS.contains(&path) {
        return Ok((home.clone(), path));
    }

    let (descendant, local) = namespace::split(context, path)?;
    let (_, suffix) = NamespaceId::split_suffix(local);
    if !suffix.is_root()
        && LEASE_ID_PREFIXES
            .iter()
            .any(|prefix| local.starts_with(prefix))
        && let Some(record) = namespace::find(context.view, suffix)?
    {
        return Ok((record.namespace, local));
    }

    Ok(match descendant.filter(|_| !local.is_empty()) {
        Some(record) => (record.namespace.clone(), local),
        None => (context.namespace().clone(), path),
    })
}

fn report(
    context: Context<'_>,
    acl: &Acl,
    path: &str,
    explain: bool,
) -> Result<CapabilityReport, ReadError> {
    let path = authorized_path(path);
    let Normalized { acl, path } = acl.normalize(context, &path)?;
    let mut capabilities = acl.capabilities(&path);

    let list = Capability::List.as_str();
    if capabilities.contains(&list)
        && underlying_list(context, &path)?
            .is_some_and(|other| !acl.capabilities(&other).contains(&list))
    {
        capabilities.retain(|name| *name != list);
        if capabilities.is_empty() {
            capabilities.push(Capability::Deny.as_str());
        }
    }

    Ok(CapabilityReport {
        capabilities,
        rule: explain.then(|| acl.deciding_rule(&path)),
    })
}
