//! Splits a request's path into namespaces and a local path.
//!
//! The split uses this node's own state, so that it costs no quorum read. If the pinned state splits
//! the path differently, the call fails as [misrouted](is_misrouted) before it has any effect. A
//! standby then catches up and routes the request again.

use http::Extensions;
use tenure_backends::{Target, Verb};
use tenure_core::{
    mount::mount_for_path,
    namespace, token,
    types::{Namespace, Path, TokenId, split_first_segment},
};
use tenure_edge::listen::Deadline;
use tenure_proto::{Rpc, v1};
use tokio::time::Instant;
use tonic::{Code, Request, Status};

use super::{
    RequestedNamespace, requested::PathPrefix, visibility::is_visible_to_token,
    wrapping::is_own_wrapping_call,
};
use crate::{
    error::Error,
    pipeline::{AnyCall, Pipeline, forward::has_reason, token_from_metadata},
    reason,
    state::State,
};

impl Pipeline {
    /// Adds the namespaces at the start of `path` to the request, and returns the rest of the path.
    /// See [`Self::namespace_prefix`].
    pub fn enter_namespace<'p>(
        &self,
        request: &mut Request<()>,
        path: &'p str,
        has_own_route: impl FnOnce(&str) -> bool,
    ) -> &'p str {
        let Some((prefix, local)) = self.namespace_prefix(request, path, has_own_route) else {
            return path;
        };

        request
            .extensions_mut()
            .insert(PathPrefix(prefix.to_owned()));
        local
    }

    /// Returns the namespaces at the start of `path` and the rest, if it starts with any. Errors are
    /// left to the call.
    ///
    /// `has_own_route` returns whether a local path is served by another call than a mount's paths
    /// are. That call's errors would reveal the namespace. So unless the caller may see it, its name
    /// stays in the path, and the request is denied exactly as if it did not exist.
    pub fn namespace_prefix<'p, T>(
        &self,
        request: &Request<T>,
        path: &'p str,
        has_own_route: impl FnOnce(&str) -> bool,
    ) -> Option<(&'p str, &'p str)> {
        if matches!(split_first_segment(path), ("auth" | "sys", _) | (_, None))
            || !self.state.may_have_namespaces()
        {
            return None;
        }

        let header = RequestedNamespace::from_headers(request.metadata().as_ref()).ok()?;
        self.state.try_read_local(|root| {
            let (mut namespace, local) = header.locate(root, path)?;
            if local.len() == path.len() {
                return None;
            }

            if has_own_route(local) && !is_visible_to_sender(root, request, &namespace, local) {
                namespace = namespace.parent()?;
            }

            let prefix = namespace.path().strip_prefix(header.path())?;
            path.split_at_checked(prefix.len())
                .filter(|_| !prefix.is_empty())
        })
    }

    /// Returns whether this node may lack acknowledged changes to namespaces. An adapter then keeps a
    /// copy of each request, in case it is [misrouted](is_misrouted).
    pub fn may_misroute(&self) -> bool {
        !self.state.node.is_active()
    }

    /// Waits until this node has every acknowledged write, so that a request can be routed again.
    ///
    /// # Errors
    /// There is no leader, or the request's deadline has passed.
    pub async fn catch_up(&self, extensions: &Extensions) -> Result<(), Error> {
        let deadline = extensions
            .get::<Deadline>()
            .map_or_else(Instant::now, |deadline| deadline.0);

        Box::pin(self.state.pin_confirmed(deadline)).await.map(drop)
    }
}

impl RequestedNamespace {
    /// Returns the namespace that serves `path`, which is relative to this one, and the local path.
    /// This checks no permission. Returns `None` if this namespace is not found.
    pub fn locate<'p>(
        &self,
        root: token::Context<'_>,
        path: &'p str,
    ) -> Option<(Namespace, &'p str)> {
        let base = match self.path() {
            "" => Namespace::ROOT,
            base => namespace::resolve(root, base).ok()??.namespace.clone(),
        };

        let found = root
            .in_namespace(&base, |context| split(context, path))
            .ok()?;
        Some(found.unwrap_or((base, path)))
    }

    /// Returns the type of the mount that serves a local path, if this node has the mount. This
    /// checks no permission.
    pub fn mount_type(&self, state: &State, path: &str) -> Option<String> {
        // Mount listings show the backends under `sys/` as one mount.
        if path.starts_with("sys/") {
            return Some("system".to_owned());
        }

        let path = Path::parse_logical(path.trim_end_matches('/')).ok()?;
        state.try_read_local(|root| {
            let (namespace, _) = self.locate(root, "")?;
            let mount = root.in_namespace(&namespace, |context| mount_for_path(context, &path));
            Some(mount.ok()??.backend.clone())
        })
    }
}

/// Returns the descendant that `path` leads into, and the rest of the path, which is never empty.
fn split<'p>(
    context: token::Context<'_>,
    path: &'p str,
) -> Result<Option<(Namespace, &'p str)>, Error> {
    let trimmed = path.trim_end_matches('/');
    let (found, rest) = namespace::split(context, trimmed)?;
    let (_, local) = path.split_at(trimmed.len() - rest.len());

    Ok(found.map(|record| (record.namespace.clone(), local)))
}

fn is_visible_to_sender<T>(
    context: token::Context<'_>,
    request: &Request<T>,
    namespace: &Namespace,
    local_path: &str,
) -> bool {
    let token = token_from_metadata(request.metadata()).ok().flatten();
    let context = token::Context {
        remote: request
            .remote_addr()
            .map(|address| address.ip().to_canonical()),
        ..context
    };

    matches!(
        is_visible_to_token(context, token.as_ref(), namespace),
        Ok(Some(true))
    ) || matches!(
        is_own_wrapping_call(context, token.as_ref(), local_path),
        Ok(true)
    )
}

/// Checks that a call did not fail only because its path still starts with a namespace. A call that
/// succeeds needs no check, because no mount's path starts with the name of a namespace.
pub(in crate::pipeline) fn check_split(
    context: token::Context<'_>,
    token: Option<&TokenId>,
    call: &dyn AnyCall,
) -> Result<(), Error> {
    let path = call.routed_path().unwrap_or_default();
    let Some((namespace, local)) = split(context, path)? else {
        return Ok(());
    };

    // Help requires a token, whatever its path is.
    let is_help = call.kind().method == v1::GetPathHelpRequest::METHOD;
    if is_visible_to_token(context, token, &namespace)? == Some(true)
        || !is_help && is_own_wrapping_call(context, token, local)?
        || !is_help && context.in_namespace(&namespace, |context| needs_no_token(context, local))
    {
        return Err(Error::namespace_changed());
    }

    Ok(())
}

fn needs_no_token(context: token::Context<'_>, path: &str) -> bool {
    [Verb::Write, Verb::Read, Verb::List]
        .into_iter()
        .any(|verb| Target::find_unauthenticated(context, path, verb, &[]).is_some())
}

/// Returns whether a call was not started, because its path was split on an outdated state.
pub fn is_misrouted(status: &Status) -> bool {
    status.code() == Code::Aborted && has_reason(status, &[reason::NAMESPACE_CHANGED])
}
