//! Consults the auth method of a login again when its token is renewed.

use tenure_core::{
    random::Random,
    request_error::RequestError,
    state::LoginRecord,
    token::{Context, TokenParams},
};

use crate::framework::{
    backend::LoginSupport,
    external_call::ExternalCalls,
    follow_up::AfterCommit,
    request::{Request, Scope},
    values::Body,
};

/// An auth method's part in the renewal of a token.
#[derive(Default)]
pub struct RenewedLogin {
    /// The token's current settings, or `None` if it has no auth method.
    pub params: Option<TokenParams>,
    /// The work that follows the renewal's commit.
    pub after_commit: AfterCommit,
}

/// Revalidates a login when its token is renewed.
///
/// # Errors
/// Fails if the auth method no longer accepts the user. Call this inside
/// [`ExternalCalls::plan`], which reports a handler that has stopped at an external call.
pub fn renew_login(
    context: Context<'_>,
    login: &LoginRecord,
    random: &mut dyn Random,
    calls: &ExternalCalls,
) -> Result<RenewedLogin, RequestError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let mount = mounts.find(|mount| mount.id == login.mount);
    let (Some(mount), Some(logins)) = (mount, mount.and_then(LoginSupport::for_mount)) else {
        return Ok(RenewedLogin::default());
    };

    let body = Body::read(&[])?;
    let mut request = Request::new(Scope::for_mount(context, mount), &body, random, calls);
    let params = (logins.renew)(&mut request, login.renewal.expose())?.token_params;

    Ok(RenewedLogin {
        params: Some(params),
        after_commit: request.after_commit,
    })
}
