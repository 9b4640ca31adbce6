//! Consults the auth method of a login again when its token is renewed.

use tenure_core::{
    identity::{self, EntityLookup},
    mount::{identity_mount, with_mount},
    random::Random,
    request_error::RequestError,
    state::{LoginRecord, MountRecord, Txn},
    token::{Context, TokenParams},
};

use crate::{
    framework::{
        backend::LoginSupport,
        external_call::ExternalCalls,
        follow_up::AfterCommit,
        request::{Request, Scope},
        values::Body,
    },
    identity::mfa::UserReport,
};

/// An auth method's part in the renewal of a token.
#[derive(Default)]
pub struct RenewedLogin {
    /// The token's current settings, or `None` if it has no auth method.
    pub params: Option<TokenParams>,
    /// The writes to commit with the renewal.
    pub txn: Txn,
    /// The work that follows the renewal's commit.
    pub after_commit: AfterCommit,
}

/// Revalidates a login when its token is renewed. The auth method runs in its own namespace, even
/// if an ancestor renews the token.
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
    let renewed = with_mount(context, login.mount, |context, mount| {
        renew_at_mount(context, mount, login, random, calls)
    })?;

    Ok(renewed.transpose()?.unwrap_or_default())
}

fn renew_at_mount(
    context: Context<'_>,
    mount: &MountRecord,
    login: &LoginRecord,
    random: &mut dyn Random,
    calls: &ExternalCalls,
) -> Result<RenewedLogin, RequestError> {
    let Some(logins) = LoginSupport::for_mount(mount) else {
        return Ok(RenewedLogin::default());
    };

    let body = Body::read(&[])?;
    let mut request = Request::new(Scope::for_mount(context, mount), &body, random, calls);
    let params = (logins.renew)(&mut request, login.renewal.expose())?.token_params;
    let after_commit = request.after_commit;

    let mut txn = Txn::default();
    let alias = EntityLookup::Alias(&mount.accessor, &login.alias);
    if let Some(groups) = &params.group_aliases
        && let Some(entity) = identity::find(context, alias)?
    {
        let report = UserReport {
            mount,
            entity: entity.id,
            groups,
            alias_meta: None,
            request_id: None,
        };

        let identity = identity_mount(context.view)?;
        let mut request = Request::new(Scope::for_mount(context, &identity), &body, random, calls);
        report.cancel_superseded_logins(&mut request)?;
        txn = request.txn;
    }

    Ok(RenewedLogin {
        params: Some(params),
        txn,
        after_commit,
    })
}
