//! Periodic backend tasks, which the active node runs on each mount without a caller.

use tenure_core::{
    mount::with_mount, random::Random, request_error::RequestError, state::MountRecord,
    token::Context, types::MountId,
};

use super::route::Planned;
use crate::framework::{
    backend::Backend,
    external_call::ExternalCalls,
    request::{Page, Request, Scope},
    values::Body,
};

/// Returns the backend types that have a periodic task. `identity` is the only built-in one.
pub fn periodic_backends() -> Vec<&'static str> {
    crate::ALL
        .iter()
        .filter(|backend| backend.periodic.is_some())
        .map(|backend| backend.name)
        .collect()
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
    let planned = with_mount(context, mount, |context, mount| {
        run_task(context, mount, page, random, calls)
    })?;
    Ok(planned.transpose()?.unwrap_or_default())
}

fn run_task(
    context: Context<'_>,
    mount: &MountRecord,
    page: Page<'_>,
    random: &mut dyn Random,
    calls: &ExternalCalls,
) -> Result<Planned, RequestError> {
    let Some(run) = Backend::for_mount(mount).and_then(|backend| backend.periodic) else {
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
