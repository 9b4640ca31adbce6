//! Periodic backend tasks, which the active node runs on each mount without a caller.

use tenure_core::{
    mount::identity_mount, random::Random, request_error::RequestError, state::MountRecord,
    token::Context, types::MountId,
};

use super::route::Planned;
use crate::framework::{
    backend::{Backend, EndpointHandler},
    external_call::ExternalCalls,
    request::{Page, Request, Scope},
    values::Body,
};

/// Returns the mounts whose backend has a periodic task. `identity` is the only built-in one.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn periodic_mounts(context: Context<'_>) -> Result<Vec<MountId>, RequestError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let identity = identity_mount(context.view)?;
    let mounts = mounts
        .iter()
        .flat_map(|mounts| mounts.iter())
        .chain([&identity])
        .filter(|mount| periodic_handler(mount).is_some());
    Ok(mounts.map(|mount| mount.id).collect())
}

fn periodic_handler(mount: &MountRecord) -> Option<EndpointHandler> {
    Backend::for_mount(mount)?.periodic
}

/// Computes the writes for one page of a mount's periodic task. The reply holds the next page's
/// token. Does nothing if the mount no longer exists.
///
/// # Errors
/// Returns the backend's error. Call this inside [`ExternalCalls::plan`], which reports a handler
/// that has stopped at an external call.
pub fn run_periodic(
    context: Context<'_>,
    mount: MountId,
    page: Page<'_>,
    random: &mut dyn Random,
    calls: &ExternalCalls,
) -> Result<Planned, RequestError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let identity = identity_mount(context.view)?;
    let mut mounts = mounts
        .iter()
        .flat_map(|mounts| mounts.iter())
        .chain([&identity]);
    let mount = mounts.find(|found| found.id == mount);
    let (Some(mount), Some(run)) = (mount, mount.and_then(periodic_handler)) else {
        return Ok(Planned::default());
    };

    let body = Body::read(&[])?;
    let mut request = Request {
        page,
        ..Request::new(Scope::for_mount(context, mount), &body, random, calls)
    };

    let reply = run(&mut request)?;
    Ok(Planned::new(request, reply))
}
