//! Decides which endpoints stay available while a namespace is deleted.

use tenure_core::{mount::mount_for_path, token::Context, types::Path};

use super::route::without_slash;
use crate::framework::backend::{Backend, Verb};

/// Returns whether a request reads or changes the settings with which a closing namespace's
/// credentials are revoked.
pub fn runs_in_closing_namespace(context: Context<'_>, path: &str, verb: Verb) -> bool {
    find_endpoint(context, path, verb)
        .is_some_and(|(backend, pattern)| backend.is_repair_path(pattern))
}

/// Returns the backend and the path pattern that serve a request.
fn find_endpoint(
    context: Context<'_>,
    path: &str,
    verb: Verb,
) -> Option<(&'static Backend, &'static str)> {
    let path = Path::parse_logical(without_slash(path, verb)).ok()?;
    let mount = mount_for_path(context, &path).ok()??;
    let backend = Backend::for_mount(&mount)?;

    let segments: Vec<_> = path
        .segments()
        .skip(mount.path.segments().count())
        .collect();
    let (endpoint, _) = backend.endpoint(verb, &segments).ok()?;
    Some((backend, endpoint.path))
}
